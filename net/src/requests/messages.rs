//! Messages of the request-response protocols ([`RequestProtocol`]) and their encodings.
//!
//! [`crate::requests::wire`] has the primitives: big-endian integers, counts and length-prefixed byte
//! strings. An optional value starts with a flag byte, 0 if it is absent and 1 if it follows.

mod delivery;
mod hello;
mod peers;
mod repair;
mod voteset;

use palisade_protocol::codec::Canonical as _;
use palisade_protocol::digest::{BlockId, Digest, JobId};
use palisade_protocol::manifest::MANIFEST_BYTES_MAX;
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::units::Height;

pub(crate) use delivery::{BATCH_MESSAGES_MAX, batch_tokens, decode_input_batch, tokens_of_batch};
pub use delivery::{InputMessage, InputPush, InputWant, OutputRequest};
pub(crate) use hello::{FURTHER_PROOFS_MAX, Hello, InstanceId};
pub(crate) use peers::{PeersRequest, RECORDS_MAX, decode_records, encode_records};
pub(crate) use repair::{INVENTORY_MAX, Inventory, RepairRequest, ShortId};
pub(crate) use voteset::{
    OFFERED_MAX, VoteKey, VotesetRequest, decode_voteset_response, encode_voteset_response,
};

use crate::requests::request_protocol::RequestProtocol;
use crate::requests::wire::{
    COUNT_BYTES, LENGTH_BYTES, Reader, WireError, put_count, put_var_bytes,
};

/// Maximal number of blocks in a response of [`RequestProtocol::Sync`].
pub const SYNC_BLOCKS_MAX: usize = 64;
/// Length of a blob's chunks, 256 KiB; the last one may be shorter.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Length of the fields before a chunk: the flag, the size of the blob and the length of the chunk.
const CHUNK_HEADER_BYTES: usize = 1 + 8 + LENGTH_BYTES;
// A manifest is sent whole, because a part of it could not be verified.
const _: () = assert!(CHUNK_BYTES <= MANIFEST_BYTES_MAX);
const _: () =
    assert!(CHUNK_HEADER_BYTES + MANIFEST_BYTES_MAX <= RequestProtocol::Blob.response_bytes_max());
const _: () = assert!(SnapshotRequest::BYTES_MAX <= RequestProtocol::Snapshot.request_bytes_max());
const _: () =
    assert!(SnapshotResponse::BYTES_MAX <= RequestProtocol::Snapshot.response_bytes_max());

/// A node's last committed block, and the oldest one that it can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// Zero before the first block.
    pub height: Height,
    /// Id of that block. Before the first block, this field holds the chain id.
    pub block: BlockId,
    /// The blocks below this height are pruned, or were never fetched.
    pub oldest: Height,
}

/// The tip of a node without a chain, such as one that is joining.
impl Default for Tip {
    fn default() -> Self {
        Self { height: Height(0), block: BlockId(Digest([0; 32])), oldest: Height(0) }
    }
}

fn put_tip(out: &mut Vec<u8>, tip: &Tip) {
    out.extend_from_slice(&tip.height.0.to_be_bytes());
    out.extend_from_slice(tip.block.as_ref());
    out.extend_from_slice(&tip.oldest.0.to_be_bytes());
}

fn get_tip(reader: &mut Reader<'_>) -> Result<Tip, WireError> {
    let (height, block) = (Height(reader.u64()?), BlockId(reader.digest()?));
    Ok(Tip { height, block, oldest: Height(reader.u64()?) })
}

/// Encodes a request or response of [`RequestProtocol::Status`].
pub(crate) fn encode_tip(tip: &Tip) -> Vec<u8> {
    let mut out = Vec::new();
    put_tip(&mut out, tip);
    out
}

pub(crate) fn decode_tip(bytes: &[u8]) -> Result<Tip, WireError> {
    let mut reader = Reader::new(bytes);
    let tip = get_tip(&mut reader)?;
    reader.end()?;
    Ok(tip)
}

pub(crate) fn encode_block_request(block: &BlockId) -> Vec<u8> {
    block.as_ref().to_vec()
}

pub(crate) fn decode_block_request(bytes: &[u8]) -> Result<BlockId, WireError> {
    let mut reader = Reader::new(bytes);
    let block = BlockId(reader.digest()?);
    reader.end()?;
    Ok(block)
}

