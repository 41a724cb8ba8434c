//! The report: a free transaction in which a validator batches all its job updates for one block.
//! So the number of signatures and gossip messages does not grow with the number of jobs.

use bincode::{Decode, Encode};

use crate::attestation::{Answer, Trace};
use crate::codec::byte_enum;
use crate::deposit::FileClaim;
use crate::digest::{Digest, JobId};
use crate::job::DeclineReason;
use crate::limits::{REPORT_ENTRIES_MAX, REPORT_MODELS_MAX, SIGNED_TX_BYTES_MAX};
use crate::units::Height;

/// A validator's attestations and other job updates.
///
/// A report is valid if it is newer than the validator's last one on the chain, and at least one
/// part of it changes the state. Parts without an effect are ignored. A node repeats everything
/// that the chain does not show yet, so each report replaces all earlier ones.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Report {
    /// The last block that the node had applied. Only later blocks can include the report.
    pub seen: Height,
    /// Orders the reports with the same `seen`.
    pub number: u8,
    /// A change of the validator's availability.
    pub availability: Option<HostStatus>,
    /// At most [`REPORT_ENTRIES_MAX`], in ascending order of their jobs, and one for each job.
    pub entries: Vec<ReportEntry>,
    /// Roots of at most [`REPORT_MODELS_MAX`] registered models whose files the node has checked and stores.
    pub models_held: Vec<Digest>,
    /// The root of a model that it no longer stores. A report is free, so only one is allowed: that bounds
    /// how fast a validator can rewrite the registry by changing its mind.
    pub model_lost: Option<Digest>,
    /// The claim of a depositor that the node has checked against its own copy of the file, and found true.
    pub claim_confirmed: Option<FileClaim>,
    /// The size of the largest model that the validator can load, if that has changed. It gets no
    /// jobs with larger models.
    pub model_bytes_max: Option<u64>,
    /// A change of the number of hosts that run the validator's seats, from 1 to
    /// [`HOSTS_MAX`](crate::limits::HOSTS_MAX). It multiplies the validator's capacity.
    pub hosts: Option<u16>,
    /// How the seats of the first entries have spent their time, in the same order. At most
    /// [`Self::times_max`]; the other entries count as having taken no time.
    pub times: Vec<SeatTimes>,
}

impl Report {
    /// Of two reports of a validator, the newer has the greater sequence.
    #[must_use]
    pub const fn sequence(&self) -> (Height, u8) {
        (self.seen, self.number)
    }

    /// How many entries can carry timings. Timings use only the space of unused entries, so that
    /// they never keep an attestation out of a report.
    #[must_use]
    pub fn times_max(&self) -> usize {
        let unused = REPORT_ENTRIES_MAX.saturating_sub(self.entries.len());
        unused.saturating_mul(TIMES_PER_ENTRY).min(self.entries.len())
    }
}

/// How long a validator says that each step of its seat took, in units of [`Self::UNIT_MS`].
///
/// Nobody can check this, so it is only displayed. No rule and no proof may depend on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct SeatTimes {
    /// Fetching the input, and the model if the node lacked it.
    pub download: u16,
    /// Waiting for a worker, a sandbox slot or memory.
    pub queue: u16,
    /// Loading the model into memory.
    pub load: u16,
    pub run: u16,
}

impl SeatTimes {
    /// Length of the encoding.
    pub const LEN: usize = 8;
    /// The times are public, and the exact duration of a run could reveal something about its input.
    pub const UNIT_MS: u64 = 100;
}

/// A statement about one job in which the validator has a seat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ReportEntry {
    pub job: JobId,
    pub statement: SeatStatement,
}

/// Length of the longest entry: job, kind, answer and seal.
const ENTRY_BYTES_MAX: usize = 32 + 4 + Answer::LEN + 32;
const TIMES_PER_ENTRY: usize = ENTRY_BYTES_MAX / SeatTimes::LEN;
const _: () = assert!(
    REPORT_ENTRIES_MAX * ENTRY_BYTES_MAX + (REPORT_MODELS_MAX + 2) * 32 + FileClaim::LEN + 256
        <= SIGNED_TX_BYTES_MAX
);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SeatStatement {
    /// The result of the validator's run, with its [seal](Trace::seal).
    Attest { answer: Answer, seal: Digest },
    /// Gives up the seat.
    Decline(DeclineReason),
    /// The trace of a final job, against which the seals are checked.
    RevealTrace(Trace),
}

/// Whether a node wants seats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum HostStatus {
    Available,
    Unavailable(UnavailableReason),
}

byte_enum! {
    /// Why a node wants no seats.
    UnavailableReason, "not a reason to be unavailable" {
        /// Its operator has drained it.
        Drained = 0, "drained";
        /// Its sandbox fails the self-test.
        SandboxFailed = 1, "sandbox_failed";
        /// Its engine does not give the conformance digest of the genesis.
        NotConforming = 2, "not_conforming";
        DiskShort = 3, "disk_short";
        /// It runs models on a pool of workers, and none of them is ready.
        NoWorkers = 4, "no_workers";
    }
}
