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
