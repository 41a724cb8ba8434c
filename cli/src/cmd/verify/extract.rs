//! `verify --extract`: writes the tensors of a proof as `input-NAME.npy` and `output-NAME.npy`.

use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{private_dir, write_private};
use palisade_sdk::npy;
use palisade_sdk::proof::Proof;

use crate::cmd::job::outputs::file_names;

/// Refuses a folder with files, which could be overwritten or be mistaken for proven ones.
pub(super) fn check_empty(dir: &Path) -> Result<(), Problem> {
    if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Problem::new(ErrorCode::FileExists, "the folder of --extract is not empty")
            .hint("Name a new one: palisade verify FILE --extract DIR"));
    }
    Ok(())
}

/// Returns the names of the files.
pub(super) fn write(dir: &Path, proof: &Proof) -> Result<Vec<String>, Problem> {
    private_dir(dir)?;
    let mut names = Vec::new();
    for (kind, tensors) in [("input", proof.inputs()), ("output", proof.outputs())] {
        let tensors = tensors.unwrap_or_default();
        for (tensor, name) in tensors.iter().zip(file_names(tensors)) {
            let array = npy::write(&npy::Array::from(tensor));
            let (extension, bytes) = match &array {
                Ok(file) => ("npy", file),
                // That format pads all strings to the longest, which can make a file too large.
                Err(_) => ("bin", &tensor.elements),
            };
            let name = format!("{kind}-{name}.{extension}");
            write_private(&dir.join(&name), bytes)?;
            names.push(name);
        }
    }
    Ok(names)
}
