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

/// Returns the number of files.
pub(super) fn write(dir: &Path, proof: &Proof) -> Result<usize, Problem> {
    private_dir(dir)?;
    let mut count = 0;
    for (kind, tensors) in [("input", proof.inputs()), ("output", proof.outputs())] {
        let tensors = tensors.unwrap_or_default();
        for (tensor, name) in tensors.iter().zip(file_names(tensors)) {
            let path = |extension| dir.join(format!("{kind}-{name}.{extension}"));
            match npy::write(&npy::Array::from(tensor)) {
                Ok(file) => write_private(&path("npy"), &file)?,
                // That format pads all strings to the longest, which can make a file too large.
                Err(_) => write_private(&path("bin"), &tensor.elements)?,
            }
            count += 1;
        }
    }
    Ok(count)
}
