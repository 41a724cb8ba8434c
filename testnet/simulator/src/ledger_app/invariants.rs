//! The invariants of the ledger, checked after every block. The checks compute the expected values
//! a second time from the rules, and compare them with the ledger's results.
//!
//! ```text
//!   balances     replays every movement of money on a map                          M
//!   stakes       evidence, unbonding, voting power                                 S2-S6, S8, S9
//!   jobs         calls, seats, results, traces, records                            J2, J3, J5-J7, J9, J10
//!   settlement   payments, refunds, burns and slashes, exactly                     E1, E3, E4, S1
//!   loads        which jobs pay for loading their models                           E5
//!   rewards      the reward of each block                                          E6
//!   registry     deposits, holders, the right to run, the models of newcomers      K1-K6
//!   queue        length and order of the queues, capacity                          Q1-Q3
//!   silence      who is silent, and until when                                     S10
//!   governance   thresholds, timelocks, the pause, the treasury                    G1-G6
//!   members      who may do what, rights, listings, removals, refunds              N1-N5
//!   history      statements of decided jobs, the history in headers                H1-H3
//! ```
//! The last column has the names under which violations are reported, and each module defines its own.
//! This file checks I1-I8 and I10 (the ledger's own invariants), S7 (forged evidence in a block has no effect
//! and pays its fee) and J4 (every job ends). E2 is reported when a check cannot find a record that it needs,
//! and J8 when an honest node misses or declines a seat without a simulated cause.
//!
//! Each height is checked once, at the first node that commits it. The other nodes must then reach
//! the same state root (invariant R).

mod balances;
mod governance;
mod history;
mod jobs;
mod loads;
mod members;
mod powers;
mod queue;
mod registry;
mod rewards;
mod settlement;
mod silence;
mod stakes;

use std::collections::BTreeMap;

use palisade_ledger::jobs::{JobHead, SeatState};
use palisade_ledger::staking::ExitReason;
use palisade_ledger::{AppliedBlock, State};
use palisade_protocol::block::Block;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::JobSpec;
use palisade_protocol::params::Access;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Report, Tx, TxBody};
use palisade_protocol::units::Height;

use super::cluster_state::RunFacts;
use crate::app::Violation;
use balances::ExpectedBalances;
use governance::GovernanceChecks;
use history::HistoryChecks;
pub(super) use jobs::Jobs;
use loads::Loads;
use members::{MemberChecks, MemberLosses};
use registry::RegistryChecks;
use settlement::SettlementChecks;
use stakes::Stakes;

pub(super) type CheckResult = Result<(), Violation>;

/// Reports a violation unless the condition holds.
pub(super) fn ensure(
    holds: bool,
    invariant: &'static str,
    detail: impl FnOnce() -> String,
) -> CheckResult {
    if holds { Ok(()) } else { Err(Violation::new(invariant, detail())) }
}

fn missing(key: impl std::fmt::Display) -> Violation {
    Violation::new("E2", format!("the ledger has no record of {key}"))
}

/// Whether `power` is as much of `total` as an undisputed result needs: more than a third on an open chain,
/// and more than two thirds where only members validate.
const fn is_quorum(access: Access, power: u64, total: u64) -> bool {
    match access {
        Access::Open => 3 * power > total,
        Access::Members => 3 * power > 2 * total,
    }
}

/// Whether `power` is as much of `total` as a disputed result or a ready model needs: more than half on an
/// open chain, and more than two thirds where only members validate.
const fn is_majority(access: Access, power: u64, total: u64) -> bool {
    match access {
        Access::Open => 2 * power > total,
        Access::Members => 3 * power > 2 * total,
    }
}

/// A block with the states before and after it.
#[derive(Clone, Copy)]
pub(super) struct BlockView<'a> {
    pub(super) facts: &'a RunFacts,
    pub(super) before: &'a State,
    pub(super) block: &'a Block,
    pub(super) applied: &'a AppliedBlock,
}

