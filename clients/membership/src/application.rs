//! An application for membership: one line that a newcomer sends to the members.
//!
//! ```text
//! palisade-apply:NAME:validator|client:PUBLIC KEY:SIGNATURE
//! ```
//! The signature shows that whoever has the key wants this name on this chain. It does not show that the
//! name is theirs, so a member confirms the [fingerprint](Application::fingerprint) over another channel.

use std::fmt;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{ChainId, Digest, Tag, tagged_hash};
use palisade_protocol::keys::{PublicKey, SecretKey, Signature};
use palisade_protocol::names::MemberName;
use palisade_sdk::Result;

const PREFIX: &str = "palisade-apply";
/// The longest application has 286 bytes. The rest is for white space.
const LINE_BYTES_MAX: usize = 1_024;
/// Too many to search for another key with the same fingerprint, and few enough to read aloud.
const FINGERPRINT_BYTES: usize = 12;

/// An application whose signature is valid for its chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Application {
    pub name: MemberName,
    /// The key of the member's account.
    pub key: PublicKey,
    pub may_validate: bool,
    chain: ChainId,
    signature: Signature,
}

impl Application {
    /// The same arguments always give the same line.
    pub fn sign(chain: &ChainId, name: MemberName, may_validate: bool, key: &SecretKey) -> Self {
        let signature = Signature([0; Signature::LEN]);
        let unsigned = Self { name, key: key.public(), may_validate, chain: *chain, signature };
        Self { signature: key.sign(&unsigned.digest()), ..unsigned }
    }

    /// Reads a line, and checks that it was signed for `chain`. White space is ignored, because mail
    /// programs wrap long lines.
    pub fn verify(line: &str, chain: &ChainId) -> Result<Self> {
        let application = Self::parse(line, *chain).ok_or_else(|| {
            Problem::new(ErrorCode::ApiBadRequest, "this is not an application, or only part of one")
                .hint(format!(
                    "Ask for the whole line that palisade join or palisade member apply has printed. It \
                     begins with {PREFIX}:"
                ))
        })?;
        application.key.verify(&application.digest(), &application.signature).map_err(|_| {
            let detail = "the application was changed, or signed for another chain";
            Problem::new(ErrorCode::ApiBadRequest, detail)
                .hint("Send the applicant an invitation to this chain (palisade member invite).")
        })?;
        Ok(application)
    }

    fn parse(line: &str, chain: ChainId) -> Option<Self> {
        if line.len() > LINE_BYTES_MAX {
            return None;
        }
        let line: String = line.split_whitespace().collect();
        let fields: Vec<&str> = line.split(':').collect();
        let [PREFIX, name, role @ ("validator" | "client"), key, signature] = fields[..] else {
            return None;
        };
        Some(Self {
            name: name.parse().ok()?,
            key: key.parse().ok()?,
            may_validate: role == "validator",
            chain,
            signature: Signature::from_slice(&hex::decode(signature).ok()?).ok()?,
        })
    }

    /// Six groups of four digits that depend on the chain, the name, the key and the right to validate.
    pub fn fingerprint(&self) -> String {
        let digest = self.digest();
        let groups = digest.as_bytes()[..FINGERPRINT_BYTES].chunks(2).map(hex::encode);
        groups.collect::<Vec<_>>().join("-")
    }

    /// Only the last part has no fixed length.
    fn digest(&self) -> Digest {
        let parts: [&[u8]; 4] = [
            self.chain.as_ref(),
            self.key.as_ref(),
            &[u8::from(self.may_validate)],
            self.name.as_str().as_bytes(),
        ];
        tagged_hash(Tag::Application, &parts)
    }
}

impl fmt::Display for Application {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.may_validate { "validator" } else { "client" };
        write!(f, "{PREFIX}:{}:{role}:{}:{}", self.name, self.key, hex::encode(self.signature.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn application(chain: &ChainId, name: &str, seed: u8) -> Application {
        let key = SecretKey::from_bytes(&[seed; 32]).unwrap();
        Application::sign(chain, name.parse().unwrap(), false, &key)
    }

    #[test]
    fn an_application_survives_a_mail_program() {
        let chain = ChainId::of_genesis(b"one");
        let signed = application(&chain, &format!("{}.a", "a".repeat(61)), 1);
        let mut line = signed.to_string();
        line.insert_str(72, "\r\n  ");
        assert_eq!(Application::verify(&format!(" {line}\n"), &chain), Ok(signed));
    }

    #[test]
    fn no_part_of_an_application_can_be_changed() {
        let chain = ChainId::of_genesis(b"one");
        let signed = application(&chain, "a.b", 1);
        let other = application(&chain, "a.b", 2);
        let line = signed.to_string();
        for changed in [
            line.replace(":a.b:", ":a.c:"),
            line.replace(":client:", ":validator:"),
            line.replace(&signed.key.to_string(), &other.key.to_string()),
            line[..line.len() - 2].to_owned(),
            format!("{line}:more"),
            format!("{line}{}", " ".repeat(LINE_BYTES_MAX)),
        ] {
            assert!(Application::verify(&changed, &chain).is_err(), "{changed}");
        }
        assert!(Application::verify(&line, &ChainId::of_genesis(b"two")).is_err());
        assert_ne!(signed.fingerprint(), other.fingerprint());
    }
}
