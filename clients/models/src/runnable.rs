//! Rejects models that validators would refuse, before anybody pays for a job.
//!
//! The SDK cannot do this, because it does not contain the engine.

use std::path::Path;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_model_files::describe::check_length;
use palisade_sdk::{ModelFile, ModelHandle, Result};

/// As [`ModelHandle::read_as`], and runs all checks of the engine that need no input.
///
/// # Errors
/// `model.refused` if the engine cannot run the model.
pub fn read_runnable(path: &Path, name: Option<&str>, licence: &str) -> Result<ModelHandle> {
    let _task = palisade_terminal::Task::new("reading the model");
    ModelHandle::read_checked(path, name, licence, check_runnable)
}

/// The checks of [`read_runnable`], for a file that is already open.
///
/// # Errors
/// `model.refused` if the engine cannot run the model.
pub fn check_runnable(file: &ModelFile) -> Result<()> {
    check_length(file).map_err(refused)?;
    let verdict = palisade_runner::check_model(file.reader());
    verdict.map_err(|error| Problem::new(ErrorCode::FileUnreadable, error))?.map_err(refused)
}

fn refused(error: impl ToString) -> Problem {
    Problem::new(ErrorCode::ModelRefused, printable(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use palisade_sdk::LICENCE_UNKNOWN;

    use super::*;

    #[test]
    fn an_unknown_operator_is_refused_although_the_sdk_reads_the_file() {
        let digits = Path::new("../../examples/digits/digits.onnx");
        let mut file = read_runnable(digits, None, LICENCE_UNKNOWN).unwrap().file.to_vec().unwrap();
        // Field 4 of a node, `op_type`, with a length of four bytes.
        let at = file.windows(6).position(|field| field == b"\x22\x04Relu").unwrap();
        file[at + 2..at + 6].copy_from_slice(b"Nope");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("unknown.onnx");
        std::fs::write(&path, file).unwrap();

        ModelHandle::read(&path).unwrap();
        let refused = read_runnable(&path, None, LICENCE_UNKNOWN).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ModelRefused);
        assert!(refused.detail.contains("Nope"), "{}", refused.detail);
    }
}
