//! Writing files so that they survive a power cut.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use palisade_fs::sync_dir;

/// Writes and syncs a file that only its owner can read. Its directory entry is durable only after
/// [`sync_dir`].
pub(crate) fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Writes and syncs bytes at an offset of a log's segment. Offset 0 starts a new file, and creates its
/// directory if necessary.
pub(crate) fn write_at_synced(path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let is_new = offset == 0;
    if let Some(dir) = path.parent().filter(|_| is_new) {
        fs::create_dir_all(dir)?;
    }
    let file = File::options().write(true).create(true).truncate(is_new).open(path)?;
    file.write_all_at(bytes, offset)?;
    file.sync_data()?;
    if is_new {
        // Makes the file's directory entry durable, and that of its directory, which may be new
        // too.
        path.ancestors().skip(1).take(2).try_for_each(sync_dir)?;
    }
    Ok(())
}
