//! Computes the payments and slashes that the rules require for one block, and compares
//! them with the ledger's. The formulas are repeated here on purpose: the check must not depend on the
//! code that it checks. All amounts are in upal.
//!
//! - E1: the payments, refunds and burns of jobs and slashes.
//! - E3: no job costs more than its first call.
//! - E4: a job without a result is not blamed if its input was available and it can be run.
//! - S1: who is slashed, when, and by how much; a validator has one slash for a job at a time.

use std::collections::BTreeMap;

use palisade_ledger::jobs::{JobHead, Seat, SeatState};
use palisade_ledger::money::{Compartment, MoveReason};
use palisade_protocol::digest::{Address, JobId, ValidatorId};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::job::{Blame, JobSpec};
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Height, TimeMs, UPAL_PER_PAL};

use super::jobs::{ENDED_FOR_UPGRADE, end_without_result};
use super::loads::LOAD_WORK;
use super::members::MemberLosses;
use super::stakes;
use super::{BlockView, CheckResult, ensure, missing};
use crate::app::Violation;
use crate::ledger_app::sandbox::correct_result;
use crate::ledger_app::scenario::ScenarioJobKind;

/// The movements of money that are predicted.
const CHECKED_REASONS: [MoveReason; 8] = [
    MoveReason::PriorityFee,
    MoveReason::ReservationFee,
    MoveReason::SeatPay,
    MoveReason::ProtocolFee,
    MoveReason::Refund,
    MoveReason::WastedWork,
    MoveReason::SlashBurn,
    MoveReason::SlashReporter,
];

/// Shares of the voting power are counted in this many parts.
const PARTS: u64 = 3_000_000_000;

/// Amounts by destination and reason.
type Flows = BTreeMap<(Compartment, MoveReason), u64>;

#[derive(Debug)]
struct TrackedSlash {
    /// `None` for double signing, whose amount changes during the hold.
    amount: Option<u64>,
    verdict_ms: TimeMs,
    reporter: Option<Address>,
}

#[derive(Clone, Copy, Debug)]
struct TrackedDoubleSigning {
    /// The heights at which the offender can have signed twice.
    first: u64,
    last: u64,
    /// Its highest share of the power at these heights, in `PARTS`.
    parts: u64,
}

#[derive(Debug, Default)]
pub(super) struct SettlementChecks {
    /// By validator and height of the verdict.
    held: BTreeMap<(ValidatorId, Height, Offence), TrackedSlash>,
    double_signings: BTreeMap<ValidatorId, TrackedDoubleSigning>,
    /// The parameters at the submission of each job.
    terms: BTreeMap<JobId, Params>,
}

/// What one block must contain.
struct ExpectedBlock<'a> {
    view: &'a BlockView<'a>,
    flows: Flows,
    slashes: Vec<(ValidatorId, Offence, u64)>,
    /// The bonded and unbonding stake of each validator after the events so far. Matured stake counts,
    /// because it is paid out last.
    stakes: BTreeMap<ValidatorId, u64>,
    /// The operators that the events so far have put in place of others.
    operators: BTreeMap<ValidatorId, Address>,
}

fn share(amount: u64, part: u64, whole: u64) -> u64 {
    let share = u128::from(amount) * u128::from(part) / u128::from(whole.max(1));
    u64::try_from(share).unwrap_or(u64::MAX)
}

fn seat_price(params: &Params, fuel: u64, bytes: u64) -> u64 {
    params.seat_base.0
        + (fuel * params.fuel_price_per_million.0).div_ceil(1_000_000)
        + (bytes * params.byte_price_per_mib.0).div_ceil(1 << 20)
}

const fn is_for_job(offence: Offence) -> bool {
    matches!(offence, Offence::WrongResult | Offence::FalseSeal)
}

fn has_valid_seal(job: &JobId, spec: &JobSpec, seat: &Seat) -> bool {
    let seal = correct_result(job, spec).trace.seal(&seat.validator);
    matches!(seat.state, SeatState::Attested(attestation) if attestation.seal == seal)
}

