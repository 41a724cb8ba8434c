//! The parameters of a chain, defined by the `params!` table below.
//!
//! A genesis file must list every parameter under the same name ([`Params::from_entries`]), so
//! changing a preset never changes an existing chain. Values are in blocks, milliseconds, bytes,
//! fuel (computation) or upal (money). Long periods are set both in blocks and in milliseconds of
//! block time, and end when both have passed. [`Params::check`] refuses values with which a chain
//! would not work.

mod check;
mod prices;
mod work;

use thiserror::Error;

pub use prices::{ModelPrice, Prices, price_with_fee, priority, priority_fee_for, protocol_fee};
pub use work::{Lane, counted_bytes};

use crate::attestation::Threshold;
use crate::codec::byte_enum;
use crate::units::{Amount, Fuel, TimeMs};

/// The block interval of an open chain. Constants that stand for a time are given in blocks of this
/// length, and [`Params::scaled_blocks`] converts them.
pub const BASE_BLOCK_INTERVAL: TimeMs = TimeMs(500);
/// The default block interval of a members' chain, and the shortest that is supported outside tests.
pub const FAST_BLOCK_INTERVAL: TimeMs = TimeMs(100);
/// While jobs merely run, one block takes the place of up to this many.
pub const RUNNING_BLOCK_INTERVALS: u64 = 10;

byte_enum! {
    /// Who may validate, submit jobs and get the weights of models. Anybody may hold money and verify.
    Access, "not a kind of access" {
        /// Anybody who can pay.
        Open = 0, "open";
        /// Only members. Their validators have equal voting power.
        Members = 1, "members";
    }
}

impl Access {
    /// The block interval of a new network. An open one expects many validators, which need longer for a
    /// block.
    #[must_use]
    pub const fn block_interval(self) -> TimeMs {
        match self {
            Self::Open => BASE_BLOCK_INTERVAL,
            Self::Members => FAST_BLOCK_INTERVAL,
        }
    }

    /// The share of the voting power that makes a result final, unless it is contested.
    ///
    /// Members have equal power, so a third is only two firms of four. They therefore need the quorum of a
    /// block.
    #[must_use]
    pub const fn threshold(self) -> Threshold {
        match self {
            Self::Open => Threshold::Third,
            Self::Members => Threshold::TwoThirds,
        }
    }

    /// The share that makes a result final after two attestations have differed. As much has to hold a
    /// model before jobs can name it.
    #[must_use]
    pub const fn contested_threshold(self) -> Threshold {
        match self {
            Self::Open => Threshold::Half,
            Self::Members => Threshold::TwoThirds,
        }
    }
}

/// The type of a parameter, which a genesis file contains as a number.
trait ParamValue: Copy {
    fn from_number(value: u64) -> Self;
    fn to_number(self) -> u64;
}

impl ParamValue for u64 {
    fn from_number(value: u64) -> Self {
        value
    }
    fn to_number(self) -> u64 {
        self
    }
}

macro_rules! unit_values {
    ($($unit:ident),*) => {
        $(impl ParamValue for $unit {
            fn from_number(value: u64) -> Self {
                Self(value)
            }
            fn to_number(self) -> u64 {
                self.0
            }
        })*
    };
}

unit_values!(Amount, Fuel, TimeMs);

