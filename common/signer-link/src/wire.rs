//! The messages between node and signer. The node sends one request, and waits for its response.
//!
//! A frame is a length (`u16`, big-endian) and the canonical encoding of a message.

use bincode::{Decode, Encode};
use palisade_api::{ErrorCode, Problem, printable};
use palisade_protocol::codec::{Canonical, CodecError, decode_within, encode};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::{PublicKey, Signature};
use palisade_protocol::signing::Signable;
use palisade_protocol::units::Height;

/// Names this version of the messages in the TLS handshake.
pub(crate) const ALPN: &[u8] = b"palisade-signer/1";
const FRAME_BYTES_MAX: usize = u16::MAX as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum SignerRequest {
    Status,
    /// The signer refuses any chain but its own.
    Sign(ChainId, Signable),
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum SignerResponse {
    Status(SignerInfo),
    Signed(Signature),
    /// The connection stays open.
    Refused(SignerRefusal),
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SignerRefusal {
    pub reason: String,
    pub remedy: String,
}

impl From<SignerRefusal> for Problem {
    fn from(refusal: SignerRefusal) -> Self {
        Self::new(ErrorCode::SignerRefused, refusal.reason).hint(printable(&refusal.remedy))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct SignerInfo {
    /// `None` while a chain is being founded. The signer then gives only proofs of possession.
    pub chain: Option<ChainId>,
    pub keys: Vec<PublicKey>,
    /// Nothing was signed above this height.
    pub height: Height,
    /// The key of the last vote.
    pub voting: Option<PublicKey>,
    /// Why the last vote of the asking node was refused, if that was within a minute.
    pub refusal: Option<SignerRefusal>,
}

impl Canonical for SignerRequest {
    const BYTES_MAX: usize = 256;
}

impl Canonical for SignerResponse {
    const BYTES_MAX: usize = FRAME_BYTES_MAX;
}

/// The refusal of a signer that serves another chain than its node, or none yet.
pub fn other_chain(served: Option<ChainId>, wanted: ChainId) -> Problem {
    let served = served.map_or_else(|| "no chain yet".to_owned(), |chain| format!("chain {chain}"));
    Problem::new(ErrorCode::SignerRefused, format!("it serves {served}, and the node asks for {wanted}")).hint(
        "Stop the signer, set chain in its signer.toml to the hash of the genesis, run palisade-signer floor HEIGHT, and start it. Only while there is no genesis yet, leave chain out.",
    )
}

/// The refusal of a signer that lacks a key.
pub fn unknown_key(key: &PublicKey) -> Problem {
    Problem::new(ErrorCode::KeyUnknown, format!("the signer has no key {key}")).hint(
        "palisade-signer keys list shows its keys. To replace a lost one, create another, and run palisade validator rotate --role consensus.",
    )
}

/// Encodes a message with its length. One that is too long becomes an empty frame, which never decodes.
pub fn frame(message: &impl Canonical) -> Vec<u8> {
    let bytes = encode(message);
    let length = u16::try_from(bytes.len()).unwrap_or(0);
    [&length.to_be_bytes(), &bytes[..length.into()]].concat()
}

/// Decodes what follows the length of a frame.
///
/// # Errors
/// If the bytes are too long for a `T`, or are not its canonical encoding.
pub fn decode<T: Canonical>(bytes: &[u8]) -> Result<T, CodecError> {
    decode_within::<T, FRAME_BYTES_MAX>(bytes)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::Round;
    use palisade_protocol::vote::{Vote, VoteKind};

    use super::*;

    /// Node and signer are upgraded separately, so other bytes need another `ALPN`.
    #[test]
    fn frames_keep_their_bytes() {
        let signer = SecretKey::from_bytes(&[1; 32]).unwrap().public();
        let chain = ChainId(Digest([0xcc; 32]));
        let vote = Vote {
            kind: VoteKind::Precommit,
            height: Height(7),
            round: Round(2),
            block: None,
            signer,
        };
        let status = SignerInfo {
            chain: Some(chain),
            keys: vec![signer],
            height: Height(7),
            voting: Some(signer),
            refusal: None,
        };
        let refused =
            SignerResponse::Refused(SignerRefusal { reason: "a".into(), remedy: "b".into() });
        for (bytes, expected) in [
            (frame(&SignerRequest::Status), "0004 00000000".to_owned()),
            (
                frame(&SignerRequest::Sign(chain, Signable::Vote(vote))),
                format!(
                    "005a 00000001 {chain} 00000000 00000001 0000000000000007 00000002 00 {signer}"
                ),
            ),
            (
                frame(&SignerResponse::Status(status)),
                format!(
                    "0079 00000000 01 {chain} 0000000000000001 {signer} 0000000000000007 01 {signer} 00"
                ),
            ),
            (
                frame(&SignerResponse::Signed(Signature([0x55; 64]))),
                format!("0044 00000001 {:5<128}", ""),
            ),
            (frame(&refused), "0016 00000002 0000000000000001 61 0000000000000001 62".to_owned()),
        ] {
            assert_eq!(hex::encode(bytes), expected.replace(' ', ""));
        }
    }
}