impl SettlementChecks {
    pub(super) fn check(&mut self, view: &BlockView<'_>, losses: &MemberLosses) -> CheckResult {
        let mut expected = ExpectedBlock::new(view);
        let mut slashes = Vec::new();
        for event in &view.applied.events {
            match event {
                Event::EvidenceAccepted { kind, validator, reporter, .. } => {
                    self.add_evidence(view, *kind, *validator, *reporter)
                }
                Event::Queued { job, .. } => {
                    _ = self.terms.insert(*job, view.before.params().clone())
                }
                Event::ProposalChanged { proposal, state: ProposalState::Executed } => {
                    let row =
                        view.after().proposals.get(proposal).ok_or_else(|| missing(proposal))?;
                    if let Action::CancelSlashes { validators } = &row.action {
                        self.held.retain(|(id, verdict, offence), _| {
                            !validators.contains(id)
                                || *verdict >= row.submitted
                                || !is_for_job(*offence)
                        });
                    }
                }
                Event::Called { job, .. }
                    if view.head(job)?.start_height() == Some(view.height()) =>
                {
                    let fee = view.spec(job)?.priority_fee.0;
                    expected.add_flow(Compartment::RewardPool, MoveReason::PriorityFee, fee);
                }
                Event::Displaced { job, .. } => expected.add_full_refund(job)?,
                Event::Cancelled { job, .. } if losses.jobs.contains(job) => {
                    expected.add_full_refund(job)?
                }
                Event::OperatorReplaced { validator, to, .. } => {
                    expected.operators.insert(*validator, *to);
                }
                Event::Final { job, .. } => self.add_final(&mut expected, job)?,
                Event::Settled { job, .. } => self.add_settled(&mut expected, job)?,
                Event::Failed { job, .. }
                | Event::Cancelled { job, .. }
                | Event::Expired { job, .. } => {
                    expected.add_job_without_result(job, &self.terms[job])?
                }
                Event::Slashed { validator, offence, amount, .. } => {
                    slashes.push((*validator, *offence, amount.0));
                }
                Event::Bonded { validator, amount, .. }
                | Event::Registered { validator, self_bond: amount, .. } => {
                    *expected.stakes.entry(*validator).or_default() += amount.0;
                }
                _ => {}
            }
        }
        self.add_ended_holds(&mut expected);

        let held = view.after().held_slashes.iter().map(|(key, row)| (*key, row.amount.0));
        let rule = self.held.iter().map(|(key, row)| (*key, self.amount(&expected, key.0, row)));
        let held: Vec<_> = held.collect();
        let rule: Vec<_> = rule.collect();
        ensure(held == rule, "S1", || format!("held {held:?}, the rules say {rule:?}"))?;
        ensure(slashes == expected.slashes, "S1", || {
            format!("slashed {slashes:?}, the rules say {:?}", expected.slashes)
        })?;
        expected.check_flows()
    }

    fn add_evidence(
        &mut self,
        view: &BlockView<'_>,
        kind: EvidenceKind,
        validator: ValidatorId,
        reporter: Address,
    ) {
        let first = view.before.evidence_height_min().0;
        let last = view.height().0 + 1;
        let parts = (first..=last).filter_map(|height| {
            let set = view.before.set_at(Height(height))?;
            let others = set.total_power() - set.get(&validator)?.power;
            Some(PARTS - share(PARTS, others, set.total_power()))
        });
        let parts = parts.max().unwrap_or(0);
        self.double_signings.insert(validator, TrackedDoubleSigning { first, last, parts });
        let offence = match kind {
            EvidenceKind::DoubleVote => Offence::DoubleVote,
            EvidenceKind::DoubleProposal => Offence::DoubleProposal,
        };
        let held = TrackedSlash {
            amount: None,
            verdict_ms: view.block.header.time_ms,
            reporter: Some(reporter),
        };
        self.held.insert((validator, view.height(), offence), held);
    }

    /// Double signing costs (3x)² of the stake, and at least 5 %.
    fn amount(&self, expected: &ExpectedBlock<'_>, id: ValidatorId, held: &TrackedSlash) -> u64 {
        held.amount.unwrap_or_else(|| {
            let own = self.double_signings[&id];
            let stake = expected.stakes[&id];
            let near = self
                .double_signings
                .values()
                .filter(|it| it.first <= own.last && own.first <= it.last);
            let x: u64 = near.map(|it| it.parts).sum();
            share(stake, (3 * x).min(PARTS).pow(2), PARTS.pow(2)).max(stake / 20)
        })
    }

    /// Refunds what the job cannot cost any more, and holds a slash for each wrong attestation.
    fn add_final(&mut self, expected: &mut ExpectedBlock<'_>, job: &JobId) -> CheckResult {
        let view = expected.view;
        let head = view.head(job)?;
        let (_, price) = expected.reward_and_price(job, &self.terms[job])?;
        let spec = view.spec(job)?;
        let unused = spec.fuel_limit.0 - correct_result(job, spec).answer.fuel.0;
        let reservation = u64::from(head.first_call)
            * share(unused, self.terms[job].fuel_price_per_million.0, 10_000_000);
        expected.add_flow(Compartment::RewardPool, MoveReason::ReservationFee, reservation);
        let refund = spec.max_price.0.checked_sub(price + reservation + spec.priority_fee.0);
        let refund =
            refund.ok_or_else(|| Violation::new("E3", format!("job {job} exceeds its price")))?;
        expected.add_flow(Compartment::Balance(head.client), MoveReason::Refund, refund);
        for seat in head.seats.iter().filter(|seat| is_wrong(head, seat)) {
            self.hold_for_job(expected, seat.validator, Offence::WrongResult);
        }
        Ok(())
    }

