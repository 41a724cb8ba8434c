//! Errors of transactions ([`TxError`]) and blocks ([`BlockInvalid`]). Each transaction error has a
//! stable code, which the API returns to clients.

use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::evidence::EquivocationError;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::tx::TxDecodeError;
use palisade_protocol::units::{Amount, Height, Round, TimeMs};
use thiserror::Error;

use crate::money::InvariantBroken;

/// Defines [`TxError`] from rows `Variant { fields } = "stable code", "message";`.
macro_rules! tx_errors {
    ($($name:ident $({ $($field:ident: $type:ty),* })? = $code:literal, $text:literal;)*) => {
        /// Why a transaction is invalid or has no effect.
        #[derive(Debug, Clone, PartialEq, Eq, Error)]
        #[non_exhaustive]
        pub enum TxError {
            $(
                #[error($text)]
                $name $({ $($field: $type),* })?,
            )*
            #[error("{0}")]
            NotEquivocation(#[from] EquivocationError),
            /// A bug in the ledger; the transaction is not at fault. The node must stop.
            #[error(transparent)]
            InvariantBroken(#[from] InvariantBroken),
        }

        impl TxError {
            /// All codes, for the node's error registry (`common/api/src/error_code.rs`).
            pub const CODES: &'static [&'static str] =
                &[$($code,)* "evidence.not_contradicting", "ledger.breach"];

            /// The code in the API, stable across releases.
            #[must_use]
            pub const fn code(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => $code,)*
                    Self::NotEquivocation(_) => "evidence.not_contradicting",
                    Self::InvariantBroken(_) => "ledger.breach",
                }
            }
        }
    };
}