impl BlockView<'_> {
    pub(super) const fn after(&self) -> &State {
        &self.applied.state
    }

    const fn height(&self) -> Height {
        self.block.header.height
    }

    fn access(&self) -> Access {
        self.before.params().access
    }

    /// Whether a validator has exited before the end of this block, where validators are removed.
    fn has_exited(&self, id: &ValidatorId) -> bool {
        let [before, after] = [self.before, self.after()].map(|it| it.validators.get(id)?.exit);
        before.is_some() || after.is_some_and(|exit| exit != ExitReason::Removed)
    }

    /// The reports in the block, with their senders.
    fn reports(&self) -> impl Iterator<Item = (ValidatorId, Report)> {
        self.block.body.0.iter().filter_map(|bytes| {
            let tx = Signed::<Tx>::from_bytes(bytes).ok()?.message;
            let TxBody::Report(report) = tx.body else { return None };
            Some((self.before.session_holder(&tx.signer)?, report))
        })
    }

    /// The transactions of the block that the ledger has not refused.
    fn accepted_txs(&self) -> impl Iterator<Item = Tx> {
        let txs = self.block.body.0.iter().zip(&self.applied.outcomes);
        txs.filter(|(_, outcome)| outcome.refused.is_none())
            .filter_map(|(bytes, _)| Some(Signed::<Tx>::from_bytes(bytes).ok()?.message))
    }

    /// The record of a job after the block.
    fn head(&self, job: &JobId) -> Result<&JobHead, Violation> {
        self.after().jobs.get(job).ok_or_else(|| missing(job))
    }

    fn spec(&self, job: &JobId) -> Result<&JobSpec, Violation> {
        self.after().requests.get(job).map(|request| &request.spec).ok_or_else(|| missing(job))
    }
}

/// The name under which an event is counted in `LedgerChecks::tally`.
fn tally_name(event: &Event) -> &'static str {
    match event {
        Event::Failed { code, .. } => code.name(),
        Event::ProposalChanged { state, .. } => state.name(),
        Event::Slashed { offence, .. } => offence.name(),
        Event::AvailabilityChanged { availability, .. } => match availability {
            Availability::Available => "available",
            Availability::Unavailable(_) => "unavailable",
            Availability::Silent => "silent",
        },
        event => event.name(),
    }
}

/// Whether an event accepts evidence against a key that its validator has rotated out since the
/// offence.
fn punishes_replaced_key(state: &State, event: &Event) -> bool {
    let Event::EvidenceAccepted { evidence, validator, .. } = event else {
        return false;
    };
    let offence_height = state.evidence.get(evidence).map(|record| record.height);
    offence_height.is_some_and(|height| {
        let mut later = state.keys_since(*validator, height.next());
        later.any(|(from, _)| from <= state.height())
    })
}

#[derive(Debug)]
pub(super) struct LedgerChecks {
    balances: ExpectedBalances,
    stakes: Stakes,
    pub(super) jobs: Jobs,
    settlement: SettlementChecks,
    loads: Loads,
    registry: RegistryChecks,
    governance: GovernanceChecks,
    members: MemberChecks,
    history: HistoryChecks,
    /// How often each kind of event happened.
    pub(super) tally: BTreeMap<&'static str, u64>,
}

impl LedgerChecks {
    pub(super) fn new(genesis: &Genesis, state: &State) -> Self {
        Self {
            balances: ExpectedBalances::new(state),
            stakes: Stakes::default(),
            jobs: Jobs::default(),
            settlement: SettlementChecks::default(),
            loads: Loads::default(),
            registry: RegistryChecks::new(genesis),
            governance: GovernanceChecks::default(),
            members: MemberChecks::new(genesis),
            history: HistoryChecks::new(genesis),
            tally: BTreeMap::new(),
        }
    }

    /// Checks a height that no node had committed before.
    pub(super) fn check_block(&mut self, view: &BlockView<'_>) -> CheckResult {
        // It comes first, because a wrong result also has honest validators slashed.
        jobs::check_results(view)?;
        for event in &view.applied.events {
            self.count(tally_name(event), 1);
            if punishes_replaced_key(view.after(), event) {
                self.count("replaced_key_punished", 1);
            }
            if let Event::Final { job, .. } = event
                && let head = view.head(job)?
                && head.is_contested
            {
                let power: u64 = head.attesters().map(|seat| seat.stake.0).sum();
                self.count("final_by_fallback", (2 * power <= head.total_stake.0).into());
            }
        }
        self.check_forged_reports(view)?;
        let state = view.after();
        let outlasting = state.deposits.iter().filter(|(_, row)| row.is_removed());
        self.count("deposit_waits_for_jobs", outlasting.count() as u64);
        self.count_colluders(view);
        let waiting = state.jobs.iter().filter(|(_, head)| head.waits_for_capacity);
        self.count("waits_for_capacity", waiting.count() as u64);
        state.check_invariants().map_err(|breach| Violation::new("I1-I7", breach))?;
        ensure(state.pools().burned >= view.before.pools().burned, "I8", || {
            "the total of burned money has decreased".to_owned()
        })?;
        self.balances.check(view)?;
        self.stakes.check(view)?;
        rewards::check(view)?;
        self.governance.check(view)?;
        // Who owns a deposit, and who may name a listing, can change from one transaction to the next.
        self.registry.begin_block(view);
        for tx in view.accepted_txs() {
            self.registry.check_transaction(view, &mut self.members, &tx)?;
            self.members.check_transaction(view, &tx)?;
        }
        let losses = self.members.check_end_of_block(view)?;
        self.count_changes_of_members(view, &losses);
        self.registry.check_end_of_block(view, &self.members, &losses)?;
        self.count("false_claim_ignored", self.registry.false_claims() as u64);
        self.jobs.check(view, &losses)?;
        self.loads.check(view)?;
        queue::check(view, &self.loads, &losses)?;
        self.settlement.check(view, &losses)?;
        silence::check(view)?;
        self.history.check(view, &self.members)
    }

