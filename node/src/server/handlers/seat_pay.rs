//! Reconstructs from the events of a job what each seat was paid, for `GET /v1/jobs/{id}`. A seat
//! is the place of one validator in the job's committee.
//!
//! If a committee disagrees, the job is escalated: the whole validator set runs it and votes on the
//! result. The correct voters are paid from the slashed stake first, then from the price of the job
//! (`ledger/src/jobs/settlement.rs`). The events list each payment from the price, but give only
//! the total paid from slashes. This module splits that total as the ledger does: each correct
//! voter gets the full reward, in the order of the seats, until nothing is left.

use std::collections::BTreeMap;

use ledger::execution::Seat;
use ledger::jobs::{JobHead, JobRequest};
use protocol::events::{Event, Level};
use protocol::params::Params;
use protocol::units::Amount;
use storage::chain_index::IndexedEvent;

#[derive(Debug)]
pub(super) struct SeatPay {
    by_seat: BTreeMap<u16, Amount>,
    /// Sum of the payments from slashes.
    pub(super) from_slashes: Amount,
}

impl SeatPay {
    /// Computes the payments of a job. `seats` are pairs of number and seat, ordered by number.
    pub(super) fn of(
        head: &JobHead,
        request: &JobRequest,
        seats: &[(u16, &Seat)],
        events: &[IndexedEvent],
        params: &Params,
    ) -> Self {
        let (mut payments, mut unburned) = (Vec::new(), Amount::ZERO);
        for entry in events {
            match &entry.event {
                Event::Released { seat, amount, .. } => payments.push((*seat, *amount)),
                Event::Slashed { amount, burned, .. } => {
                    unburned = unburned.saturating_add(amount.saturating_sub(*burned));
                }
                _ => {}
            }
        }
        // The voters get the slashed stake that is neither burned nor paid to the client.
        let from_slashes = unburned.saturating_sub(head.amounts.compensated);
        if let Some(answer) = head.answer {
            // Fuel above the client's limit is not paid.
            let reward = params.seat_reward(answer.fuel.min(request.spec.fuel_limit));
            let is_correct_voter =
                |seat: &Seat| seat.level == Level::WholeSet && seat.answer() == Some(answer);
            let voters = seats.iter().filter(|(_, seat)| is_correct_voter(seat));
            payments.extend(split(from_slashes, reward, voters.map(|(number, _)| *number)));
        }
        let mut by_seat = BTreeMap::<u16, Amount>::new();
        for (seat, amount) in payments {
            let paid = by_seat.entry(seat).or_default();
            *paid = paid.saturating_add(amount);
        }
        Self { by_seat, from_slashes }
    }

    /// The payment to a seat, from the price of the job and from slashes.
    pub(super) fn of_seat(&self, number: u16) -> Amount {
        self.by_seat.get(&number).copied().unwrap_or_default()
    }
}

/// Pays each voter the reward until nothing is left.
fn split(
    mut remaining: Amount,
    reward: Amount,
    voters: impl Iterator<Item = u16>,
) -> Vec<(u16, Amount)> {
    let pay = |voter| {
        let part = reward.min(remaining);
        remaining = remaining.saturating_sub(part);
        (voter, part)
    };
    voters.map(pay).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_voters_are_paid_from_slashes() {
        let paid = |remaining| {
            let parts = split(Amount(remaining), Amount(10), 3..6);
            parts.iter().map(|(_, part)| part.0).collect::<Vec<_>>()
        };
        assert_eq!(paid(0), [0, 0, 0]);
        assert_eq!(paid(14), [10, 4, 0]);
        assert_eq!(paid(30), [10, 10, 10]);
    }
}
