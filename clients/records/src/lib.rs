//! The database of decisions and payments, in SQLite or PostgreSQL.
//!
//! Validators delete an input when its job ends, so the sender has the only copy. A [`Database`] keeps it,
//! as one [`DecisionRecord`] for each request of each job. It is also the [`Journal`](palisade_sdk::Journal) of
//! the clients that pay for those jobs, so a job takes two commits however many requests it has:
//!
//! 1. Before a node sees the job: its signed transaction, its input, its charge against the daily limit,
//!    and a [`Claim`] for each [`Call`] of a gateway that it serves.
//! 2. Before a caller sees an answer: its records and its proven cost. The input is deleted.
//!
//! [`Database::run_once`] gives a request with a reference its recorded answer, and pays only for the others.
//!
//! ```no_run
//! use palisade_records::{Database, Filter, Location};
//!
//! let database = Database::open(Location::sqlite("records.db"));
//! let filter = Filter { reference: Some("2027-114".into()), ..Filter::default() };
//! for record in database.find(&filter, None, 100)? {
//!     println!("{}: {:?}", record.id, record.decision);
//! }
//! # Ok::<(), palisade_sdk::Problem>(())
//! ```
//!
//! All methods block, and must not be called on a thread that drives an asynchronous runtime. Any of them
//! can fail with `records.unavailable`, `records.damaged`, `records.schema` or `records.full`.
#![forbid(unsafe_code)]

pub mod access_log;
mod addresses;
mod backup;
mod body;
mod call_expiry;
mod calls;
mod case;
mod chain_time;
mod closing;
mod contents;
mod copy;
pub mod csv;
mod database;
mod erasure;
mod expiry;
mod export;
mod fair_lock;
mod filter;
mod import;
mod jobs;
mod journal;
mod location;
mod migration;
mod new_records;
mod notices;
mod once;
mod open_erasure;
mod open_input;
mod open_references;
mod other_users;
mod overdue;
mod postgres;
mod private;
mod proofs;
mod record;
mod retention;
mod retention_history;
mod schema;
mod search;
mod spending;
mod sql;
mod sqlite;
mod standing;
mod statistics;
mod store_flag;
pub mod tokens;
mod totals;
mod unanswered;
mod vacuum;
mod wallet_lock;
mod writer;

use std::fmt::Display;

use palisade_api::{ErrorCode, Problem};

pub use self::calls::{Call, CallEnd, CallPart, Claim, EndedCall, JobState, StoredCall};
pub use self::case::Case;
pub use self::contents::{Export, RecordContent};
pub use self::copy::RowCounts;
pub use self::database::{Database, DatabaseStatus};
pub use self::expiry::ExpiryCounts;
pub use self::export::{
    AnswerWords, ExportFile, ExportFormat, ExportOptions, InputColumns, Inputs, Outcome,
};
pub use self::filter::Filter;
pub use self::import::{FileErasures, Import, ImportCounts};
pub use self::journal::Persistence;
pub use self::location::Location;
pub use self::migration::{DamagedRecords, Migration, Progress};
pub use self::notices::UNSTORED_AGE_MAX;
pub use self::once::{AnswerSource, Decided, Plan};
pub use self::open_erasure::OpenCase;
pub use self::overdue::{Overdue, SilentChain};
pub use self::record::{
    DecisionRecord, RecordId, RecordState, decode_response, json_line, response_of,
};
pub use self::retention::Retention;
pub use self::standing::{Lookup, NewCases, Scope, Standing, Watermark};
pub use self::totals::{Counts, NamedModel, Overview, RankedDecision, Totals};
pub use self::vacuum::Vacuum;

pub use palisade_sdk::Result;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn damaged(detail: impl Display) -> Problem {
    Problem::new(ErrorCode::RecordsDamaged, detail)
}

fn unavailable(detail: impl Display) -> Problem {
    Problem::new(ErrorCode::RecordsUnavailable, detail)
}

/// Bytes from the operating system's generator.
fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    Ok(bytes)
}
