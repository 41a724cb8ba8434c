//! Saves the proofs of this user's jobs, readable only by this user.
//!
//! A saved proof may have the only copy of a request's salt, without which the request can never be
//! proven. So such a proof is never replaced, and saving it again keeps what was there. Nor is a file replaced
//! that is no proof.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use aws_lc_rs::digest::{SHA256, digest};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_keystore::file::{as_file_problem, write_private};
use palisade_sdk::proof::Proof;
use palisade_sdk::{Request, VerifiedAnswer, read_proof};

const REQUEST_MISSING: &str = "warning: the proof lacks its request, which nodes do not keep, so it is \
    not conclusive. Only the database in which the job was recorded has it: select that one with --database.";
/// The most characters of a reference in a file name. File systems allow 255 bytes.
const STEM_CHARS_MAX: usize = 100;
/// Length of the hash that tells apart references which had to be changed for a file name.
const STEM_HASH_BYTES: usize = 8;

/// The proof of an answer. It lacks the request only if this process does not have the job's input.
pub(crate) fn proof_of(answer: VerifiedAnswer<'_>) -> Result<Proof, Problem> {
    if answer.result().input().is_some() { answer.proof() } else { answer.proof_without_request() }
}

/// A verified proof with what the database has about the same request.
pub(crate) fn completed(proof: Proof, stored: Option<Proof>) -> Proof {
    stored.and_then(|stored| proof.clone().merged(stored)).unwrap_or(proof)
}

/// The warning for a saved proof that has a response without its request.
pub(crate) fn missing_request(proof: &Proof) -> Option<&'static str> {
    (proof.response().is_some() && proof.request().is_none()).then_some(REQUEST_MISSING)
}

/// The request that a proof discloses.
pub(crate) fn request_of(proof: &Proof) -> Option<Request> {
    Request::from_bytes(proof.request()?.bytes).ok()
}

/// A reference as the name of a file, without an extension. References are other people's text, so a name
/// has only letters, digits and `-_.`, and is neither hidden nor like an option. If that changes the
/// reference, its hash is added, so that `a/b` and `a:b` do not share a file.
pub(crate) fn file_stem(reference: &str) -> String {
    let safe = |(at, character): (usize, char)| {
        let is_safe = character.is_ascii_alphanumeric() || (at > 0 && "-.".contains(character));
        if is_safe { character } else { '_' }
    };
    let stem: String = reference.chars().take(STEM_CHARS_MAX).enumerate().map(safe).collect();
    if stem == reference && !stem.is_empty() {
        return stem;
    }
    let hash = digest(&SHA256, reference.as_bytes());
    format!("{stem}~{}", hex::encode(&hash.as_ref()[..STEM_HASH_BYTES]))
}

/// Writes a verified proof to `file`, or else into `dir`, named by its reference or `proof.json`. If that
/// name is taken, the proof's id is added. Returns what was written.
pub(crate) fn save(proof: Proof, file: Option<&Path>, dir: &Path) -> Result<(Proof, PathBuf)> {
    if let Some(path) = file {
        let proof = match existing_proof(path)? {
            None => proof,
            Some(old) if is_public(&proof) && !is_public(&old) => {
                return Err(
                    occupied(path, "discloses a request or a response, unlike this proof").into()
                );
            }
            Some(old) => proof
                .merged(old)
                .ok_or_else(|| occupied(path, "is the proof of another request"))?,
        };
        write(path, &proof)?;
        return Ok((proof, path.to_owned()));
    }
    let names = names_of(&proof);
    save_as_one_of(proof, dir, &names)
}

/// As [`save`] into a folder, with the proof's id in the name in any case.
pub(crate) fn save_with_id(proof: Proof, dir: &Path) -> Result<(Proof, PathBuf)> {
    let [_, with_id] = names_of(&proof);
    save_as_one_of(proof, dir, &[with_id])
}

