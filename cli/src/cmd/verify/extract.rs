//! `verify --extract`: writes `request.json`, `input-NAME.npy`, `response.json` and `output-NAME.npy`.

use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{private_dir, write_private};
use palisade_sdk::proof::Proof;
use palisade_sdk::{Request, npy};

use crate::answers::outputs::file_names;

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
    let mut save = |name: String, bytes: &[u8]| {
        write_private(&dir.join(&name), bytes).map(|()| names.push(name))
    };
    for (half, bytes, kind, tensors) in [
        ("request", proof.request().map(|request| request.bytes), "input", proof.inputs()),
        ("response", proof.response(), "output", proof.outputs()),
    ] {
        let Some(bytes) = bytes else { continue };
        // A request that validators have refused may be any bytes.
        let Some(tensors) = tensors else {
            save(format!("{half}.bin"), bytes)?;
            continue;
        };
        save(format!("{half}.json"), &bytes[..Request::json_len(bytes)])?;
        for (tensor, name) in tensors.iter().zip(file_names(&tensors)) {
            let array = npy::write(&npy::Array::from(tensor));
            let (extension, bytes) = match &array {
                Ok(file) => ("npy", file),
                // That format pads all strings to the longest, which can make a file too large.
                Err(_) => ("bin", &tensor.elements),
            };
            save(format!("{kind}-{name}.{extension}"), bytes)?;
        }
    }
    Ok(names)
}
