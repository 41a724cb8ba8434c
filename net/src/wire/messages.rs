//! The messages of the request protocols. A request for a block, for decided blocks or for a
//! snapshot is just a `BlockId`, a `Height` or a `SnapshotRequest`.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical as _;
use palisade_protocol::digest::{BlockId, ChainId, Digest, JobId, ValidatorId};
use palisade_protocol::envelope::EnvelopeHeader;
use palisade_protocol::limits::{SIGNED_TX_BYTES_MAX, SMALL_INPUT_BYTES_MAX, VALIDATORS_MAX};
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::units::{Height, Round};

use super::decode;
use crate::identity::node_key::WirePeerId;
use crate::identity::pass::{Pass, PassRefusal};
use crate::identity::peer_proof::PeerProof;
use crate::identity::peer_record::PeerRecord;
use crate::identity::role::Role;
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::{List, WireError};

/// Maximal number of blocks in a response of [`RequestProtocol::Sync`].
pub const SYNC_BLOCKS_MAX: usize = 64;
/// Length of a blob's chunks, 256 KiB; the last one may be shorter.
pub const CHUNK_BYTES: usize = 256 << 10;
/// Version of the handshake and of all request protocols.
pub(crate) const HELLO_VERSION: u16 = 6;
/// A sentry proves that it belongs to at most this many validators beyond the first.
pub(crate) const FURTHER_PROOFS_MAX: usize = 7;
/// Maximal number of passes that a node shows: at least one from each validator behind a sentry.
pub(crate) const PASSES_MAX: usize = FURTHER_PROOFS_MAX + 1;
/// Maximal number of records in a response.
pub(crate) const RECORDS_MAX: usize = 32;
/// Maximal length of [`Inventory::ids`].
pub(crate) const INVENTORY_MAX: usize = 8_192;
/// Maximal number of messages in one request of [`RequestProtocol::Input`].
pub(crate) const BATCH_MESSAGES_MAX: usize = 128;
/// A batch costs one more token of the rate limit for each so many bytes.
const BYTES_PER_TOKEN: usize = 16 << 10;

const _: () = {
    assert!(SnapshotRequest::BYTES_MAX <= RequestProtocol::Snapshot.request_bytes_max());
    assert!(SnapshotResponse::BYTES_MAX <= RequestProtocol::Snapshot.response_bytes_max());
    assert!(
        128 + SIGNED_TX_BYTES_MAX + SMALL_INPUT_BYTES_MAX
            <= RequestProtocol::Input.request_bytes_max()
    );
};

/// A node's last committed block, and the oldest one that it can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PeerTip {
    /// Zero before the first block.
    pub height: Height,
    /// Id of that block. Before the first block, this field holds the chain id.
    pub block: BlockId,
    /// The blocks below this height are pruned, or were never fetched.
    pub oldest: Height,
}

/// The tip of a node without a chain, such as one that is joining.
impl Default for PeerTip {
    fn default() -> Self {
        Self { height: Height(0), block: BlockId(Digest([0; 32])), oldest: Height(0) }
    }
}

/// The request and the response of [`RequestProtocol::Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct StatusMessage {
    /// The default, unless the sender recognises the receiver.
    pub(crate) tip: PeerTip,
    /// Why the sender does not serve the receiver.
    pub(crate) refusal: Option<PassRefusal>,
}

/// A random number that a node chooses for a peer, and keeps while it has any connection to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct SessionId(pub(crate) u64);

impl SessionId {
    pub(crate) fn random() -> Self {
        Self(RandomState::new().hash_one(()))
    }
}

/// Maximum length of [`Hello::agent`].
const AGENT_BYTES_MAX: usize = 64;

/// The handshake message, sent first in both directions.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Hello {
    pub(crate) version: u16,
    pub(crate) chain: ChainId,
    pub(crate) session: SessionId,
    pub(crate) role: Role,
    pub(crate) status: StatusMessage,
    /// Name and version of the software of the sender.
    pub(crate) agent: List<u8, AGENT_BYTES_MAX>,
    /// Proof that the sender belongs to a validator.
    pub(crate) proof: Option<PeerProof>,
    /// Proof that the receiver is a sentry of the sender's validator.
    pub(crate) sentry_proof: Option<PeerProof>,
    /// From a sentry of several validators: its proofs for the others.
    pub(crate) further_proofs: List<PeerProof, FURTHER_PROOFS_MAX>,
    /// On a members' chain: the passes of the sender.
    pub(crate) passes: List<Pass, PASSES_MAX>,
    /// Passes for the receiver, if it is a sentry of the sender.
    pub(crate) sentry_passes: List<Pass, PASSES_MAX>,
    /// The address at which the sender sees the receiver.
    pub(crate) observed_ip: Option<IpAddr>,
}

