//! Computes the payments and slashes that the rules require for one block, so that the parent
//! module can compare them with the ledger's. The percentages of `ledger::staking` and
//! `ledger::escrow` are repeated here on purpose: the check must not depend on the code it checks.
//!
//! All amounts are in upal. `voters` are the seats that a job gets when its committee disagrees and
//! it escalates to all validators. Violation E2 means that a record needed here is missing.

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

/// Largest reward for reporting an equivocation, in upal.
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
    /// The stake that can still be slashed: bonded and unbonding before the block, plus the block's
    /// bonds, minus `slashes`. Matured stake counts, because the ledger pays it out after slashing.
    stake: BTreeMap<ValidatorId, u64>,
}

/// A job's escrow while it is distributed.
struct EscrowBalance<'a> {
    job: JobId,
    head: &'a JobHead,
    left: u64,
}

/// The stake slashed from one seat while it is distributed.
struct SlashBalance {
    left: u64,
    /// The part of `left` that is reserved to compensate the client.
    client_max: u64,
}

impl SlashBalance {
    /// Reserves a quarter of the slashed amount for the client.
    fn new(slashed: u64) -> Self {
        Self { left: slashed, client_max: share(slashed, 25, 100) }
    }
}

/// Seats with their numbers.
type Seats = Vec<(u16, Seat)>;

