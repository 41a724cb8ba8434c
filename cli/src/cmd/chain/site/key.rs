//! [`SiteKey`]: signs the checkpoints of a site as <https://c2sp.org/signed-note> specifies, with Ed25519.
//!
//! The key has no power on the chain, and is used unattended, so its file is not encrypted. That file and the
//! verifier key have the formats of Go's `golang.org/x/mod/sumdb/note`.

use std::path::Path;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use palisade_api::{ErrorCode, Problem};
use palisade_fs::parent_dir;
use palisade_keystore::file::{check_mode, private_dir, read_private, write_private};
use palisade_protocol::digest::sha256;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::proof::note;
use zeroize::Zeroizing;

/// The byte that stands for Ed25519 in an encoded key.
const ED25519: u8 = 1;
const ORIGIN_BYTES_MAX: usize = 255;
const FILE_BYTES_MAX: u64 = 1 << 10;

pub(super) struct SiteKey {
    /// The name of the site, and of its key.
    pub(super) origin: String,
    pair: Ed25519KeyPair,
}

/// Checks the name of a site, which is its address without a scheme.
pub(super) fn parse_origin(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"./:_~-".contains(&byte);
    let is_valid = (1..=ORIGIN_BYTES_MAX).contains(&text.len())
        && text.bytes().all(is_allowed)
        && !text.contains("://");
    let expected = "expected the site's address without https://, such as audit.example/proofs";
    is_valid.then(|| text.to_owned()).ok_or_else(|| expected.to_owned())
}

impl SiteKey {
    /// Writes a new key to a file that only its owner can read.
    pub(super) fn create(path: &Path, origin: &str) -> Result<(), Problem> {
        let failed = || Problem::new(ErrorCode::Internal, "cannot generate a key");
        let mut encoded = Zeroizing::new([ED25519; 33]);
        aws_lc_rs::rand::fill(&mut encoded[1..]).map_err(|_| failed())?;
        let id = hex::encode(Self::of(origin, &*encoded).ok_or_else(failed)?.id());
        let secret = Zeroizing::new(BASE64_STANDARD.encode(encoded.as_slice()));
        let line = Zeroizing::new(format!("PRIVATE+KEY+{origin}+{id}+{}\n", *secret));
        private_dir(parent_dir(path))?;
        write_private(path, line.as_bytes())
    }

    pub(super) fn read(path: &Path) -> Result<Self, Problem> {
        check_mode(path)?;
        let file = Zeroizing::new(read_private(path, FILE_BYTES_MAX)?);
        str::from_utf8(&file).ok().and_then(Self::parse).ok_or_else(|| {
            let detail = format!("{} is not the key of a site", path.display());
            Problem::new(ErrorCode::KeyMalformed, detail).hint(
                "Restore it, or start anew: palisade chain site DIR --key-file NEW --origin NAME",
            )
        })
    }

    fn parse(line: &str) -> Option<Self> {
        let (origin, rest) = line.trim_end().strip_prefix("PRIVATE+KEY+")?.split_once('+')?;
        let (id, secret) = rest.split_once('+')?;
        let encoded = Zeroizing::new(BASE64_STANDARD.decode(secret).ok()?);
        Self::of(&parse_origin(origin).ok()?, &encoded).filter(|key| hex::encode(key.id()) == id)
    }

    fn of(origin: &str, encoded: &[u8]) -> Option<Self> {
        let seed = encoded.strip_prefix(&[ED25519]).filter(|seed| seed.len() == 32)?;
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        Some(Self { origin: origin.to_owned(), pair })
    }

    fn public(&self) -> Vec<u8> {
        [&[ED25519], self.pair.public_key().as_ref()].concat()
    }

    /// Tells a reader which of the keys that it knows has made a signature.
    fn id(&self) -> [u8; 4] {
        let hash = sha256(&[self.origin.as_bytes(), b"\n", &self.public()].concat());
        let [first, second, third, fourth, ..] = hash.0;
        [first, second, third, fourth]
    }

    /// The line with which monitors and witnesses check the signatures.
    pub(super) fn verifier_key(&self) -> String {
        let id = hex::encode(self.id());
        let public = BASE64_STANDARD.encode(self.public());
        format!("{}+{id}+{public}", self.origin)
    }

    pub(super) fn sign(&self, checkpoint: Checkpoint) -> String {
        self.sign_text(&note::text(&self.origin, checkpoint))
    }

    fn sign_text(&self, text: &str) -> String {
        let signature = [&self.id(), self.pair.sign(text.as_bytes()).as_ref()].concat();
        format!("{text}\n— {} {}\n", self.origin, BASE64_STANDARD.encode(signature))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in the documentation of Go's package.
    #[test]
    fn keys_and_signatures_are_those_of_go() {
        let line = "PRIVATE+KEY+PeterNeumann+c74f20a3+AYEKFALVFGyNhPJEMzD1QIDr+Y7hfZx09iUvxdXHKDFz";
        let key = SiteKey::parse(line).unwrap();
        assert_eq!(
            key.verifier_key(),
            "PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW"
        );
        let text = "If you think cryptography is the answer to your problem,\n\
                    then you don't know what your problem is.\n";
        let signature = "x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=";
        assert_eq!(key.sign_text(text), format!("{text}\n— PeterNeumann {signature}\n"));
        assert!(SiteKey::parse(&line.replace("Peter", "Paul")).is_none());
    }

    #[test]
    fn an_origin_cannot_break_the_lines_of_a_note() {
        for invalid in ["", "a b", "a+b", "a\n7", "https://audit.example"] {
            assert!(parse_origin(invalid).is_err(), "{invalid:?}");
        }
    }
}