pub(crate) fn decode_hello(bytes: &[u8]) -> Result<Hello, WireError> {
    let hello: Hello = decode(bytes)?;
    if hello.version != HELLO_VERSION {
        return Err(WireError::Value("hello version"));
    }
    // The API and the explorer show the agent.
    let is_printable = hello.agent.0.iter().all(|byte| (0x20..0x7f).contains(byte));
    is_printable.then_some(hello).ok_or(WireError::Value("agent"))
}

/// Request for address records.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct PeersRequest {
    /// The response has the record of this peer, if the responder knows it, and a sample of others.
    pub(crate) wanted: WirePeerId,
    /// The record of the requesting node, if it announces addresses.
    pub(crate) own: Option<PeerRecord>,
}

pub(crate) type PeersResponse = List<PeerRecord, RECORDS_MAX>;

/// Identifies a vote or proposal within a round. Conflicting messages of one signer share a key, so
/// a node that lists one of them does not get the other in the response. It can detect the
/// equivocation only if the other arrives in another way, such as gossip or a peer's `offered`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub(crate) struct VoteKey {
    kind: u8,
    /// Public key of the signer.
    signer: [u8; 33],
}

impl VoteKey {
    pub(crate) fn of(envelope: &[u8]) -> Option<Self> {
        let header = EnvelopeHeader::parse(envelope).ok()?;
        Some(Self { kind: header.kind.code(), signer: header.signer })
    }
}

/// Maximum number of items in [`VotesetRequest::have`].
const VOTE_KEYS_MAX: usize = 300;
/// Maximum number of items in [`VotesetRequest::offered`].
const OFFERED_ENVELOPES_MAX: usize = 32;
/// Maximum number of items in [`Envelopes`].
const RESPONSE_ENVELOPES_MAX: usize = 400;

/// Requests the messages of a round that the sender lacks.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct VotesetRequest {
    pub(crate) height: Height,
    pub(crate) round: Round,
    /// The messages that the sender has. Those beyond the limit are only sent to it again.
    pub(crate) have: List<VoteKey, VOTE_KEYS_MAX>,
    /// Envelopes that the receiver may lack.
    pub(crate) offered: List<Vec<u8>, OFFERED_ENVELOPES_MAX>,
}

/// The response of [`RequestProtocol::Voteset`] and [`RequestProtocol::Repair`].
pub(crate) type Envelopes<T = Vec<u8>> = List<T, RESPONSE_ENVELOPES_MAX>;

/// The first bytes of a salted hash of a message.
pub(crate) type ShortId = [u8; 4];

/// The messages that a node has received lately.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Inventory {
    /// Random for each request, so that a signer cannot give two votes the same short id.
    pub(crate) salt: u64,
    pub(crate) ids: List<ShortId, INVENTORY_MAX>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct RepairRequest {
    /// The nodes whose own messages the sender gets directly, and so does not want forwarded.
    /// `None` leaves the previous list in force.
    pub(crate) direct: Option<List<WirePeerId, VALIDATORS_MAX>>,
    /// If present, the receiver responds with its recent messages that are not listed.
    pub(crate) inventory: Option<Inventory>,
}

/// A decided block with its certificate, both in canonical encoding.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct EncodedDecision {
    /// Header and body of the block.
    pub block: Vec<u8>,
    pub certificate: Vec<u8>,
}

pub(crate) type SyncResponse = List<EncodedDecision, SYNC_BLOCKS_MAX>;

/// The bit of [`BlobRequest::offset`] that marks a request for an input.
const INPUT_BIT: u64 = 1 << 63;

/// Request for a chunk of a model or snapshot, or for a [piece of an input](Self::input).
/// On the wire, an optional hash follows it ([`crate::NetHandle::fetch_piece`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct BlobRequest {
    /// SHA-256 of the blob, or the root hash of a manifest (`palisade_protocol::manifest`) to request that
    /// manifest.
    pub key: Digest,
    /// Position of the first requested byte. Nodes serve only multiples of [`CHUNK_BYTES`].
    pub offset: u64,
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
}

