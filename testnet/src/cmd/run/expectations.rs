//! Checks the expectations of a manifest for `testnet run`. An expectation is an expression about
//! the testnet (see [`crate::expect`]), and has one of two kinds:
//!
//! - By default, it must become true before its `within` time has passed. These expectations are
//!   checked one after the other, after all faults have been injected.
//! - With `always`, it must be true at every check from `from_height` to the end of the run. A
//!   separate thread checks these expectations while the faults are injected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use palisade_clock::{Deadline, Stopwatch, poll};
use serde::Serialize;

use super::load::{LoadGenerator, LoadReport};
use super::perturb::{self, FaultRow};
use crate::expect::{Expr, Truth, evaluate};
use crate::manifest::{ExpectSection, Manifest};
use crate::net::Net;
use crate::quantity::duration_ms;
use crate::supervisor::{NodeState, Request};

/// Default for `within` in an expectation.
const DEFAULT_WITHIN_MS: u64 = 60_000;
/// Interval between two checks of `always` expectations.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

type ParsedExpectation = (ExpectSection, Expr);

/// The results of a run.
#[derive(Debug)]
pub(super) struct RunResult {
    /// One row for each expectation, in the order of the manifest.
    pub(super) expects: Vec<ExpectRow>,
    /// The injected faults, in order.
    pub(super) faults: Vec<FaultRow>,
    /// Counts of the jobs that were submitted as load; `None` without `[load]`.
    pub(super) load: Option<LoadReport>,
    /// Honest nodes that crashed or exited with an error.
    pub(super) halted: Vec<String>,
}

/// The result of one expectation.
#[derive(Debug, Serialize)]
pub(super) struct ExpectRow {
    at_height: Option<u64>,
    pub(super) detail: String,
    pub(super) ok: bool,
    /// The expression, under the same key as in the manifest.
    pub(super) that: String,
    waited_s: f64,
}

impl RunResult {
    pub(super) fn ok(&self) -> bool {
        self.halted.is_empty() && self.expects.iter().all(|row| row.ok)
    }
}

/// Submits the job load, injects the faults and checks the expectations until all are decided.
pub(super) fn check_expectations(net: &Net, manifest: &Manifest) -> Result<RunResult> {
    let expectations = manifest.expectations()?;
    let (fault_active, finished) = (AtomicBool::new(false), AtomicBool::new(false));
    let mut load = manifest.load.as_ref().map(|load| LoadGenerator::new(net, load)).transpose()?;
    let is_over = || finished.load(Ordering::SeqCst);
    let (injected, always_results) = std::thread::scope(|scope| {
        let always = expectations.iter().filter(|(expect, _)| expect.always);
        let checks: Vec<AlwaysCheck<'_>> = always.map(AlwaysCheck::new).collect();
        let always_thread = scope.spawn(|| check_always(net, checks, &fault_active, &is_over));
        if let Some(load) = &mut load {
            scope.spawn(move || load.submit_until(is_over));
        }
        let finish = SetOnDrop(&finished);
        let injected = inject_and_check(net, manifest, &expectations, &fault_active);
        drop(finish);
        (injected, always_thread.join())
    });
    let (faults, mut within_results) = injected?;
    let mut always = always_results
        .map_err(|_| anyhow::anyhow!("the thread of the `always` checks panicked"))?
        .into_iter();
    let rows = expectations.iter().filter_map(|(expect, _)| {
        if expect.always { always.next() } else { within_results.next() }
    });
    Ok(RunResult {
        expects: rows.collect(),
        faults,
        load: load.map(|load| load.report),
        halted: halted(net)?,
    })
}

/// Tells the other threads that the run is over, even after a panic. Otherwise they would never
/// end, and the scope would wait for them.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Injects all faults, then checks the `within` expectations. Returns the report rows of the faults
/// and the report rows of the expectations.
fn inject_and_check(
    net: &Net,
    manifest: &Manifest,
    expectations: &[ParsedExpectation],
    fault_active: &AtomicBool,
) -> Result<(Vec<FaultRow>, std::vec::IntoIter<ExpectRow>)> {
    let faults = perturb::inject_all(net, manifest, fault_active)?;
    let within = expectations.iter().filter(|(expect, _)| !expect.always);
    let rows: Vec<ExpectRow> =
        within.map(|(expect, expr)| wait_for_expectation(net, expect, expr)).collect();
    Ok((faults, rows.into_iter()))
}

