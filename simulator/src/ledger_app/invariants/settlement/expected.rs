//! The payments and slashes that the rules require. They repeat the percentages of `ledger::staking` and
//! `ledger::escrow` on purpose.

use std::collections::BTreeMap;

use ledger::State;
use ledger::execution::{Seat, SeatState};
use ledger::jobs::{JobAnswer, JobHead, Phase};
use ledger::money::{Compartment, Reason};
use protocol::digest::{Address, JobId, ValidatorId};
use protocol::events::{Event, FailCode, Level, Offence};
use protocol::units::UPAL_PER_PAL;

use crate::app::Violation;
use crate::ledger_app::invariants::{BlockView, CheckResult, stakes};

/// The most that the reporter of an equivocation gets, in upal.
const REPORTER_REWARD_MAX: u64 = 1_000 * UPAL_PER_PAL;

/// Amounts by destination and reason.
pub(super) type Flows = BTreeMap<(Compartment, Reason), u64>;

/// A slash that the rules require.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slash {
    pub(super) validator: ValidatorId,
    pub(super) offence: Offence,
    pub(super) amount: u64,
}

fn share(amount: u64, part: u64, whole: u64) -> u64 {
    u64::try_from(u128::from(amount) * u128::from(part) / u128::from(whole)).unwrap_or(u64::MAX)
}

pub(super) struct Expected<'a> {
    view: &'a BlockView<'a>,
    pub(super) flows: Flows,
    pub(super) slashes: Vec<Slash>,
    /// What each validator has left to be slashed.
    stake: BTreeMap<ValidatorId, u64>,
}

/// A job's escrow while it is distributed.
struct EscrowBalance<'a> {
    job: JobId,
    head: &'a JobHead,
    left: u64,
}

type Seats = Vec<(u16, Seat)>;

impl<'a> Expected<'a> {
    pub(super) fn new(view: &'a BlockView<'a>) -> Self {
        let (flows, slashes) = (Flows::new(), Vec::new());
        let stake = stakes::totals(view.before);
        let mut expected = Self {
            view,
            flows,
            slashes,
            stake,
        };
        for movement in &view.applied.moves {
            if let (Compartment::Bonded(id), Reason::Bond) = (movement.to, movement.reason) {
                *expected.stake.entry(id).or_default() += movement.amount.0;
            }
        }
        expected
    }

