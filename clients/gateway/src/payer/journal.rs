//! Files of JSON lines that are only appended to.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use palisade_sdk::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::files::{failed, read_if_present};
use crate::options::Mode;

/// All lines of a file; none if it does not exist. A torn line was never acknowledged, and is skipped.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<Vec<T>> {
    let bytes = read_if_present(path)?.unwrap_or_default();
    let lines = bytes.split(|byte| *byte == b'\n');
    Ok(lines.filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

/// Appends a line that a crash of the machine may lose.
pub(super) fn note(path: &Path, line: &impl Serialize) -> io::Result<(File, bool)> {
    let mut file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let is_new = file.metadata()?.len() == 0;
    // The first line break separates it from a torn line.
    file.write_all(format!("\n{}\n", serde_json::to_string(line)?).as_bytes())?;
    Ok((file, is_new))
}

/// Appends a line, durably unless the gateway is private.
pub(super) fn commit(path: &Path, line: &impl Serialize, mode: Mode) -> Result<()> {
    let commit = || {
        let (file, is_new) = note(path, line)?;
        if mode == Mode::Private {
            return Ok(());
        }
        file.sync_data()?;
        match path.parent().filter(|_| is_new) {
            Some(dir) => File::open(dir)?.sync_all(),
            None => Ok(()),
        }
    };
    commit().map_err(|error| failed(path, &error))
}
