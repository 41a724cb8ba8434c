//! Limits of the consensus machine: sizes of its collections, timeouts, and parameters of block
//! sync. "The core" is Malachite's consensus state machine.

use palisade_protocol::envelope::EnvelopeKind;
use palisade_protocol::keys::Signature;
use palisade_protocol::limits::{ENVELOPE_HEADER_BYTES, VALIDATORS_MAX};

/// How many rounds a message may be ahead: Malachite's `MAX_FUTURE_ROUND_LOOKAHEAD`.
pub(crate) const ROUNDS_AHEAD_MAX: u32 = 10;
/// Heights below the current one for which equivocation is still detected.
pub(crate) const POOL_HEIGHTS: u64 = 128;
/// Votes and proposals that the message pool keeps per validator and height.
pub(crate) const POOL_SLOTS_PER_VALIDATOR: usize = 32;
/// Messages of the next height that are accepted from one validator, so that no validator can fill
/// the core's queue.
pub(crate) const EARLY_MESSAGES_PER_VALIDATOR: usize = 8;
/// Heights that the core may queue ahead.
pub(crate) const CORE_QUEUE_HEIGHTS: usize = 2;
/// Inputs that the core may queue per height: all early messages of all validators, and a few others.
pub(crate) const CORE_QUEUE_PER_HEIGHT: usize = EARLY_MESSAGES_PER_VALIDATOR * VALIDATORS_MAX + 16;
/// Pending blocks whose bytes are kept, per height.
pub(crate) const BLOCKS_PER_HEIGHT: usize = 8;
/// Pending block ids that are kept per height, with or without the block's bytes.
pub(crate) const BLOCK_IDS_PER_HEIGHT: usize = 64;
/// Own messages that wait for their signatures: those of eight rounds.
pub(crate) const UNSIGNED_MESSAGES_MAX: usize = 24;
/// Verified signatures in the cache: those of ten rounds of a hundred validators.
pub(crate) const CACHED_SIGNATURES: usize = 2_048;
/// How far above the current height decided blocks are queued.
pub(crate) const SYNC_BLOCKS_AHEAD_MAX: u64 = 64;
/// Peers that block sync tracks.
pub(crate) const SYNC_PEERS_MAX: usize = 256;
/// How far a block's timestamp may be ahead of the local clock, in milliseconds, before the vote waits.
pub(crate) const BLOCK_AHEAD_MS_MAX: u64 = 1_000;
/// Time after which a missing block is requested again, in milliseconds.
pub(crate) const BLOCK_RETRY_MS: u64 = 300;
/// Time without any commit after which a node ends its doppelganger check, in milliseconds.
pub(crate) const DOPPELGANGER_QUIET_MS: u64 = 60_000;
/// Decided blocks that one answer may hold, as in `net::SYNC_BLOCKS_MAX`.
pub(crate) const SYNC_BLOCKS_PER_ANSWER: u64 = SYNC_BLOCKS_AHEAD_MAX;
/// Bytes of decided blocks and certificates in one answer, as in `net`'s `RequestProtocol::Sync`.
pub(crate) const SYNC_ANSWER_BYTES_MAX: u64 = 4 << 20;
/// An answer with this many bytes of blocks counts as full even if it has few blocks; full answers
/// that arrive in time make a peer reliable. An answer that was cut off at
/// [`SYNC_ANSWER_BYTES_MAX`] has at least this many, even with the largest certificates.
pub(crate) const SYNC_FULL_BYTES: usize = 1 << 20;
/// Minimum length of a tick, in milliseconds. Block sync measures the age of requests in ticks.
pub(crate) const SYNC_TICK_MS: u64 = 150;
/// Assumed bandwidth of a peer. A tick is extended by the transfer time of a full answer.
pub(crate) const SYNC_BYTES_PER_MS: u64 = 4 << 10;
/// Ticks after which an answer is late and further peers are asked.
pub(crate) const SYNC_LATE_TICKS: u32 = 2;
/// Ticks after which a request counts as lost.
pub(crate) const SYNC_LOST_TICKS: u32 = 14;
/// Peers asked at once while none is known to be reliable.
pub(crate) const SYNC_INITIAL_REQUESTS: usize = 3;
/// Maximum number of further peers asked at once when all pending requests are late.
pub(crate) const SYNC_FURTHER_REQUESTS_MAX: usize = 8;
/// Pending requests at which a tick asks no further peers. More answers at once would share the
/// link and all be late.
pub(crate) const SYNC_PENDING_REQUESTS_MAX: usize = 12;
/// The length of a tick doubles after this many consecutive lost requests.
pub(crate) const SYNC_LOST_PER_DOUBLING: u32 = 4;
/// Maximum number of doublings of a tick. With the longest tick, the network's own timeout expires
/// before a request counts as lost.
pub(crate) const SYNC_DOUBLINGS_MAX: u32 = 4;
/// Maximum length of a gossip message, as in `PAYLOAD_BYTES_MAX` of `net`.
const GOSSIP_MESSAGE_BYTES_MAX: usize = 48 << 10;
/// Maximum length of a block that is inlined in its proposal. Peers request longer ones separately.
pub(crate) const INLINE_BLOCK_BYTES_MAX: usize = GOSSIP_MESSAGE_BYTES_MAX
    - ENVELOPE_HEADER_BYTES
    - EnvelopeKind::Proposal.payload_bytes_max()
    - Signature::LEN;
