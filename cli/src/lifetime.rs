//! Tells a command that the program or the testnet which it serves is gone.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Calls `action` on another thread once stdin has ended.
///
/// The system closes a pipe however its writer ends, even by SIGKILL. Linux's signal for the death of a
/// parent would also be sent when only the thread that has started this process ends.
pub(crate) fn on_end_of_stdin(action: impl FnOnce() + Send + 'static) {
    std::thread::spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        action();
    });
}

/// Calls `action` on another thread once a file is deleted or replaced, even by one with equal content.
pub(crate) fn on_removal(path: PathBuf, action: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let file = File::open(&path)?;
    let inode = file.metadata()?.ino();
    std::thread::spawn(move || {
        // While it is open, no new file can get its inode.
        let _open = file;
        while path.metadata().is_ok_and(|found| found.ino() == inode) {
            std::thread::sleep(POLL_INTERVAL);
        }
        action();
    });
    Ok(())
}