/// A chunk of a blob.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct BlobChunk {
    /// Length of the whole blob.
    pub size: u64,
    /// At most [`CHUNK_BYTES`] bytes from the requested offset, or a whole manifest.
    pub bytes: Vec<u8>,
}

/// The response to a [`BlobRequest`]. [`crate::FetchFailure`] explains the failures.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(crate) enum BlobResponse {
    NotHeld,
    Chunk(BlobChunk),
    Busy,
}

/// A message about the small input of a job. It has no response.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum InputMessage {
    Push(InputPush),
    Want(InputWant),
}

/// A small input for a validator that has a seat in the job, or will probably get one.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct InputPush {
    pub job: JobId,
    pub validator: ValidatorId,
    /// The signed transaction that submits the job; empty if the receiver has asked for the input.
    pub tx: Vec<u8>,
    pub manifest: Vec<u8>,
    pub bundle: Vec<u8>,
}

/// Omits the input, which is private.
impl fmt::Debug for InputPush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InputPush").field("job", &self.job).finish_non_exhaustive()
    }
}

/// Asks for an [`InputPush`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct InputWant {
    pub job: JobId,
    /// The validator that needs the input.
    pub validator: ValidatorId,
    /// The validator that is asked; `None` if every peer is.
    pub holder: Option<ValidatorId>,
}

/// The tokens of the rate limit that a batch costs. Each message can cost a signature check.
pub(crate) fn batch_tokens(messages: usize, bytes: usize) -> u32 {
    u32::try_from(messages.clamp(1, BATCH_MESSAGES_MAX) + bytes / BYTES_PER_TOKEN)
        .unwrap_or(u32::MAX)
}

/// Decodes a request of [`RequestProtocol::Input`].
pub(crate) fn decode_input_batch(bytes: &[u8]) -> Result<Vec<InputMessage>, WireError> {
    let List::<_, BATCH_MESSAGES_MAX>(messages) = decode(bytes)?;
    let is_small = |message: &InputMessage| match message {
        InputMessage::Push(push) => {
            push.tx.len() <= SIGNED_TX_BYTES_MAX
                && push.manifest.len() + push.bundle.len() <= SMALL_INPUT_BYTES_MAX
        }
        InputMessage::Want(_) => true,
    };
    messages.iter().all(is_small).then_some(messages).ok_or(WireError::Value("length of an input"))
}

/// Asks for the newest page of the archive that a peer has of the blocks `first..end` of the history.
///
/// The page is an encoded [`ArchivePage`](palisade_protocol::archive::ArchivePage), whose path leads to the
/// checkpoint of `end`. It is sent in pieces, because one block can have more statements than a response
/// holds. A piece of less than [`Self::PIECE_BYTES`] is the last, and a peer without a page sends no bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct StatementsRequest {
    pub first: u64,
    pub end: u64,
    /// Number of the piece, from 0.
    pub piece: u8,
}

impl StatementsRequest {
    pub const PIECE_BYTES: usize = RequestProtocol::Statements.response_bytes_max();

    /// The requested part of an encoded page.
    pub(crate) fn piece_of(self, page: &[u8]) -> Vec<u8> {
        page.chunks(Self::PIECE_BYTES).nth(self.piece.into()).unwrap_or_default().to_vec()
    }
}