/// Why a set of parameters is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParamsError {
    /// No parameter has this name.
    #[error("unknown parameter {0}")]
    Unknown(String),
    /// A parameter without a value.
    #[error("parameter {0} is missing")]
    Missing(&'static str),
    /// Not a whole number in the parameter's range.
    #[error("parameter {name} cannot be {value}")]
    Value { name: String, value: String },
    #[error("parameter {0} must not be zero")]
    Zero(&'static str),
    /// A relation between parameters, or to a limit, that does not hold.
    #[error("{rule} does not hold: {left} < {right}")]
    Relation {
        /// The relation, such as `timeout_max_ms >= vote_timeout_ms`.
        rule: &'static str,
        left: u64,
        right: u64,
    },
}

macro_rules! params {
    ($($(#[doc = $doc:literal])* $name:ident: $type:ty = $network:expr, $local:expr;)*) => {
        /// All parameters of a chain.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct Params {
            /// Who may use the chain. Both presets are open to everybody.
            pub access: Access,
            $($(#[doc = $doc])* pub $name: $type,)*
        }

        impl Params {
            /// The names of all parameters, in the order of the table.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($name)),*];

            /// The descriptions in the order of the table, as lines that begin with a space.
            pub const DESCRIPTIONS: &'static [&'static [&'static str]] = &[$(&[$($doc),*]),*];

            /// The preset of public networks: long windows and high bonds.
            #[must_use]
            pub fn network() -> Self {
                Self { access: Access::Open, $($name: <$type>::from($network),)* }
            }

            /// The preset of local test networks.
            #[must_use]
            pub fn local() -> Self {
                Self { access: Access::Open, $($name: <$type>::from($local),)* }
            }

            /// Names and values of all parameters, in the order of the table.
            #[must_use]
            pub fn entries(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), ParamValue::to_number(self.$name)),)*]
            }

            /// Sets a parameter by name.
            ///
            /// # Errors
            /// [`ParamsError`] if there is no such parameter.
            pub fn set(&mut self, name: &str, value: u64) -> Result<(), ParamsError> {
                match name {
                    $(stringify!($name) => self.$name = ParamValue::from_number(value),)*
                    _ => return Err(ParamsError::Unknown(name.to_owned())),
                }
                Ok(())
            }
        }
    };
}

// Each row is `name: type = network preset, local preset;`. The doc comments are also written into
// the rules file from which a genesis is built (`genesis::founding`).
params! {
    /// Time between blocks while transactions are waiting or jobs are running. The periods of jobs are
    /// sized for it, so choose it with `--block-interval` instead of editing it.
    block_interval_ms: TimeMs = 500, 100;
    /// Time between blocks while the chain has nothing to do.
    idle_block_interval_ms: TimeMs = 2_000, 1_000;
    /// How long validators wait for a proposed block in the first round of consensus.
    propose_timeout_ms: TimeMs = 3_000, 500;
    /// Increase of `propose_timeout_ms` with each further round.
    propose_timeout_step_ms: TimeMs = 500, 100;
    /// How long validators wait for missing prevotes or precommits in the first round.
    vote_timeout_ms: TimeMs = 1_000, 200;
    /// Increase of `vote_timeout_ms` with each further round.
    vote_timeout_step_ms: TimeMs = 500, 100;
    /// Time without progress after which a validator sends its votes again.
    rebroadcast_timeout_ms: TimeMs = 5_000, 900;
    /// The longest that any of these timeouts can become, however many rounds fail.
    timeout_max_ms: TimeMs = 60_000, 10_000;
    /// Maximum size of the validator set.
    validators_max: u64 = 64_u64, 16_u64;
    /// The bond that a validator needs to register, and that a partial withdrawal must leave, in
    /// upal. On an open chain, a validator that slashes have left with less than half of it does
    /// not vote.
    self_bond_min: Amount = Amount::pal(10_000), Amount::pal(100);
    /// Delay in blocks before a new validator can be activated, and before rotated keys are valid.
    activation_blocks: u64 = 30_u64, 5_u64;
    /// How many blocks withdrawn stake stays locked, so that it can still be slashed. It is paid
    /// out once `unbonding_ms` has passed too.
    unbonding_blocks: u64 = 907_200_u64, 100_u64;
    /// How long withdrawn stake stays locked. See `unbonding_blocks`.
    unbonding_ms: TimeMs = 1_814_400_000, 60_000;
    /// For how many blocks double signing can be reported. The evidence expires once
    /// `evidence_age_ms` has passed too.
    evidence_age_blocks: u64 = 604_800_u64, 40_u64;
    /// For how long double signing can be reported. See `evidence_age_blocks`.
    evidence_age_ms: TimeMs = 1_209_600_000, 20_000;
    /// The grace period for a slow validator. Once one validator has answered a job, the others get
    /// one and a half times the expected run time, plus this many blocks, before the job is given
    /// to a further validator.
    seat_slack_blocks: u64 = 6_u64, 6_u64;
    /// How many blocks a validator waits for a job's input to start arriving. This time is added to
    /// its deadline.
    file_wait_blocks: u64 = 20_u64, 50_u64;
    /// The time for settling a job after its result is final. A validator that was late has this
    /// many blocks to show that it is online. Those that answered have as many, plus one for each
    /// validator, to reveal the trace of the run, without which they are not paid.
    reveal_blocks: u64 = 10_u64, 30_u64;
    /// How much fuel a host is expected to execute in one block interval. The deadlines of jobs are
    /// computed from this speed.
    fuel_per_block: Fuel = 500_000_000, 100_000_000;
    /// How many bytes of models and inputs a host is expected to download in one block interval.
    fetched_per_block: u64 = 4_u64 << 20, 1_280_u64 << 10;
    /// The most work that a job may need to count as short. Short jobs have their own queue, so
    /// they never wait behind long ones. Work is the job's fuel limit plus the time to download its
    /// input, converted to fuel.
    short_work_max: Fuel = 500_000_000, 250_000_000;
    /// Jobs whose model file has more bytes than this go to the queue for large jobs. A validator
    /// keeps up to two models of this size loaded for short jobs, and two for long jobs.
    short_model_bytes_max: u64 = 1_u64 << 30, 1_u64 << 30;
    /// How much unfinished short work a host may have before it gets no new short jobs, in fuel.
    /// Long and large jobs have separate limits, each three times the largest long job.
    short_capacity: Fuel = 8_000_000_000, 2_000_000_000;
    /// How many jobs can wait in each of the three queues: short, long and large.
    queue_jobs_max: u64 = 2_048_u64, 2_048_u64;
    /// How long a model counts as loaded after its last result. Jobs within this time pay no
    /// model-loading fee, unless other models have taken its memory.
    model_warm_ms: TimeMs = 300_000, 300_000;
    /// The limit for the total size of all registered models, in bytes. Every validator needs disk
    /// space for that much.
    registry_bytes_max: u64 = 64_u64 << 30, 16_u64 << 30;
    /// The deposit for storing one GiB of a model, in upal, while the registry is empty. It rises
    /// as the registry fills, and is returned when the model is removed.
    deposit_per_gib: Amount = Amount::pal(100), Amount::pal(10);
    /// How long a model that nobody has listed is stored without a job. It is then dropped, and its
    /// deposits are returned.
    model_idle_ms: TimeMs = 7_776_000_000, 7_776_000_000;
    /// The highest fuel limit that a job may have; 1000000000 is about a second of computation.
    job_fuel_max: Fuel = 600_000_000_000, 600_000_000_000;
    /// Maximum size of a model file in bytes.
    model_bytes_max: u64 = 8_u64 << 30, 8_u64 << 30;
    /// Maximum total size of a job's inputs in bytes.
    input_bytes_max: u64 = 64_u64 << 20, 64_u64 << 20;
    /// Maximum total size of a job's outputs in bytes.
    output_bytes_max: u64 = 16_u64 << 20, 16_u64 << 20;
    /// Maximum memory in bytes that the tensors of a job may take at one time, besides the model's weights.
    job_mem_bytes_max: u64 = 4_u64 << 30, 4_u64 << 30;
    /// The base fee that each validator earns for running a job, in upal.
    seat_base: Amount = 10_000, 10_000;
    /// What each validator earns per million units of fuel that a job uses, in upal. The total is
    /// rounded up.
    fuel_price_per_million: Amount = 10, 10;
    /// What each validator earns per MiB of a job's input and output, in upal. The total is rounded
    /// up. Sending a model to the validators costs as much for each of them.
    byte_price_per_mib: Amount = 1_000, 1_000;
    /// The minimum penalty for attesting a wrong result, or one that was copied, in upal. The penalty
    /// is 5 % of the validator's stake if that is more.
    wrong_slash_min: Amount = Amount::pal(500), Amount::pal(5);
    /// How many blocks a slash is delayed, so that a vote can cancel it if a bug caused it. It is
    /// executed once `slash_hold_ms` has passed too.
    slash_hold_blocks: u64 = 604_800_u64, 80_u64;
    /// How long a slash is delayed. See `slash_hold_blocks`.
    slash_hold_ms: TimeMs = 1_209_600_000, 40_000;
    /// For how many blocks a finished job stays in the chain's state. After that, nodes can still
    /// prove how it ended for as long as they keep its blocks.
    job_record_blocks: u64 = 1_200_u64, 60_u64;
    /// Sets the block rewards: for every two seconds, the chain pays out the reward pool divided by
    /// this number. 100000000 pays about 15 % of the pool in a year.
    reward_divisor: u64 = 100_000_000_u64, 1_000_000_u64;
    /// For how long a validator gets no turn to propose after it has missed one. Each further miss
    /// doubles this wait, up to 60 times its length, and each block that it builds halves it.
    pass_over_ms: TimeMs = 60_000, 5_000;
    /// For how many blocks a validator of an open chain is jailed for downtime.
    jail_absence_blocks: u64 = 1_800_u64, 20_u64;
    /// For how many blocks validators can vote on a proposal. Without enough votes, it is rejected
    /// once `voting_ms` has passed too.
    voting_blocks: u64 = 302_400_u64, 40_u64;
    /// For how long validators can vote on a proposal. See `voting_blocks`.
    voting_ms: TimeMs = 604_800_000, 20_000;
    /// How many blocks an approved change of the rules is delayed, during which it can be vetoed.
    /// It takes effect once `timelock_ms` has passed too.
    timelock_blocks: u64 = 86_400_u64, 20_u64;
    /// How long an approved change of the rules is delayed. See `timelock_blocks`.
    timelock_ms: TimeMs = 172_800_000, 10_000;
    /// For how many blocks new jobs are refused when the guardian pauses the chain in an emergency.
    /// Validators can vote for a pause of up to ten times as long.
    pause_blocks: u64 = 129_600_u64, 60_u64;
    /// How long the guardian's pause lasts. The ratio of this to `pause_blocks` also converts other
    /// pauses, and the guardian's term, from blocks to time.
    pause_ms: TimeMs = 259_200_000, 30_000;
    /// The most blocks for which a guardian can be appointed. A guardian that the genesis names has
    /// this term.
    guardian_blocks_max: u64 = 7_776_000_u64, 7_200_u64;
}

impl Params {
    /// One proposal can multiply or divide a parameter by at most this, so a large change takes several votes and
    /// timelocks.
    pub const STEP_FACTOR: u64 = 2;

    /// The parameters that a proposal can change. All others need an upgrade.
    pub const GOVERNED: &'static [&'static str] = &[
        "seat_base",
        "fuel_price_per_million",
        "byte_price_per_mib",
        "job_fuel_max",
        "model_bytes_max",
        "input_bytes_max",
        "output_bytes_max",
        "job_mem_bytes_max",
        "short_capacity",
        "registry_bytes_max",
        "deposit_per_gib",
        "validators_max",
        "reward_divisor",
        "jail_absence_blocks",
    ];

    /// The value of the parameter with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<u64> {
        self.entries().into_iter().find(|(own, _)| *own == name).map(|(_, value)| value)
    }

    /// Returns a copy with the given values replaced. It does not run [`Self::check`].
    ///
    /// # Errors
    /// [`ParamsError::Unknown`].
    pub fn with_changes(&self, changes: &[(String, u64)]) -> Result<Self, ParamsError> {
        let mut params = self.clone();
        changes.iter().try_for_each(|(name, value)| params.set(name, *value))?;
        Ok(params)
    }

    /// Converts the length of a pause, or of a guardian's term, from blocks to time.
    #[must_use]
    pub fn span_of(&self, blocks: u64) -> TimeMs {
        TimeMs(scale_up(blocks, self.pause_ms.0, self.pause_blocks))
    }

    /// Builds parameters from names and values. All are required.
    ///
    /// # Errors
    /// [`ParamsError`] naming the first parameter that is unknown or missing.
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = (&'a str, u64)>,
    ) -> Result<Self, ParamsError> {
        let mut params = Self::local();
        let mut missing: Vec<&'static str> = Self::NAMES.to_vec();
        for (name, value) in entries {
            params.set(name, value)?;
            missing.retain(|known| *known != name);
        }
        missing.first().map_or(Ok(params), |name| Err(ParamsError::Missing(name)))
    }

    /// The number of busy blocks that last at least as long as `base_blocks` of [`BASE_BLOCK_INTERVAL`]. For
    /// example, 200 become 1,000 on a chain with blocks of 100 ms.
    ///
    /// The result is one to five times `base_blocks`: a slower chain still needs as many blocks to get
    /// things done, and an interval below [`FAST_BLOCK_INTERVAL`] counts as that.
    #[must_use]
    pub fn scaled_blocks(&self, base_blocks: u64) -> u64 {
        let interval = self.block_interval_ms.clamp(FAST_BLOCK_INTERVAL, BASE_BLOCK_INTERVAL);
        scale_up(base_blocks, BASE_BLOCK_INTERVAL.0, interval.0)
    }

    /// Time between blocks while jobs merely run.
    #[must_use]
    pub fn running_block_interval(&self) -> TimeMs {
        let longest = TimeMs(self.block_interval_ms.0.saturating_mul(RUNNING_BLOCK_INTERVALS));
        longest.min(self.idle_block_interval_ms)
    }

    /// Changes the block interval. If it gets shorter, the periods of jobs are scaled up so that they
    /// last as long as before, and the fuel and bytes per block are scaled down. If it gets longer,
    /// nothing is scaled, so the periods last longer.
    ///
    /// Long terms, such as unbonding, stay as they are. Their blocks are sized for an idle chain, and their
    /// milliseconds hold on a busy one.
    #[must_use]
    pub fn with_block_interval(mut self, interval: TimeMs) -> Self {
        let from = self.block_interval_ms.0;
        let to = interval.0.max(1);
        self.block_interval_ms = interval;
        self.idle_block_interval_ms = self.idle_block_interval_ms.max(interval);
        if to >= from {
            return self;
        }
        for blocks in [
            &mut self.seat_slack_blocks,
            &mut self.file_wait_blocks,
            &mut self.reveal_blocks,
            &mut self.job_record_blocks,
        ] {
            *blocks = blocks.saturating_mul(from).div_ceil(to);
        }
        for work in [&mut self.fuel_per_block.0, &mut self.fetched_per_block] {
            *work = work.saturating_mul(to).checked_div(from).unwrap_or(*work).max(1);
        }
        self
    }

    /// The voting power that a validator with this bond can activate. On an open chain that is the bond,
    /// or nothing if slashes have left less than half of the minimum. Members have equal power whatever
    /// their bonds are, so that no slash takes a voter from a small set.
    #[must_use]
    pub fn eligible_stake(&self, bond: Amount) -> Amount {
        match self.access {
            Access::Open if bond < self.self_bond_min.share(1, 2) => Amount::ZERO,
            Access::Open => bond,
            Access::Members => self.self_bond_min,
        }
    }

    /// The smallest change of a bond, except for withdrawing all of it. Each change adds a row to the
    /// state, which nodes store until evidence of that time has expired.
    #[must_use]
    pub fn bond_change_min(&self) -> Amount {
        self.self_bond_min.share(1, 100)
    }
}

/// `⌈value · numerator / denominator⌉`, or `u64::MAX` if that is larger.
fn scale_up(value: u64, numerator: u64, denominator: u64) -> u64 {
    let product = u128::from(value).saturating_mul(numerator.into());
    u64::try_from(product.div_ceil(denominator.max(1).into())).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
