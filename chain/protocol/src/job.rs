//! Jobs: requests of clients to run a model on an input.
//!
//! A client submits a [`JobSpec`]. The ledger gives seats to validators in the job's
//! [order](crate::call_order). A *seat* is a validator's task to run the job and to
//! [attest](crate::attestation) its result.
//!
//! `TH` is the tagged hash of [`crate::digest`].

use bincode::{Decode, Encode};
pub use palisade_primitives::job_secret::JobSecret;

use crate::codec::{Canonical, CodecError, byte_enum, decode_canonical, encode};
use crate::digest::{Address, ChainId, Digest, JobId, Tag, tagged_hash};
use crate::limits::OUTPUT_BYTES_MAX;
use crate::manifest::ManifestRef;
use crate::names::ListingName;
use crate::params::Params;
use crate::statement::JobLimits;
use crate::tx::TxKind;
use crate::units::{Amount, Fuel, Height};

/// Settings of a run, chosen by the client.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobParams {
    /// Maximum length of the [output](crate::job_files) in bytes.
    pub out_bytes: u64,
    /// Maximum memory limit of a request in bytes.
    pub mem_bytes: u64,
}

impl JobParams {
    /// The chain's maximum for the length of the output and for memory.
    /// Only what a run uses is paid for.
    #[must_use]
    pub fn of(params: &Params) -> Self {
        Self { out_bytes: params.output_bytes_max, mem_bytes: params.job_mem_bytes_max }
    }
}

impl Default for JobParams {
    fn default() -> Self {
        Self { out_bytes: OUTPUT_BYTES_MAX, mem_bytes: 2 << 30 }
    }
}

/// The job that a client requests.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobSpec {
    pub model: ManifestRef,
    /// Number of the engine that runs the model ([`crate::engine`]).
    pub engine: u16,
    pub input: ManifestRef,
    /// Proof that the client has the input ([`input_proof`]).
    pub input_proof: Digest,
    pub params: JobParams,
    /// Maximum fuel (the unit of computation) that the run may use: a multiple of
    /// [`FUEL_STEP`](crate::limits::FUEL_STEP).
    pub fuel_limit: Fuel,
    /// The amount that is locked in escrow for the job. The unspent part is refunded.
    pub max_price: Amount,
    /// The part of `max_price` that buys an earlier place in the queue ([`priority`](crate::params::priority)).
    /// It is refunded only if another job displaces this one.
    pub priority_fee: Amount,
    /// The job expires if it is still queued after this height, unless it has become the next job
    /// of its lane.
    pub expiry: Height,
    /// A listing of the model, which the job's statement then shows.
    pub listing: Option<ListingName>,
}

impl Canonical for JobSpec {
    const BYTES_MAX: usize = 256 + ListingName::BYTES_MAX;
}

/// Proof that a client has the bytes of an input: `TH("palisade/input-proof/v1", client ‖ bundle)`,
/// where `bundle` is the file with the secret and all requests. The hash of an input is public, so without
/// this proof anyone could submit a job on another client's input. The ledger does not have
/// the bundle, so each seat checks the proof before it runs the job ([`Outcome::InputNotShown`]).
#[must_use]
pub fn input_proof(client: &Address, bundle: &[u8]) -> Digest {
    tagged_hash(Tag::InputProof, &[client.as_ref(), bundle])
}

impl JobSpec {
    /// The root that identifies its model.
    #[must_use]
    pub fn model_root(&self) -> Digest {
        self.model.model_root()
    }

    /// The root that identifies its input.
    #[must_use]
    pub fn input_root(&self) -> Digest {
        self.input.input_root()
    }

    /// What its requests may use together.
    #[must_use]
    pub const fn limits(&self) -> JobLimits {
        let JobParams { out_bytes, mem_bytes } = self.params;
        JobLimits { fuel: self.fuel_limit, output_bytes: out_bytes, memory_bytes: mem_bytes }
    }

    /// Declared length of model and input together.
    #[must_use]
    pub const fn file_bytes(&self) -> u64 {
        self.model.file_bytes.saturating_add(self.input.file_bytes)
    }

