//! Reads the requested files from a job's writable directory ([`Scratch`]) after the job has ended.
//!
//! All processes of the job are gone, so the files no longer change. The caller chose the names, but the
//! job created the files: they can be symbolic or hard links, FIFOs, or huge sparse files.

use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;

use crate::job::report::CollectedFile;
use crate::job::spec::Scratch;
use crate::sys;

/// Reads the files named in `scratch`, up to `collect_bytes` in total. A file that is missing, too
/// long, not regular or hard-linked yields an errno instead of its content. `directory` is `None`
/// if the job ended before its directory was mounted.
pub(crate) fn collect(directory: Option<&OwnedFd>, scratch: &Scratch) -> Vec<CollectedFile> {
    let mut bytes_left = scratch.collect_bytes;
    scratch
        .collect
        .iter()
        .map(|name| {
            let content = match directory {
                Some(directory) => read_file(directory, name, bytes_left),
                None => Err(libc::ENOENT),
            };
            if let Ok(bytes) = &content {
                let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
                bytes_left = bytes_left.saturating_sub(length);
            }
            CollectedFile { name: name.clone(), content }
        })
        .collect()
}

fn read_file(directory: &OwnedFd, name: &str, bytes_max: u64) -> Result<Vec<u8>, i32> {
    let file = File::from(sys::open_beneath(directory.as_fd(), name)?);
    let metadata = file.metadata().map_err(|e| e.raw_os_error().unwrap_or(libc::EIO))?;
    // A FIFO or directory has no length to check.
    if !metadata.is_file() {
        return Err(libc::EINVAL);
    }
    // Only a precaution: a hard link cannot lead out of the job's own file system.
    if metadata.nlink() > 1 {
        return Err(libc::EMLINK);
    }
    // A sparse file can be far longer than the file system, and would fill the node's memory.
    if metadata.len() > bytes_max {
        return Err(libc::EFBIG);
    }
    let mut bytes = Vec::new();
    file.take(bytes_max)
        .read_to_end(&mut bytes)
        .map_err(|e| e.raw_os_error().unwrap_or(libc::EIO))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    fn collect_one(directory: &std::path::Path, name: &str) -> Result<Vec<u8>, i32> {
        let scratch = Scratch {
            bytes: 1 << 20,
            inodes: 16,
            collect: vec![name.to_owned()],
            collect_bytes: 8,
        };
        let fd: OwnedFd = File::open(directory).unwrap().into();
        collect(Some(&fd), &scratch).remove(0).content
    }

    #[test]
    fn only_small_regular_files_inside_the_directory_are_collected() {
        let outer = tempfile::tempdir().unwrap();
        let inner = outer.path().join("scratch");
        fs::create_dir(&inner).unwrap();
        fs::write(outer.path().join("secret"), "secret").unwrap();
        fs::write(inner.join("good"), "12345678").unwrap();
        fs::write(inner.join("long"), "123456789").unwrap();
        symlink("../secret", inner.join("link")).unwrap();
        nix::unistd::mkfifo(&inner.join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(collect_one(&inner, "good"), Ok(b"12345678".to_vec()));
        fs::hard_link(inner.join("good"), inner.join("second")).unwrap();
        assert_eq!(collect_one(&inner, "second"), Err(libc::EMLINK));
        assert_eq!(collect_one(&inner, "long"), Err(libc::EFBIG));
        assert_eq!(collect_one(&inner, "link"), Err(libc::ELOOP));
        assert_eq!(collect_one(&inner, "fifo"), Err(libc::EINVAL));
        assert_eq!(collect_one(&inner, "../secret"), Err(libc::EXDEV));
        assert_eq!(collect_one(&inner, "/etc/passwd"), Err(libc::EXDEV));
        assert_eq!(collect_one(&inner, "missing"), Err(libc::ENOENT));
    }
}