    /// Holds 5 % of the stake, and at least the minimum, unless a slash for a job is held already.
    fn hold_for_job(&mut self, expected: &ExpectedBlock<'_>, id: ValidatorId, offence: Offence) {
        if self.held.keys().any(|(other, _, held)| *other == id && is_for_job(*held)) {
            return;
        }
        let view = expected.view;
        let stake = expected.stakes[&id];
        let amount = (stake / 20).max(view.after().params().wrong_slash_min.0).min(stake);
        let verdict_ms = view.block.header.time_ms;
        let held = TrackedSlash { amount: Some(amount), verdict_ms, reporter: None };
        self.held.insert((id, view.height(), offence), held);
    }

    /// Pays the correct seats, and holds a slash for each false seal.
    fn add_settled(&mut self, expected: &mut ExpectedBlock<'_>, job: &JobId) -> CheckResult {
        let view = expected.view;
        let head = view.head(job)?;
        let spec = view.spec(job)?;
        let (reward, price) = expected.reward_and_price(job, &self.terms[job])?;
        let has_trace = view.applied.events.iter().any(
            |event| matches!(event, Event::TraceRevealed { job: revealed, .. } if revealed == job),
        );
        let trace_deadline = head.decided.and_then(|at| {
            let validators = view.after().set_at(at)?.len() as u64;
            Some(at.plus(view.after().params().reveal_blocks + validators))
        });
        ensure(has_trace || trace_deadline == Some(view.height()), "E1", || {
            format!("job {job} is settled without a trace, and not at its deadline")
        })?;
        for seat in head.seats.iter().filter(|seat| has_trace && seat.answer() == head.answer) {
            if !has_valid_seal(job, spec, seat) {
                self.hold_for_job(expected, seat.validator, Offence::FalseSeal);
            }
        }
        let correct = |seats: &[Seat]| -> Vec<ValidatorId> {
            let attesters = seats.iter().filter(|seat| has_trace && seat.answer() == head.answer);
            attesters
                .filter(|seat| has_valid_seal(job, spec, seat))
                .map(|seat| seat.validator)
                .collect()
        };
        let (first, later) = head.seats.split_at(head.first_call.into());
        let first = correct(first);
        let later = correct(later);
        let unearned = reward * (u64::from(head.first_call) - first.len() as u64);
        let later_pay = share(unearned, 1, later.len() as u64).min(reward);
        let mut paid = 0;
        for (ids, pay) in [(&first, reward), (&later, later_pay)] {
            for id in ids {
                expected.add_flow(expected.operator(id)?, MoveReason::SeatPay, pay);
                paid += pay;
            }
        }
        let fee = share(paid, 2, 100);
        let refund = price.checked_sub(paid + fee);
        let refund =
            refund.ok_or_else(|| Violation::new("E3", format!("job {job} exceeds its price")))?;
        expected.add_flow(Compartment::RewardPool, MoveReason::ProtocolFee, fee);
        expected.add_flow(Compartment::Balance(head.client), MoveReason::Refund, refund);
        Ok(())
    }

    /// Executes the slashes whose hold has ended in blocks and in time.
    fn add_ended_holds(&mut self, expected: &mut ExpectedBlock<'_>) {
        let view = expected.view;
        let params = view.after().params();
        let height = view.height();
        let ended = self.held.extract_if(.., |(_, verdict, _), held| {
            verdict.plus(params.slash_hold_blocks) <= height
                && held.verdict_ms.saturating_add(params.slash_hold_ms) <= view.block.header.time_ms
        });
        for ((id, _, offence), held) in ended.collect::<Vec<_>>() {
            let required = self.amount(expected, id, &held);
            let slashed = expected.slash(id, offence, required);
            let mut burned = slashed;
            if let Some(reporter) = held.reporter {
                let reward = share(slashed, 5, 100).min(1_000 * UPAL_PER_PAL);
                expected.add_flow(
                    Compartment::Balance(reporter),
                    MoveReason::SlashReporter,
                    reward,
                );
                burned -= reward;
            }
            expected.add_flow(Compartment::Burned, MoveReason::SlashBurn, burned);
        }
    }
}