pub(crate) fn encode_block_response(block: Option<&[u8]>) -> Vec<u8> {
    let Some(block) = block else { return vec![0] };
    let mut out = Vec::with_capacity(1 + LENGTH_BYTES + block.len());
    out.push(1);
    put_var_bytes(&mut out, block);
    out
}

pub(crate) fn decode_block_response(bytes: &[u8]) -> Result<Option<Vec<u8>>, WireError> {
    let mut reader = Reader::new(bytes);
    let block = match reader.flag("block flag")? {
        false => None,
        true => Some(reader.var_bytes(RequestProtocol::Block.response_bytes_max())?),
    };
    reader.end()?;
    Ok(block)
}

pub(crate) fn decode_snapshot_request(bytes: &[u8]) -> Result<SnapshotRequest, WireError> {
    palisade_protocol::codec::decode_canonical(bytes)
        .map_err(|_| WireError::Value("snapshot request"))
}

/// Encodes a request of [`RequestProtocol::Sync`].
pub(crate) fn encode_height_request(from: Height) -> Vec<u8> {
    from.0.to_be_bytes().to_vec()
}

pub(crate) fn decode_height_request(bytes: &[u8]) -> Result<Height, WireError> {
    let mut reader = Reader::new(bytes);
    let from = Height(reader.u64()?);
    reader.end()?;
    Ok(from)
}

/// A decided block with its certificate, both in canonical encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidedBlock {
    /// Header and body of the block.
    pub block: Vec<u8>,
    pub certificate: Vec<u8>,
}

/// Encodes the longest prefix of `blocks` that fits into a response.
pub(crate) fn encode_sync_response(blocks: &[DecidedBlock]) -> Vec<u8> {
    let mut bytes_left = RequestProtocol::Sync.response_bytes_max() - COUNT_BYTES;
    let mut count = 0;
    for decided in blocks.iter().take(SYNC_BLOCKS_MAX) {
        let needed = decided.block.len() + decided.certificate.len() + 2 * LENGTH_BYTES;
        if needed > bytes_left {
            break;
        }
        bytes_left -= needed;
        count += 1;
    }
    let mut out = Vec::new();
    put_count(&mut out, count);
    for decided in &blocks[..count] {
        put_var_bytes(&mut out, &decided.block);
        put_var_bytes(&mut out, &decided.certificate);
    }
    out
}

pub(crate) fn decode_sync_response(bytes: &[u8]) -> Result<Vec<DecidedBlock>, WireError> {
    let max = RequestProtocol::Sync.response_bytes_max();
    let mut reader = Reader::new(bytes);
    let count = reader.count(SYNC_BLOCKS_MAX)?;
    let blocks = (0..count)
        .map(|_| {
            Ok(DecidedBlock { block: reader.var_bytes(max)?, certificate: reader.var_bytes(max)? })
        })
        .collect::<Result<_, WireError>>()?;
    reader.end()?;
    Ok(blocks)
}

/// The bit of [`BlobRequest::offset`] that marks a request for an input.
const INPUT_BIT: u64 = 1 << 63;

/// Request for a chunk of a public blob, such as a model, or for a [piece of an input](Self::input).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlobRequest {
    /// SHA-256 of the blob, or the root hash of a manifest (`palisade_protocol::manifest`) to request that
    /// manifest.
    pub key: Digest,
    /// Position of the first requested byte. Nodes serve only multiples of [`CHUNK_BYTES`].
    pub offset: u64,
}

/// A chunk of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Length of the whole blob.
    pub size: u64,
    /// At most [`CHUNK_BYTES`] bytes from the requested offset, or a whole manifest.
    pub bytes: Vec<u8>,
}

impl BlobRequest {
    /// Request for a piece of a job's input: 0 is the manifest, and the chunks of the bundle follow.
    /// It names the job and not a hash, so it tells the peer nothing about the input.
    #[must_use]
    pub const fn input(job: JobId, piece: u64) -> Self {
        Self { key: job.0, offset: INPUT_BIT | piece }
    }

    /// The job and the piece, if this is a request for an input.
    #[must_use]
    pub fn input_piece(&self) -> Option<(JobId, u64)> {
        (self.offset & INPUT_BIT != 0).then_some((JobId(self.key), self.offset & !INPUT_BIT))
    }