    fn after(&self) -> &'a State {
        self.view.after()
    }

    fn flow(&mut self, to: Compartment, reason: Reason, amount: u64) {
        *self.flows.entry((to, reason)).or_default() += amount;
    }

    fn operator(&self, id: &ValidatorId) -> Result<Compartment, Violation> {
        let row = self.after().validators.get(id);
        row.map(|row| Compartment::Balance(row.operator))
            .ok_or_else(|| Violation::new("E2", format!("{id} has a seat and is no validator")))
    }

    /// Slashes `rule` upal, or the remaining stake if that is less. Returns the slashed amount.
    fn slash(&mut self, validator: ValidatorId, offence: Offence, rule: u64) -> u64 {
        let held = self.stake.entry(validator).or_default();
        let amount = rule.min(*held);
        *held -= amount;
        self.slashes.push(Slash {
            validator,
            offence,
            amount,
        });
        amount
    }

    pub(super) fn add_evidence(&mut self, event: &Event) -> CheckResult {
        let Event::EvidenceAccepted {
            evidence,
            kind,
            validator,
            reporter,
        } = event
        else {
            return Ok(());
        };
        let missing = || Violation::new("E2", format!("the ledger has no evidence {evidence}"));
        let record = self.after().evidence.get(evidence).ok_or_else(missing)?;
        let set = self.after().set_at(record.height).ok_or_else(missing)?;
        let member = set.get(validator).ok_or_else(missing)?;
        let offence = match kind {
            protocol::evidence::EvidenceKind::DoubleVote => Offence::DoubleVote,
            protocol::evidence::EvidenceKind::DoubleProposal => Offence::DoubleProposal,
        };
        let amount = self.slash(*validator, offence, share(member.power, 5, 100));
        let reward = share(amount, 5, 100).min(REPORTER_REWARD_MAX);
        self.flow(
            Compartment::Balance(*reporter),
            Reason::SlashReporter,
            reward,
        );
        self.flow(Compartment::Burned, Reason::SlashBurn, amount - reward);
        Ok(())
    }

    pub(super) fn add_ended_job(&mut self, job: JobId, phase: Phase) -> CheckResult {
        let state = self.after();
        let missing = || Violation::new("E2", format!("the ledger has no record of job {job}"));
        let head = state.jobs.get(&job).ok_or_else(missing)?;
        let committee = state.seats_of(job, head, Level::Committee);
        let voters = state.seats_of(job, head, Level::WholeSet);
        let mut escrow = EscrowBalance {
            job,
            head,
            left: head.amounts.locked.0,
        };
        let base = state.params().seat_base.0;
        let revealed = |state: &SeatState| matches!(state, SeatState::Revealed(_));
        match phase {
            Phase::Settled => {
                let answer = head.answer.ok_or_else(missing)?;
                let each = self.reward(&escrow, answer)?;
                self.pay_correct(&mut escrow, &committee, answer, each)?;
            }
            Phase::Resolved => {
                let answer = head.answer.ok_or_else(missing)?;
                self.pay_resolved(&mut escrow, &committee, &voters, answer)?;
            }
            Phase::Ambiguous | Phase::Failed(FailCode::CohortFrozen | FailCode::NoQuorum) => {
                self.pay(&mut escrow, &committee, base, revealed)?;
                self.pay(&mut escrow, &voters, base, revealed)?;
                self.burn_unpaid(&mut escrow, &committee, &voters, base);
            }
            Phase::Failed(FailCode::InputUnavailable | FailCode::Declined) => {
                self.burn_unpaid(&mut escrow, &committee, &voters, base);
            }
            Phase::Expired => {
                let committed = |state: &SeatState| matches!(state, SeatState::Committed(_));
                self.pay(&mut escrow, &committee, base, committed)?;
                self.burn_unpaid(&mut escrow, &committee, &voters, base);
            }
            Phase::Cancelled if self.was_frozen(job) => {
                let burned = (base * u64::from(head.k)).min(escrow.left);
                escrow.left -= burned;
                self.flow(Compartment::Burned, Reason::CancelledDraw, burned);
            }
            _ => {}
        }
        let payer = Compartment::Balance(escrow.head.payer);
        self.flow(payer, Reason::Refund, escrow.left);
        Ok(())
    }

    /// The pay of seats that declined is burned.
    fn burn_unpaid(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        committee: &Seats,
        voters: &Seats,
        base: u64,
    ) {
        let declined = |seat: &&(u16, Seat)| {
            matches!(
                seat.1.state,
                SeatState::Declined(_) | SeatState::Unavailable
            )
        };
        let count = committee.iter().chain(voters).filter(declined).count() as u64;
        let burned = (base * count).min(escrow.left);
        escrow.left -= burned;
        self.flow(Compartment::Burned, Reason::DeclinedPay, burned);
    }

    /// Whether the candidates were fixed: cancelling then costs the seats' base pay.
    fn was_frozen(&self, job: JobId) -> bool {
        self.view.before.candidate_lists.get(&job).is_some()
    }

    fn reward(&self, escrow: &EscrowBalance<'_>, answer: JobAnswer) -> Result<u64, Violation> {
        let request = self.after().requests.get(&escrow.job);
        let request = request
            .ok_or_else(|| Violation::new("E2", format!("job {} has no request", escrow.job)))?;
        let fuel = answer.fuel.min(request.spec.fuel_limit);
        Ok(self.after().params().seat_reward(fuel).0)
    }

    fn pay_one(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        holder: &ValidatorId,
        amount: u64,
    ) -> Result<u64, Violation> {
        let paid = amount.min(escrow.left);
        escrow.left -= paid;
        let to = self.operator(holder)?;
        self.flow(to, Reason::SeatPay, paid);
        Ok(paid)
    }

    fn pay(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        seats: &Seats,
        each: u64,
        wanted: fn(&SeatState) -> bool,
    ) -> Result<u64, Violation> {
        let mut paid = 0;
        for (_, seat) in seats.iter().filter(|(_, seat)| wanted(&seat.state)) {
            paid += self.pay_one(escrow, &seat.validator, each)?;
        }
        Ok(paid)
    }

    /// Pays the correct seats and the protocol's fee of 2 %; returns the sum.
    fn pay_correct(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        seats: &Seats,
        answer: JobAnswer,
        each: u64,
    ) -> Result<u64, Violation> {
        let mut paid = 0;
        for (_, seat) in correct(seats, answer) {
            paid += self.pay_one(escrow, &seat.validator, each)?;
        }
        Ok(paid + self.keep_fee(escrow, paid))
    }

    fn keep_fee(&mut self, escrow: &mut EscrowBalance<'_>, paid: u64) -> u64 {
        let fee = share(paid, 2, 100).min(escrow.left);
        escrow.left -= fee;
        self.flow(Compartment::FeePool, Reason::ProtocolFee, fee);
        fee
    }

    fn pay_resolved(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        committee: &Seats,
        voters: &Seats,
        answer: JobAnswer,
    ) -> CheckResult {
        let each = self.reward(escrow, answer)?;
        let mut slashes = self.slash_wrong_seats(committee, voters, answer);
        let mut cost = self.pay_correct(escrow, committee, answer, each)?;
        let mut from_escrow = 0;
        for (_, seat) in correct(voters, answer) {
            let from_slash = draw_from(&mut slashes, each);
            let to = self.operator(&seat.validator)?;
            self.flow(to, Reason::SlashEscalationVoter, from_slash);
            from_escrow += self.pay_one(escrow, &seat.validator, each - from_slash)?;
        }
        cost += from_escrow + self.keep_fee(escrow, from_escrow);
        let payer: Address = escrow.head.payer;
        for (left, client_most) in slashes {
            let given = client_most.min(cost);
            cost -= given;
            self.flow(Compartment::Balance(payer), Reason::SlashClient, given);
            self.flow(Compartment::Burned, Reason::SlashBurn, left - given);
        }
        Ok(())
    }

    /// Slashes each seat with a wrong result. Returns for each the slashed amount and a quarter of it, which is
    /// the most that the client gets as compensation.
    fn slash_wrong_seats(
        &mut self,
        committee: &Seats,
        voters: &Seats,
        answer: JobAnswer,
    ) -> Vec<(u64, u64)> {
        let mut slashes = Vec::new();
        for (_, seat) in wrong(committee, answer) {
            let rule = seat.bond.0.max(share(seat.stake.0, 5, 100));
            let taken = self.slash(seat.validator, Offence::WrongResult, rule);
            slashes.push((taken, share(taken, 25, 100)));
        }
        for (_, seat) in wrong(voters, answer) {
            let rule = share(seat.stake.0, 5, 1_000);
            let taken = self.slash(seat.validator, Offence::WrongEscalationVote, rule);
            slashes.push((taken, share(taken, 25, 100)));
        }
        slashes
    }
}

/// Takes up to `amount` from the slashes for an escalation voter's pay, and returns what it took. Each slash is
/// (amount left, part reserved for the client); the reserved part is not touched.
fn draw_from(slashes: &mut [(u64, u64)], amount: u64) -> u64 {
    let mut paid = 0;
    for (left, client_most) in slashes {
        let part = (*left - *client_most).min(amount - paid);
        *left -= part;
        paid += part;
    }
    paid
}

fn correct(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &(u16, Seat)> {
    seats
        .iter()
        .filter(move |(_, seat)| seat.answer() == Some(answer))
}

fn wrong(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &(u16, Seat)> {
    seats
        .iter()
        .filter(move |(_, seat)| seat.answer().is_some_and(|given| given != answer))
}
