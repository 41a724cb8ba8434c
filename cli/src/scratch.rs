//! Chooses the folder for large temporary files.

use std::path::{Path, PathBuf};

/// `TMPDIR` if it is set. Many hosts keep `/tmp` in memory, so `file-hierarchy(7)` has `/var/tmp` for large
/// files. Our container image lacks that.
pub(crate) fn parent_dir() -> PathBuf {
    let on_disk = Path::new("/var/tmp");
    let is_chosen = std::env::var_os("TMPDIR").is_some();
    if !is_chosen && on_disk.is_dir() { on_disk.to_owned() } else { std::env::temp_dir() }
}