    /// Whether `input_proof` shows that `client` had the bytes of `bundle`, and not only their
    /// hash.
    #[must_use]
    pub fn proves_input(&self, client: &Address, bundle: &[u8]) -> bool {
        self.input_proof == input_proof(client, bundle)
    }

    /// The encoding in a transaction: the number of the transaction kind, then the fields.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let mut bytes = TxKind::SubmitJob.code().to_be_bytes().to_vec();
        bytes.extend_from_slice(&encode(self));
        bytes
    }

    /// Decodes [`Self::bytes`].
    ///
    /// # Errors
    /// [`CodecError`] for anything but the canonical bytes of a spec.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        match bytes.split_first_chunk::<4>() {
            Some((kind, fields)) if *kind == TxKind::SubmitJob.code().to_be_bytes() => {
                decode_canonical(fields)
            }
            _ => Err(CodecError::Malformed("not a job spec".to_owned())),
        }
    }

    /// Hash of the spec: `TH("palisade/job-spec/v1", spec)`.
    #[must_use]
    pub fn hash(&self) -> Digest {
        spec_hash(&self.bytes())
    }

    /// The id this spec gets when `client` submits it with `nonce`.
    #[must_use]
    pub fn job_id(&self, chain: &ChainId, client: &Address, nonce: u64) -> JobId {
        job_id(chain, client, nonce, &self.hash())
    }
}

/// Hash of a spec given as bytes: `TH("palisade/job-spec/v1", spec bytes)`.
#[must_use]
pub fn spec_hash(spec: &[u8]) -> Digest {
    tagged_hash(Tag::JobSpec, &[spec])
}

/// The id of a job: `TH("palisade/job/v1", chain ‖ client ‖ nonce ‖ spec hash)`.
#[must_use]
pub fn job_id(chain: &ChainId, client: &Address, nonce: u64, spec: &Digest) -> JobId {
    let nonce = nonce.to_be_bytes();
    JobId(tagged_hash(Tag::Job, &[chain.as_ref(), client.as_ref(), &nonce, spec.as_ref()]))
}

byte_enum! {
    /// How a run ended. An outcome depends only on the job, so honest hosts agree on it, and seats
    /// are paid even if it is not `Ok`. Failures that depend on the host are a [`DeclineReason`].
    Outcome, "not an outcome" {
        /// Each request has a response, and at least one of them is not an error.
        Ok = 0, "ok";
        /// The input is not a list of requests, or their limits do not fit those of the job.
        InputRefused = 1, "input_refused";
        /// Opening the model has left too little of the job's fuel for its requests.
        FuelExhausted = 2, "fuel_exhausted";
        /// The engine does not support this model.
        EngineRefused = 3, "engine_refused";
        /// The job's [`input_proof`] does not match the input.
        InputNotShown = 4, "input_not_shown";
        /// Every response is an error, for example because the model traps. The errors stay private.
        RequestsFailed = 5, "requests_failed";
        /// Every request has exceeded its limit of fuel or response bytes. Clients often estimate these
        /// limits and then resubmit, so monitoring must be able to tell this from other failures.
        LimitsTooLow = 6, "limits_too_low";
    }
}

byte_enum! {
    /// Why a host declined its seat. Such a seat is not paid, and is not a miss.
    DeclineReason, "not a reason to decline" {
        /// Load or run has used up its processor time.
        CpuLimit = 1, "cpu_limit";
        /// Load or run has reached the job's own memory limit.
        MemoryLimit = 2, "memory_limit";
        /// Load or run has done something that the sandbox forbids.
        SandboxViolation = 3, "sandbox_violation";
        /// The engine has crashed on this model or input.
        Crashed = 4, "crashed";
        /// This build or host fails the conformance test of the engine ([`crate::engine`]).
        NotConforming = 5, "not_conforming";
        /// The CPU lacks features that the engine needs.
        UnsupportedCpu = 6, "cpu_floor";
        /// The node cannot run the job, for example because no sandbox can be started, the run was killed
        /// from outside, its disk is full, or its operator is draining it.
        Unavailable = 7, "unavailable";
        /// The input did not come, although this node had the time and the bandwidth to take it.
        InputMissing = 8, "input_missing";
        /// The job became final before this seat had a result.
        Superseded = 9, "superseded";
        /// This node does not have the model, and could not get it.
        ModelMissing = 10, "model_missing";
        /// The deadline of the seat came first.
        OutOfTime = 11, "out_of_time";
    }
}

