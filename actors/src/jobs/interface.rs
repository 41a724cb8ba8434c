//! The [`Input`]s that the jobs workflow ([`super::workflow`]) consumes, and the [`Intent`]s that
//! it returns for the actor to perform.

use palisade_executor::{RunOrder, SeatResult};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::deposit::FileClaim;
use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::{HostStatus, Report};
use palisade_protocol::units::Height;

use super::claims::ClaimVerdict;
use super::view::ChainView;
use crate::blob_fetch::Artifact;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The state at start or after a block. Heights may be skipped, and one is repeated if this host
    /// has got another model.
    Committed(Box<ChainView>),
    /// Whether this host wants seats. Until the first such input it serves them, and leaves the
    /// validator's availability as it is.
    Host(HostStatus),
    /// The answer to [`Intent::Fetch`].
    Fetched {
        artifact: Artifact,
        /// False if it is invalid, if a model does not fit the disk, or if an input has not come
        /// although this node had the time and bandwidth to take it.
        held: bool,
    },
    /// The run of an [`Intent::Run`] has got a sandbox slot.
    RunStarted(JobId),
    RunEnded {
        job: JobId,
        /// The result, or the reason why there is none.
        end: Result<Box<SeatResult>, DeclineReason>,
    },
    /// The answer to [`Intent::Store`] and [`Intent::Load`].
    Stored {
        job: JobId,
        /// The job's durable attestation; `None` if there is none, or storage has failed.
        attested: Option<(Answer, Trace)>,
    },
    /// The answer to [`Intent::CheckClaim`].
    ClaimChecked { claim: FileClaim, verdict: ClaimVerdict },
    /// The timer of [`Intent::SetReportTimer`] has expired.
    ReportDue,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Fetch an artifact from peers, unless it is stored.
    Fetch(Artifact),
    /// Stop fetching an artifact that no seat needs.
    CancelFetch(Artifact),
    /// Queue a run, whose files are stored.
    Run(Box<RunOrder>),
    /// Remove a run from the queue, or kill it.
    Stop(JobId),
    /// Store a result durably, unless the job has one already.
    Store {
        job: JobId,
        client: Address,
        /// The height at which the job started.
        started: Height,
        result: Box<SeatResult>,
    },
    /// Read what was stored for a job before a restart.
    Load {
        job: JobId,
        started: Height,
    },
    /// Hash the stored file of a model, and compare the result with a depositor's proof.
    CheckClaim(FileClaim),
    /// Sign and submit a report.
    Report(Report),
    SetReportTimer {
        after_ms: u64,
    },
}
