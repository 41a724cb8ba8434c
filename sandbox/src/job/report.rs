//! The report that `Slot::run` returns for a job: outcome, resource usage and output.

use std::time::Duration;

use super::outcome::RunOutcome;
use crate::host::tier::Tier;
use crate::jail::stage::SetupStage;

/// Resource usage of a run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResourceUsage {
    /// Elapsed time from the request to the end of the process.
    pub wall: Duration,
    /// CPU time in user mode.
    pub user: Duration,
    /// CPU time in the kernel.
    pub system: Duration,
    /// Total CPU time of the job. For `Profile::Runner` it is `user + system`. For
    /// `Profile::Native` it comes from the control group, because `user` and `system` miss children
    /// that were never waited for. Without a group, it is the upper bound `wall` times the number
    /// of CPUs.
    pub cpu: Duration,
    /// Peak memory in bytes.
    pub peak_memory_bytes: u64,
    /// Page faults without disk access.
    pub minor_faults: u64,
    /// Page faults with disk access.
    pub major_faults: u64,
    /// Context switches because the job waited.
    pub voluntary_switches: u64,
    /// Context switches because the job was preempted.
    pub involuntary_switches: u64,
    /// Number of bytes written to the job's standard input.
    pub stdin_bytes: u64,
    /// Number of bytes read from standard output and standard error.
    pub output_bytes: u64,
}

/// The result of one run.
#[derive(Debug, Clone)]
pub struct RunReport {
    pub outcome: RunOutcome,
    pub usage: ResourceUsage,
    /// Standard output up to its limit.
    pub stdout: Vec<u8>,
    /// Standard error up to its limit.
    pub stderr: Vec<u8>,
    /// Isolation tier of this host.
    pub tier: Tier,
    /// Time from the request until the launcher reported that a process had received the job.
    pub setup: Duration,
    /// Completion times of setup stages on this host's monotonic clock. Not every stage records
    /// one. Stages before `SetupStage::Request` can be completed long before the job arrives.
    pub stage_times: Vec<(SetupStage, Duration)>,
}