/// A request about a job's output. The node encrypts its content and that of the response.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct OutputRequest {
    pub job: JobId,
    /// The validator that is asked.
    pub validator: ValidatorId,
    /// How many more times the request may be passed on towards that validator.
    pub hops: u8,
    /// Only that validator can read it.
    pub question: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use std::iter::repeat;

    use palisade_protocol::codec::encode;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::manifest::MANIFEST_BYTES_MAX;

    use super::RequestProtocol::{Blob, Block, Peers, Repair, Sync};
    use super::*;
    use crate::identity::node_address::{NODE_ADDRESSES_MAX, NodeAddress};
    use crate::identity::node_key::NodeKey;
    use crate::identity::pass::PassKey;

    fn key() -> NodeKey {
        NodeKey::from_bytes([1; 32]).unwrap()
    }

    fn largest_hello() -> Hello {
        let signer = SecretKey::from_bytes(&[1; 32]).unwrap();
        let chain = ChainId::of_genesis(b"");
        let proof =
            PeerProof::sign(&signer, &chain, Role::Sentry, ValidatorId::ZERO, key().peer_id(), 1);
        let invited = SecretKey::from_bytes(&[2; 32]).unwrap();
        let pass = PassKey::invite(&signer, &chain, invited, 1).sign(&chain, key().peer_id(), 1);
        Hello {
            version: HELLO_VERSION,
            chain,
            session: SessionId(9),
            role: Role::Sentry,
            status: StatusMessage { tip: PeerTip::default(), refusal: Some(PassRefusal::NoPass) },
            agent: repeat(b'x').collect(),
            proof: Some(proof.clone()),
            sentry_proof: Some(proof.clone()),
            further_proofs: repeat(proof).collect(),
            passes: repeat(pass.clone()).collect(),
            sentry_passes: repeat(pass).collect(),
            observed_ip: Some(IpAddr::from([1_u8; 16])),
        }
    }

    #[track_caller]
    fn assert_fits<T: Encode + Decode<()> + PartialEq>(message: T, bytes_max: usize) {
        let bytes = encode(&message);
        assert!(bytes.len() <= bytes_max, "{} bytes", bytes.len());
        assert!(decode(&bytes) == Ok(message));
    }

    #[test]
    fn the_largest_messages_fit_their_protocols() {
        assert_fits(largest_hello(), RequestProtocol::Hello.request_bytes_max());
        assert_fits(largest_hello().status, RequestProtocol::Status.request_bytes_max());
        assert_fits(Some(vec![7_u8; 1 << 20]), Block.response_bytes_max());
        let manifest = BlobChunk { size: 1 << 30, bytes: vec![7; MANIFEST_BYTES_MAX] };
        assert_fits(BlobResponse::Chunk(manifest), Blob.response_bytes_max());

        let decided = EncodedDecision { block: vec![1; 1 << 20], certificate: vec![2; 1_000] };
        let blocks = SyncResponse::fitting(repeat(decided), Sync.response_bytes_max());
        assert_eq!(blocks.0.len(), 3);
        assert_fits(blocks, Sync.response_bytes_max());

        let address = "/ip6/2001:db8::1/udp/1/quic-v1".parse().unwrap();
        let addresses = vec![NodeAddress::from_multiaddr(&address).unwrap(); NODE_ADDRESSES_MAX];
        let record = PeerRecord::sign(&key(), &ChainId::of_genesis(b""), 1, addresses);
        let wanted = WirePeerId(record.peer());
        assert_fits(record.clone(), PeerRecord::BYTES_MAX);
        assert_fits(PeersRequest { wanted, own: Some(record.clone()) }, Peers.request_bytes_max());
        assert_fits(PeersResponse::from_iter(repeat(record)), Peers.response_bytes_max());

        let direct = Some(repeat(wanted).collect());
        let inventory = Some(Inventory { salt: 7, ids: repeat([1; 4]).collect() });
        assert_fits(RepairRequest { direct, inventory }, Repair.request_bytes_max());
    }

    #[test]
    fn malformed_hellos_are_refused() {
        let refused = |hello| decode_hello(&encode(&hello)).unwrap_err().to_string();
        assert_eq!(refused(Hello { version: 1, ..largest_hello() }), "invalid hello version");
        assert_eq!(refused(Hello { agent: List(vec![27]), ..largest_hello() }), "invalid agent");
        let long = Hello { agent: List(vec![b'x'; 65]), ..largest_hello() };
        assert_eq!(refused(long), "malformed: a length exceeds the limit");
    }

    #[test]
    fn batches_refuse_large_inputs() {
        for (length, is_valid) in [(10, true), (11, false)] {
            let job = JobId::ZERO;
            let validator = ValidatorId::ZERO;
            let tx = Vec::new();
            let manifest = vec![4; length];
            let bundle = vec![5; SMALL_INPUT_BYTES_MAX - 10];
            let push = InputMessage::Push(InputPush { job, validator, tx, manifest, bundle });
            assert_eq!(decode_input_batch(&encode(&vec![push])).is_ok(), is_valid);
        }
    }
}
