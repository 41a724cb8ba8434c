//! The proof file: one JSON object whose members are all strings.
//!
//! Its parts are binary, in base64. So the file has no readable claim that a verifier does not check,
//! and no number or nesting about which two JSON parsers could disagree.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_primitives::codec::encode;
use palisade_primitives::history::Checkpoint;
use palisade_primitives::statement::STATEMENT_VERSION;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::failure::{Failure, Part};
use crate::note::Note;
use crate::proof::Proof;
use crate::reader::decode;

/// Maximum length of a proof file: the largest input and output, and as much again for the rest.
pub const PROOF_BYTES_MAX: u64 = 256 << 20;

const SCHEMA_FAMILY: &str = "palisade.proof/";
const SCHEMA: &str = "palisade.proof/1";
/// Leaves room for later versions, which must be recognised as such.
const MEMBERS_MAX: usize = 32;

impl Proof {
    /// Reads a proof file, and checks that its parts match each other. Only [`crate::verify()`] shows
    /// that the job happened.
    ///
    /// # Errors
    /// [`Failure::Malformed`], [`Failure::UnknownVersion`] or [`Failure::Altered`].
    pub fn parse(file: &[u8]) -> Result<Self, Failure> {
        let mut members = Members::parse(file).ok_or(Failure::Malformed)?;
        match members.0.remove("schema").as_deref() {
            Some(SCHEMA) => {}
            Some(other) if other.starts_with(SCHEMA_FAMILY) => return Err(Failure::UnknownVersion),
            _ => return Err(Failure::Malformed),
        }
        let named = members.0.remove("checkpoint").and_then(|text| text.parse::<Checkpoint>().ok());
        let (statement, path) = (members.take("statement")?, members.take("path")?);
        let (model, output) = (members.take("model")?, members.take("output")?);
        let (manifest, bundle) = (members.take("input_manifest")?, members.take("input")?);
        let (note, vocabulary) = (members.take("note")?, members.take("vocabulary")?);
        let is_complete = members.0.is_empty() && manifest.is_some() == bundle.is_some();
        let (Some(named), Some(statement), Some(path), true) =
            (named, statement, path, is_complete)
        else {
            return Err(Failure::Malformed);
        };
        if statement.first().is_some_and(|version| *version > STATEMENT_VERSION) {
            return Err(Failure::UnknownVersion);
        }

        let altered = Failure::Altered;
        let (statement, path) =
            decode(&statement).zip(decode(&path)).ok_or(altered(Part::Statement))?;
        let mut proof = Self::new(statement, path)?;
        if proof.checkpoint() != named {
            return Err(altered(Part::Statement));
        }
        if let Some(model) = model {
            proof = proof.with_model(decode(&model).ok_or(altered(Part::Model))?)?;
        }
        if let Some(output) = output {
            proof = proof.with_output(output)?;
        }
        if let Some((manifest, bundle)) = manifest.zip(bundle) {
            proof = proof.with_input(decode(&manifest).ok_or(altered(Part::Input))?, bundle)?;
        }
        if let Some(note) = note {
            proof = proof.with_note(Note::from_bytes(&note).ok_or(altered(Part::Note))?)?;
        }
        match vocabulary {
            Some(excerpt) => proof.with_encoded_excerpt(&excerpt),
            None => Ok(proof),
        }
    }

    /// Writes the proof file.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let checkpoint = self.checkpoint();
        let mut file =
            format!("{{\n  \"schema\": \"{SCHEMA}\",\n  \"checkpoint\": \"{checkpoint}\"");
        let mut write = |name: &str, bytes: Option<&[u8]>| {
            if let Some(bytes) = bytes {
                file.extend([",\n  \"", name, "\": \""]);
                BASE64_STANDARD.encode_string(bytes, &mut file);
                file.push('"');
            }
        };
        write("statement", Some(&encode(self.statement())));
        write("path", Some(&encode(self.path())));
        write("model", self.model().map(encode).as_deref());
        write("output", self.output_blob());
        write("input_manifest", self.input_file().map(|(manifest, _)| encode(manifest)).as_deref());
        write("input", self.input_file().map(|(_, bundle)| bundle));
        write("note", self.note().map(encode).as_deref());
        write("vocabulary", self.encoded_excerpt());
        file.push_str("\n}\n");
        file.into_bytes()
    }
}

/// The members of the file. A name may occur only once.
#[derive(Default)]
struct Members(BTreeMap<String, String>);

impl Members {
    fn parse(file: &[u8]) -> Option<Self> {
        let fits = u64::try_from(file.len()).is_ok_and(|bytes| bytes <= PROOF_BYTES_MAX);
        fits.then(|| serde_json::from_slice(file).ok())?
    }

    /// Removes a member, and decodes its base64 (RFC 4648, section 4, in its canonical form).
    fn take(&mut self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        let bytes = self.0.remove(name).map(|text| BASE64_STANDARD.decode(text));
        bytes.transpose().map_err(|_| Failure::Malformed)
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of strings")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let is_plain = |text: &str| {
            text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=:._".contains(&byte))
        };
        while let Some((name, value)) = map.next_entry::<String, String>()? {
            let is_allowed = self.0.len() < MEMBERS_MAX && is_plain(&name) && is_plain(&value);
            if !is_allowed || self.0.insert(name, value).is_some() {
                return Err(A::Error::custom("not a member of a proof"));
            }
        }
        Ok(self)
    }
}
