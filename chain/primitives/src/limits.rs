//! Fixed limits of the protocol, which are the same on every chain. Values that a chain can choose
//! are in `palisade_protocol::params`.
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

/// Length of an envelope's header, before the payload.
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

/// Length of a genesis file. That of a successor chain lists all accounts and deposits, in less than twice
/// the bytes that they take in a snapshot. So every state that fits a snapshot has a successor.
pub const GENESIS_BYTES_MAX: u64 = 8 << 30;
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
pub const STATE_VALUE_BYTES_MAX: usize = 64 << 10;
const _: () = assert!(VALIDATORS_MAX * VALIDATOR_ENTRY_BYTES + 16 <= STATE_VALUE_BYTES_MAX);

/// Length of a validator's display name.
pub const MONIKER_BYTES_MAX: usize = 32;
/// Length of a libp2p peer id in text form; those of secp256k1 keys have 53 characters.
pub const PEER_ID_BYTES_MAX: usize = 64;
/// Length of a member's name, and of the name that it gives to a model.
pub const NAME_BYTES_MAX: usize = 63;
/// Number of members of a chain.
pub const MEMBERS_MAX: usize = 1_024;
/// Number of wallets of a member, besides its account.
pub const WALLETS_MAX: usize = 32;

/// Number of blocks for which a transaction may be valid; mempools drop it afterwards. Faster chains
/// scale it (`Params::scaled_blocks`), so an offline key has at least five days to sign.
pub const VALID_UNTIL_BLOCKS_MAX: u64 = 1_000_000;
/// How far a nonce in the mempool may be ahead of its account's next one.
pub const NONCE_AHEAD_MAX: u64 = 1_024;
/// Number of blocks that a job may wait for its start: 83 minutes. Faster chains scale it
/// (`Params::scaled_blocks`).
pub const JOB_EXPIRY_BLOCKS_MAX: u64 = 10_000;
/// Number of entries of a validator's report: as many as fit a transaction.
pub const REPORT_ENTRIES_MAX: usize = 220;
/// Number of models that one report can declare as held.
pub const REPORT_MODELS_MAX: usize = 12;
/// Number of hosts that a validator can declare.
pub const HOSTS_MAX: u16 = 256;
/// Number of a validator's open seats in one lane that first calls do not exceed, however many hosts it has.
/// They fill about ten reports.
pub const OPEN_SEATS_MAX: u32 = 2_048;
/// The same limit for all validators together, of which each has an equal share. The attestations of these
/// seats fill more than a block. More would raise the number of jobs that one block can change, and so
/// the time to execute it.
pub const LANE_SEATS_MAX: u32 = 8_192;
/// A smaller model counts as this long in the registry and in the memory of a lane, which bounds the number
/// of models in both.
pub const COUNTED_BYTES_MIN: u64 = 16 << 20;
/// The fuel of an answer and the fuel limit of a job are multiples of this, so that the public number says
/// little about the data.
pub const FUEL_STEP: u64 = 100_000;
/// Inputs and outputs are padded to a multiple of this length, for the same reason.
pub const PADDING_STEP_BYTES: u64 = 256;
/// The least work of a seat, in fuel: five milliseconds, for starting a sandbox and storing the result.
pub const SEAT_WORK_MIN: u64 = 5_000_000;
/// Length of an input with its manifest that is sent along with its job, and pushed to the seats.
pub const SMALL_INPUT_BYTES_MAX: usize = 64 << 10;

/// Number of requests of one job.
pub const REQUESTS_MAX: u32 = 16_384;
/// Upper bound of the parameter `output_bytes_max`.
pub const OUTPUT_BYTES_MAX: u64 = 16 << 20;
/// Upper bound of the parameter `model_bytes_max`.
pub const MODEL_BYTES_MAX: u64 = 16 << 30;
/// Upper bound of the parameter `input_bytes_max`.
pub const INPUT_BYTES_MAX: u64 = 64 << 20;
/// Upper bound of the parameter `job_mem_bytes_max`: a run's tensors, such as the cache of a long prompt.
pub const JOB_MEM_BYTES_MAX: u64 = 2 * MODEL_BYTES_MAX;
/// Upper bound of the parameter `job_fuel_max`: about an hour of one core.
pub const JOB_FUEL_MAX: u64 = 3_600_000_000_000;
/// Fuel limit of a job in the lane for long jobs: about a minute. A job with more is large.
pub const LONG_FUEL_MAX: u64 = 60_000_000_000;

/// Length of each of the two messages in evidence, which are envelopes without body.
pub const EVIDENCE_MESSAGE_BYTES_MAX: usize = 1 << 10;
const _: () = assert!(2 * EVIDENCE_MESSAGE_BYTES_MAX + 1_024 <= SIGNED_TX_BYTES_MAX);

/// Number of hashes in the proof of an audit log's anchor: enough for a log of 2^32 records.
/// Validator transactions are free, so a longer proof would only be padding.
pub const ANCHOR_PROOF_HASHES_MAX: usize = 33;

/// Number of unbonding entries of one validator that have not matured.
pub const UNBONDING_ENTRIES_MAX: usize = 8;
/// Lower bound of a guardian's number of addresses, and of its threshold.
pub const GUARDIANS_MIN: usize = 2;
/// Number of a guardian's addresses.
pub const GUARDIANS_MAX: usize = 7;
/// Number of the builds that an upgrade names.
pub const UPGRADE_BINARIES_MAX: usize = 8;
/// Number of key rotations of one validator within an unbonding period. Each adds a row to the state.
pub const KEY_ROTATIONS_MAX: usize = 4;
/// Maximum age in blocks of the block that a heartbeat signs.
pub const HEARTBEAT_BLOCKS_MAX: u64 = 100;
/// Number of the latest blocks that all have a record in the state. Of older ones, only some have.
pub const RECENT_BLOCKS: u64 = 1_000;
const _: () = assert!(HEARTBEAT_BLOCKS_MAX <= RECENT_BLOCKS);
/// Lower bound of the parameters `seat_slack_blocks` and `reveal_blocks`, so that one builder that omits
/// a report cannot make a seat miss.
pub const SLACK_BLOCKS_MIN: u64 = 3;
/// Upper bound of parameters in blocks: about six years of blocks of two seconds.
pub const PARAM_BLOCKS_MAX: u64 = 100_000_000;
/// Upper bound of parameters in milliseconds of header time: ten years.
pub const PARAM_MS_MAX: u64 = 315_360_000_000;
/// Upper bound of consensus timeouts, and so of the time for which a proposer that is down delays the
/// chain.
pub const TIMEOUT_MS_MAX: u64 = 600_000;
/// Number of blocks after which a change of the validator set takes effect.
pub const SET_DELAY_BLOCKS: u64 = 2;

/// Minimum difference between the times of a header and its parent.
pub const BLOCK_TIME_STEP_MS_MIN: u64 = 1;
/// Maximum difference between the times of a header and its parent. After a longer halt, header
/// time catches up with the clock in steps of this size.
pub const BLOCK_TIME_STEP_MS_MAX: u64 = 60_000;
