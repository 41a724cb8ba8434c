//! Encoding of an audit record.
//!
//! ```text
//! [version u8][seq u64][time ms u64][actor u8 length, text][action ..][subject u16 length, text]
//! [prev_hash 32][body_hash 32]
//! ```
//! `seq` counts audit records from 0; `prev_hash` is the Merkle leaf hash of the previous record,
//! or the genesis hash in the first record. Integers are big-endian.

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::merkle::leaf_hash;
use palisade_protocol::units::TimeMs;

use crate::record::format::take_array;

const VERSION: u8 = 1;
/// Maximum length of `actor` and of `action`.
pub(crate) const NAME_BYTES_MAX: usize = 64;
/// Maximum length of `subject`.
pub(crate) const SUBJECT_BYTES_MAX: usize = 1_024;
/// Maximum length of an encoded record.
pub(crate) const RECORD_BYTES_MAX: usize = 4 << 10;
// The longest record fits. The terms follow the layout in the module documentation.
const _: () =
    assert!(1 + 16 + 2 * (1 + NAME_BYTES_MAX) + 2 + SUBJECT_BYTES_MAX + 64 <= RECORD_BYTES_MAX);

/// An action to be recorded. The log turns it into an [`AuditRecord`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    pub time: TimeMs,
    /// The part of the node, or the API caller, that acted.
    pub actor: String,
    /// What happened, such as `audit.broken`.
    pub action: String,
    /// The object of the action, as free text.
    pub subject: String,
    /// SHA-256 of the details, which the log does not contain; zero if there are none.
    pub body_hash: Digest,
}

/// The entry does not fit a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("audit {field} of {found} bytes, limit {limit}")]
pub struct EntryTooLong {
    pub field: &'static str,
    pub found: usize,
    pub limit: usize,
}

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// Index in the log, from 0.
    pub seq: u64,
    pub entry: AuditEntry,
    /// Leaf hash of the previous record.
    pub prev_hash: Digest,
}

impl AuditEntry {
    /// One entry for any number of deleted files. The subject is their number, and the body is their
    /// sorted names, joined by line feeds.
    #[must_use]
    pub fn deletion(time: TimeMs, action: &str, mut names: Vec<String>) -> Self {
        names.sort_unstable();
        Self {
            time,
            actor: "storage".to_owned(),
            action: action.to_owned(),
            subject: format!("{} deleted", names.len()),
            body_hash: sha256(names.join("\n").as_bytes()),
        }
    }

    /// The entry that announces a new key for the checkpoints. The next checkpoint signs it with that
    /// key. The old key signs nothing, because it may be lost or stolen.
    #[must_use]
    pub fn key_change(time: TimeMs, from: &PublicKey, to: &PublicKey) -> Self {
        Self {
            time,
            actor: "storage".to_owned(),
            action: "peer_key_changed".to_owned(),
            subject: format!("from {from} to {to}"),
            body_hash: Digest::ZERO,
        }
    }

    /// Checks that the entry fits a record.
    ///
    /// # Errors
    /// When a field is too long.
    pub fn check(&self) -> Result<(), EntryTooLong> {
        let fields = [
            ("actor", self.actor.len(), NAME_BYTES_MAX),
            ("action", self.action.len(), NAME_BYTES_MAX),
            ("subject", self.subject.len(), SUBJECT_BYTES_MAX),
        ];
        fields.into_iter().try_for_each(|(field, found, limit)| {
            if found > limit { Err(EntryTooLong { field, found, limit }) } else { Ok(()) }
        })
    }
}

impl AuditRecord {
    /// Encodes the record. These bytes are a leaf of the Merkle tree. The entry must have passed
    /// [`AuditEntry::check`]; otherwise the bytes cannot be decoded.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.seq.to_be_bytes());
        out.extend_from_slice(&self.entry.time.0.to_be_bytes());
        for name in [&self.entry.actor, &self.entry.action] {
            out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
            out.extend_from_slice(name.as_bytes());
        }
        let length = u16::try_from(self.entry.subject.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(self.entry.subject.as_bytes());
        out.extend_from_slice(self.prev_hash.as_bytes());
        out.extend_from_slice(self.entry.body_hash.as_bytes());
        out
    }

    /// Decodes a record; `None` unless the bytes are exactly one record.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&[VERSION])?;
        let seq = u64::from_be_bytes(take_array(&mut rest)?);
        let time = TimeMs(u64::from_be_bytes(take_array(&mut rest)?));
        let [length] = take_array(&mut rest)?;
        let actor = take_text(&mut rest, length.into())?;
        let [length] = take_array(&mut rest)?;
        let action = take_text(&mut rest, length.into())?;
        let length = u16::from_be_bytes(take_array(&mut rest)?);
        let subject = take_text(&mut rest, length.into())?;
        let prev_hash = Digest(take_array(&mut rest)?);
        let body_hash = Digest(take_array(&mut rest)?);
        let entry = AuditEntry { time, actor, action, subject, body_hash };
        entry.check().ok()?;
        rest.is_empty().then_some(Self { seq, entry, prev_hash })
    }

    /// Leaf hash of the record, which the next record contains as `prev_hash`.
    #[must_use]
    pub fn leaf_hash(&self) -> Digest {
        leaf_hash(&self.encode())
    }
}

/// Removes a text of `length` bytes from the start of `rest`.
fn take_text(rest: &mut &[u8], length: usize) -> Option<String> {
    let (text, after) = rest.split_at_checked(length)?;
    *rest = after;
    String::from_utf8(text.to_vec()).ok()
}