/// Honest nodes, brokers and workers that crashed or exited with an error, and were not restarted.
/// A node that was ended
/// by SIGKILL is not listed, even if no injected fault sent the signal. So a node that the OOM
/// killer ends fails the run only if an expectation notices that it is gone.
fn halted(net: &Net) -> Result<Vec<String>> {
    let byzantine_nodes = net.byzantine_nodes()?;
    let is_faulty = |name: &str| {
        let planned = net.plan.node(name).is_some_and(|node| node.byzantine.is_some());
        planned || byzantine_nodes.iter().any(|node| node == name)
    };
    let reports = net.request(&Request::Status)?;
    let ended = reports.processes().filter(|(_, state, _)| *state == NodeState::Halted);
    Ok(ended.map(|(name, ..)| name.clone()).filter(|name| !is_faulty(name)).collect())
}

/// The height of the first node that answers.
pub(super) fn height(net: &Net) -> Option<u64> {
    let names = net.plan.names();
    names.iter().find_map(|name| crate::net::height(&net.api(name).ok()?).ok())
}

/// The `within` time of an expectation, or the default.
fn within(expect: &ExpectSection) -> Duration {
    let millis = expect.within.as_deref().and_then(duration_ms);
    Duration::from_millis(millis.unwrap_or(DEFAULT_WITHIN_MS))
}

/// Builds the report row of an expectation.
fn result_row(
    expect: &ExpectSection,
    ok: bool,
    clock: &Stopwatch,
    height: Option<u64>,
    detail: String,
) -> ExpectRow {
    ExpectRow {
        at_height: height,
        detail,
        ok,
        that: expect.that.clone(),
        waited_s: clock.seconds(),
    }
}

/// Evaluates an expression on the current state of the testnet.
fn evaluate_now(net: &Net, expression: &Expr) -> Truth {
    net.view().map_or(Truth::Unknown, |view| evaluate(expression, &view))
}

/// Description of a truth value for messages.
fn describe(truth: Truth) -> &'static str {
    match truth {
        Truth::True => "true",
        Truth::False => "false",
        Truth::Unknown => "unknown, a node did not answer",
    }
}

/// Waits until the testnet has reached `from_height` and the expectation is true, for up to its
/// `within` time in total. Returns the report row.
fn wait_for_expectation(net: &Net, expect: &ExpectSection, expression: &Expr) -> ExpectRow {
    let clock = Stopwatch::start();
    let deadline = Deadline::after(within(expect));
    let reached =
        poll(deadline.remaining(), || height(net).filter(|height| *height >= expect.from_height));
    if reached.is_none() {
        let tip = height(net);
        return result_row(expect, false, &clock, tip, not_reached(expect, tip));
    }
    let mut last = Truth::Unknown;
    let holds = poll(deadline.remaining(), || {
        last = evaluate_now(net, expression);
        (last == Truth::True).then_some(())
    });
    let tip = height(net);
    let detail = match holds {
        Some(()) => "true".to_owned(),
        None => format!("still {} after {} s", describe(last), within(expect).as_secs_f64()),
    };
    result_row(expect, holds.is_some(), &clock, tip, detail)
}

/// The failure detail for an expectation whose `from_height` was not reached.
fn not_reached(expect: &ExpectSection, tip: Option<u64>) -> String {
    let tip = tip.map_or("no node answers".to_owned(), |tip| format!("the testnet is at {tip}"));
    format!("height {} was not reached: {tip}", expect.from_height)
}

/// An `always` expectation with its results so far.
struct AlwaysCheck<'a> {
    expect: &'a ExpectSection,
    expression: &'a Expr,
    /// Whether a node has reported `from_height`. It stays set while no node answers.
    is_due: bool,
    checks_made: u64,
    failure: Option<ExpectRow>,
}

impl<'a> AlwaysCheck<'a> {
    fn new((expect, expression): &'a ParsedExpectation) -> Self {
        Self { expect, expression, is_due: false, checks_made: 0, failure: None }
    }

    /// Records the result of one check, with the heights before and after it. `excused` means that
    /// a fault is active or its node is still recovering, so that an unknown result does not count.
    fn record(
        &mut self,
        truth: Truth,
        (before, after): (Option<u64>, Option<u64>),
        excused: bool,
        clock: &Stopwatch,
    ) {
        self.is_due |= before.is_some_and(|before| before >= self.expect.from_height);
        let is_skipped = truth == Truth::Unknown && excused;
        if self.failure.is_some() || !self.is_due || is_skipped {
            return;
        }
        self.checks_made += 1;
        if truth != Truth::True {
            let detail = format!("{} at check {}", describe(truth), self.checks_made);
            self.failure = Some(result_row(self.expect, false, clock, after, detail));
        }
    }

