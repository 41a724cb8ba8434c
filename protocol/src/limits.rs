//! Fixed limits of the protocol, which are the same on every chain. Values that a chain can choose
//! are in [`crate::params`], the terms for jobs (seat, committee, whole set) in [`crate::job`], and
//! session keys in [`crate::tx`].
//!
//! Lengths are in bytes, and a `_MAX` constant is the maximum of the quantity that its comment
//! names. The `const` assertions check relations between limits. In sums, 32 is the length of a
//! hash, 33 of a public key and 64 of a signature. Other literal terms cover the remaining
//! fields of a record.

/// Length of a signed transaction, on the wire and in a block.
pub const SIGNED_TX_BYTES_MAX: usize = 32 << 10;
/// Length of a block: header and signed transactions.
pub const BLOCK_BYTES_MAX: usize = 1 << 20;
/// Length of all evidence in one block, limited to leave space for other transactions.
pub const BLOCK_EVIDENCE_BYTES_MAX: usize = 64 << 10;
/// Number of transactions in one block. Every signed transaction is longer than 128 bytes.
pub const BLOCK_TXS_MAX: usize = BLOCK_BYTES_MAX / 128;
const _: () = assert!(SIGNED_TX_BYTES_MAX * 4 <= BLOCK_BYTES_MAX);
const _: () = assert!(BLOCK_EVIDENCE_BYTES_MAX >= 2 * SIGNED_TX_BYTES_MAX);

/// Length of an envelope's header, before the payload ([`crate::envelope`]).
pub const ENVELOPE_HEADER_BYTES: usize = 57;
/// Length of a vote on the wire: header, 33 bytes of nil flag and block id, and signature.
pub const VOTE_ENVELOPE_BYTES: usize = ENVELOPE_HEADER_BYTES + 33 + 64;
/// Length of a certificate. Its envelope has at most 36 KiB, enough for a vote of every validator of the
/// largest set.
pub const CERTIFICATE_BYTES_MAX: usize = (36 << 10) - ENVELOPE_HEADER_BYTES - 64;
/// Length of a vote in a round certificate, the longer of the two certificate forms: kind, optional
/// block id, key and signature.
pub const CERTIFICATE_VOTE_BYTES: usize = 4 + (1 + 32) + 33 + 64;
/// Length of the other fields of a certificate: kind, height, round, block id, and number of votes.
pub const CERTIFICATE_HEAD_BYTES: usize = 4 + 8 + 4 + 32 + 8;
const _: () = assert!(
    CERTIFICATE_HEAD_BYTES + VALIDATORS_MAX * CERTIFICATE_VOTE_BYTES <= CERTIFICATE_BYTES_MAX
);
/// Length of an envelope's payload: a transaction, or two conflicting messages.
pub const PAYLOAD_BYTES_MAX: usize = SIGNED_TX_BYTES_MAX;
const _: () = assert!(VOTE_ENVELOPE_BYTES == 154);
// An envelope must fit a gossip message, which has at most 48 KiB (`PAYLOAD_BYTES_MAX` in `net`).
const _: () = assert!(PAYLOAD_BYTES_MAX + ENVELOPE_HEADER_BYTES + 64 <= 48 << 10);

/// Length of a genesis file.
pub const GENESIS_BYTES_MAX: usize = 1 << 20;
/// Length of a chain's name.
pub const CHAIN_NAME_BYTES_MAX: usize = 64;
/// Exclusive bound of the total supply, in upal. Voting power equals stake, and three times the
/// total power must fit a `u64`.
pub const SUPPLY_MAX: u64 = 1 << 60;
const _: () = assert!(SUPPLY_MAX < u64::MAX / 3);
/// Upper bound of the parameter `validators_max`. A list of all validators must fit into one leaf of
/// the state.
pub const VALIDATORS_MAX: usize = 256;
/// Length of a validator in an encoded set: id, consensus key and power.
pub const VALIDATOR_ENTRY_BYTES: usize = 32 + 33 + 8;
/// Length of a value in the state tree.
pub const STATE_VALUE_BYTES_MAX: usize = 32 << 10;
const _: () = assert!(VALIDATORS_MAX * VALIDATOR_ENTRY_BYTES + 16 <= STATE_VALUE_BYTES_MAX);

/// Length of a validator's display name.
pub const MONIKER_BYTES_MAX: usize = 32;
/// Length of a libp2p peer id in text form; those of secp256k1 keys have 53 characters.
pub const PEER_ID_BYTES_MAX: usize = 64;

/// Number of blocks for which a transaction may be valid; mempools drop it afterwards.
pub const VALID_UNTIL_BLOCKS_MAX: u64 = 1_000;
/// How far a nonce in the mempool may be ahead of its account's next one.
pub const NONCE_AHEAD_MAX: u64 = 16;
/// Number of blocks that a job may wait for a committee.
pub const JOB_EXPIRY_BLOCKS_MAX: u64 = 1_000;
/// Number of jobs of one client that have not ended.
pub const CLIENT_JOBS_MAX: u32 = 100;
/// A new job is moved back in the queue by this many blocks for each unfinished job of its client,
/// so that clients with few jobs overtake clients with many.
pub const QUEUE_DELAY_BLOCKS: u64 = 10;
/// Number of seats of a committee, without the seats that an escalation adds.
pub const COMMITTEE_SIZE_MAX: u16 = 64;
/// Number of seats of a job, including the seats that an escalation adds. Their list must fit into
/// one leaf of the state.
pub const JOB_SEATS_MAX: usize = VALIDATORS_MAX;
/// Length of the holder of a seat in the record of a job: validator id and session key.
pub const SEAT_HOLDER_BYTES: usize = 32 + 33;
const _: () = assert!(JOB_SEATS_MAX * SEAT_HOLDER_BYTES + 2_048 <= STATE_VALUE_BYTES_MAX);