    /// A request to a sentry of this node may end with the hash of the piece.
    pub(crate) fn encode(&self, hash: Option<Digest>) -> Vec<u8> {
        let mut out = self.key.as_ref().to_vec();
        out.extend_from_slice(&self.offset.to_be_bytes());
        out.extend(hash.iter().flat_map(|hash| hash.0));
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, Option<Digest>), WireError> {
        let mut reader = Reader::new(bytes);
        let request = Self { key: reader.digest()?, offset: reader.u64()? };
        let hash = reader.digest().ok();
        reader.end()?;
        Ok((request, hash))
    }
}

/// The response that means [`crate::FetchFailure::Busy`]. [`decode_blob_response`] reads all others.
pub(crate) const BUSY_RESPONSE: &[u8] = &[2];

pub(crate) fn encode_blob_response(chunk: Option<&Chunk>) -> Vec<u8> {
    let Some(chunk) = chunk else { return vec![0] };
    let mut out = Vec::with_capacity(CHUNK_HEADER_BYTES + chunk.bytes.len());
    out.push(1);
    out.extend_from_slice(&chunk.size.to_be_bytes());
    put_var_bytes(&mut out, &chunk.bytes);
    out
}

pub(crate) fn decode_blob_response(bytes: &[u8]) -> Result<Option<Chunk>, WireError> {
    let mut reader = Reader::new(bytes);
    let chunk = match reader.flag("blob flag")? {
        false => None,
        true => Some(Chunk { size: reader.u64()?, bytes: reader.var_bytes(MANIFEST_BYTES_MAX)? }),
    };
    reader.end()?;
    Ok(chunk)
}

#[cfg(test)]
mod tests {
    //! Tests of the encoding of requests and responses: the largest messages fit the size limits of
    //! their protocols and round-trip, and malformed ones are rejected.

    use palisade_protocol::digest::ChainId;
    use palisade_protocol::envelope::EnvelopeKind;
    use palisade_protocol::keys::Signature;
    use palisade_protocol::units::Round;
    use proptest::prelude::*;

    use super::hello::AGENT_BYTES_MAX;
    use super::voteset::HAVE_MAX;
    use super::*;
    use crate::discovery::node_address::NodeAddress;
    use crate::discovery::peer_record::PeerRecord;
    use crate::identity::node_key::NodeKey;
    use crate::identity::peer_proof::PeerProof;
    use crate::identity::role::Role;
    use crate::requests::wire::WireError;

    fn proof() -> PeerProof {
        PeerProof {
            role: Role::Validator,
            validator: palisade_protocol::digest::ValidatorId(Digest([3; 32])),
            peer: NodeKey::from_bytes([1; 32]).unwrap().peer_id(),
            not_before_ms: 1,
            expires_ms: 2,
            signature: Signature([5; 64]),
        }
    }

    fn hello() -> Hello {
        Hello {
            chain: ChainId(Digest([1; 32])),
            instance: InstanceId(9),
            role: Role::Validator,
            tip: Tip { height: Height(7), block: BlockId(Digest([2; 32])), oldest: Height(3) },
            agent: "palisade/0".to_owned(),
            proof: Some(proof()),
            sentry_proof: None,
            further_proofs: Vec::new(),
        }
    }

    #[test]
    fn hello_round_trip_with_and_without_proofs() {
        let (none, one) = (None, Some(proof()));
        for (proof, sentry_proof) in [(&none, &none), (&one, &none), (&none, &one), (&one, &one)] {
            let hello =
                Hello { proof: proof.clone(), sentry_proof: sentry_proof.clone(), ..hello() };
            let bytes = hello.encode();
            assert!(bytes.len() <= RequestProtocol::Hello.request_bytes_max());
            assert_eq!(Hello::decode(&bytes), Ok(hello));
        }
        let shared = Hello { further_proofs: vec![proof(); FURTHER_PROOFS_MAX], ..hello() };
        assert_eq!(Hello::decode(&shared.encode()), Ok(shared));
    }

    #[test]
    fn malformed_hellos_are_rejected_and_long_agents_are_truncated() {
        let mut bytes = hello().encode();
        bytes.push(0);
        assert_eq!(Hello::decode(&bytes), Err(WireError::Trailing(1)));
        let non_ascii = Hello { agent: "caf\u{e9}".to_owned(), ..hello() };
        assert_eq!(Hello::decode(&non_ascii.encode()), Err(WireError::Value("agent")));
        assert_eq!(Hello::decode(&[0, 1]), Err(WireError::Value("hello version")));
        let long = Hello { agent: "x".repeat(500), ..hello() };
        assert_eq!(Hello::decode(&long.encode()).unwrap().agent.len(), AGENT_BYTES_MAX);
    }

