//! The order to run the job of a seat, and its result.

use std::fmt;

use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::job::JobSpec;
use palisade_protocol::params::Lane;
use palisade_protocol::units::{Fuel, Height};

/// An order to run the model of a job.
#[derive(Clone, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct RunOrder {
    pub job: JobId,
    /// The client that submitted the job.
    pub client: Address,
    pub spec: JobSpec,
    /// The chain's protocol. No seat stays open across an upgrade, so all seats of a job have the same.
    pub protocol: u32,
    pub lane: Lane,
    pub work: Fuel,
    /// The priority fee for each unit of work, as the ledger ranks it.
    pub priority: u64,
    /// The bytes of model files that the chain's rules expect the lane to keep loaded.
    pub model_memory: u64,
    /// The last height at which a block can include the seat's entry.
    pub deadline: Height,
}

/// A model as one engine loads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, bincode::Encode, bincode::Decode)]
pub struct ModelKey {
    pub engine: u16,
    pub root: Digest,
}

impl ModelKey {
    /// The model of a job.
    #[must_use]
    pub fn of(spec: &JobSpec) -> Self {
        Self { engine: spec.engine, root: spec.model_root() }
    }
}

/// How a job has used a model: what a host needs to know to load it ahead of the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct ModelUse {
    pub model: ModelKey,
    pub file_bytes: u64,
    pub lane: Lane,
    /// See [`RunOrder::model_memory`].
    pub model_memory: u64,
}

impl ModelUse {
    /// The model and the lane of an order.
    #[must_use]
    pub fn of(order: &RunOrder) -> Self {
        let model = ModelKey::of(&order.spec);
        let file_bytes = order.spec.model.file_bytes;
        Self { model, file_bytes, lane: order.lane, model_memory: order.model_memory }
    }
}

/// How much processor time a run gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunAttempt {
    /// A few milliseconds. If they do not suffice, the job waits for a full attempt.
    Trial,
    /// The time for its fuel limit.
    Full,
}

/// How long a host has worked on a job. For the rest of its time there, the job was queued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct RunTimes {
    /// For how long a worker has fetched the input from its node, and sent the output back.
    pub transfer_ms: u32,
    /// For how long the job waited while its model was being loaded.
    pub load_ms: u32,
    /// Of the attempt that gave the result.
    pub run_ms: u32,
}

/// Result of running a seat's model.
#[derive(Clone, PartialEq, Eq)]
pub struct SeatResult {
    pub answer: Answer,
    /// Secret until the job is final.
    pub trace: Trace,
    /// The output blob, which only the client may read. Empty if the outcome has none.
    pub output: Vec<u8>,
    /// The [`Executor`](crate::Executor) measures them, so an engine leaves them at zero.
    pub times: RunTimes,
}

impl fmt::Debug for SeatResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SeatResult").field("answer", &self.answer).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod fixtures {
    use palisade_protocol::digest::sha256;
    use palisade_protocol::engine::ENGINE_ONNX;
    use palisade_protocol::job::JobParams;
    use palisade_protocol::manifest::ManifestRef;
    use palisade_protocol::units::Amount;

    use super::*;

    /// Ids ascend with their numbers.
    pub(crate) fn job(number: u16) -> JobId {
        let mut id = [0; 32];
        id[..2].copy_from_slice(&number.to_be_bytes());
        JobId(Digest(id))
    }

    pub(crate) fn order(number: u16, lane: Lane, deadline: u64) -> RunOrder {
        let spec = JobSpec {
            model: ManifestRef::new(1, sha256(b"model")),
            engine: ENGINE_ONNX,
            input: ManifestRef::new(1, sha256(&number.to_be_bytes())),
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit: Fuel(1),
            max_price: Amount(1),
            priority_fee: Amount::ZERO,
            expiry: Height(99),
            listing: None,
        };
        RunOrder {
            job: job(number),
            client: Address([1; 20]),
            spec,
            protocol: 1,
            lane,
            work: Fuel(100),
            priority: 0,
            model_memory: 256 << 20,
            deadline: Height(deadline),
        }
    }
}