/// A fault of the job itself, for which a validator declines it. Running out of time is never one,
/// because the validator may have caused that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blame {
    /// Its input is not available.
    Input,
    /// The sandbox has ended its load or its run.
    Run,
}

impl DeclineReason {
    /// What this reason holds against the job; `None` if the cause lies with the host.
    #[must_use]
    pub const fn blame(self) -> Option<Blame> {
        match self {
            Self::InputMissing => Some(Blame::Input),
            Self::CpuLimit | Self::MemoryLimit | Self::SandboxViolation | Self::Crashed => {
                Some(Blame::Run)
            }
            Self::NotConforming
            | Self::UnsupportedCpu
            | Self::Unavailable
            | Self::Superseded
            | Self::ModelMissing
            | Self::OutOfTime => None,
        }
    }
}

impl Outcome {
    /// Whether each request has a response, which may be an error.
    #[must_use]
    pub fn has_output(self) -> bool {
        crate::statement::OUTCOMES_WITH_OUTPUT.contains(&self.name())
    }

    /// The result root of a run without an output: a hash of the outcome and its detail `code`. `None`
    /// if the root is computed from the output ([`crate::job_files`]).
    #[must_use]
    pub fn root(self, code: u32) -> Option<Digest> {
        let hash = || tagged_hash(Tag::Outcome, &[&[self.code()], &code.to_be_bytes()]);
        (!self.has_output()).then(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::keys::SecretKey;

    fn vector_job() -> JobId {
        let chain = ChainId::of_genesis(b"palisade-local");
        let client = SecretKey::from_bytes(&[1; 32]).unwrap().public().address();
        job_id(&chain, &client, 7, &spec_hash(b"spec"))
    }

    #[test]
    fn job_id_vector() {
        let text = vector_job().to_string();
        assert!(text.starts_with("164933f0") && text.ends_with("190fffb4"), "{text}");
    }

    #[test]
    fn outcome_and_decline_codes_round_trip() {
        for outcome in Outcome::ALL {
            assert_eq!(Outcome::from_code(outcome.code()), Some(*outcome));
            assert_eq!(encode(outcome), [outcome.code()]);
        }
        for reason in DeclineReason::ALL {
            assert_eq!(DeclineReason::from_code(reason.code()), Some(*reason));
        }
        assert_eq!(Outcome::from_code(7), None);
        assert_eq!(DeclineReason::from_code(0), None);
    }

    #[test]
    fn outcome_roots_differ_and_exist_only_without_an_output() {
        for outcome in [Outcome::Ok, Outcome::RequestsFailed, Outcome::LimitsTooLow] {
            assert_eq!(outcome.root(0), None);
        }
        assert_ne!(Outcome::InputRefused.root(1), Outcome::EngineRefused.root(1));
        assert_ne!(Outcome::EngineRefused.root(1), Outcome::EngineRefused.root(2));
    }

    #[test]
    fn spec_bytes_begin_with_the_kind() {
        let spec = JobSpec {
            model: ManifestRef::new(9, sha256(b"model")),
            engine: 1,
            input: ManifestRef::new(9, sha256(b"input")),
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit: Fuel(1),
            max_price: Amount(9),
            priority_fee: Amount(1),
            expiry: Height(50),
            listing: None,
        };
        assert_eq!(spec.bytes()[..4], [0, 0, 0, 5]);
        assert_eq!(JobSpec::from_bytes(&spec.bytes()), Ok(spec.clone()));
        let mut other = spec.bytes();
        other[3] = 6;
        assert!(JobSpec::from_bytes(&other).is_err());
    }
}
