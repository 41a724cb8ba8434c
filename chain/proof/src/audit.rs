//! Audits: whether an export shows *every* request that a member has sent in a period.
//!
//! ```text
//! pages of a node's archive -> PeriodCheck -> statements -> JobSelection ─┐
//!                                                                         ├─> AuditTally -> Audit
//! lines of the exports      -> RecordReader, on any thread -> records ────┘
//! ```
//! The history commits to all statements of each block, so the chain says which jobs there were. The
//! statement of a job commits to its requests and their number, so any proof of one request says how
//! many more are due. The auditor trusts one checkpoint, and neither the node nor the export.
//!
//! Memory grows with the number of jobs and requests, and not with their contents.

mod answer;
mod cases;
mod comparison;
mod findings;
mod jobs;
mod period;
mod record;
mod selection;
mod tally;
mod terms;

pub use cases::{CaseAttempt, DifferingCase, DifferingValue};
pub use findings::{
    AuditFindings, AuditTotals, AuditVerdict, AuditedEntry, ChainName, EntryStatus, Excerpt,
    IncompleteJob, JobFacts, LISTED_MAX, LineCounts, ModelTotals, RejectedLine, ScopedModel,
    ShapedJob, UnapprovedJob, WarningTotal,
};
pub use period::{Period, PeriodCheck, PeriodError, ProvenPeriod};
pub use record::{ExportRecord, LineLocation, RecordReader};
pub use selection::{AuditScope, JobSelection, ModelName};
pub use tally::{Audit, AuditTally};
pub use terms::{ApprovedPeriod, ModelTerms};