    fn into_row(self, tip: Option<u64>, clock: &Stopwatch) -> ExpectRow {
        let Self { expect, is_due, checks_made, .. } = self;
        match self.failure {
            Some(failure) => failure,
            None if !is_due => result_row(expect, false, clock, tip, not_reached(expect, tip)),
            None if checks_made == 0 => {
                let detail = "unknown at every check, a fault had taken a node down".to_owned();
                result_row(expect, false, clock, tip, detail)
            }
            None => result_row(
                expect,
                true,
                clock,
                tip,
                format!("true at each of {checks_made} checks"),
            ),
        }
    }
}

/// Checks the `always` expectations until the run is over. For them, `within` is a minimum
/// duration: the checks go on for the longest one, even if the job load has ended by then. Returns
/// early once all of them have failed.
fn check_always(
    net: &Net,
    mut checks: Vec<AlwaysCheck<'_>>,
    fault_active: &AtomicBool,
    is_over: &impl Fn() -> bool,
) -> Vec<ExpectRow> {
    let clock = Stopwatch::start();
    let min_duration = checks.iter().map(|check| within(check.expect)).max().unwrap_or_default();
    let any_undecided =
        |checks: &[AlwaysCheck<'_>]| checks.iter().any(|check| check.failure.is_none());
    while any_undecided(&checks) && (clock.elapsed() < min_duration || !is_over()) {
        // An unknown result is excused if a fault was active at the start or end of the check.
        let was_faulted = fault_active.load(Ordering::SeqCst);
        let (view, tip) = (net.view(), height(net));
        for check in &mut checks {
            let truth = view.as_ref().map(|view| evaluate(check.expression, view));
            let truth = truth.unwrap_or(Truth::Unknown);
            let excused = was_faulted || fault_active.load(Ordering::SeqCst);
            // Only a failure reports its height, so the height is not read again after a success.
            let after = match truth {
                Truth::True => tip,
                _ => height(net).or(tip),
            };
            check.record(truth, (tip, after), excused, &clock);
        }
        std::thread::park_timeout(CHECK_INTERVAL);
    }
    let tip = height(net);
    checks.into_iter().map(|check| check.into_row(tip, &clock)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expect::{KnownNames, parse};

    fn always_agree(from_height: u64) -> ParsedExpectation {
        let expect =
            ExpectSection { that: "agree".into(), within: None, always: true, from_height };
        (expect, parse("agree", &KnownNames::default()).unwrap())
    }

    /// The row after these checks, each with its result, height and whether it was excused.
    fn row_after(from_height: u64, checks: &[(Truth, u64, bool)]) -> ExpectRow {
        let (expectation, clock) = (always_agree(from_height), Stopwatch::start());
        let mut check = AlwaysCheck::new(&expectation);
        for (truth, height, excused) in checks {
            let heights = (Some(*height), Some(*height));
            check.record(*truth, heights, *excused, &clock);
        }
        check.into_row(Some(99), &clock)
    }

    #[test]
    fn one_failed_check_breaks_an_always_expectation() {
        use Truth::{False, True, Unknown};
        let ok = |checks: &[(Truth, u64, bool)]| row_after(5, checks).ok;
        assert!(ok(&[(True, 5, false), (True, 6, false)]));
        assert!(!ok(&[(True, 5, false), (False, 6, false), (True, 7, false)]));
        // Checks before `from_height` do not count, and an expectation that was never checked
        // fails.
        assert!(ok(&[(False, 4, false), (True, 5, false)]));
        assert!(!ok(&[(True, 4, false)]));
        assert!(!ok(&[]));
        // During an injected fault, an unknown result is excused, but a false one is not.
        assert!(ok(&[(True, 5, false), (Unknown, 6, true)]));
        assert!(!ok(&[(True, 5, false), (Unknown, 6, false)]));
        assert!(!ok(&[(True, 5, false), (False, 6, true)]));
    }

    #[test]
    fn an_always_expectation_fails_when_no_node_answers_any_more() {
        let (expectation, clock) = (always_agree(5), Stopwatch::start());
        let mut check = AlwaysCheck::new(&expectation);
        check.record(Truth::True, (Some(5), Some(5)), false, &clock);
        check.record(Truth::Unknown, (None, None), false, &clock);
        let row = check.into_row(None, &clock);
        assert_eq!(row.detail, "unknown, a node did not answer at check 2");
        assert!(!row.ok);
    }

    #[test]
    fn a_failed_expectation_reports_its_height_and_reason() {
        let skipped = row_after(5, &[(Truth::Unknown, 8, true)]);
        assert_eq!(skipped.detail, "unknown at every check, a fault had taken a node down");
        let row = row_after(5, &[(Truth::True, 5, false), (Truth::False, 8, false)]);
        assert_eq!(row.at_height, Some(8));
        assert_eq!(row.detail, "false at check 2");
        let never = row_after(500, &[(Truth::True, 8, false)]);
        assert_eq!(never.detail, "height 500 was not reached: the testnet is at 99");
    }
}
