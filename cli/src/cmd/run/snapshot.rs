//! Copies an input, so that the rows which are decided are those that were checked.
//!
//! An input is read twice. A pipe cannot be, and a file may be saved again in between. The copy has applicants'
//! data, so it has no name: the system frees it however this process ends.

use std::fs::File;
use std::io::{self, Read, Write as _};
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_inputs::Source;
use palisade_sdk::Result;

use crate::scratch;

/// A shorter input stays in memory, and so needs no writable folder.
const IN_MEMORY_BYTES_MAX: u64 = 4 << 20;

pub(super) fn of_file(path: &Path) -> Result<Source> {
    let name = path.display().to_string();
    let file = File::open(path).map_err(|error| unreadable(&name, &error))?;
    let version = || {
        let metadata = file.metadata().ok().filter(|it| it.is_file())?;
        Some((metadata.len(), metadata.modified().ok()))
    };
    let before = version();
    let source = of_stream(&name, &file)?;
    // Its last row could be cut off in the middle of a number.
    if version() != before {
        let text = format!("{name} has changed while it was read");
        let hint = "Run the command again once the file is complete.";
        return Err(Problem::new(ErrorCode::FileUnreadable, text).hint(hint));
    }
    Ok(source)
}

pub(super) fn of_stream(name: &str, mut stream: impl Read) -> Result<Source> {
    let mut read_part = || {
        let mut part = Vec::new();
        let read = stream.by_ref().take(IN_MEMORY_BYTES_MAX).read_to_end(&mut part);
        read.map(|_| part).map_err(|error| unreadable(name, &error))
    };
    let mut part = read_part()?;
    if (part.len() as u64) < IN_MEMORY_BYTES_MAX {
        return Ok(Source::Bytes(part.into()));
    }
    let dir = scratch::parent_dir();
    let not_copied = |error| {
        let text = format!("cannot copy {name} to {}: {error}", dir.display());
        Problem::new(ErrorCode::StorageFailed, text)
            .hint("Set TMPDIR to a folder with room for it.")
    };
    let mut copy = tempfile::tempfile_in(&dir).map_err(not_copied)?;
    while !part.is_empty() {
        copy.write_all(&part).map_err(not_copied)?;
        part = read_part()?;
    }
    Ok(Source::Open(copy.into()))
}

fn unreadable(name: &str, error: &io::Error) -> Problem {
    Problem::new(ErrorCode::FileUnreadable, format!("cannot read {name}: {error}"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_long_copy_has_no_name_and_outlasts_a_change_of_its_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "0123456789".repeat(900_000);
        std::fs::write(file.path(), &text).unwrap();
        let source = of_file(file.path()).unwrap();
        std::fs::write(file.path(), "changed").unwrap();
        let Source::Open(copy) = &source else { panic!("it is in memory") };
        assert_eq!(copy.metadata().unwrap().nlink(), 0);
        for _ in 0..2 {
            assert!(source.text(None).unwrap() == text);
        }
    }
}
