//! SHA-256, tagged hashes, and the identifiers made of them.
//!
//! `TH(tag, m) = SHA-256(SHA-256(tag) ‖ SHA-256(tag) ‖ m)`, the construction of BIP-340. Each purpose
//! has its own tag, so that a signature or id made for one purpose is never valid for another.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use bincode::{Decode, Encode};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

/// 32 bytes of SHA-256.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct Digest(pub [u8; 32]);

/// The order of the bytes. Digests are the keys of most tables, and their first word almost always decides,
/// which saves a call to `memcmp`.
impl Ord for Digest {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let word = |&Self([a, b, c, d, ..]): &Self| u32::from_be_bytes([a, b, c, d]);
        word(self).cmp(&word(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for Digest {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The text is not 64 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("expected 64 hexadecimal digits")]
pub struct BadHex;

impl Digest {
    /// All zero: a placeholder. No input with this hash is known.
    pub const ZERO: Self = Self([0; 32]);

    /// The 32 bytes, in the order of the hexadecimal form.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut digits = [0; 64];
        hex::encode_to_slice(self.0, &mut digits).map_err(|_| fmt::Error)?;
        f.write_str(str::from_utf8(&digits).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Digest {
    type Err = BadHex;

    /// Accepts upper-case and lower-case digits. Code that stores, prints or compares a digest as
    /// text must use the lower-case output of `Display`, not the text that was parsed.
    fn from_str(text: &str) -> Result<Self, BadHex> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| BadHex)?;
        Ok(Self(bytes))
    }
}

impl AsRef<[u8]> for Digest {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Defines a newtype of [`Digest`] with the same encoding and text form.
macro_rules! identifier {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
        pub struct $name(pub Digest);

        impl $name {
            /// All zero: a placeholder, never the id of anything.
            pub const ZERO: Self = Self(Digest::ZERO);

            /// The 32 bytes, in the order of the hexadecimal form.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; 32] {
                self.0.as_bytes()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = BadHex;

            fn from_str(text: &str) -> Result<Self, BadHex> {
                text.parse().map(Self)
            }
        }

        impl AsRef<[u8]> for $name {
            fn as_ref(&self) -> &[u8] {
                self.as_bytes()
            }
        }
    };
}

identifier! {
    /// Id of a chain: `TH("palisade/chain/v1", genesis bytes)`. Part of everything that is signed.
    ChainId
}
identifier! {
    /// Id of a block: `TH("palisade/block/v1", header)`.
    BlockId
}
identifier! {
    /// Id of a transaction: the digest that is signed, so it does not depend on the signature.
    TxId
}
identifier! {
    /// Id of a job: a hash of its client, nonce and spec.
    JobId
}
identifier! {
    /// Id of a validator ([`ValidatorId::derive`]). It stays the same when keys are rotated.
    ValidatorId
}
identifier! {
    /// Id of an equivocation offence: a hash of its kind, validator, height and round.
    EvidenceId
}

/// Address of an account: the first 20 bytes of `TH("palisade/address/v1", public key)`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Address(pub [u8; 20]);

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl AsRef<[u8]> for Address {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl ChainId {
    /// The id of the chain that has this genesis file.
    #[must_use]
    pub fn of_genesis(bytes: &[u8]) -> Self {
        Self(tagged_hash(Tag::Chain, &[bytes]))
    }
}

impl ValidatorId {
    /// Derives a validator's permanent id from its operator account and the nonce of its
    /// registration: `TH("palisade/validator/v1", chain ‖ operator ‖ nonce)`.
    #[must_use]
    pub fn derive(chain: &ChainId, operator: &Address, registration_nonce: u64) -> Self {
        let nonce = registration_nonce.to_be_bytes();
        Self(tagged_hash(Tag::Validator, &[chain.as_ref(), operator.as_ref(), &nonce]))
    }
}

/// SHA-256 without a domain tag, for files and other bytes that are named by their plain hash.
#[must_use]
pub fn sha256(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

/// The tagged hash of the parts, joined without separators. All but the last must have a fixed
/// width or come from a prefix-free set, so that different parts never give the same bytes.
#[must_use]
pub fn tagged_hash(tag: Tag, parts: &[&[u8]]) -> Digest {
    let mut hasher = tag.hasher();
    for part in parts {
        hasher.update(part);
    }
    Digest(hasher.finalize().into())
}

/// A hasher that has processed the 64 bytes with which all hashes under this tag begin.
fn tag_hasher(tag: &str) -> Sha256 {
    let tag_hash = Sha256::digest(tag.as_bytes());
    let mut hasher = Sha256::new();
    hasher.update(tag_hash);
    hasher.update(tag_hash);
    hasher
}

macro_rules! tags {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        /// Domain separation tags: one for each purpose of a hash.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Tag {
            $($(#[$doc])* $name,)*
        }

        impl Tag {
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// A hasher for a [`tagged_hash`] whose message arrives in pieces.
            #[must_use]
            pub fn hasher(self) -> Sha256 {
                match self {
                    $(Self::$name => {
                        static TAG_HASHER: LazyLock<Sha256> = LazyLock::new(|| tag_hasher($text));
                        TAG_HASHER.clone()
                    })*
                }
            }

            /// The text that is hashed.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            /// Whether `bytes` begin with `SHA-256(tag) ‖ SHA-256(tag)`, so that their plain
            /// SHA-256 equals a [`tagged_hash`] under this tag. The blob store refuses files that
            /// begin with a manifest's tag, because it keys files and manifests in one namespace.
            #[must_use]
            pub fn is_prefix_of(self, bytes: &[u8]) -> bool {
                let tag = sha256(self.as_str().as_bytes());
                let rest = bytes.strip_prefix(tag.as_bytes());
                rest.is_some_and(|rest| rest.starts_with(tag.as_bytes()))
            }
        }
    };
}

tags! {
    /// Derives the chain id from the genesis file.
    Chain = "palisade/chain/v1";
    /// Derives an address from a public key.
    Address = "palisade/address/v1";
    /// Derives a validator id from its registration.
    Validator = "palisade/validator/v1";
    /// A transaction's signed digest and id.
    Tx = "palisade/tx/v1";
    Job = "palisade/job/v1";
    JobSpec = "palisade/job-spec/v1";
    Evidence = "palisade/evidence/v1";
    /// Proof of possession of a key that a validator registers.
    Possession = "palisade/possession/v1";
    /// An application for membership. It is checked by the members who vote, and never reaches the chain.
    Application = "palisade/application/v1";
    /// Proof that a validator's node is running, required for activation, also after a jail term.
    Heartbeat = "palisade/heartbeat/v1";
    /// Seed of the order in which validators are called to a job.
    Call = "palisade/call/v1";
    /// A random number derived from the seed of that order.
    CallPick = "palisade/call-pick/v1";
    /// Hash of the samples and the output of a run.
    Trace = "palisade/trace/v1";
    /// Hash of the output within the trace. Unlike the result root, it is secret.
    TraceOutput = "palisade/trace-output/v1";
    /// The part of an answer that commits to the trace.
    TraceHash = "palisade/trace-hash/v1";
    /// A validator's proof that it knows the trace.
    Seal = "palisade/seal/v1";
    /// Derives the salt of a request from its job's secret.
    RequestSalt = "palisade/request-salt/v1";
    /// Derives the salt of a response from its job's secret.
    ResponseSalt = "palisade/response-salt/v1";
    Request = "palisade/request/v1";
    Response = "palisade/response/v1";
    /// A client's permission to hand out the output of its job.
    OutputGrant = "palisade/output-grant/v1";
    /// Derives the key that encrypts one request for an output and its response.
    OutputChannel = "palisade/output-channel/v1";
    /// Result root of a failed run: the hash of its outcome and detail code.
    Outcome = "palisade/outcome/v1";
    /// Result root of a successful run: the hash that identifies its requests and responses.
    Result = "palisade/result/v1";
    /// Derives the root that identifies a model from its manifest.
    Model = "palisade/model/v1";
    /// Derives the root that identifies an input from its manifest.
    Input = "palisade/input/v1";
    /// Proof that a client has the bytes of an input.
    InputProof = "palisade/input-proof/v1";
    /// Proof that a depositor has the file of a model.
    FileProof = "palisade/file-proof/v1";
    Vote = "palisade/vote/v1";
    Proposal = "palisade/proposal/v1";
    /// Certificates relayed by a validator.
    Certificate = "palisade/certificate/v1";
    /// Evidence of equivocation relayed by a validator.
    Pair = "palisade/pair/v1";
    /// Derives the block id from the header.
    Block = "palisade/block/v1";
    /// Derives a header's `body_hash` from the body.
    Body = "palisade/body/v1";
    /// The part of a header that its builder signs.
    Header = "palisade/header/v1";
    /// Digest of a validator set.
    Set = "palisade/set/v1";
    /// Draws the proposers of the rounds after the first.
    Proposer = "palisade/proposer/v1";
    /// A peer's proof that it serves a validator.
    PeerProof = "palisade/peer-proof/v1";
    /// A peer's right to read a members' chain.
    Pass = "palisade/pass/v1";
    /// A key's right to sign passes in the name of a member.
    Invitation = "palisade/invitation/v1";
    /// A peer's address record.
    PeerRecord = "palisade/peer-record/v1";
    GossipId = "palisade/gossip-id/v1";
    /// HTTP requests signed with an account key (RFC 9421).
    Http = "palisade/http/v1";
    /// Digest of the conformance test results of an inference engine.
    Conformance = "palisade/conformance/v1";
    /// Checkpoint of an audit log.
    Checkpoint = "palisade/checkpoint/v1";
    /// Keys derived from a seed on development chains.
    DevKey = "palisade/dev-key/v1";
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn tags_unique() {
        let texts: BTreeSet<_> = Tag::ALL.iter().map(|tag| tag.as_str()).collect();
        assert_eq!(texts.len(), Tag::ALL.len(), "two purposes share a tag");
    }

    #[test]
    fn tagged_input_is_recognised_by_its_prefix() {
        let tag = sha256(Tag::Input.as_str().as_bytes());
        let bytes = [tag.as_bytes(), tag.as_bytes(), b"manifest".as_slice()].concat();
        assert_eq!(sha256(&bytes), tagged_hash(Tag::Input, &[b"manifest"]));
        assert!(Tag::Input.is_prefix_of(&bytes) && !Tag::Model.is_prefix_of(&bytes));
        assert!(!Tag::Input.is_prefix_of(&bytes[1..]) && !Tag::Input.is_prefix_of(&bytes[..63]));
    }

    #[test]
    fn chain_id_vector() {
        let text = ChainId::of_genesis(b"palisade-local").to_string();
        assert!(text.starts_with("769511a9") && text.ends_with("145911e5"), "{text}");
    }

    #[test]
    fn hex_round_trips_and_short_text_is_rejected() {
        let digest = sha256(b"x");
        assert_eq!(digest.to_string().parse(), Ok(digest));
        assert_eq!("ab".parse::<Digest>(), Err(BadHex));
    }

    #[test]
    fn ids_are_read_in_both_cases_and_written_in_lower_case() {
        let id = JobId(sha256(b"x"));
        let text = id.to_string();
        assert_eq!(text, text.to_lowercase());
        assert_ne!(text, text.to_uppercase());
        assert_eq!(text.to_uppercase().parse(), Ok(id));
    }
}
