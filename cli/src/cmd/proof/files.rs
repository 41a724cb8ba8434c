//! Saves the proofs and inputs of this user's jobs, readable only by this user.
//!
//! A saved proof may have the only copy of a job's secret, without which its input can never be
//! proven. So such a proof is never replaced, and saving its job again keeps what was there.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_keystore::file::{as_file_problem, read_user_file, write_private};
use palisade_models::Store;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_sdk::proof::{PROOF_BYTES_MAX, Proof};
use palisade_sdk::{Input, read_proof};

/// Writes a verified proof to `file`, or else under a default name in `dir`. Returns what was written.
pub(in crate::cmd) fn save(
    proof: Proof,
    file: Option<&Path>,
    dir: &Path,
) -> Result<(Proof, PathBuf)> {
    let write =
        |path: &Path, proof: &Proof| write(path, with_text(proof).as_ref().unwrap_or(proof));
    if let Some(path) = file {
        let proof = merged(&proof, path).unwrap_or(proof);
        write(path, &proof)?;
        return Ok((proof, path.to_owned()));
    }
    let id = proof.statement().job.to_string();
    let paths = [dir.join("proof.json"), dir.join(format!("proof-{id:.12}.json"))];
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
    Err(Problem::new(
        ErrorCode::FileExists,
        format!("proof.json and proof-{id:.12}.json are taken"),
    )
    .hint(format!("palisade proof fetch {id} --to FILE"))
    .into())
}

/// Replaces a file atomically, so a failure leaves the old one.
pub(super) fn write(path: &Path, proof: &Proof) -> Result<(), Problem> {
    check_replaceable(path, Some(proof))?;
    write_private(path, &proof.to_bytes()).map_err(as_file_problem)
}

/// Fails if the file is a proof with an input that `new` lacks. `None` stands for the proof of a job
/// that is not submitted yet.
pub(in crate::cmd) fn check_replaceable(path: &Path, new: Option<&Proof>) -> Result<(), Problem> {
    let old = path.is_file().then(|| read_proof(path).ok()).flatten();
    let input = old.as_ref().and_then(Proof::input_file);
    if input.is_none() || input == new.and_then(Proof::input_file) {
        return Ok(());
    }
    let text = "the file to write is a proof that may have the only copy of its job's secret";
    Err(Problem::new(ErrorCode::FileExists, text).hint("Name another file, or delete that one."))
}

/// The proof with the tokens that make it readable; `None` unless its model is an imported text model.
fn with_text(proof: &Proof) -> Option<Proof> {
    proof.card()?;
    let imported = Store::of_user().load(&proof.statement().model_root).ok()?;
    proof.clone().with_vocabulary(&imported.vocabulary().ok()??).ok()
}

/// All that `new` and the file disclose; `None` unless the file is a proof of the same statement.
fn merged(new: &Proof, file: &Path) -> Option<Proof> {
    let old = read_proof(file).ok().filter(|old| old.statement() == new.statement())?;
    let mut proof = old.updated(new.path().history_path(new.statement())?)?;
    if let Some(model) = new.model() {
        proof = proof.with_model(model.clone()).ok()?;
    }
    if let Some(blob) = new.output_blob() {
        proof = proof.with_output(blob.to_vec()).ok()?;
    }
    match new.input_file() {
        Some((manifest, bundle)) => proof.with_input(manifest.clone(), bundle.to_vec()).ok(),
        None => Some(proof),
    }
}

/// Says what whoever gets the file can read.
pub(in crate::cmd) fn describe(proof: &Proof, path: &Path) -> String {
    let disclosed = match (proof.inputs(), proof.outputs()) {
        (Some(_), Some(_)) => "input and output",
        (Some(_), None) => "the input",
        (None, Some(_)) if proof.output_reveals_input() => {
            "the output, whose scores reveal the prompt"
        }
        (None, Some(_)) => "the output, but not the input",
        (None, None) => "neither input nor output",
    };
    format!("proof saved as {}; it discloses {disclosed}", printable(&path.to_string_lossy()))
}

/// The command that verifies a proof offline. Only for one whose checkpoint this client has verified.
pub(in crate::cmd) fn verify_command(proof: &Proof, path: &Path) -> String {
    format!(
        "palisade verify {} --checkpoint {}",
        printable(&path.to_string_lossy()),
        proof.checkpoint()
    )
}

/// Writes the file of `--save-input`: the length of the manifest, the manifest and the bundle.
pub(in crate::cmd) fn save_input(path: &Path, input: &Input) -> Result<(), Problem> {
    let manifest = encode(&input.manifest);
    let length = (manifest.len() as u64).to_le_bytes();
    write_private(path, &[&length[..], &manifest, &input.bundle].concat())
}

/// Adds the input in a file of [`save_input`].
pub(super) fn with_saved_input(proof: Proof, path: &Path) -> Result<Proof, Problem> {
    let file = read_user_file(path, PROOF_BYTES_MAX, ErrorCode::InputRefused)?;
    let disclosed = file.split_first_chunk().and_then(|(length, rest)| {
        let (manifest, bundle) =
            rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)?;
        proof.with_input(decode_canonical(manifest).ok()?, bundle.to_vec()).ok()
    });
    disclosed.ok_or_else(|| {
        Problem::new(ErrorCode::InputRefused, format!("{} is not this job's input", path.display()))
            .hint("Give the file that palisade job submit --save-input wrote for this job.")
    })
}
