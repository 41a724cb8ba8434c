#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

#[cfg(unix)]
pub mod admin_socket;
mod client;
mod history;
pub mod http;
mod jobs;
mod journal;
mod members;
mod models;
mod params;
mod payments;
mod period;
mod registry;
mod sources;
mod staking;
pub mod testnet;
mod transport;
mod trust;
mod trusted_history;
mod upgrades;
mod upload;
mod verifier;
mod wallet;

pub use self::client::{Client, forget_chain, user_state_dir};
pub use self::history::{Mirror, Mirrored};
pub use self::jobs::{
    EXPIRY_BLOCKS, EndedJob, JobOrder, JobResult, LocalModels, OpenOrder, OrderResult, PriorCosts,
    PriorityFee, ProvenJob, Quote, SubmittedJob, TrialRun, VerifiedAnswer,
};
pub use self::journal::{
    AccountLock, Change, JobEnding, Journal, MemoryJournal, NewJob, NewPayment, OpenJob, StoredTx,
};
pub use self::models::{JobInput, LICENCE_UNKNOWN, ModelHandle, read_array};
pub use self::payments::{Inclusion, SignedTx, unknown_tx};
pub use self::registry::{PushOrder, Registration};
pub use self::sources::{CheckpointSource, HistorySource};
pub use self::staking::StakeCheck;
pub use self::transport::{
    ProgressCallback, StatusCheck, Timeouts, Tls, Transport, TransportOptions, faulty_node,
    is_withheld, optional, parse_response,
};
pub use self::trusted_history::{TrustedHistory, TrustedProof};
pub use self::verifier::{
    Verification, Verifier, inconclusive, not_proven, read_proof, read_proof_file,
};
pub use self::wallet::Wallet;

pub use palisade_api::{self as api, ErrorCode, Problem};
pub use palisade_model_files::{ModelFile, ModelReader, npy};
pub use palisade_proof as proof;
pub use palisade_protocol as protocol;
pub use palisade_requests::{self as requests, Request, Response};

/// The result of an operation of this crate. Every error has a stable code and a hint.
pub type Result<T, E = Problem> = std::result::Result<T, E>;