/// The plain name of a proof's file, and the one with its id.
fn names_of(proof: &Proof) -> [String; 2] {
    let id = proof.id();
    let index = proof.index().unwrap_or(0);
    match request_of(proof).and_then(|request| request.reference) {
        Some(reference) => {
            let stem = file_stem(&reference);
            [format!("{stem}.json"), format!("{stem}~{id:.12}-{index}.json")]
        }
        None => ["proof.json".to_owned(), format!("proof-{id:.12}-{index}.json")],
    }
}

fn save_as_one_of(proof: Proof, dir: &Path, names: &[String]) -> Result<(Proof, PathBuf)> {
    let paths: Vec<PathBuf> = names.iter().map(|name| dir.join(name)).collect();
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
        format!("other files are named {}", names.join(" and ")),
    )
    .hint(format!("palisade job watch {} --proof FILE", proof.id()))
    .into())
}

/// Replaces a file atomically, so a failure leaves the old one.
pub(crate) fn write(path: &Path, proof: &Proof) -> Result<(), Problem> {
    check_replaceable(path, proof)?;
    write_private(path, &proof.to_bytes()).map_err(as_file_problem)
}

/// The proof in a file that is to be written; `None` if there is nothing to lose. Fails if the file has
/// anything else.
fn existing_proof(path: &Path) -> Result<Option<Proof>, Problem> {
    if !fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Ok(None);
    }
    read_proof(path).map(Some).map_err(|_| occupied(path, "exists, and cannot be read as a proof"))
}

fn occupied(path: &Path, reason: &str) -> Problem {
    Problem::new(ErrorCode::FileExists, format!("{} {reason}", printable(&path.to_string_lossy())))
        .hint("Name another file, or delete that one.")
}

fn is_public(proof: &Proof) -> bool {
    proof.request().is_none() && proof.response().is_none()
}

/// Fails if the file is no proof, or one with a request that `new` lacks.
fn check_replaceable(path: &Path, new: &Proof) -> Result<(), Problem> {
    let old = existing_proof(path)?;
    let disclosed = |proof: &Proof| proof.request().map(|_| proof.id());
    let request = old.as_ref().and_then(disclosed);
    if request.is_none() || request == disclosed(new) {
        return Ok(());
    }
    Err(occupied(path, "is a proof whose request may not be provable without it"))
}

/// All that `new` and the file disclose; `None` unless the file is a proof of the same request. A public
/// proof is never merged into a private one, because the user may pass on the result.
fn merged(new: &Proof, file: &Path) -> Option<Proof> {
    let old = read_proof(file).ok().filter(|old| !is_public(new) || is_public(old))?;
    new.clone().merged(old)
}

/// Says what whoever gets the file can read.
pub(crate) fn describe(proof: &Proof, path: &Path) -> String {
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
pub(crate) fn verify_command(proof: &Proof, path: &Path) -> String {
    let statement = proof.statement();
    let listing = statement.listing.as_ref().map(|listed| listed.name.to_string());
    format!(
        "palisade verify {} --checkpoint {} --model {}",
        printable(&path.to_string_lossy()),
        proof.checkpoint(),
        listing.unwrap_or_else(|| statement.model_root.to_string())
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_reference_has_its_own_harmless_file_name() {
        for plain in ["2027-114", "case_7", "A.1"] {
            assert_eq!(file_stem(plain), plain);
        }
        let long = "é".repeat(1000);
        let longer = format!("{long}x");
        let hostile =
            ["", "..", "../a", "a/b", "a:b", "a b", "-rf", ".hidden", "a\0\n", &long, &longer];
        let stems: BTreeSet<_> = hostile.iter().map(|reference| file_stem(reference)).collect();
        assert_eq!(stems.len(), hostile.len());
        for stem in stems {
            assert!(!stem.starts_with(['.', '-']) && stem.len() < 200, "{stem}");
            assert!(
                stem.chars().all(|it| it.is_ascii_alphanumeric() || "-_.~".contains(it)),
                "{stem}"
            );
        }
    }
}