    #[test]
    fn voteset_messages_are_truncated_to_their_size_limits() {
        let have = vec![VoteKey { kind: EnvelopeKind::Prevote, signer: [2; 33] }; 1_000];
        let offered = vec![vec![9; 4_000]; 100];
        let request = VotesetRequest { height: Height(1), round: Round(2), have, offered };
        let bytes = request.encode();
        assert!(bytes.len() <= RequestProtocol::Voteset.request_bytes_max());
        let decoded = VotesetRequest::decode(&bytes).unwrap();
        assert_eq!(decoded.have.len(), HAVE_MAX);
        assert_eq!(decoded.offered.len(), 1);
        let response = encode_voteset_response(&vec![vec![1; 20_000]; 9]);
        assert!(response.len() <= RequestProtocol::Voteset.response_bytes_max());
        assert_eq!(decode_voteset_response(&response).unwrap().len(), 3);
    }

    #[test]
    fn sync_responses_are_truncated_to_the_blocks_that_fit() {
        let decided = DecidedBlock { block: vec![1; 1 << 20], certificate: vec![2; 1_000] };
        let response = encode_sync_response(&vec![decided.clone(); 9]);
        assert!(response.len() <= RequestProtocol::Sync.response_bytes_max());
        assert_eq!(decode_sync_response(&response), Ok(vec![decided; 3]));
    }

    #[test]
    fn the_largest_block_and_manifest_fit_their_responses() {
        let block = vec![7; 1 << 20];
        let response = encode_block_response(Some(&block));
        assert!(response.len() <= RequestProtocol::Block.response_bytes_max());
        assert_eq!(decode_block_response(&response), Ok(Some(block)));
        let chunk = Chunk { size: 1 << 30, bytes: vec![7; MANIFEST_BYTES_MAX] };
        let response = encode_blob_response(Some(&chunk));
        assert!(response.len() <= RequestProtocol::Blob.response_bytes_max());
        assert_eq!(decode_blob_response(&response), Ok(Some(chunk)));
        assert_eq!(decode_blob_response(&encode_blob_response(None)), Ok(None));
    }

    #[test]
    fn the_largest_address_records_fit_and_their_number_is_limited() {
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let address = "/ip6/2001:db8::1/udp/1/quic-v1".parse().unwrap();
        let address = NodeAddress::from_multiaddr(&address).unwrap();
        let record = PeerRecord::sign(&key, &ChainId::of_genesis(b""), 1, vec![address; 4]);
        for own in [None, Some(record.clone())] {
            let request = PeersRequest { wanted: key.peer_id(), own };
            let bytes = request.encode();
            assert!(bytes.len() <= RequestProtocol::Peers.request_bytes_max());
            assert_eq!(PeersRequest::decode(&bytes), Ok(request));
        }
        let response = encode_records(&vec![record.clone(); 99]);
        assert!(response.len() <= RequestProtocol::Peers.response_bytes_max());
        assert_eq!(decode_records(&response), Ok(vec![record; RECORDS_MAX]));
        // A response starts with its number of records, as a big-endian `u16`.
        let error = Err(WireError::TooMany { found: 33, max: 32 });
        assert_eq!(decode_records(&[0, 33]), error);
    }

    proptest! {
        #[test]
        fn decoders_never_panic_and_accept_only_canonical(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            if let Ok(hello) = Hello::decode(&bytes) {
                prop_assert_eq!(hello.encode(), bytes.clone());
            }
            if let Ok(request) = VotesetRequest::decode(&bytes) {
                prop_assert_eq!(request.encode(), bytes.clone());
            }
            if let Ok(request) = PeersRequest::decode(&bytes) {
                prop_assert_eq!(request.encode(), bytes.clone());
            }
            if let Ok(blocks) = decode_sync_response(&bytes) {
                prop_assert_eq!(encode_sync_response(&blocks), bytes.clone());
            }
            if let Ok(chunk) = decode_blob_response(&bytes) {
                prop_assert_eq!(encode_blob_response(chunk.as_ref()), bytes);
            }
        }
    }
}