fn is_wrong(head: &JobHead, seat: &Seat) -> bool {
    seat.answer().is_some() && seat.answer() != head.answer
}

impl<'a> ExpectedBlock<'a> {
    fn new(view: &'a BlockView<'a>) -> Self {
        Self {
            view,
            flows: Flows::new(),
            slashes: Vec::new(),
            stakes: stakes::totals(view.before),
            operators: BTreeMap::new(),
        }
    }

    fn add_flow(&mut self, to: Compartment, reason: MoveReason, amount: u64) {
        if amount > 0 {
            *self.flows.entry((to, reason)).or_default() += amount;
        }
    }

    fn add_full_refund(&mut self, job: &JobId) -> CheckResult {
        let client = Compartment::Balance(self.view.head(job)?.client);
        self.add_flow(client, MoveReason::Refund, self.view.spec(job)?.max_price.0);
        Ok(())
    }

    fn operator(&self, id: &ValidatorId) -> Result<Compartment, Violation> {
        let row = self.view.before.validators.get(id).ok_or_else(|| missing(id))?;
        Ok(Compartment::Balance(*self.operators.get(id).unwrap_or(&row.operator)))
    }

    /// The reward of a seat of a final job, and the most that the job can cost.
    fn reward_and_price(&self, job: &JobId, terms: &Params) -> Result<(u64, u64), Violation> {
        let head = self.view.head(job)?;
        let spec = self.view.spec(job)?;
        let answer = correct_result(job, spec).answer;
        let bytes = spec.input.file_bytes + u64::from(answer.output_bytes);
        let reward = seat_price(terms, answer.fuel.0 + head.load.0, bytes);
        let pay = reward * (head.attesters().count() as u64).min(head.first_call.into());
        Ok((reward, pay + share(pay, 2, 100)))
    }

    /// Slashes `required`, or the whole stake if that is less. Returns the amount.
    fn slash(&mut self, validator: ValidatorId, offence: Offence, required: u64) -> u64 {
        let stake = self.stakes.entry(validator).or_default();
        let amount = required.min(*stake);
        *stake -= amount;
        self.slashes.push((validator, offence, amount));
        amount
    }

    /// Keeps the priority fee, burns what the job is to blame for, and refunds the rest.
    fn add_job_without_result(&mut self, job: &JobId, params: &Params) -> CheckResult {
        let head = self.view.head(job)?;
        let spec = self.view.spec(job)?;
        let is_at_fault = matches!(
            ScenarioJobKind::of(spec),
            ScenarioJobKind::Endless | ScenarioJobKind::HiddenInput
        );
        ensure(is_at_fault || head.cost() <= spec.priority_fee, "E4", || {
            format!("job {job} is not at fault, and pays {} without a result", head.cost())
        })?;
        let (_, blame) = end_without_result(self.view.access(), head);
        let has_penalties = self.view.access() == Access::Open || self.view.before.protocol() == 1;
        let fuel =
            blame.filter(|_| has_penalties && head.phase != ENDED_FOR_UPGRADE).map(|blame| {
                match blame {
                    Blame::Input => spec.fuel_limit.0 / 10,
                    Blame::Run => params.work_of(spec).0 + LOAD_WORK,
                }
            });
        let burned = u64::from(head.first_call)
            * fuel.map_or(0, |fuel| seat_price(params, fuel, spec.input.file_bytes));
        if head.seats.is_empty() {
            self.add_flow(Compartment::RewardPool, MoveReason::PriorityFee, spec.priority_fee.0);
        }
        let refund = spec.max_price.0.checked_sub(burned + spec.priority_fee.0);
        let refund =
            refund.ok_or_else(|| Violation::new("E3", format!("job {job} exceeds its price")))?;
        self.add_flow(Compartment::Burned, MoveReason::WastedWork, burned);
        self.add_flow(Compartment::Balance(head.client), MoveReason::Refund, refund);
        Ok(())
    }

    fn check_flows(&self) -> CheckResult {
        let mut actual = Flows::new();
        for movement in
            self.view.applied.moves.iter().filter(|it| CHECKED_REASONS.contains(&it.reason))
        {
            *actual.entry((movement.to.clone(), movement.reason)).or_default() += movement.amount.0;
        }
        actual.keys().chain(self.flows.keys()).try_for_each(|flow| {
            let moved = actual.get(flow);
            let rule = self.flows.get(flow);
            ensure(moved == rule, "E1", || {
                format!("{flow:?}: moved {moved:?}, the rules say {rule:?}")
            })
        })
    }
}