    /// Counts the jobs that start on both validators of a [collusion](crate::plan::Collusion).
    fn count_colluders(&mut self, view: &BlockView<'_>) {
        let Some(colluders) = view.facts.colluders() else { return };
        let started =
            view.after().jobs.iter().filter(|(_, it)| it.start_height() == Some(view.height()));
        let on_both = started.filter(|(_, it)| colluders.iter().all(|id| it.seat(id).is_some()));
        self.count("started_on_both_colluders", on_both.count() as u64);
    }

    /// Counts the cases of the rules for members that no single event shows.
    fn count_changes_of_members(&mut self, view: &BlockView<'_>, losses: &MemberLosses) {
        let before = view.before;
        let events = &view.applied.events;
        let is_open = before.params().access == Access::Open;
        let newcomer = view.facts.membership.and_then(|it| view.facts.validators.get(it.newcomer?));
        for event in events {
            let name = match event {
                Event::Admitted { member, account, may_validate } => {
                    match before.members.get(member) {
                        Some(old) if old.account != *account => "account_replaced",
                        Some(_) => "right_changed",
                        None if *may_validate => "admitted_with_right",
                        None => "admitted_without_right",
                    }
                }
                Event::Expelled { .. } if is_open => "expelled_from_open_chain",
                Event::Expelled { member } => {
                    let validator = before.members.get(member).and_then(|row| row.validator);
                    let is_own_seat = |event: &Event| matches!(event, Event::Dropped { validator: id, .. } if Some(*id) == validator);
                    if !events.iter().any(is_own_seat) {
                        continue;
                    }
                    "expelled_with_running_job"
                }
                Event::RightEnded { member } => match before.members.get(member) {
                    Some(old) if old.right_ends.is_some() => "right_lapsed",
                    _ => "right_ended_by_exit",
                },
                Event::Activated { validator, .. } if !is_open && Some(validator) == newcomer => {
                    "newcomer_activated"
                }
                _ => continue,
            };
            self.count(name, 1);
        }
        self.count("refunded_with_member", losses.jobs.len() as u64);
        for statement in view.applied.statements.iter().filter(|it| it.run.is_some()) {
            self.count("result_with_listing", statement.listing.is_some().into());
            let seats = view.after().jobs.get(&statement.job).into_iter().flat_map(|it| &it.seats);
            let mut dropped = seats.filter(|seat| seat.state == SeatState::Dropped);
            let was_removed = dropped.any(|seat| {
                let row = view.after().validators.get(&seat.validator);
                row.is_some_and(|row| row.exit == Some(ExitReason::Removed))
            });
            self.count("result_after_removal", was_removed.into());
        }
    }

    pub(super) fn count(&mut self, name: &'static str, times: u64) {
        *self.tally.entry(name).or_default() += times;
    }

    /// Checks S7: the ledger refuses each forged report (a `SubmitEvidence` transaction with forged
    /// evidence) in the block, and its signer pays the fee.
    fn check_forged_reports(&mut self, view: &BlockView<'_>) -> CheckResult {
        for outcome in &view.applied.outcomes {
            let Some(fee) = view.facts.fee_of_forged_report(&outcome.id) else {
                continue;
            };
            self.count("lies_refused", 1);
            ensure(outcome.refused.is_some() && outcome.fee == fee, "S7", || {
                format!("a forged report is accepted or pays no fee: {outcome:?}")
            })?;
        }
        Ok(())
    }

    /// Checks the end of a run: all jobs have ended (J4), and all
    /// proved offences are punished (S5).
    pub(super) fn at_end(&self, facts: &RunFacts, state: &State) -> CheckResult {
        for (job, head) in state.jobs.iter() {
            ensure(head.phase.is_end(), "J4", || format!("job {job} has not ended"))?;
        }
        self.stakes.at_end(facts, state)
    }
}
