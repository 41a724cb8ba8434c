//! How much of a validator's capacity a job takes, and how long the validator gets to run it.
//!
//! Both are computed from the job's *work*: its fuel limit plus the time to download its input,
//! converted to fuel. A *host* is the unit of capacity: one node without workers.

use super::{Params, scale_up};
use crate::codec::byte_enum;
use crate::engine::DEADLINE_FACTOR;
use crate::job::JobSpec;
use crate::limits::{COUNTED_BYTES_MIN, LONG_FUEL_MAX, SEAT_WORK_MIN, SLACK_BLOCKS_MIN};
use crate::units::Fuel;

/// A host's capacity in the long and the large lane, in jobs of the most work that the long lane takes.
const LONG_CAPACITY_JOBS: u64 = 3;
/// A validator is overloaded with more than this many times its capacity.
const OVERLOAD_FACTOR: u64 = 2;
/// In the large lane, it is not overloaded with up to this many of the largest jobs for each host.
const LARGE_BACKLOG_JOBS: u64 = 3;
/// How many of the biggest small models the short and the long lane each keep in memory, at most.
const SMALL_MODELS_MAX: u64 = 2;
/// Beyond one small model, such a lane takes at most a host's limit for models divided by this.
const SMALL_LANE_MEMORY_DIVISOR: u64 = 4;
/// A seat is late after this share of its expected time, in halves.
const LATE_AFTER_HALVES: u64 = 3;

byte_enum! {
    /// The size class of a job. Each lane has its own queue, capacity and memory, so long jobs
    /// cannot delay short ones.
    Lane, "not a lane" {
        Short = 0, "short";
        Long = 1, "long";
        Large = 2, "large";
    }
}

/// The size that a model is charged for in the registry and in a lane's memory. Small models count
/// as [`COUNTED_BYTES_MIN`], which limits their number.
#[must_use]
pub fn counted_bytes(model_bytes: u64) -> u64 {
    model_bytes.max(COUNTED_BYTES_MIN)
}

impl Params {
    /// The expected time to fetch this many bytes, as fuel.
    fn fetch_work(&self, bytes: u64) -> Fuel {
        Fuel(scale_up(bytes, self.fuel_per_block.0, self.fetched_per_block))
    }

    /// Work of a seat in fuel: this fuel plus the time to fetch the input, and at least [`SEAT_WORK_MIN`].
    #[must_use]
    pub fn work(&self, fuel: Fuel, input_bytes: u64) -> Fuel {
        fuel.saturating_add(self.fetch_work(input_bytes)).max(Fuel(SEAT_WORK_MIN))
    }

    /// [`Self::work`] of this job's seats, by its fuel limit.
    #[must_use]
    pub fn work_of(&self, spec: &JobSpec) -> Fuel {
        self.work(spec.fuel_limit, spec.input.file_bytes)
    }

    /// Work of a seat in the largest possible job.
    pub(super) fn largest_work(&self) -> Fuel {
        self.work(self.job_fuel_max, self.input_bytes_max)
    }

    /// The lane of a job: large if its model or its fuel limit is very big, and otherwise short or
    /// long, depending on its work.
    #[must_use]
    pub fn lane_of(&self, spec: &JobSpec) -> Lane {
        if spec.model.file_bytes > self.short_model_bytes_max || spec.fuel_limit.0 > LONG_FUEL_MAX {
            Lane::Large
        } else if self.work_of(spec) > self.short_work_max {
            Lane::Long
        } else {
            Lane::Short
        }
    }

    /// The largest fuel limit with which a job with this input and a small model is short; `None` if the
    /// input alone makes it long.
    #[must_use]
    pub fn short_fuel_max(&self, input_bytes: u64) -> Option<Fuel> {
        let fuel = self.short_work_max.saturating_sub(self.fetch_work(input_bytes));
        Some(fuel.min(self.job_fuel_max).rounded_down()).filter(|fuel| *fuel > Fuel::ZERO)
    }

    /// How much unfinished work of one lane a host may have before it gets no new jobs. An idle
    /// validator takes one job of any size.
    ///
    /// The large lane has the same limit as the long one. That keeps waiting jobs in the chain's
    /// queue, where a job with a priority fee can overtake them.
    #[must_use]
    pub fn capacity(&self, lane: Lane) -> Fuel {
        match lane {
            Lane::Short => self.short_capacity,
            Lane::Long | Lane::Large => {
                let long =
                    self.work(self.job_fuel_max.min(Fuel(LONG_FUEL_MAX)), self.input_bytes_max);
                Fuel(long.0.saturating_mul(LONG_CAPACITY_JOBS))
            }
        }
    }

    /// How much unfinished work of one lane a host may have before its validator counts as
    /// overloaded. Work beyond this does not extend deadlines. The limit is above
    /// [`Self::capacity`], so that a busy validator can still replace one that has failed.
    #[must_use]
    pub fn backlog_max(&self, lane: Lane) -> Fuel {
        let usual = Fuel(self.capacity(lane).0.saturating_mul(OVERLOAD_FACTOR));
        match lane {
            Lane::Short | Lane::Long => usual,
            Lane::Large => {
                usual.max(Fuel(self.largest_work().0.saturating_mul(LARGE_BACKLOG_JOBS)))
            }
        }
    }

    /// How much memory the models of a validator's unfinished jobs may take in one lane, in
    /// [`counted_bytes`]: enough for two small models, or for the largest one. `host_bytes_max` is
    /// the size of the largest model that the validator can load.
    #[must_use]
    pub fn model_memory(&self, lane: Lane, host_bytes_max: u64) -> u64 {
        let longest = counted_bytes(self.model_bytes_max.min(host_bytes_max));
        match lane {
            Lane::Short | Lane::Long => {
                let small = longest.min(counted_bytes(self.short_model_bytes_max));
                // A small host keeps only one, so that it can take longer models.
                let share = host_bytes_max.div_ceil(SMALL_LANE_MEMORY_DIVISOR);
                share.clamp(small, small.saturating_mul(SMALL_MODELS_MAX))
            }
            Lane::Large => longest,
        }
    }

    /// Blocks after which a seat with this much work is late: one and a half times the expected time,
    /// rounded up, plus `seat_slack_blocks`.
    #[must_use]
    pub fn work_blocks(&self, work: Fuel) -> u64 {
        scale_up(work.0, LATE_AFTER_HALVES, self.fuel_per_block.0.saturating_mul(2))
            .saturating_add(self.seat_slack_blocks)
    }

    /// How many of the last blocks before a deadline a validator leaves for its report to be included: half
    /// of the slack, but no more than a second and a half needs.
    #[must_use]
    pub fn report_blocks(&self) -> u64 {
        (self.seat_slack_blocks / 2).min(self.scaled_blocks(SLACK_BLOCKS_MIN)).max(SLACK_BLOCKS_MIN)
    }

    /// How many blocks a validator gets to run a job. `work` is all that one host has to do in that
    /// lane, including this job and the loading of models. `download_bytes` is the size of the
    /// model if the validator still has to download it.
    #[must_use]
    pub fn deadline_blocks(&self, work: Fuel, download_bytes: u64) -> u64 {
        let at_limits = Fuel(work.0.saturating_mul(DEADLINE_FACTOR));
        self.work_blocks(at_limits.saturating_add(self.fetch_work(download_bytes)))
            .saturating_add(self.file_wait_blocks)
    }
}
