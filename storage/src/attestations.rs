//! The attestations of this node's validator, with the traces and outputs of their jobs.
//!
//! An attestation is stored before it is sent, for three reasons: the validator must never attest
//! a second answer for a job, it must be able to reveal the trace after a restart, and it owes the
//! output to the client.
//!
//! All of it is in one record file ([`crate::record`]), so a group of attestations costs one sync
//! and no new file. `record` defines the payloads, `index` finds a job's record without keeping
//! closed segments in memory, [`AttestationStore`] appends and deletes, and [`AttestationReader`]
//! serves outputs on any thread.
//!
//! An output is served for the retention period. Its segment is deleted soon after that, but not
//! while one of its jobs may still be open. If the disk is short, the oldest segments are deleted earlier.

mod index;
mod reader;
mod record;
mod store;
pub(crate) mod thread;

use bincode::{Decode, Encode};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::units::Height;

pub use reader::{AttestationReader, StoredOutput};
pub use store::AttestationStore;
pub(crate) use store::read_newest;

/// What this validator attests for a job.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct StoredAttestation {
    pub job: JobId,
    /// The height at which the job started.
    pub started: Height,
    /// The account that may read the output.
    pub client: Address,
    pub answer: Answer,
    /// Secret until the job is final.
    pub trace: Trace,
}

impl Canonical for StoredAttestation {
    const BYTES_MAX: usize = 32 + 8 + 20 + Answer::LEN + 32;
}