impl<'a> Expected<'a> {
    pub(super) fn new(view: &'a BlockView<'a>) -> Self {
        let (flows, slashes) = (Flows::new(), Vec::new());
        let stake = stakes::totals(view.before);
        let mut expected = Self { view, flows, slashes, stake };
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

    fn add_flow(&mut self, to: Compartment, reason: Reason, amount: u64) {
        *self.flows.entry((to, reason)).or_default() += amount;
    }

    fn operator(&self, id: &ValidatorId) -> Result<Compartment, Violation> {
        let row = self.after().validators.get(id);
        row.map(|row| Compartment::Balance(row.operator))
            .ok_or_else(|| Violation::new("E2", format!("seat holder {id} is not a validator")))
    }

    /// Slashes `required` upal, or the remaining stake if that is less. Returns the slashed amount.
    fn slash(&mut self, validator: ValidatorId, offence: Offence, required: u64) -> u64 {
        let held = self.stake.entry(validator).or_default();
        let amount = required.min(*held);
        *held -= amount;
        self.slashes.push(Slash { validator, offence, amount });
        amount
    }

    /// Adds the slash for an `EvidenceAccepted` event: 5 % of the offender's stake at the height of
    /// the offence. The reporter gets 5 % of the slash, up to a limit, and the rest is burned.
    pub(super) fn add_evidence(&mut self, event: &Event) -> CheckResult {
        let Event::EvidenceAccepted { evidence, kind, validator, reporter } = event else {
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
        self.add_flow(Compartment::Balance(*reporter), Reason::SlashReporter, reward);
        self.add_flow(Compartment::Burned, Reason::SlashBurn, amount - reward);
        Ok(())
    }

    /// Adds the payments of a job that ended in `phase`. The rest of its escrow is refunded.
    pub(super) fn add_ended_job(&mut self, job: JobId, phase: Phase) -> CheckResult {
        let state = self.after();
        let missing = || Violation::new("E2", format!("the ledger has no record of job {job}"));
        let head = state.jobs.get(&job).ok_or_else(missing)?;
        let committee = state.seats_of(job, head, Level::Committee);
        let voters = state.seats_of(job, head, Level::WholeSet);
        let mut escrow = EscrowBalance { job, head, left: head.amounts.locked.0 };
        let base = state.params().seat_base.0;
        let revealed = |state: &SeatState| matches!(state, SeatState::Revealed(_));
        match phase {
            Phase::Settled => {
                let answer = head.answer.ok_or_else(missing)?;
                let per_seat = self.reward(&escrow, answer)?;
                self.pay_correct(&mut escrow, &committee, answer, per_seat)?;
            }
            Phase::Resolved => {
                let answer = head.answer.ok_or_else(missing)?;
                self.pay_resolved(&mut escrow, &committee, &voters, answer)?;
            }
            Phase::Ambiguous | Phase::Failed(FailCode::CohortFrozen | FailCode::NoQuorum) => {
                self.pay(&mut escrow, &committee, base, revealed)?;
                self.pay(&mut escrow, &voters, base, revealed)?;
                self.burn_declined_pay(&mut escrow, &committee, &voters, base);
            }
            Phase::Failed(FailCode::InputUnavailable | FailCode::Declined) => {
                self.burn_declined_pay(&mut escrow, &committee, &voters, base);
            }
            Phase::Expired => {
                let committed = |state: &SeatState| matches!(state, SeatState::Committed(_));
                self.pay(&mut escrow, &committee, base, committed)?;
                self.burn_declined_pay(&mut escrow, &committee, &voters, base);
            }
            Phase::Cancelled if self.had_candidate_list(job) => {
                let burned = (base * u64::from(head.k)).min(escrow.left);
                escrow.left -= burned;
                self.add_flow(Compartment::Burned, Reason::CancelledDraw, burned);
            }
            _ => {}
        }
        let payer = Compartment::Balance(escrow.head.payer);
        self.add_flow(payer, Reason::Refund, escrow.left);
        Ok(())
    }

    /// Burns the base pay of each seat that declined or reported the input as unavailable. A job
    /// that no host can run thus costs its client money, but declining earns nothing.
    fn burn_declined_pay(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        committee: &Seats,
        voters: &Seats,
        base: u64,
    ) {
        let declined = |seat: &&(u16, Seat)| {
            matches!(seat.1.state, SeatState::Declined(_) | SeatState::Unavailable)
        };
        let count = committee.iter().chain(voters).filter(declined).count() as u64;
        let burned = (base * count).min(escrow.left);
        escrow.left -= burned;
        self.add_flow(Compartment::Burned, Reason::DeclinedPay, burned);
    }

    /// Whether the validators from which the committee is drawn were already listed before this
    /// block (`Phase::Frozen`). The list reserves their seats, so cancelling then costs the base
    /// pay of all `k` committee seats.
    fn had_candidate_list(&self, job: JobId) -> bool {
        self.view.before.candidate_lists.get(&job).is_some()
    }

    /// The pay of one correct seat, which depends on the fuel that the job used.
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
        self.add_flow(to, Reason::SeatPay, paid);
        Ok(paid)
    }

    /// Pays `per_seat` from the escrow to each seat that `is_paid` selects, and returns the sum.
    fn pay(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        seats: &Seats,
        per_seat: u64,
        is_paid: fn(&SeatState) -> bool,
    ) -> Result<u64, Violation> {
        let mut paid = 0;
        for (_, seat) in seats.iter().filter(|(_, seat)| is_paid(&seat.state)) {
            paid += self.pay_one(escrow, &seat.validator, per_seat)?;
        }
        Ok(paid)
    }

    /// Pays the correct seats and the protocol's fee of 2 %; returns the sum.
    fn pay_correct(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        seats: &Seats,
        answer: JobAnswer,
        per_seat: u64,
    ) -> Result<u64, Violation> {
        let mut paid = 0;
        for (_, seat) in correct_seats(seats, answer) {
            paid += self.pay_one(escrow, &seat.validator, per_seat)?;
        }
        Ok(paid + self.take_protocol_fee(escrow, paid))
    }

    fn take_protocol_fee(&mut self, escrow: &mut EscrowBalance<'_>, paid: u64) -> u64 {
        let fee = share(paid, 2, 100).min(escrow.left);
        escrow.left -= fee;
        self.add_flow(Compartment::FeePool, Reason::ProtocolFee, fee);
        fee
    }

    /// Pays for a job that an escalation has decided. Correct committee seats are paid from the
    /// escrow; correct voters from the slashes first, then from the escrow. The slashes also
    /// compensate the client for its cost, and the remainder is burned.
    fn pay_resolved(
        &mut self,
        escrow: &mut EscrowBalance<'_>,
        committee: &Seats,
        voters: &Seats,
        answer: JobAnswer,
    ) -> CheckResult {
        let per_seat = self.reward(escrow, answer)?;
        let mut slashes = self.slash_wrong_seats(committee, voters, answer);
        let mut cost = self.pay_correct(escrow, committee, answer, per_seat)?;
        let mut from_escrow = 0;
        for (_, seat) in correct_seats(voters, answer) {
            let from_slash = take_from_slashes(&mut slashes, per_seat);
            let to = self.operator(&seat.validator)?;
            self.add_flow(to, Reason::SlashEscalationVoter, from_slash);
            from_escrow += self.pay_one(escrow, &seat.validator, per_seat - from_slash)?;
        }
        cost += from_escrow + self.take_protocol_fee(escrow, from_escrow);
        let payer: Address = escrow.head.payer;
        for SlashBalance { left, client_max } in slashes {
            let refund = client_max.min(cost);
            cost -= refund;
            self.add_flow(Compartment::Balance(payer), Reason::SlashClient, refund);
            self.add_flow(Compartment::Burned, Reason::SlashBurn, left - refund);
        }
        Ok(())
    }

    /// Slashes each seat with a wrong result. A committee seat loses 5 % of its stake or its seat
    /// bond, whichever is more; a voter loses 0.5 % of its stake.
    fn slash_wrong_seats(
        &mut self,
        committee: &Seats,
        voters: &Seats,
        answer: JobAnswer,
    ) -> Vec<SlashBalance> {
        let mut slashes = Vec::new();
        for (_, seat) in wrong_seats(committee, answer) {
            let required = seat.bond.0.max(share(seat.stake.0, 5, 100));
            let taken = self.slash(seat.validator, Offence::WrongResult, required);
            slashes.push(SlashBalance::new(taken));
        }
        for (_, seat) in wrong_seats(voters, answer) {
            let required = share(seat.stake.0, 5, 1_000);
            let taken = self.slash(seat.validator, Offence::WrongEscalationVote, required);
            slashes.push(SlashBalance::new(taken));
        }
        slashes
    }
}

/// Takes up to `amount` from the slashes for a voter's pay, and returns the amount taken. The parts
/// reserved for the client are not touched.
fn take_from_slashes(slashes: &mut [SlashBalance], amount: u64) -> u64 {
    let mut paid = 0;
    for SlashBalance { left, client_max } in slashes {
        let part = (*left - *client_max).min(amount - paid);
        *left -= part;
        paid += part;
    }
    paid
}

fn correct_seats(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &(u16, Seat)> {
    seats.iter().filter(move |(_, seat)| seat.answer() == Some(answer))
}

fn wrong_seats(seats: &Seats, answer: JobAnswer) -> impl Iterator<Item = &(u16, Seat)> {
    seats.iter().filter(move |(_, seat)| seat.answer().is_some_and(|revealed| revealed != answer))
}
