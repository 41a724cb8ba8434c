//! Signed checkpoints of the audit log, in the format of <https://c2sp.org/tlog-checkpoint>.
//!
//! ```text
//! palisade/audit/<genesis hash>/<signer>
//! <number of records>
//! <root, base64>
//!
//! — <signer> <base64 of key id ‖ signature>
//! ```
//! The signature covers the text up to and including the newline after the root.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_protocol::digest::{ChainId, Digest, Tag, sha256, tagged_hash};
use palisade_protocol::keys::{PublicKey, Signature};

/// Maximum length of an encoded checkpoint, which must fit into one record of the log.
pub(crate) const CHECKPOINT_BYTES_MAX: usize = 1 << 10;
/// The byte 0xff, which C2SP reserves for unregistered signature types, and the name of our type.
const SIGNATURE_TYPE: &[u8] = b"\xffpalisade-k256";

/// Signs checkpoints, without giving the key to this crate.
pub trait CheckpointSigner: Send {
    /// The public key that verifies the signatures.
    fn public_key(&self) -> PublicKey;
    fn sign(&self, digest: &Digest) -> Signature;
}

impl CheckpointSigner for palisade_protocol::keys::SecretKey {
    fn public_key(&self) -> PublicKey {
        self.public()
    }

    fn sign(&self, digest: &Digest) -> Signature {
        Self::sign(self, digest)
    }
}

/// Size and root of the log at one point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogCheckpoint {
    /// Number of records in the log.
    pub size: u64,
    /// Root of their Merkle tree.
    pub root: Digest,
}

/// Why a checkpoint is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CheckpointError {
    /// The bytes are not exactly a checkpoint of this log.
    #[error("checkpoint is malformed")]
    Malformed,
    /// The signature is not by the log's key.
    #[error("checkpoint signature does not verify")]
    BadSignature,
}

/// The chain and the key that identify an audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    pub chain: ChainId,
    /// The key that signs checkpoints: the node's peer key.
    pub signer: PublicKey,
}

struct Hex<'a>(&'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl LogIdentity {
    fn signed_text(&self, checkpoint: &LogCheckpoint) -> String {
        let chain = self.chain;
        let signer = Hex(self.signer.as_bytes());
        let root = BASE64_STANDARD.encode(checkpoint.root.as_bytes());
        format!("palisade/audit/{chain}/{signer}\n{}\n{root}\n", checkpoint.size)
    }

    /// The first four bytes of the hash of signer, signature type and key, as C2SP defines it.
    fn key_id(&self) -> [u8; 4] {
        let mut bytes = Hex(self.signer.as_bytes()).to_string().into_bytes();
        bytes.push(b'\n');
        bytes.extend_from_slice(SIGNATURE_TYPE);
        bytes.extend_from_slice(self.signer.as_bytes());
        let [a, b, c, d, ..] = sha256(&bytes).0;
        [a, b, c, d]
    }

    /// Signs a checkpoint and returns its bytes.
    #[must_use]
    pub fn sign(&self, checkpoint: &LogCheckpoint, signer: &dyn CheckpointSigner) -> Vec<u8> {
        let text = self.signed_text(checkpoint);
        let signature = signer.sign(&tagged_hash(Tag::Checkpoint, &[text.as_bytes()]));
        let mut signature_bytes = self.key_id().to_vec();
        signature_bytes.extend_from_slice(&signature.0);
        let name = Hex(self.signer.as_bytes());
        format!("{text}\n\u{2014} {name} {}\n", BASE64_STANDARD.encode(&signature_bytes))
            .into_bytes()
    }

    /// Checks a checkpoint's format and signature.
    ///
    /// # Errors
    /// When the format or the signature is wrong.
    pub fn verify(&self, bytes: &[u8]) -> Result<LogCheckpoint, CheckpointError> {
        let checkpoint = parse(bytes).ok_or(CheckpointError::Malformed)?;
        let text = self.signed_text(&checkpoint);
        let whole = std::str::from_utf8(bytes).map_err(|_| CheckpointError::Malformed)?;
        let rest = whole.strip_prefix(&text).ok_or(CheckpointError::Malformed)?;
        let line_prefix = format!("\n\u{2014} {} ", Hex(self.signer.as_bytes()));
        let signature_bytes =
            rest.strip_prefix(&line_prefix).and_then(|rest| rest.strip_suffix('\n'));
        let signature_bytes = signature_bytes
            .and_then(|signature_bytes| BASE64_STANDARD.decode(signature_bytes).ok())
            .ok_or(CheckpointError::Malformed)?;
        let signature =
            signature_bytes.strip_prefix(&self.key_id()).ok_or(CheckpointError::Malformed)?;
        let signature =
            Signature::from_slice(signature).map_err(|_| CheckpointError::BadSignature)?;
        let digest = tagged_hash(Tag::Checkpoint, &[text.as_bytes()]);
        self.signer.verify(&digest, &signature).map_err(|_| CheckpointError::BadSignature)?;
        Ok(checkpoint)
    }
}

/// The key that a checkpoint names as its signer, without verifying the signature.
pub(super) fn named_signer(bytes: &[u8]) -> Option<PublicKey> {
    let origin = std::str::from_utf8(bytes).ok()?.lines().next()?;
    origin.rsplit('/').next()?.parse().ok()
}

/// Parses size and root without verifying the signature.
pub(super) fn parse(bytes: &[u8]) -> Option<LogCheckpoint> {
    (bytes.len() <= CHECKPOINT_BYTES_MAX).then_some(())?;
    let mut lines = std::str::from_utf8(bytes).ok()?.lines().skip(1);
    let size = lines.next()?.parse().ok()?;
    let root = BASE64_STANDARD.decode(lines.next()?).ok()?;
    Some(LogCheckpoint { size, root: Digest(root.try_into().ok()?) })
}
