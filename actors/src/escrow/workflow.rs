//! Finds every movement of escrowed money from or to this node's validator and its operator.
//! This reducer does no I/O: it returns [`Intent`]s, which the escrow actor performs.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::{Amount, Height};

/// Input of the reducer: the events of a committed height, from consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EscrowCommit {
    pub height: Height,
    /// The block's escrow events, in order.
    pub events: Vec<Event>,
}

/// A payment from or to the operator, to be counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The operator has locked this for a job of its own.
    Locked(Amount),
    /// The validator was paid for a seat.
    Earned(Amount),
    Refunded(Amount),
}

/// State of the reducer. Nothing survives a restart.
#[derive(Clone, Debug)]
pub struct Escrow {
    /// This node's validator and its operator.
    own: Option<(ValidatorId, Address)>,
    height: Height,
}

impl Escrow {
    /// Creates a reducer that has processed all heights up to and including `height`.
    #[must_use]
    pub const fn new(height: Height) -> Self {
        Self { own: None, height }
    }

    /// Sets this node's validator and its operator. With `None`, no payment is counted.
    pub const fn set_own(&mut self, own: Option<(ValidatorId, Address)>) {
        self.own = own;
    }

    /// Returns the operator's payments in a height. Heights that were processed already are ignored.
    pub fn step(&mut self, input: &EscrowCommit) -> Vec<Intent> {
        if input.height <= self.height {
            return Vec::new();
        }
        self.height = input.height;
        input.events.iter().filter_map(|event| self.own_payment(event)).collect()
    }

    fn own_payment(&self, event: &Event) -> Option<Intent> {
        let (own, operator) = self.own?;
        match *event {
            Event::Locked { payer, amount, .. } if payer == operator => {
                Some(Intent::Locked(amount))
            }
            // Matched by validator, because a reward goes to its payout address, which need not be
            // the operator's.
            Event::Released { validator, amount, .. } if validator == own => {
                Some(Intent::Earned(amount))
            }
            Event::Refunded { to, amount, .. } if to == operator => Some(Intent::Refunded(amount)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{Address, JobId, ValidatorId, sha256};
    use palisade_protocol::events::Event;
    use palisade_protocol::units::{Amount, Height};

    use super::{Escrow, EscrowCommit, Intent};

    const OPERATOR: Address = Address([1; 20]);
    const OTHER_ACCOUNT: Address = Address([2; 20]);

    fn job() -> JobId {
        JobId(sha256(b"job"))
    }

    #[test]
    fn only_payments_of_the_own_operator_are_counted() {
        let job = job();
        let amount = Amount(5);
        let validator = ValidatorId(sha256(b"validator"));
        let to = OPERATOR;
        let payer = OPERATOR;
        let tx = None;
        let locked = Event::Locked { job, payer, amount };
        let released = Event::Released { job, to, amount, validator };
        let refunded = Event::Refunded { job, to, amount };
        let to = OTHER_ACCOUNT;
        let payer = OTHER_ACCOUNT;
        let cases = [
            (locked, vec![Intent::Locked(amount)]),
            (Event::Locked { job, payer, amount }, vec![]),
            (released, vec![Intent::Earned(amount)]),
            (Event::Released { job, to, amount, validator }, vec![Intent::Earned(amount)]),
            (Event::Released { job, to, amount, validator: ValidatorId::ZERO }, vec![]),
            (refunded, vec![Intent::Refunded(amount)]),
            (Event::Refunded { job, to, amount }, vec![]),
            (Event::Burned { amount, job: Some(job), tx }, vec![]),
        ];
        let mut escrow = Escrow::new(Height(0));
        escrow.set_own(Some((validator, OPERATOR)));
        for (height, (event, expected)) in (1..).zip(cases) {
            let height = Height(height);
            let intents = escrow.step(&EscrowCommit { height, events: vec![event.clone()] });
            assert_eq!(intents, expected, "{event:?}");
        }
    }

    #[test]
    fn a_replayed_height_is_not_counted_again() {
        let event = Event::Refunded { job: job(), to: OPERATOR, amount: Amount(5) };
        let input = |height| EscrowCommit { height: Height(height), events: vec![event.clone()] };
        let mut escrow = Escrow::new(Height(7));
        escrow.set_own(Some((ValidatorId::ZERO, OPERATOR)));
        assert_eq!(escrow.step(&input(7)), []);
        assert_eq!(escrow.step(&input(8)), [Intent::Refunded(Amount(5))]);
        assert_eq!(escrow.step(&input(8)), []);
    }

    #[test]
    fn a_node_without_a_validator_counts_no_payments() {
        let mut escrow = Escrow::new(Height(0));
        let event = Event::Locked { job: job(), payer: OPERATOR, amount: Amount(5) };
        let intents = escrow.step(&EscrowCommit { height: Height(1), events: vec![event] });
        assert_eq!(intents, []);
    }
}
