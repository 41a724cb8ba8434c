//! Jobs: requests of clients to run a model on an input.
//!
//! A client submits a [`JobSpec`]. The ledger records the active validators as the job's candidate
//! list, and draws a committee from the eligible ones (see `jobs/candidates.rs` in `ledger`).
//!
//! A seat ([`SeatRef`]) is the place of one validator in the committee. Each holder of a seat runs
//! the model, commits to a salted hash of its result ([`CommitPreimage`]), and reveals the result
//! after the commits are closed, so that no member can copy from another. If the results differ,
//! the job is escalated: all validators of the candidate list (the whole set) vote on the result,
//! except those refuted on this model and engine before. The committee's reveals count as its
//! votes, and the others run the job in the same way.
//!
//! `TH` is the tagged hash of [`crate::digest`].

use bincode::{Decode, Encode};

use crate::codec::{Canonical, CodecError, byte_enum, decode_canonical, encode};
use crate::digest::{Address, ChainId, Digest, JobId, Tag, ValidatorId, tagged_hash};
use crate::keys::{PublicKey, Signature};
use crate::limits::{JOB_MEM_BYTES_MAX, OUTPUT_BYTES_MAX, OUTPUT_NAME_BYTES_MAX, OUTPUTS_MAX};
use crate::manifest::ManifestRef;
use crate::params::Params;
use crate::tx::TxKind;
use crate::units::{Amount, Fuel, Height};

/// The rule by which two results count as equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Agreement {
    /// Outcome, result root and fuel are the same.
    Exact,
}

/// Settings of a run, chosen by the client.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobParams {
    pub agreement: Agreement,
    /// Names of the outputs to return, in this order; empty for all, in the model's order.
    pub outputs: Vec<String>,
    /// Maximum length of the output blob ([`crate::result`]), with names and shapes, in bytes.
    pub out_bytes: u64,
    /// Maximum memory of the model's tensors at one time in bytes. A run that needs more ends as
    /// [`Outcome::ModelTrap`].
    pub mem_bytes: u64,
}

impl JobParams {
    /// Settings that request all outputs, with the chain's maximum for their length and for memory. Higher
    /// limits do not cost more.
    #[must_use]
    pub fn of(params: &Params) -> Self {
        Self {
            out_bytes: params.output_bytes_max,
            mem_bytes: params.job_mem_bytes_max,
            ..Self::default()
        }
    }
}

impl Default for JobParams {
    fn default() -> Self {
        Self {
            agreement: Agreement::Exact,
            outputs: Vec::new(),
            out_bytes: OUTPUT_BYTES_MAX,
            mem_bytes: JOB_MEM_BYTES_MAX,
        }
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
    /// Maximum fuel (the unit of computation) that the run may use.
    pub fuel_limit: Fuel,
    /// Number of seats in the committee.
    pub k: u16,
    /// The amount that is locked in escrow for the job. The unspent part is refunded.
    pub max_price: Amount,
    /// The job ends at this height if no committee was drawn before.
    pub expiry: Height,
}

impl Canonical for JobSpec {
    const BYTES_MAX: usize = 256 + OUTPUTS_MAX * (OUTPUT_NAME_BYTES_MAX + 8);
}

/// Proof that a client has the bytes of an input: `TH("palisade/input-proof/v1", client ‖ bundle)`,
/// where `bundle` is the file with all input tensors. The hash of an input is public, so without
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

/// An account that pays the price of a job instead of the client.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Sponsor {
    pub key: PublicKey,
    /// Signature of the [`sponsor_digest`] by this key.
    pub signature: Signature,
}

/// The digest that a sponsor signs.
#[must_use]
pub fn sponsor_digest(job: &JobId) -> Digest {
    tagged_hash(Tag::Sponsor, &[job.as_ref()])
}

/// A seat: the place of one validator in the committee of a job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub struct SeatRef {
    pub job: JobId,
    /// Number of the committee within the job, from 0. This release draws only one for each job.
    pub attempt: u32,
    /// Number of the seat, from 0. In an escalation, the seats of the other validators of the whole
    /// set follow the committee's seats.
    pub seat: u16,
}

byte_enum! {
    /// How a run ended. An outcome depends only on the job, so honest hosts agree on it, and seats
    /// are paid even if it is not `Ok`. Failures that depend on the host are a [`DeclineReason`].
    Outcome, "not an outcome" {
        Ok = 0, "ok";
        /// The model failed while running.
        ModelTrap = 1, "model_trap";
        /// The run needs more fuel than its limit.
        FuelExhausted = 2, "fuel_exhausted";
        /// The outputs are longer than the client allows.
        OutputTooLarge = 3, "output_too_large";
        /// The engine does not support this model.
        EngineRefused = 4, "engine_refused";
        /// The job's [`input_proof`] does not match the input.
        InputNotShown = 5, "input_not_shown";
    }
}

byte_enum! {
    /// Why a host declined its seat. Such a seat is neither paid nor slashed.
    DeclineReason, "not a reason to decline" {
        HostTimeout = 1, "host_timeout";
        OutOfMemory = 2, "out_of_memory";
        /// The sandbox ended the run.
        SandboxKilled = 3, "sandbox_killed";
        /// The engine itself failed.
        EnginePanic = 4, "engine_panic";
        /// This build or host fails the conformance test of the engine ([`crate::engine`]).
        NotConforming = 5, "not_conforming";
        /// The CPU lacks features that the engine needs.
        UnsupportedCpu = 6, "cpu_floor";
        /// The node cannot run the job now, for example because no sandbox is free or can be
        /// started, its disk is full, or its operator is draining it.
        Unavailable = 7, "unavailable";
    }
}

