//! The parameters of a chain, defined by the `params!` table below.
//!
//! A genesis file lists them under the same names ([`Params::from_entries`]) and takes none from a
//! preset. Values are in blocks, milliseconds, bytes, fuel (computation) or upal (money).
//! [`Params::check`] refuses values with which a chain would not work. The terms seat, committee,
//! candidate list, escalation and whole set are explained in [`crate::job`].

mod check;

use thiserror::Error;

use crate::job::JobSpec;
use crate::limits::COMMITTEE_SIZE_MAX;
use crate::units::{Amount, Fuel, TimeMs};

/// The type of a parameter, which a genesis file contains as a number.
trait ParamValue: Copy {
    fn from_number(value: u64) -> Option<Self>;
    fn to_number(self) -> u64;
}

impl ParamValue for u64 {
    fn from_number(value: u64) -> Option<Self> {
        Some(value)
    }
    fn to_number(self) -> u64 {
        self
    }
}

impl ParamValue for u16 {
    fn from_number(value: u64) -> Option<Self> {
        Self::try_from(value).ok()
    }
    fn to_number(self) -> u64 {
        u64::from(self)
    }
}

macro_rules! unit_values {
    ($($unit:ident),*) => {
        $(impl ParamValue for $unit {
            fn from_number(value: u64) -> Option<Self> {
                Some(Self(value))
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
                Self { $($name: <$type>::from($network),)* }
            }

            /// The preset of local test networks.
            #[must_use]
            pub fn local() -> Self {
                Self { $($name: <$type>::from($local),)* }
            }

            /// Names and values of all parameters, in the order of the table.
            #[must_use]
            pub fn entries(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), ParamValue::to_number(self.$name)),)*]
            }

            /// Sets a parameter by name.
            ///
            /// # Errors
            /// [`ParamsError`] if there is no such parameter, or its type does not hold the value.
            pub fn set(&mut self, name: &str, value: u64) -> Result<(), ParamsError> {
                match name {
                    $(stringify!($name) => {
                        self.$name = ParamValue::from_number(value).ok_or_else(|| ParamsError::Value {
                            name: name.to_owned(),
                            value: value.to_string(),
                        })?;
                    })*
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
    /// Time from the start of one height to the start of the next, while transactions wait or jobs
    /// run.
    block_interval_ms: TimeMs = 2_000, 500;
    /// Block interval while no transaction waits and no job runs.
    idle_block_interval_ms: TimeMs = 2_000, 500;
    /// Timeout for the proposal in round 0.
    propose_timeout_ms: TimeMs = 3_000, 500;
    /// Increase of `propose_timeout_ms` with each further round.
    propose_timeout_step_ms: TimeMs = 500, 100;
    /// Timeout for prevotes, and for precommits, in round 0.
    vote_timeout_ms: TimeMs = 1_000, 200;
    /// Increase of `vote_timeout_ms` with each further round.
    vote_timeout_step_ms: TimeMs = 500, 100;
    /// Time without progress after which a validator sends its votes again.
    rebroadcast_timeout_ms: TimeMs = 5_000, 900;
    /// Upper bound of the timeouts above, in any round.
    timeout_max_ms: TimeMs = 60_000, 10_000;
    /// Maximum size of the validator set.
    validators_max: u64 = 100_u64, 16_u64;
    /// Minimum bond with which a validator votes and gets committee seats.
    self_bond_min: Amount = Amount::pal(10_000), Amount::pal(100);
    /// Delay in blocks before a new validator can be activated, and before rotated keys are valid.
    activation_blocks: u64 = 1_800_u64, 5_u64;
    /// Unbonding period in blocks. Stake is paid out once `unbonding_ms` has passed too.
    unbonding_blocks: u64 = 907_200_u64, 800_u64;
    /// Unbonding period in block time.
    unbonding_ms: TimeMs = 1_814_400_000, 60_000;
    /// Maximum age of evidence in blocks. Evidence expires once it also exceeds `evidence_age_ms`.
    evidence_age_blocks: u64 = 604_800_u64, 40_u64;
    /// Maximum age of evidence in block time.
    evidence_age_ms: TimeMs = 1_209_600_000, 20_000;
    /// Minimum number of seats in the committee of a job.
    k: u16 = 5_u16, 3_u16;
    /// Number of eligible validators per seat that is required to draw a committee.
    eligible_per_seat: u64 = 2_u64, 1_u64;
    /// Share of the active stake, in thirds, that the eligible validators of a draw must hold.
    eligible_stake_thirds: u64 = 1_u64, 0_u64;
    /// Maximum number of seats that one validator holds at a time. Jobs wait while the validators
    /// with a free seat hold less than two thirds of the stake.
    seats_max: u64 = 16_u64, 8_u64;
    /// Blocks between fixing a job's candidate list and drawing its committee. A validator can
    /// predict the draw if it proposes the block that includes the job and all of these blocks.
    draw_delay_blocks: u64 = 5_u64, 2_u64;
    /// Blocks added to each commit window, on top of one and a half times the expected run time.
    commit_slack_blocks: u64 = 6_u64, 4_u64;
    /// Length of a reveal window in blocks.
    reveal_blocks: u64 = 10_u64, 4_u64;
    /// Fuel that a host is expected to execute in one block interval.
    fuel_per_block: Fuel = 2_000_000_000, 500_000_000;
    /// Bytes of models and inputs that a host is expected to fetch in one block interval.
    fetched_per_block: u64 = 16_u64 << 20, 6_u64 << 20;
    /// The highest fuel limit that a job may have; 1000000000 is about a second of computation.
    job_fuel_max: Fuel = 60_000_000_000, 10_000_000_000;
    /// Maximum length of a model file in bytes.
    model_bytes_max: u64 = 512_u64 << 20, 512_u64 << 20;
    /// Maximum total length of a job's inputs in bytes.
    input_bytes_max: u64 = 64_u64 << 20, 64_u64 << 20;
    /// Maximum total length of a job's outputs in bytes.
    output_bytes_max: u64 = 16_u64 << 20, 16_u64 << 20;
    /// Maximum memory in bytes that the tensors of a job may take at one time.
    job_mem_bytes_max: u64 = 2_u64 << 30, 2_u64 << 30;
    /// Fixed part of the reward of a seat, in upal.
    seat_base: Amount = 10_000, 10_000;
    /// Reward of a seat per million units of fuel, in upal. The total is rounded up.
    fuel_price_per_million: Amount = 10, 10;
    /// Minimum part of a validator's stake that a seat locks (the seat bond), in upal.
    seat_bond_min: Amount = Amount::pal(500), Amount::pal(5);
    /// Minimum ratio of the seat bond to the highest possible reward of the seat.
    seat_bond_multiple: u64 = 25_u64, 25_u64;
    /// Jail term in blocks for a first wrong result. The term for a second is twice as long.
    jail_wrong_blocks: u64 = 43_200_u64, 40_u64;
    /// Jail term in blocks for a validator that missed a deadline in 3 of its last 20 seats.
    jail_absence_blocks: u64 = 300_u64, 20_u64;
    /// Period in blocks over which a validator's wrong results are counted. The second wrong result
    /// doubles the jail term, and the third removes the validator.
    jail_doubling_blocks: u64 = 1_296_000_u64, 7_200_u64;
    /// Number of blocks for which the record of a job is kept after the job ends. A job that never
    /// had a committee is kept for at most 100 blocks.
    job_record_blocks: u64 = 1_296_000_u64, 7_200_u64;
    /// Blocks for which new jobs for a model and engine (a cohort) are refused after an escalation
    /// refuted most results that a committee revealed. Each further incident doubles this period,
    /// up to a limit.
    cohort_freeze_blocks: u64 = 1_000_u64, 1_000_u64;
}

impl Params {
    /// Builds parameters from names and values. All are required, except `idle_block_interval_ms`,
    /// which genesis files of earlier releases lack. It defaults to `block_interval_ms`.
    ///
    /// # Errors
    /// [`ParamsError`] naming the first parameter that is unknown, missing or out of range.
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = (&'a str, u64)>,
    ) -> Result<Self, ParamsError> {
        let mut params = Self::local();
        let mut missing: Vec<&'static str> = Self::NAMES.to_vec();
        for (name, value) in entries {
            params.set(name, value)?;
            missing.retain(|known| *known != name);
        }
        let idle = "idle_block_interval_ms";
        if missing.contains(&idle) {
            params.idle_block_interval_ms = params.block_interval_ms;
        }
        match missing.into_iter().find(|name| *name != idle) {
            Some(name) => Err(ParamsError::Missing(name)),
            None => Ok(params),
        }
    }

    /// Changes the block interval. If it gets shorter, periods in blocks are scaled up so that they
    /// last as long as before, and the fuel and bytes per block are scaled down. If it gets longer,
    /// nothing is scaled, so the periods last longer. `draw_delay_blocks` is never scaled: it
    /// counts the blocks that an attacker would have to propose, however long they take.
    #[must_use]
    pub fn with_block_interval(mut self, interval: TimeMs) -> Self {
        let (from, to) = (self.block_interval_ms.0, interval.0.max(1));
        self.block_interval_ms = interval;
        self.idle_block_interval_ms = self.idle_block_interval_ms.max(interval);
        if to >= from {
            return self;
        }
        for blocks in [
            &mut self.activation_blocks,
            &mut self.unbonding_blocks,
            &mut self.evidence_age_blocks,
            &mut self.commit_slack_blocks,
            &mut self.reveal_blocks,
            &mut self.jail_wrong_blocks,
            &mut self.jail_absence_blocks,
            &mut self.jail_doubling_blocks,
            &mut self.job_record_blocks,
            &mut self.cohort_freeze_blocks,
        ] {
            *blocks = blocks.saturating_mul(from).div_ceil(to);
        }
        for work in [&mut self.fuel_per_block.0, &mut self.fetched_per_block] {
            *work = work.saturating_mul(to).checked_div(from).unwrap_or(*work).max(1);
        }
        self
    }

    /// Work of a seat in fuel: the fuel limit, plus the time to fetch model and input converted to
    /// fuel.
    #[must_use]
    pub fn work(&self, fuel_limit: Fuel, file_bytes: u64) -> Fuel {
        let fetching = u128::from(file_bytes).saturating_mul(u128::from(self.fuel_per_block.0));
        let fetching = fetching.div_ceil(u128::from(self.fetched_per_block.max(1)));
        fuel_limit.saturating_add(Fuel(u64::try_from(fetching).unwrap_or(u64::MAX)))
    }

    /// [`Self::work`] of this job's seats.
    #[must_use]
    pub fn work_of(&self, spec: &JobSpec) -> Fuel {
        let bytes = spec.model.file_bytes.saturating_add(spec.input.file_bytes);
        self.work(spec.fuel_limit, bytes)
    }

    /// Work of a seat in the largest possible job.
    fn largest_work(&self) -> Fuel {
        let bytes = self.model_bytes_max.saturating_add(self.input_bytes_max);
        self.open_work(self.work(self.job_fuel_max, bytes))
    }

    /// Length of a commit window in blocks for this much work: one and a half times the expected
    /// time, rounded up, plus `commit_slack_blocks`.
    #[must_use]
    pub fn commit_window_blocks(&self, work: Fuel) -> u64 {
        let triple = work.0.saturating_mul(3);
        let double = self.fuel_per_block.0.saturating_mul(2).max(1);
        triple.div_ceil(double).saturating_add(self.commit_slack_blocks)
    }

    /// The amount by which a seat raises its holder's open work (the sum over its unfinished
    /// seats). It is at least one block of work, to cover starting a sandbox and sending messages.
    #[must_use]
    pub fn open_work(&self, work: Fuel) -> Fuel {
        work.max(self.fuel_per_block)
    }

    /// Maximum number of escalated jobs at a time. Each takes one seat of every validator, so a
    /// quarter of `seats_max` is reserved for them.
    #[must_use]
    pub fn whole_sets_max(&self) -> u64 {
        (self.seats_max / 4).max(1)
    }

    /// Maximum number of committee seats that a validator holds at a time.
    #[must_use]
    pub fn committee_seats_max(&self) -> u64 {
        self.seats_max.saturating_sub(self.whole_sets_max())
    }

    /// Maximum open work of a validator's committee seats: the largest job, plus one block of work
    /// for each other seat, so that small jobs cannot exclude a large one.
    #[must_use]
    pub fn committee_work_max(&self) -> Fuel {
        let others = self.committee_seats_max().saturating_sub(1);
        let small = Fuel(self.fuel_per_block.0.saturating_mul(others));
        self.largest_work().saturating_add(small)
    }

    /// Maximum open work of all escalated jobs: that of the largest job.
    #[must_use]
    pub fn whole_set_work_max(&self) -> Fuel {
        self.largest_work()
    }

    /// Maximum number of blocks from the moment a job's candidates are fixed to its end: the draw
    /// delay, plus the commit and reveal windows of both committee and whole set at maximum load.
    /// It excludes the time that an escalation waits for capacity, so a job that has to wait can
    /// take up to [`Self::evidence_age_blocks`] longer.
    #[must_use]
    pub fn longest_job_blocks(&self) -> u64 {
        let work = self.committee_work_max();
        let windows = self
            .commit_window_blocks(work.saturating_add(self.whole_set_work_max()))
            .saturating_add(self.reveal_blocks);
        windows.saturating_mul(2).saturating_add(self.draw_delay_blocks)
    }

    /// The reward of a seat for a run that used this much fuel: `seat_base`, plus the fuel at
    /// `fuel_price_per_million`, rounded up.
    #[must_use]
    pub fn seat_reward(&self, fuel: Fuel) -> Amount {
        let cost = u128::from(fuel.0).saturating_mul(u128::from(self.fuel_price_per_million.0));
        let cost = u64::try_from(cost.div_ceil(1_000_000)).unwrap_or(u64::MAX);
        self.seat_base.saturating_add(Amount(cost))
    }

    /// Minimum number of eligible validators for the draw of a committee of `k` seats.
    #[must_use]
    pub fn candidates_min(&self, k: u16) -> u64 {
        self.eligible_per_seat.saturating_mul(k.into())
    }

    /// Maximum committee size of a job. No validator set could fill a larger committee, so such a
    /// job would wait until it expires.
    #[must_use]
    pub fn committee_size_max(&self) -> u64 {
        let fillable = self.validators_max.checked_div(self.eligible_per_seat);
        fillable.unwrap_or(u64::MAX).min(COMMITTEE_SIZE_MAX.into())
    }

    /// These parameters with the largest committee that this many validators can fill; `None` if they are
    /// too few for any.
    #[must_use]
    pub fn with_largest_committee(&self, validators: u64) -> Option<Self> {
        // Try pairs of (k, eligible_per_seat), best first. `k` is lowered to 3 first, because a
        // smaller `eligible_per_seat` makes the draw more predictable.
        let smaller = (3..=self.k).rev().map(|k| (k, self.eligible_per_seat));
        let tiny = [(3, 1), (2, 1)];
        let sizes = smaller.chain(tiny).map(|(k, eligible_per_seat)| Self {
            k,
            eligible_per_seat,
            ..self.clone()
        });
        let mut fits = sizes.filter(|params| params.candidates_min(params.k) <= validators);
        fits.find(|params| params.check().is_ok())
    }

    /// Minimum number of blocks between the inclusion of a job and its expiry: the draw delay, plus
    /// one in case its candidate list is not fixed in the block that includes it.
    #[must_use]
    pub const fn job_expiry_blocks_min(&self) -> u64 {
        self.draw_delay_blocks.saturating_add(1)
    }

    /// The lowest price of a job with this committee and fuel limit: `⌈1.02 · k · seat_reward⌉`, with
    /// the protocol fee of two percent.
    #[must_use]
    pub fn price_min(&self, k: u16, fuel_limit: Fuel) -> Amount {
        let seats = u128::from(self.seat_reward(fuel_limit).0).saturating_mul(u128::from(k));
        let price = seats.saturating_mul(102).div_ceil(100);
        Amount(u64::try_from(price).unwrap_or(u64::MAX))
    }

    /// The smallest change of a bond, except for withdrawing all of it. Each change adds a row to the
    /// state, which nodes store until evidence of that time has expired.
    #[must_use]
    pub fn bond_change_min(&self) -> Amount {
        self.self_bond_min.share(1, 100)
    }

    /// The part of a validator's bond that a seat of a job with this fuel limit locks.
    #[must_use]
    pub fn seat_bond(&self, fuel_limit: Fuel) -> Amount {
        let reward = self.seat_reward(fuel_limit).0.saturating_mul(self.seat_bond_multiple);
        self.seat_bond_min.max(Amount(reward))
    }
}

#[cfg(test)]
mod tests;
