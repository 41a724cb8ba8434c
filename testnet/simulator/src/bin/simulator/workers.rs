//! Runs the requested seeds on a pool of worker threads.
//!
//! Each worker takes the next seed from a shared counter and runs it in every requested layer
//! (1: consensus alone, 2: with the ledger). It sends the results to the main thread, which builds
//! the report and prints progress.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use palisade_simulator::Tracing;

use crate::report::{FailedRun, RunResult, SimulationReport};
use crate::{RequestedRuns, SimulationLayer, print_stderr};

/// Number of lines printed from the end of the event log of a failed run.
const LINES_SHOWN: usize = 60;
/// Number of failures whose event log is printed. Only JSON output lists all failures.
const LOGS_SHOWN: usize = 3;
/// Seeds that are a multiple of this number are run twice, to check that both runs have the same
/// event digest.
const RERUN_EVERY: u64 = 32;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

struct Workers<'a> {
    runs: &'a RequestedRuns,
    next_seed: AtomicU64,
    failure_count: AtomicUsize,
    stop: &'a AtomicBool,
}

/// Runs all seeds, or those that have started before `stop` is set.
pub(crate) fn run(runs: &RequestedRuns, stop: &AtomicBool) -> SimulationReport {
    let started = palisade_clock::now();
    let workers = Workers {
        runs,
        next_seed: AtomicU64::new(runs.seeds.start),
        failure_count: AtomicUsize::new(0),
        stop,
    };
    let mut report = SimulationReport::new(runs);
    let (sender, results) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..runs.threads {
            let sender = sender.clone();
            let workers = &workers;
            scope.spawn(move || workers.run_seeds(&sender));
        }
        drop(sender);
        let mut progress_due = PROGRESS_INTERVAL;
        loop {
            match results.recv_timeout(progress_due.saturating_sub(started.elapsed())) {
                Ok(result) => report.add(result),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let elapsed = started.elapsed();
            if elapsed >= progress_due {
                progress_due = elapsed.saturating_add(PROGRESS_INTERVAL);
                print_stderr(&format!("{:>6} s: {}", elapsed.as_secs(), report.progress()));
            }
        }
    });
    let wall_ms = started.elapsed().as_millis();
    report.finish(u64::try_from(wall_ms).unwrap_or(u64::MAX))
}

impl Workers<'_> {
    fn run_seeds(&self, sender: &Sender<RunResult>) {
        while !self.stop.load(Ordering::Relaxed) {
            let seed = self.next_seed.fetch_add(1, Ordering::Relaxed);
            if !self.runs.seeds.contains(&seed) {
                return;
            }
            for layer in &self.runs.layers {
                // Sending cannot fail, because the receiver outlives the senders.
                let _sent = sender.send(self.run_seed(*layer, seed));
            }
        }
    }

    fn run_seed(&self, layer: SimulationLayer, seed: u64) -> RunResult {
        let cpu_before = cpu_ns();
        let setup = self.runs.setup;
        let outcome = (layer.run)(seed, setup, Tracing::Off);
        let rerun =
            seed.is_multiple_of(RERUN_EVERY).then(|| (layer.run)(seed, setup, Tracing::Off));
        let cpu_ns = cpu_ns().saturating_sub(cpu_before);
        let failure = FailedRun::of(layer, &outcome, rerun.as_ref());
        if let Some(failure) = &failure
            && self.failure_count.fetch_add(1, Ordering::Relaxed) < LOGS_SHOWN
        {
            self.print_event_log(layer, failure);
        }
        RunResult { layer: layer.name, outcome, ran_twice: rerun.is_some(), cpu_ns, failure }
    }

    /// Runs a failed seed again with an event log, and prints the end of it.
    fn print_event_log(&self, layer: SimulationLayer, failure: &FailedRun) {
        let lines = (layer.run)(failure.seed, self.runs.setup, Tracing::On).lines;
        let from = lines.len().saturating_sub(LINES_SHOWN);
        let mut text = lines.get(from..).unwrap_or_default().to_vec();
        let FailedRun { seed, invariant, detail, replay, .. } = failure;
        text.push(format!("seed {seed}: {invariant}: {detail}"));
        text.push(format!("repeat: {replay}"));
        print_stderr(&text.join("\n"));
    }
}

/// Processor time of this thread; 0 where the kernel does not count it.
fn cpu_ns() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    text.split_whitespace().next().and_then(|ns| ns.parse().ok()).unwrap_or(0)
}
