//! Encoding of [`RequestProtocol::Voteset`], which recovers votes and proposals that gossip did not
//! deliver. The request lists the messages of a round that the sender has, and the response carries
//! the other messages that the receiver has, as signed envelopes. The request can also push
//! some of the sender's envelopes to the receiver, so that votes travel in both directions.

use palisade_protocol::envelope::EnvelopeKind;
use palisade_protocol::units::{Height, Round};

use crate::requests::request_protocol::RequestProtocol;
use crate::requests::wire::{
    COUNT_BYTES, LENGTH_BYTES, Reader, WireError, put_count, put_var_bytes,
};

/// Maximal length of [`VotesetRequest::offered`].
pub(crate) const OFFERED_MAX: usize = 32;
/// Maximal length of [`VotesetRequest::have`]. A round of a large validator set has more messages
/// than this (two for each validator), so the list may be incomplete.
pub(super) const HAVE_MAX: usize = 300;
/// Maximal number of envelopes in a response.
const MISSING_MAX: usize = 400;
/// Encoded length of a [`VoteKey`]: the kind and a compressed public key.
const VOTE_KEY_BYTES: usize = 1 + 33;

// A request with `HAVE_MAX` keys fits, with its height, its round and the counts of both lists.
const _: () = assert!(
    8 + 4 + 2 * COUNT_BYTES + HAVE_MAX * VOTE_KEY_BYTES
        <= RequestProtocol::Voteset.request_bytes_max()
);

/// Identifies a vote or proposal within a round. Conflicting messages of one signer share a key, so
/// a node that lists one of them does not get the other in the response. It can detect the
/// equivocation only if the other arrives in another way, such as gossip or a peer's `offered`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct VoteKey {
    pub(crate) kind: EnvelopeKind,
    /// Public key of the signer.
    pub(crate) signer: [u8; 33],
}

/// Requests the messages of a round that the sender lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VotesetRequest {
    pub(crate) height: Height,
    pub(crate) round: Round,
    /// The messages that the sender has.
    pub(crate) have: Vec<VoteKey>,
    /// Envelopes that the receiver may lack.
    pub(crate) offered: Vec<Vec<u8>>,
}

impl VotesetRequest {
    /// Encodes the request, and truncates both lists to their limits. Truncating `have` is
    /// harmless: the peer only sends some messages that we already have.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let have = &self.have[..self.have.len().min(HAVE_MAX)];
        let mut out = self.height.0.to_be_bytes().to_vec();
        out.extend_from_slice(&self.round.0.to_be_bytes());
        put_count(&mut out, have.len());
        for key in have {
            out.push(key.kind.code());
            out.extend_from_slice(&key.signer);
        }
        let bytes_max =
            RequestProtocol::Voteset.request_bytes_max().saturating_sub(out.len() + COUNT_BYTES);
        put_envelopes(&mut out, &self.offered, OFFERED_MAX, bytes_max);
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let height = Height(reader.u64()?);
        let round = Round(reader.u32()?);
        let count = reader.count(HAVE_MAX)?;
        let have = (0..count)
            .map(|_| {
                let kind = EnvelopeKind::from_code(reader.u8()?).ok_or(WireError::Value("kind"))?;
                Ok(VoteKey { kind, signer: reader.array()? })
            })
            .collect::<Result<_, WireError>>()?;
        let offered = get_envelopes(&mut reader, OFFERED_MAX)?;
        reader.end()?;
        Ok(Self { height, round, have, offered })
    }
}

pub(crate) fn encode_voteset_response(missing: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut out = Vec::new();
    let bytes_max = RequestProtocol::Voteset.response_bytes_max() - COUNT_BYTES;
    put_envelopes(&mut out, missing, MISSING_MAX, bytes_max);
    out
}

pub(crate) fn decode_voteset_response(bytes: &[u8]) -> Result<Vec<Vec<u8>>, WireError> {
    let mut reader = Reader::new(bytes);
    let envelopes = get_envelopes(&mut reader, MISSING_MAX)?;
    reader.end()?;
    Ok(envelopes)
}

/// Encodes a count and those envelopes that fit into `bytes_max`, at most `count_max`.
fn put_envelopes(
    out: &mut Vec<u8>,
    envelopes: &[impl AsRef<[u8]>],
    count_max: usize,
    bytes_max: usize,
) {
    let mut bytes_left = bytes_max;
    let fitting: Vec<&[u8]> = envelopes
        .iter()
        .map(AsRef::as_ref)
        .filter(|envelope| {
            let needed = envelope.len().saturating_add(LENGTH_BYTES);
            let fits = needed <= bytes_left;
            if fits {
                bytes_left -= needed;
            }
            fits
        })
        .take(count_max)
        .collect();
    put_count(out, fitting.len());
    for envelope in fitting {
        put_var_bytes(out, envelope);
    }
}

fn get_envelopes(reader: &mut Reader<'_>, count_max: usize) -> Result<Vec<Vec<u8>>, WireError> {
    let count = reader.count(count_max)?;
    (0..count).map(|_| reader.var_bytes(crate::gossip::settings::PAYLOAD_BYTES_MAX)).collect()
}