/// Number of outputs that a job may request. Language models need many, because they return two
/// cache tensors for each layer.
pub const OUTPUTS_MAX: usize = 64;
/// Length of an output's name. The output blob stores this length in one byte.
pub const OUTPUT_NAME_BYTES_MAX: usize = 255;
/// Length of an output blob that a reveal carries inline. For a longer blob, the reveal carries
/// only its hash and length.
pub const INLINE_OUTPUT_BYTES_MAX: usize = 4 << 10;
const _: () = assert!(INLINE_OUTPUT_BYTES_MAX * 2 <= SIGNED_TX_BYTES_MAX);
/// Upper bound of the parameter `output_bytes_max`.
pub const OUTPUT_BYTES_MAX: u64 = 16 << 20;
/// Upper bound of the parameter `model_bytes_max`.
pub const MODEL_BYTES_MAX: u64 = 512 << 20;
/// Upper bound of the parameter `input_bytes_max`.
pub const INPUT_BYTES_MAX: u64 = 64 << 20;
/// Upper bound of the parameter `job_mem_bytes_max`.
pub const JOB_MEM_BYTES_MAX: u64 = 2 << 30;
/// Upper bound of the parameter `job_fuel_max`: about a minute of computation.
pub const JOB_FUEL_MAX: u64 = 60_000_000_000;

/// Length of each of the two messages in evidence, which are envelopes without body.
pub const EVIDENCE_MESSAGE_BYTES_MAX: usize = 1 << 10;
const _: () = assert!(2 * EVIDENCE_MESSAGE_BYTES_MAX + 1_024 <= SIGNED_TX_BYTES_MAX);

/// Maximum number of scheduled phase transitions of jobs in one block. Deadlines and expiries come
/// before the start of queued jobs. Further transitions wait for the next block.
pub const TRANSITIONS_PER_BLOCK: usize = 256;
/// Transitions reserved for expiries of queued jobs, so that deadlines cannot delay refunds for ever.
pub const EXPIRIES_PER_BLOCK: usize = 64;
const _: () = assert!(EXPIRIES_PER_BLOCK * 4 <= TRANSITIONS_PER_BLOCK);
/// Number of unbonding entries of one validator that have not matured.
pub const UNBONDING_ENTRIES_MAX: u32 = 32;
/// Number of key rotations of one validator within an unbonding period. Nodes must accept all
/// session keys of that period, because a seat keeps the key with which it was assigned.
pub const KEY_ROTATIONS_MAX: usize = 4;
/// Maximum age in blocks of the block that a heartbeat signs.
pub const HEARTBEAT_BLOCKS_MAX: u64 = 20;
/// Lower bound of the parameter `commit_slack_blocks`. A host that cannot finish a run declines two
/// blocks before the commit window closes, and including its transaction takes one block.
pub const SLACK_BLOCKS_MIN: u64 = 3;
/// Lower bound of the parameter `reveal_blocks`, so that one proposer that omits a reveal cannot make a
/// seat miss its window.
pub const REVEAL_BLOCKS_MIN: u64 = 3;
/// Rate limit for forwarding the transactions of one session key. The node that owns the key sends
/// at no more than 4/5 of this rate.
pub const SUBMITTER_TXS_PER_SECOND: u32 = 10;
/// Burst size of the rate limit [`SUBMITTER_TXS_PER_SECOND`].
pub const SUBMITTER_TXS_BURST: u32 = 40;
/// Length of a reveal with an inline output in a block.
pub const REVEAL_BYTES_MAX: usize = INLINE_OUTPUT_BYTES_MAX + 512;
/// Upper bound of the parameter `seats_max`: the seats that one validator holds at a time, in all jobs.
pub const SEATS_HELD_MAX: u64 = 1_024;
/// Cap on the parameter `job_record_blocks` for a job that never had a committee.
pub const UNSERVED_RECORD_BLOCKS: u64 = 100;
/// Upper bound of parameters in blocks: about six years of blocks of two seconds.
pub const PARAM_BLOCKS_MAX: u64 = 100_000_000;
/// Upper bound of parameters in milliseconds of header time: ten years.
pub const PARAM_MS_MAX: u64 = 315_360_000_000;
/// Upper bound of consensus timeouts, and so of the time for which a proposer that is down delays the
/// chain.
pub const TIMEOUT_MS_MAX: u64 = 600_000;
/// Blocks between two attempts to find enough eligible validators for a queued job.
pub const QUEUE_RETRY_BLOCKS: u64 = 10;
/// Number of blocks after which a change of the validator set takes effect.
pub const SET_DELAY_BLOCKS: u64 = 2;
/// A validator is not jailed for absence if the remaining active stake would be less than two
/// thirds of the bonded stake, either now or this many blocks ago.
pub const ABSENCE_REFERENCE_BLOCKS: u64 = 1_000;
/// Number of a validator's latest seats in which missed commits and reveals are counted.
pub const MISS_WINDOW_SEATS: u32 = 20;
/// Number of misses within [`MISS_WINDOW_SEATS`] for which a validator is jailed.
pub const MISSES_TO_JAIL: u32 = 3;
const _: () = assert!(MISSES_TO_JAIL <= MISS_WINDOW_SEATS && MISS_WINDOW_SEATS <= 32);

/// Minimum difference between the times of a header and its parent.
pub const BLOCK_TIME_STEP_MS_MIN: u64 = 1;
/// Maximum difference between the times of a header and its parent. After a longer halt, header
/// time catches up with the clock in steps of this size.
pub const BLOCK_TIME_STEP_MS_MAX: u64 = 60_000;
