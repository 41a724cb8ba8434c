//! Notes: what a client binds to its job without giving it to the model.

use std::fmt;

use bincode::Encode;
use palisade_primitives::codec::encode;
use palisade_primitives::digest::{Tag, tagged_hash};
use palisade_primitives::job_secret::JobSecret;

use crate::reader::Reader;

/// The client's own words, such as a case number or the text before it became tokens. A proof shows
/// that the client fixed them before the job ran, not that they are true.
#[derive(Clone, PartialEq, Eq, Encode)]
pub struct Note {
    /// Must be random and secret, because the job's secret follows from the note.
    pub salt: [u8; 32],
    /// Names with their values.
    pub entries: Vec<(String, String)>,
}

impl Note {
    /// The entry that describes the job's constraint, such as a JSON schema.
    pub const CONSTRAINT: &str = "constraint";
    /// The entry that says that a text was shortened to fit the model.
    pub const TRUNCATED: &str = "truncated";
    /// The entry that says which rows of a larger request the job has.
    pub const PART: &str = "part";
    /// Begins the name of each entry for a request's metadata.
    pub const METADATA_PREFIX: &str = "metadata.";

    /// The secret that the job's input must begin with: `TH("palisade/note/v1", note)`.
    #[must_use]
    pub fn job_secret(&self) -> JobSecret {
        JobSecret(tagged_hash(Tag::Note, &[&self.to_bytes()]).0)
    }

    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes [`Self::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let salt = reader.array()?;
        let entries = reader.list(|entry| Some((entry.string()?, entry.string()?)))?;
        reader.finish(Self { salt, entries })
    }
}

impl fmt::Debug for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Note(..)")
    }
}
