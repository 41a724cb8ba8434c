#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

#[cfg(unix)]
pub mod admin_socket;
mod client;
mod error;
mod history;
pub mod http;
mod jobs;
mod journal;
mod known;
mod members;
mod models;
mod outcome;
mod params;
mod payments;
mod period;
mod registry;
mod signed_tx;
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
pub use self::error::Result;
pub use self::history::{Mirror, Mirrored};
pub use self::http::Tls;
pub use self::jobs::{
    EXPIRY_BLOCKS, EndedJob, JobOrder, OpenOrder, PriorityFee, Quote, SubmittedJob, TrialRun,
};
pub use self::journal::{
    AccountLock, Change, CommitError, JobEnding, Journal, MemoryJournal, NewJob, NewPayment,
    OpenJob, StoredTx,
};
pub use self::known::recomputer::LocalModels;
pub use self::models::{JobInput, LICENCE_UNKNOWN, ModelHandle, read_array};
pub use self::outcome::{JobResult, OrderResult, PriorCosts, ProvenJob, VerifiedAnswer};
pub use self::payments::{Inclusion, unknown_tx};
pub use self::registry::{PushOrder, Registration};
pub use self::signed_tx::SignedTx;
pub use self::sources::{CheckpointSource, HistorySource};
pub use self::staking::StakeCheck;
pub use self::transport::{
    ProgressCallback, StatusCheck, Timeouts, Transport, TransportOptions, faulty_node, is_withheld,
    optional, parse_response,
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