tx_errors! {
    Version { found: u8 } = "tx.version", "transaction version {found} is not known";
    StaleNonce { nonce: u64, expected: u64 } = "tx.stale_nonce", "nonce {nonce} was used; the next is {expected}";
    NonceGap { nonce: u64, expected: u64 } = "tx.nonce_gap", "nonce {nonce} is too far ahead of {expected}";
    SessionNonce { nonce: u64 } = "tx.session_nonce", "a transaction signed with a session key must have nonce 0, not {nonce}";
    SessionFee { fee: Amount } = "tx.session_fee", "a transaction signed with a session key must have fee 0, not {fee} upal";
    Expired { valid_until: Height, height: Height } = "tx.expired", "the transaction expired after height {valid_until}; the next height is {height}";
    TooFarAhead { valid_until: Height, latest: Height } = "tx.valid_until", "valid_until is {valid_until}, but must be at most {latest}";
    FeeTooLow { fee: Amount, needed: Amount } = "tx.fee_too_low", "the fee of {fee} upal is below the minimum of {needed}";
    InsufficientBalance { balance: Amount, needed: Amount } = "tx.insufficient_balance", "insufficient balance: {balance} upal available, {needed} needed";
    WrongKey { kind: &'static str } = "tx.wrong_key", "{kind} cannot be signed by this kind of key";
    UnknownSession = "tx.unknown_session", "no validator holds this session key";
    ZeroAmount = "tx.zero_amount", "the amount must not be zero";
    Overflow = "tx.overflow", "a sum exceeds the range of amounts";

    AlreadyOperator { name: String } = "staking.already_operator", "this account already operates the validator {name}";
    NotOperator = "staking.not_operator", "this account operates no validator";
    OperatorTaken { address: Address } = "staking.operator_taken", "{address} is an operator already";
    KeyTaken = "staking.key_taken", "one of the keys is already registered";
    BadPossession = "staking.bad_possession", "a possession proof does not verify";
    BadMoniker = "staking.bad_moniker", "the moniker must have 1 to 32 bytes and no control characters";
    BadPeerId = "staking.bad_peer_id", "the peer id is not base58 text";
    BelowMinBond { bonded: Amount, needed: Amount } = "staking.below_min_bond", "the bond of {bonded} upal is below the minimum of {needed}";
    NotBonded { bonded: Amount, asked: Amount } = "staking.not_bonded", "cannot unbond {asked} upal: the validator has a bond of {bonded}";
    BondChangeTooSmall { amount: Amount, min: Amount } = "staking.change_too_small", "a bond must change by at least {min} upal, not {amount}, unless all stake is unbonded";
    TooManyUnbonding { entries: usize } = "staking.too_many_unbonding", "the validator already has {entries} pending unbondings";
    Jailed { until: Height } = "staking.jailed", "jailed until {until}";
    Tombstoned = "staking.tombstoned", "the validator double-signed and is tombstoned";
    Exited = "staking.gone", "the validator has exited";
    StaleHeartbeat { height: Height, oldest: Height } = "staking.stale_heartbeat", "the heartbeat's block {height} is not known or older than {oldest}";
    AlreadyActive = "staking.already_active", "all bonded stake is already active";
    ModelsMissing { count: usize } = "staking.models_missing", "the validator becomes active once it holds the chain's models, of which it lacks {count}";
    BadHeartbeat = "staking.bad_heartbeat", "a heartbeat does not verify";
    NoNewKey = "staking.no_new_key", "the rotation contains no new key";
    KeySerial { found: u32, expected: u32 } = "staking.key_serial", "the new keys have serial number {found}, expected {expected}";
    RotationPending { from: Height } = "staking.rotation_pending", "the previous key rotation is pending until height {from}";
    TooManyRotations { until: Height } = "staking.too_many_rotations", "the next rotation is possible at {until}";

    NotInSet = "gov.not_active", "only the operator of a validator in the current set may propose";
    ProposalOpen { proposal: u64 } = "gov.proposal_open", "proposal {proposal} of this validator is still open";
    BadAction { reason: String } = "gov.bad_action", "{reason}";
    ProposalNotOpen { proposal: u64 } = "gov.not_open", "there is no open proposal {proposal}";
    NotVoter = "gov.not_voter", "this account operates no validator that is in the set, or was when the proposal was submitted";
    NotGuardian = "gov.not_guardian", "this account is no address of the guardian, or the role has expired or was used";
    Paused { until: Height } = "job.paused", "new jobs are paused, at least until height {until} unless a proposal ends the pause";

    MembersOnly { address: Address } = "member.required", "only members may use this chain, and {address} is neither the account nor a wallet of one";
    NoRightToValidate { address: Address } = "member.may_not_validate", "{address} is not the account of a member that may register a validator";
    NotMemberAccount = "member.not_account", "only the account of a member can do this, not one of its wallets";
    AlreadyMember { address: Address, member: MemberName } = "member.address_taken", "{address} already belongs to {member}";
    TooManyWallets { max: usize } = "member.too_many_wallets", "a member has at most {max} wallets, including those that have not accepted yet";
    NoOffer { member: MemberName } = "member.no_offer", "{member} has not added this account as a wallet";
    UnknownWallet { wallet: Address } = "member.unknown_wallet", "{wallet} is not a wallet of the sender's member";
    NotLister { member: MemberName } = "listing.not_yours", "only the account of {member} can list a model under that name";
    Listed { listing: ListingName, model: Digest } = "listing.taken", "{listing} is bound to model {model} for ever";
    UnknownListing { listing: ListingName } = "listing.unknown", "no model is listed as {listing}";
    Suspended { listing: ListingName } = "listing.suspended", "{listing} is suspended, because its member was expelled or has got a new account by a vote";
    Withdrawn { listing: ListingName } = "listing.withdrawn", "{listing} is withdrawn, because its member no longer keeps a deposit on the model";

    UnknownEngine { engine: u16 } = "job.unknown_engine", "engine {engine} is not available on this chain";
    BadParams { what: &'static str } = "job.bad_params", "{what}";
    FuelLimit { fuel: u64, max: u64 } = "job.fuel_limit", "the fuel limit must be a multiple of 100000 from 100000 to {max}, not {fuel}";
    PriceTooLow { price: Amount, needed: Amount } = "job.price_too_low", "the max price of {price} upal is below the required {needed}";
    BadExpiry { expiry: Height, first: Height, last: Height } = "job.bad_expiry", "the expiry height must be {first} to {last}, not {expiry}";
    UnknownJob { job: JobId } = "job.unknown", "no live job {job}";
    NotClient = "job.not_yours", "only the client may cancel a job";
    NotQueued = "job.not_queued", "the job has left the queue, or is the next to start";
    QueueFull { lane: &'static str, fee: Amount } = "job.queue_full", "the queue of {lane} jobs is full; a priority fee of {fee} upal would outbid its last job";

    ModelNotRegistered { model: Digest } = "model.not_registered", "model {model} is not registered: it was never pushed, was removed, or was dropped for lack of use";
    ModelNotReady { model: Digest, percent: u64, needed: &'static str } = "model.not_ready", "validators with {percent} % of the voting power hold model {model}; jobs need more than {needed}";
    ModelLength { bytes: u64, max: u64 } = "model.bad_length", "a model file must have 1 to {max} bytes, not {bytes}";
    ModelTooLargeForHosts { bytes: u64, max: u64 } = "model.too_large_for_hosts", "the model has {bytes} bytes, but too few validators have memory for models of more than {max}";
    RegistryFull { bytes: u64, free: u64 } = "model.registry_full", "the model counts {bytes} bytes, and the registry has only {free} left";
    ModelPriceTooHigh { price: Amount, max: Amount } = "model.price_too_high", "fee and deposit are {price} upal together, above the limit of {max}";
    NoDeposit { model: Digest } = "model.no_deposit", "the sender has no deposit on model {model}, or the validators have not confirmed it yet";

    BadReport = "report.malformed", "the report has too many entries, times or models, a number of hosts outside 1 to 256, or entries that are not in ascending order of their jobs";
    ReportAhead { seen: Height, height: Height } = "report.ahead", "a report that has seen block {seen} cannot be in block {height}";
    StaleReport = "report.stale", "the report has no effect, or a newer one was included";
    SecondReport = "report.second", "the block already has a report of this validator";

    EvidenceKnown = "evidence.known", "this offence was already punished";
    EvidenceExpired = "evidence.expired", "the offence is too old";
    EvidenceFuture { height: Height } = "evidence.future", "height {height} is in the future";
    NotMember = "evidence.not_member", "the signer was not a validator at that height";
    AlreadyTombstoned = "evidence.offender_out", "the validator is already tombstoned";
}

/// Why a block is invalid. Validators vote nil on it; its builder is not slashed or jailed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BlockInvalid {
    #[error("header version {0} is not that of this protocol")]
    Version(u8),
    #[error("this release does not implement protocol {0}")]
    Protocol(u32),
    #[error("height {found}, expected {expected}")]
    Height { found: Height, expected: Height },
    #[error("parent {found}, expected {expected}")]
    Parent { found: Digest, expected: Digest },
    #[error("time {found} cannot follow the parent's time {parent}")]
    Time { found: TimeMs, parent: TimeMs },
    #[error("state root {found}, expected {expected}")]
    StateRoot { found: Digest, expected: Digest },
    #[error("history {found}, expected {expected}")]
    History { found: Checkpoint, expected: Checkpoint },
    #[error("next set {found}, expected {expected}")]
    NextSet { found: Digest, expected: Digest },
    #[error("set {found}, expected {expected}")]
    OwnSet { found: Digest, expected: Digest },
    #[error("results root {found}, expected {expected}")]
    Results { found: Digest, expected: Digest },
    #[error("builder {0} is not in the set of this height")]
    Builder(ValidatorId),
    #[error("{builder} does not propose in round {round} of this height")]
    BuildRound { builder: ValidatorId, round: Round },
    #[error("the builder's signature does not verify")]
    BuilderSignature,
    #[error("transaction {index}: {error}")]
    Decode { index: usize, error: TxDecodeError },
    #[error("transaction {index}: signature does not verify")]
    Signature { index: usize },
    #[error("transaction {index}: {error}")]
    Tx { index: usize, error: TxError },
    #[error(
        "transaction {index}: evidence must precede all other transactions and take at most 64 KiB"
    )]
    Evidence { index: usize },
    #[error("too many transactions: {0}")]
    TooMany(usize),
    /// A bug in the ledger; the block is not at fault. The node must stop.
    #[error(transparent)]
    InvariantBroken(#[from] InvariantBroken),
}
