//! Saves the proofs and inputs of this user's jobs, readable only by this user.
//!
//! A saved proof may have the only copy of a request's salt, without which the request can never be
//! proven. So such a proof is never replaced, and saving it again keeps what was there.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_keystore::file::{as_file_problem, read_user_file, write_private};
use palisade_protocol::limits::INPUT_BYTES_MAX;
use palisade_sdk::proof::Proof;
use palisade_sdk::{Answer, Input, JobResult, read_proof};

const REQUEST_MISSING: &str = "warning: the proof lacks its request, which nodes do not keep, so it is \
    not conclusive. Add --saved-input with the file of job submit --save-input.";

/// The proof of an answer. It lacks the request only if this process does not have the job's input.
pub(in crate::cmd) fn proof_of(answer: Answer<'_>) -> Result<Proof, Problem> {
    if answer.result().input().is_some() { answer.proof() } else { answer.proof_without_request() }
}

/// The warning for a saved proof that has a response without its request.
pub(in crate::cmd) fn missing_request(proof: &Proof) -> Option<&'static str> {
    (proof.response().is_some() && proof.request().is_none()).then_some(REQUEST_MISSING)
}

/// Writes a verified proof to `file`, or else under a default name in `dir`. Returns what was written.
pub(in crate::cmd) fn save(
    proof: Proof,
    file: Option<&Path>,
    dir: &Path,
) -> Result<(Proof, PathBuf)> {
    if let Some(path) = file {
        let proof = merged(&proof, path).unwrap_or(proof);
        write(path, &proof)?;
        return Ok((proof, path.to_owned()));
    }
    let (id, index) = (proof.id(), proof.index().unwrap_or(0));
    let name = format!("proof-{id:.12}-{index}.json");
    let paths = [dir.join("proof.json"), dir.join(&name)];
    if let Some((proof, path)) = paths.iter().find_map(|path| Some((merged(&proof, path)?, path))) {
        write(path, &proof)?;
        return Ok((proof, path.clone()));
    }
    for path in paths {
        // An empty file reserves the name against commands that run at the same time.
        match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => continue,
            created => created.with_context(|| format!("cannot write {}", path.display()))?,
        };
        write(&path, &proof).inspect_err(|_| drop(fs::remove_file(&path)))?;
        return Ok((proof, path));
    }
    Err(Problem::new(ErrorCode::FileExists, format!("proof.json and {name} are taken"))
        .hint(format!("palisade proof fetch {id} --to FILE"))
        .into())
}

/// Replaces a file atomically, so a failure leaves the old one.
pub(super) fn write(path: &Path, proof: &Proof) -> Result<(), Problem> {
    check_replaceable(path, Some(proof))?;
    write_private(path, &proof.to_bytes()).map_err(as_file_problem)
}

/// Fails if the file is a proof with a request that `new` lacks. `None` stands for the proof of a job
/// that is not submitted yet.
pub(in crate::cmd) fn check_replaceable(path: &Path, new: Option<&Proof>) -> Result<(), Problem> {
    let old = path.is_file().then(|| read_proof(path).ok()).flatten();
    let disclosed = |proof: &Proof| proof.request().map(|_| proof.id());
    let request = old.as_ref().and_then(disclosed);
    if request.is_none() || request == new.and_then(disclosed) {
        return Ok(());
    }
    let text = "the file to write is a proof whose request may not be provable without it";
    Err(Problem::new(ErrorCode::FileExists, text).hint("Name another file, or delete that one."))
}

/// All that `new` and the file disclose; `None` unless the file is a proof of the same request.
fn merged(new: &Proof, file: &Path) -> Option<Proof> {
    new.clone().merged(read_proof(file).ok()?)
}

/// Says what whoever gets the file can read.
pub(in crate::cmd) fn describe(proof: &Proof, path: &Path) -> String {
    let disclosed = match (proof.request(), proof.response()) {
        (Some(_), Some(_)) => "request and response",
        (Some(_), None) => {
            "the request, from which anybody with the model can compute the response"
        }
        (None, Some(_)) if proof.response_quotes_request() => {
            "the response, which repeats parts of the request"
        }
        (None, Some(_)) => "the response, but not the request",
        (None, None) => "neither request nor response",
    };
    format!("proof saved as {}; it discloses {disclosed}", printable(&path.to_string_lossy()))
}

/// The command that verifies a proof offline. Only for one whose checkpoint this client has verified.
pub(in crate::cmd) fn verify_command(proof: &Proof, path: &Path) -> String {
    let statement = proof.statement();
    let listing = statement.listing.as_ref().map(|listed| listed.name.to_string());
    format!(
        "palisade verify {} --checkpoint {} --model {}",
        printable(&path.to_string_lossy()),
        proof.checkpoint(),
        listing.unwrap_or_else(|| statement.model_root.to_string())
    )
}

/// Writes the file of `--save-input`: the job's secret and all its requests.
pub(in crate::cmd) fn save_input(path: &Path, input: &Input) -> Result<(), Problem> {
    write_private(path, &input.bundle)
}

/// Adds the input in a file of [`save_input`], if there is one.
pub(in crate::cmd) fn with_saved_input(
    result: JobResult,
    path: Option<&Path>,
) -> Result<JobResult, Problem> {
    let Some(path) = path else {
        return Ok(result);
    };
    let bundle = read_user_file(path, INPUT_BYTES_MAX, ErrorCode::InputRefused)?;
    result.with_requests(Input::from_bundle(bundle)).map_err(|_| {
        Problem::new(ErrorCode::InputRefused, format!("{} is not this job's input", path.display()))
            .hint("Give the file that --save-input or an interrupted command wrote for this job.")
    })
}
