//! Effects of the execution actor: keeps the loaded models, starts and stops runs, and
//! records how they ended.

use std::collections::BTreeMap;
use std::fmt;

use palisade_metrics::{Histogram, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use palisade_protocol::digest::{JobId, sha256};
use palisade_protocol::job::DeclineReason;
use palisade_sandbox::SharedFile;

use crate::audit::AuditTrail;
use crate::catalogue::JobsMessage;
use crate::engine::RunEnd;
use crate::engine::slots::Slots;
use crate::execution::capacity::{Allowance, Capacity};
use crate::execution::workflow::{Attempt, Intent, ModelKey};
use crate::mailbox::Outbox;

/// Values of the `outcome` label: every way in which a sandboxed process can end.
const OUTCOMES: [&str; 12] = [
    "exited",
    "signaled",
    "wall_timeout",
    "cpu_timeout",
    "memory_limit",
    "output_limit",
    "pids_limit",
    "file_size_limit",
    "seccomp_violation",
    "cancelled",
    "setup_failed",
    "launcher_lost",
];

#[derive(Clone, Debug)]
pub(crate) struct ExecutionMetrics {
    executions: IntCounterVec,
    seconds: Histogram,
    setup: Histogram,
    memory: Histogram,
    running: IntGauge,
    slots: IntGauge,
    tier: IntGaugeVec,
    loads: IntCounterVec,
    models: IntGauge,
    model_bytes: IntGauge,
}

impl ExecutionMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let mib = f64::from(1 << 20);
        Ok(Self {
            executions: registry.counters(
                "palisade_sandbox_executions_total",
                "Model runs by outcome",
                &[("outcome", &OUTCOMES)],
            )?,
            seconds: registry.histogram(
                "palisade_sandbox_execution_seconds",
                "Elapsed time of a run",
                &[0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 30.0, 100.0],
            )?,
            setup: registry.histogram(
                "palisade_sandbox_setup_seconds",
                "Time from the request until the sandboxed program starts",
                &[0.001, 0.002, 0.005, 0.01, 0.05, 0.5],
            )?,
            memory: registry.histogram(
                "palisade_sandbox_peak_memory_bytes",
                "Peak memory usage of a run",
                &[16.0 * mib, 64.0 * mib, 128.0 * mib, 256.0 * mib, 512.0 * mib, 2_048.0 * mib],
            )?,
            running: registry.gauge("palisade_sandbox_running", "Runs in progress")?,
            slots: registry.gauge("palisade_sandbox_slots", "Maximum concurrent runs")?,
            loads: registry.counters(
                "palisade_sandbox_model_loads_total",
                "Loads of models by result",
                &[("result", &["loaded", "failed"])],
            )?,
            models: registry.gauge("palisade_sandbox_loaded_models", "Models that are loaded")?,
            model_bytes: registry
                .gauge("palisade_sandbox_loaded_model_bytes", "Memory of the loaded models")?,
            tier: registry.gauges(
                "palisade_sandbox_tier",
                "1 for the isolation tier in use",
                &[("tier", &[])],
            )?,
        })
    }

    /// Sets the number of slots and the sandbox tier, which is the level of isolation in use.
    pub(crate) fn set_host(&self, slots: usize, tier: &str) {
        self.slots.set(i64::try_from(slots).unwrap_or(i64::MAX));
        self.tier.with_label_values(&[tier]).set(1);
    }

    /// A run for which no process was started counts too, with zero time and memory, so such runs
    /// lower the quantiles of the histograms.
    fn ended(&self, end: &RunEnd) {
        self.executions.with_label_values(&[end.outcome]).inc();
        self.seconds.observe(end.wall_seconds);
        self.setup.observe(end.setup_seconds);
        // Converted to KiB first, because `f64::from` does not take a `u64`.
        if let Ok(kib) = u32::try_from(end.peak_memory_bytes >> 10) {
            self.memory.observe(f64::from(kib) * 1_024.0);
        }
    }
}

/// Describes the end of a run that started and gave no answer, unless this node cancelled it. The
/// chain shows the answers, and runs are cancelled whenever others decide the job first.
fn abnormal_end(run: &RunEnd) -> Option<String> {
    let reason = run.result.as_ref().err()?;
    let is_abnormal = !matches!(run.outcome, "cancelled" | "setup_failed");
    is_abnormal.then(|| format!("{} {}", run.outcome, reason.name()))
}

pub(crate) struct ExecutionEffects {
    pub(crate) slots: Slots,
    pub(crate) capacity: Capacity,
    pub(crate) models: BTreeMap<ModelKey, SharedFile>,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) audit: AuditTrail,
    pub(crate) metrics: ExecutionMetrics,
}

