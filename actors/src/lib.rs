//! The actix actors of a node. They do the I/O for the pure crates `consensus` and `ledger`.
//!
//! ```text
//!    peers <---> consensus <---> mempool <---- peers, API
//!                    |              ^
//!      events of     |              | validator transactions
//!      each block    v              |
//!          staking  escrow  jobs  evidence      jobs <---> execution, blob fetch
//! ```
//! An actor changes its own state only. The *domain actors* (staking, escrow, jobs and
//! evidence) each have a `workflow.rs`, a pure reducer from inputs to *intents* (requests for I/O).
//! `actor.rs` handles messages and `effects.rs` performs the intents; a small actor does both in one
//! file. A *validator transaction* is one that the node itself signs, with its *session key*: a
//! validator's key for blocks and fee-free transactions, separate from the consensus key that signs
//! votes.
//!
//! A workflow runs without a node, which is how the tests and the simulator use it. That of escrow turns
//! the events of a block into the payments of this node's operator:
//!
//! ```
//! use palisade_actors::escrow::workflow::{Escrow, EscrowCommit, Intent};
//! use palisade_protocol::digest::{Address, JobId, ValidatorId};
//! use palisade_protocol::events::Event;
//! use palisade_protocol::units::{Amount, Height};
//!
//! let operator = Address([1; 20]);
//! let mut escrow = Escrow::new(Height(7));
//! escrow.set_own(Some((ValidatorId::ZERO, operator)));
//!
//! let refund = Event::Refunded { job: JobId::ZERO, to: operator, amount: Amount(5) };
//! let block = EscrowCommit { height: Height(8), events: vec![refund] };
//! assert_eq!(escrow.step(&block), [Intent::Refunded(Amount(5))]);
//! // A height that is delivered again is not counted twice.
//! assert!(escrow.step(&block).is_empty());
//! ```
//!
//! | thread | runs |
//! |---|---|
//! | arbiter 1 | consensus |
//! | arbiter 2 | mempool |
//! | arbiter 3 | staking, escrow, jobs, execution, evidence |
//! | arbiter 4 | blob fetch |
//! | `clock` | all timers |
//! | `slot-N` | one model run at a time |
//! | `conformance` | the periodic check of the engine |
//! | `saved-inputs` | writes the small inputs of jobs that wait to the disk |
//! | threads of `net` | the event loop, signature checks, reads for peers |
//! | threads of `storage` | see that crate |
//!
//! Reading order: `mailbox`, `catalogue` (all messages), `agreement` (the consensus actor),
//! [`mempool`], then a domain ([`escrow`] is the smallest), and [`node`], which starts all of them.
//!
//! Invariants: handlers are synchronous and never block; every mailbox is bounded and every dropped
//! message is counted; the effects of a height happen after its block is durable; actors change the
//! chain only by signed transactions; the first fatal error stops the node, and no message is handled
//! after it.
//!
//! Not in this crate: the rules of transactions and blocks (`ledger`), the BFT algorithm
//! (`consensus`), the scheduling and running of models (`executor`), and encodings (`protocol`).
#![forbid(unsafe_code)]

pub mod agreement;
mod anchors;
pub mod audit;
pub mod blob_fetch;
pub mod byzantine;
mod catalogue;
pub mod database_rows;
pub mod escrow;
pub mod evidence;
pub mod execution;
pub mod feed;
pub mod jobs;
mod mailbox;
pub mod mempool;
pub mod network;
pub mod node;
pub mod observer;
pub mod seen_votes;
pub mod snapshot;
pub mod staking;
mod submitter;
pub mod supervisor;
pub mod timers;
mod unlimited_sender;
mod validator_keys;
pub mod validator_tx;
pub mod verified_txs;
