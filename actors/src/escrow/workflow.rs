//! Creates an audit record for every movement of escrowed money from or to this node's operator.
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

use protocol::codec::encode;
use protocol::digest::{Address, Digest, JobId, sha256};
use protocol::events::Event;
use protocol::units::{Amount, Height};

/// Input of the reducer: the events of a committed height, from consensus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub height: Height,
    /// The block's escrow events, in order.
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Write a payment from or to the operator into the audit log.
    Audit {
        action: &'static str,
        job: JobId,
        amount: Amount,
        /// Hash of the event's canonical bytes.
        body: Digest,
    },
    /// Store this height as processed by the actor.
    SaveHeight(Height),
}

/// State of the reducer. Only `height`, the last processed height, survives a restart.
#[derive(Clone, Debug)]
pub struct Escrow {
    operator: Option<Address>,
    height: Height,
}

impl Escrow {
    /// Creates a reducer that has processed all heights up to and including `height`.
    #[must_use]
    pub const fn new(height: Height) -> Self {
        Self { operator: None, height }
    }

    /// Sets the operator of this node's validator. With `None`, no payment is recorded.
    pub const fn set_operator(&mut self, operator: Option<Address>) {
        self.operator = operator;
    }

    /// Returns the audit records of a height, followed by `SaveHeight`. Heights that were processed
    /// already are ignored.
    pub fn step(&mut self, input: &Committed) -> Vec<Intent> {
        if input.height <= self.height {
            return Vec::new();
        }
        self.height = input.height;
        let mut intents: Vec<Intent> =
            input.events.iter().filter_map(|event| self.audit(event)).collect();
        intents.push(Intent::SaveHeight(input.height));
        intents
    }

    fn audit(&self, event: &Event) -> Option<Intent> {
        let (action, party, job, amount) = match event {
            Event::Locked { job, payer, amount } => ("escrow_locked", payer, job, amount),
            Event::Released { job, to, amount, .. } => ("escrow_released", to, job, amount),
            Event::Refunded { job, to, amount } => ("escrow_refunded", to, job, amount),
            _ => return None,
        };
        (self.operator.as_ref() == Some(party)).then(|| Intent::Audit {
            action,
            job: *job,
            amount: *amount,
            body: sha256(&encode(event)),
        })
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the escrow workflow: it writes an audit record for each escrow payment from or to this
    //! node's operator, and processes no height twice.

    use protocol::digest::{Address, JobId, sha256};
    use protocol::events::Event;
    use protocol::units::{Amount, Height};

    use super::{Committed, Escrow, Intent};

    const OPERATOR: Address = Address([1; 20]);
    const OTHER_ACCOUNT: Address = Address([2; 20]);

    fn job() -> JobId {
        JobId(sha256(b"job"))
    }

    /// Returns the actions of the audit records, and checks that each has the test's job and amount.
    fn audit_actions(intents: &[Intent]) -> Vec<&'static str> {
        let action = |intent: &Intent| match intent {
            Intent::Audit { action, job: audited_job, amount, body } => {
                assert_eq!((*audited_job, *amount), (job(), Amount(5)));
                assert_ne!(*body, protocol::digest::Digest::ZERO);
                Some(*action)
            }
            Intent::SaveHeight(_) => None,
        };
        intents.iter().filter_map(action).collect()
    }

    #[test]
    fn only_payments_of_the_own_operator_get_a_record() {
        let (job, amount, seat) = (job(), Amount(5), 0);
        let (to, payer, tx) = (OPERATOR, OPERATOR, None);
        let locked = Event::Locked { job, payer, amount };
        let released = Event::Released { job, to, amount, seat };
        let refunded = Event::Refunded { job, to, amount };
        let (to, payer) = (OTHER_ACCOUNT, OTHER_ACCOUNT);
        let cases = [
            (locked, vec!["escrow_locked"]),
            (Event::Locked { job, payer, amount }, vec![]),
            (released, vec!["escrow_released"]),
            (Event::Released { job, to, amount, seat }, vec![]),
            (refunded, vec!["escrow_refunded"]),
            (Event::Refunded { job, to, amount }, vec![]),
            (Event::Burned { amount, job: Some(job), tx }, vec![]),
        ];
        let mut escrow = Escrow::new(Height(0));
        escrow.set_operator(Some(OPERATOR));
        for (height, (event, expected)) in (1..).zip(cases) {
            let height = Height(height);
            let intents = escrow.step(&Committed { height, events: vec![event.clone()] });
            assert_eq!(audit_actions(&intents), expected, "{event:?}");
            assert_eq!(intents.last(), Some(&Intent::SaveHeight(height)));
        }
    }

    #[test]
    fn a_replayed_height_gets_no_second_record() {
        let event = Event::Refunded { job: job(), to: OPERATOR, amount: Amount(5) };
        let input = |height| Committed { height: Height(height), events: vec![event.clone()] };
        let mut escrow = Escrow::new(Height(7));
        escrow.set_operator(Some(OPERATOR));
        assert_eq!(escrow.step(&input(7)), []);
        assert_eq!(audit_actions(&escrow.step(&input(8))), ["escrow_refunded"]);
        assert_eq!(escrow.step(&input(8)), []);
    }

    #[test]
    fn a_node_without_a_validator_writes_no_records() {
        let mut escrow = Escrow::new(Height(0));
        let event = Event::Locked { job: job(), payer: OPERATOR, amount: Amount(5) };
        let intents = escrow.step(&Committed { height: Height(1), events: vec![event] });
        assert_eq!(intents, [Intent::SaveHeight(Height(1))]);
    }
}
