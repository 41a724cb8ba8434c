//! Statements: what the chain records for ever about a job, in the block that decides it.
//!
//! A statement is not part of the state, so no upgrade rewrites it. Its layout is frozen: a release
//! that needs another one adds a version, and continues to read this one.

use bincode::{Decode, Encode};

use crate::codec::{Canonical, encode};
use crate::digest::{Address, ChainId, Digest, JobId, ValidatorId};
use crate::limits::VALIDATORS_MAX;
use crate::merkle::leaf_hash;
use crate::names::{ListingName, MemberName};
use crate::units::{Amount, Fuel, Height, TimeMs};

/// Version of the layout of [`Statement`].
pub const STATEMENT_VERSION: u8 = 1;
/// The [`Statement::outcome`] of a job that has answered at least one request without an error.
pub const OUTCOME_OK: &str = "ok";
/// The outcomes of jobs in which each request has a response. Except with `ok`, all are errors.
pub const OUTCOMES_WITH_OUTPUT: [&str; 3] = [OUTCOME_OK, "requests_failed", "limits_too_low"];

/// How a job ended.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Statement {
    pub version: u8,
    pub chain: ChainId,
    /// The name in the genesis. Anybody can found a chain with any name.
    pub chain_name: String,
    /// Whether this is a development chain, whose keys are public.
    pub is_local: bool,
    /// Height and time of the block that decided the job.
    pub height: Height,
    pub time_ms: TimeMs,
    pub job: JobId,
    pub client: Address,
    /// The member whose account or wallet the client was when it submitted the job.
    pub client_name: Option<MemberName>,
    pub model_root: Digest,
    /// The listing by which the job named its model.
    pub listing: Option<ListedName>,
    pub input_root: Digest,
    pub limits: JobLimits,
    /// Number of the engine.
    pub engine: u16,
    /// Digest of the engine's conformance vectors, which identifies the bits that it computes.
    pub conformance: Digest,
    /// With a `run`, how that ended: `ok`, `engine_refused` and so on. Without, why there is none:
    /// `cancelled`, `expired`, `displaced`, or the name of the failure. It is a name and not a
    /// number, so that an old verifier can show an outcome that was added later.
    pub outcome: String,
    /// `None` if the validators did not agree on a result.
    pub run: Option<AttestedRun>,
    /// The most that the job costs its client, without the transaction's fee.
    pub cost_max: Amount,
    /// Whether two validators attested different results.
    pub is_contested: bool,
    /// The validators that attested the `run`, in the order of their calls.
    pub attesters: Vec<Attester>,
    /// Voting power of all validators when the job started; 0 if it never did.
    pub total_power: u64,
}

/// A name that a member has bound to the job's model.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ListedName {
    pub name: ListingName,
    /// Time of the block in which the member did so.
    pub time_ms: TimeMs,
}

/// The limits that the client set for the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobLimits {
    pub fuel: Fuel,
    pub output_bytes: u64,
    pub memory_bytes: u64,
}

/// The result on which the attesters agreed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AttestedRun {
    /// Hash of the [output](crate::job_files), or of the failure.
    pub result_root: Digest,
    /// Length of the padded output; 0 if there is none.
    pub output_bytes: u32,
    /// Fuel that the run used, [rounded up](Fuel::rounded_up).
    pub fuel: Fuel,
}

/// A validator with its voting power when the job started.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Attester {
    pub validator: ValidatorId,
    /// The member that runs it.
    pub name: Option<MemberName>,
    pub power: u64,
}

impl Canonical for Statement {
    const BYTES_MAX: usize = 32 << 10;
}
const _: () =
    assert!(1_024 + VALIDATORS_MAX * (32 + 1 + MemberName::BYTES_MAX + 8) <= Statement::BYTES_MAX);

impl Statement {
    /// Its hash in the tree of its block's statements.
    #[must_use]
    pub fn leaf_hash(&self) -> Digest {
        leaf_hash(&encode(self))
    }

    /// The hash of the job's output; `None` unless the outcome is one of [`OUTCOMES_WITH_OUTPUT`].
    #[must_use]
    pub fn output_root(&self) -> Option<Digest> {
        self.run
            .filter(|_| OUTCOMES_WITH_OUTPUT.contains(&self.outcome.as_str()))
            .map(|run| run.result_root)
    }

    /// The voting power of all attesters.
    #[must_use]
    pub fn attested_power(&self) -> u64 {
        self.attesters.iter().fold(0, |sum, attester| sum.saturating_add(attester.power))
    }
}