impl fmt::Debug for ExecutionEffects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExecutionEffects")
    }
}

impl ExecutionEffects {
    /// Removes a finished run from the slots, updates the metrics, and reports an abnormal end.
    pub(crate) fn ended(&mut self, job: &JobId, run: &RunEnd) {
        self.slots.ended(job);
        self.update_running();
        self.metrics.ended(run);
        if let Some(end) = abnormal_end(run) {
            tracing::warn!(target: "palisade_sandbox", %job, end, "run_failed");
            let body = sha256(run.tier.as_bytes());
            self.audit.record("execution", "sandbox_outcome", format!("{job} {end}"), body);
        }
    }

    /// Keeps a model that was loaded, and returns its length.
    pub(crate) fn load_ended(
        &mut self,
        model: ModelKey,
        end: Result<SharedFile, DeclineReason>,
    ) -> Result<u64, DeclineReason> {
        // The loaders of several lanes can have counted on the same memory.
        let end = end.and_then(|loaded| match self.loaded_bytes() + loaded.bytes() {
            needed_bytes if needed_bytes > self.capacity.loaded_bytes_max() => {
                tracing::warn!(root = %model.root, needed_bytes, "model_memory_exhausted");
                Err(DeclineReason::Unavailable)
            }
            _ => Ok(loaded),
        });
        self.metrics
            .loads
            .with_label_values(&[if end.is_ok() { "loaded" } else { "failed" }])
            .inc();
        let bytes = end.as_ref().map(SharedFile::bytes).map_err(|reason| *reason);
        self.models.extend(end.map(|loaded| (model, loaded)));
        self.update_models();
        bytes
    }

    fn loaded_bytes(&self) -> u64 {
        self.models.values().map(SharedFile::bytes).sum()
    }

    fn update_models(&self) {
        let bytes = self.loaded_bytes();
        self.metrics.models.set(i64::try_from(self.models.len()).unwrap_or(i64::MAX));
        self.metrics.model_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    fn update_running(&self) {
        self.metrics.running.set(i64::try_from(self.slots.running()).unwrap_or(i64::MAX));
    }

    pub(crate) fn perform(&mut self, intent: Intent) {
        match intent {
            Intent::Load(model) => {
                let free_bytes =
                    self.capacity.loaded_bytes_max().saturating_sub(self.loaded_bytes());
                self.slots.start_load(model, free_bytes);
            }
            Intent::Unload(model) => {
                self.models.remove(&model);
                self.update_models();
            }
            Intent::Start(order, attempt) => {
                if attempt == Attempt::Full {
                    self.jobs.tell(JobsMessage::RunStarted(order.job));
                }
                let model = self.models.get(&ModelKey::of(&order.spec)).cloned();
                let threads = match attempt {
                    Attempt::Trial => 1,
                    Attempt::Full => self.capacity.threads(order.lane, self.slots.threads()),
                };
                let memory_bytes = self.capacity.free_bytes(self.loaded_bytes());
                self.slots.start_run(order, attempt, Allowance { threads, memory_bytes }, model);
                self.update_running();
            }
            Intent::Kill(job) => {
                self.slots.stop(&job);
                self.update_running();
            }
            Intent::Report { job, end } => self.jobs.tell(JobsMessage::RunEnded { job, end }),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::attestation::{Answer, TraceHasher};
    use palisade_protocol::job::{JobSecret, Outcome};
    use palisade_protocol::units::Fuel;

    use super::*;
    use crate::seat::SeatResult;

    #[test]
    fn only_abnormal_ends_are_audited() {
        let declined = |reason, outcome| abnormal_end(&RunEnd::declined(reason, outcome));
        assert_eq!(declined(DeclineReason::Unavailable, "cancelled"), None);
        assert_eq!(declined(DeclineReason::Unavailable, "setup_failed"), None);
        let killed = declined(DeclineReason::SandboxViolation, "seccomp_violation");
        assert_eq!(killed.as_deref(), Some("seccomp_violation sandbox_violation"));

        let mut run = RunEnd::declined(DeclineReason::Crashed, "exited");
        assert_eq!(abnormal_end(&run).as_deref(), Some("exited crashed"));
        let digest = sha256(b"any");
        let trace = TraceHasher::new(&JobId(digest), &JobSecret([0; JobSecret::LEN])).finish(&[]);
        let answer = Answer {
            outcome: Outcome::InputNotShown,
            result_root: digest,
            output_bytes: 0,
            fuel: Fuel(0),
            trace_hash: trace.hash(),
        };
        run.result = Ok(SeatResult { answer, trace, output: Vec::new() });
        assert_eq!(abnormal_end(&run), None);
    }
}