impl Outcome {
    /// The result root of a failed run: a hash of the outcome and its detail `code`. `None` for
    /// [`Self::Ok`], whose root is computed from the outputs ([`crate::result`]).
    #[must_use]
    pub fn root(self, code: u32) -> Option<Digest> {
        match self {
            Self::Ok => None,
            failed => Some(tagged_hash(Tag::Outcome, &[&[failed.code()], &code.to_be_bytes()])),
        }
    }
}

/// The data whose hash a seat commits to. The ledger rebuilds it from the reveal and compares the
/// hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CommitPreimage {
    pub chain: ChainId,
    pub seat: SeatRef,
    /// The holder of the seat, so that others cannot reveal a copied commit.
    pub validator: ValidatorId,
    pub salt: Digest,
    pub outcome: Outcome,
    /// Hash of the outputs ([`crate::result`]), or of the failure ([`Outcome::root`]).
    pub result_root: Digest,
    /// Reserved for a proof that the seat ran the model itself; all zero in this release.
    pub work_digest: Digest,
    /// Fuel that the run used.
    pub fuel: Fuel,
}

/// Length of a [`CommitPreimage`] in its canonical encoding.
pub const COMMIT_PREIMAGE_BYTES: usize = 207;
/// Length of the fields from which the salt is derived: chain, job, attempt, seat and validator.
pub const SALT_INPUT_BYTES: usize = 102;

impl Canonical for CommitPreimage {
    const BYTES_MAX: usize = COMMIT_PREIMAGE_BYTES;
}

impl CommitPreimage {
    /// The canonical encoding, [`COMMIT_PREIMAGE_BYTES`] long.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// The commit that a seat sends: `TH("palisade/commit/v1", bytes)`.
    #[must_use]
    pub fn hash(&self) -> Digest {
        tagged_hash(Tag::Commit, &[&self.bytes()])
    }
}

/// The public input of a seat's salt: the first [`SALT_INPUT_BYTES`] of its [`CommitPreimage`]. The
/// salt is an HMAC of it, keyed with a secret that the holder derives from its session key.
#[must_use]
pub fn salt_input(chain: &ChainId, seat: &SeatRef, validator: &ValidatorId) -> Vec<u8> {
    let mut bytes = encode(chain);
    bytes.extend_from_slice(&encode(seat));
    bytes.extend_from_slice(validator.as_ref());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256;
    use crate::keys::SecretKey;

    fn vector_job() -> (ChainId, JobId, ValidatorId) {
        let chain = ChainId::of_genesis(b"palisade-local");
        let client = SecretKey::from_bytes(&[1; 32]).unwrap().public().address();
        let job = job_id(&chain, &client, 7, &spec_hash(b"spec"));
        (chain, job, ValidatorId::derive(&chain, &client, 0))
    }

    #[test]
    fn job_id_vector() {
        let text = vector_job().1.to_string();
        assert!(text.starts_with("164933f0") && text.ends_with("190fffb4"), "{text}");
    }

    #[test]
    fn commit_vector() {
        let (chain, job, validator) = vector_job();
        let seat = SeatRef { job, attempt: 0, seat: 2 };
        let preimage = CommitPreimage {
            chain,
            seat,
            validator,
            salt: sha256(b"salt"),
            outcome: Outcome::Ok,
            result_root: sha256(b"result"),
            work_digest: Digest::ZERO,
            fuel: Fuel(123_456),
        };
        assert_eq!(preimage.bytes().len(), COMMIT_PREIMAGE_BYTES);
        assert_eq!(
            preimage.bytes()[..SALT_INPUT_BYTES],
            salt_input(&chain, &seat, &validator),
            "the salt input is a prefix of the preimage"
        );
        assert_eq!(
            preimage.hash().to_string(),
            "1ab84773b85ffe23f19663a394f5fd1bfa44aaaedf04fa062675d24f5fdf6c1a"
        );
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
        assert_eq!(Outcome::from_code(6), None);
        assert_eq!(DeclineReason::from_code(0), None);
    }

    #[test]
    fn outcome_roots_differ_and_ok_has_none() {
        assert_eq!(Outcome::Ok.root(0), None);
        assert_ne!(Outcome::ModelTrap.root(1), Outcome::EngineRefused.root(1));
        assert_ne!(Outcome::EngineRefused.root(1), Outcome::EngineRefused.root(2));
    }

    #[test]
    fn spec_bytes_begin_with_the_kind() {
        let spec = JobSpec {
            model: ManifestRef::new(9, sha256(b"model")),
            engine: 1,
            input: ManifestRef::new(9, sha256(b"input")),
            input_proof: Digest::ZERO,
            params: JobParams { outputs: vec!["probs".to_owned()], ..JobParams::default() },
            fuel_limit: Fuel(1),
            k: 3,
            max_price: Amount(9),
            expiry: Height(50),
        };
        assert_eq!(spec.bytes()[..4], [0, 0, 0, 5]);
        assert_eq!(JobSpec::from_bytes(&spec.bytes()), Ok(spec.clone()));
        let mut other = spec.bytes();
        other[3] = 6;
        assert!(JobSpec::from_bytes(&other).is_err());
    }
}
