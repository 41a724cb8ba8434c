//! Fetches the statements of all jobs of a period from the archives of nodes, and trusts none of them.

use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_clock::timestamp::rfc3339;
use palisade_proof::audit::{Period, PeriodCheck, PeriodError, ProvenPeriod};
use palisade_protocol::archive::ArchivePage;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::statement::Statement;
use palisade_terminal::Task;

use crate::error::{Result, false_proof};
use crate::transport::{FAULTY_NODE_HINT, POLL_INTERVAL, Transport, most_informative};

/// How long a node gets to reach the checkpoint, which may come from another node.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);

impl Transport {
    /// Calls `each` with the statement of every job that was decided in `period`, whoever sent it, once and
    /// in order. Each is proven to be in the history of `trusted` before that call, but only a result of `Ok`
    /// proves that none is missing.
    ///
    /// If a node fails, lacks a part of the period or sends false blocks, the next one continues from there.
    ///
    /// # Errors
    /// When no node gets any further: `proof.false` if one has lied, `proof.undecided` if the checkpoint is
    /// not shown to reach the end of the period, `history.statements_missing`, or an error of the transport.
    pub fn fetch_period(
        &self,
        period: Period,
        trusted: Checkpoint,
        mut each: impl FnMut(&Statement),
    ) -> Result<ProvenPeriod> {
        let mut fetch = PeriodFetch {
            period,
            trusted,
            accepted: PeriodCheck::new(period, trusted),
            task: Task::new("checking the chain's statements of the period"),
        };
        // The errors since the last progress. A node that lacks one part may have the next.
        let mut errors = Vec::new();
        let mut node = self.pinned();
        while errors.len() < self.node_count() {
            let reached = fetch.accepted.reached();
            fetch.show_progress(&node);
            // A page is waited for as long as any file, so a node must first answer at all. The last one gets all the time.
            let has_next_node = errors.len() + 1 < self.node_count();
            let probe = if has_next_node { check_answers(&node) } else { Ok(()) };
            let problem = match probe.and_then(|()| fetch.continue_at(&node, &mut each)) {
                Ok(proven) => return Ok(proven),
                Err(problem) => problem,
            };
            if self.node_count() > 1 {
                self.progress(&naming_node(&node, problem.clone()).detail);
            }
            // After progress, the nodes that have failed get another turn, for the rest of the period.
            if fetch.accepted.reached() != reached {
                errors.clear();
            }
            errors.push(problem);
            node = node.node_after(1);
        }
        Err(most_informative(errors))
    }
}

struct PeriodFetch {
    period: Period,
    trusted: Checkpoint,
    /// The check of the pages whose statements the caller has got. The next node continues from here.
    accepted: PeriodCheck,
    task: Task,
}

impl PeriodFetch {
    /// Takes pages from one node until the period is proven or the node fails.
    fn continue_at(
        &mut self,
        node: &Transport,
        each: &mut impl FnMut(&Statement),
    ) -> Result<ProvenPeriod> {
        let explain = |error| period_problem(node, error);
        let mut check = self.accepted.clone();
        let mut statements = Vec::new();
        while !check.is_complete() {
            // A node can withhold headers without being caught. So a page is accepted only if it has a time
            // and is not the last, and another node is asked again for the others.
            if check.reached() != self.accepted.reached() {
                statements.iter().for_each(&mut *each);
                self.accepted = check.clone();
                self.show_progress(node);
            }
            statements = check.add_page(self.next_page(node, &check)?).map_err(explain)?;
        }
        let proven = check.finish().map_err(explain)?;
        statements.iter().for_each(each);
        Ok(proven)
    }

    fn show_progress(&self, node: &Transport) {
        let reached = self.accepted.reached();
        let reached = reached.map(|time| format!(", up to {}", rfc3339(time.0 / 1_000)));
        self.task.detail(format!("from {}{}", node.url(), reached.unwrap_or_default()));
    }

    fn next_page(&self, node: &Transport, check: &PeriodCheck) -> Result<ArchivePage> {
        let size = self.trusted.size;
        let start = self.period.start;
        let deadline = Deadline::after(LAG_TIMEOUT.min(node.timeouts().retry));
        loop {
            let page = match check.next_index() {
                Some(index) => node.statements_from(index, size),
                None => node.statements_before(start, size),
            };
            let problem = match page {
                Ok(page) => return Ok(page),
                Err(problem) => problem,
            };
            let is_behind =
                matches!(problem.code, ErrorCode::HistoryUnknown | ErrorCode::CheckSync);
            if !is_behind || deadline.passed() {
                return Err(naming_node(node, problem));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Any response will do, even an error, if it comes within the time of a health check.
fn check_answers(node: &Transport) -> Result<()> {
    node.get_any_status("/v1/status").map(drop)
}

fn naming_node(node: &Transport, problem: Problem) -> Problem {
    if problem.detail.contains(node.url()) {
        return problem;
    }
    Problem { detail: format!("{}: {}", node.url(), problem.detail), ..problem }
}

fn period_problem(node: &Transport, error: PeriodError) -> Problem {
    let undecided = |hint: &str| Problem::new(ErrorCode::ProofUndecided, error).hint(hint);
    match error {
        PeriodError::EarlyCheckpoint { .. } => undecided(
            "Use a later checkpoint, or a period that has ended. If the checkpoint is late enough, the \
             node withholds the times of blocks, so ask another: palisade --api URL.",
        ),
        PeriodError::TimeGoesBack { .. } => {
            undecided("Audit the periods before and after that block separately.")
        }
        PeriodError::NotInHistory { .. } => false_proof(format!("{}: {error}", node.url())).hint(
            "Check that node and checkpoint are of one chain. If so, the node lies: tell the other \
             members, and ask one of their nodes: palisade --api URL.",
        ),
        _ => false_proof(format!("{}: {error}", node.url())).hint(FAULTY_NODE_HINT),
    }
}
