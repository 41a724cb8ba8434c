//! The escrow actor accounts for the money that passes through escrow, and for the part that this
//! node's operator pays or earns. It moves no money: the rules of escrow are in `ledger`.
//!
//! Owns: the last height that it has counted. Consumes: escrow events of each height. Emits: metrics.

pub mod workflow;

use palisade_metrics::{IntCounter, IntCounterVec, Registry};
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use self::workflow::{Escrow, EscrowCommit, Intent};
use crate::catalogue::{DomainEvents, EscrowMessage};
use crate::mailbox::Receive;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;

#[derive(Debug)]
pub(crate) struct EscrowActor {
    pub(crate) workflow: Escrow,
    pub(crate) effects: EscrowEffects,
}

impl EscrowActor {
    fn committed(&mut self, committed: DomainEvents) {
        // Read for each block, because the validator can be registered, or its operator replaced,
        // while the node runs.
        self.workflow.set_own(self.effects.own(&committed.snapshot));
        self.effects.measure(&committed);
        let input = EscrowCommit { height: committed.height, events: committed.events };
        for intent in self.workflow.step(&input) {
            self.effects.perform(intent);
        }
    }
}

impl Receive for EscrowActor {
    type Message = EscrowMessage;

    fn receive(&mut self, message: EscrowMessage) {
        match message {
            EscrowMessage::Committed(committed) => self.committed(committed),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct EscrowMetrics {
    /// Amounts locked, released, refunded and burned for all jobs, in upal.
    flow: IntCounterVec,
    /// The part of `flow` that this node's operator paid or received.
    own: IntCounterVec,
    seats_paid: IntCounter,
}

impl EscrowMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            flow: registry.counters(
                "palisade_escrow_flow_upal_total",
                "Amount that has passed through escrow since the node started",
                &[("kind", &["locked", "released", "refunded", "burned"])],
            )?,
            own: registry.counters(
                "palisade_escrow_own_upal_total",
                "Amount locked by, paid to or refunded to the operator since the node started",
                &[("kind", &["locked", "released", "refunded"])],
            )?,
            seats_paid: registry.counter(
                "palisade_escrow_seats_paid_total",
                "Jobs for which the operator was paid since the node started",
            )?,
        })
    }
}

#[derive(Debug)]
pub(crate) struct EscrowEffects {
    pub(crate) keys: SharedKeyring,
    pub(crate) metrics: EscrowMetrics,
}

impl EscrowEffects {
    /// Returns this node's validator and its operator.
    pub(crate) fn own(&self, snapshot: &ChainSnapshot) -> Option<(ValidatorId, Address)> {
        let own = self.keys.validator(&snapshot.state)?;
        snapshot.state.validators.get(&own).map(|row| (own, row.operator))
    }

    /// Adds the escrow events of a height to the `flow` metric.
    pub(crate) fn measure(&self, committed: &DomainEvents) {
        for (kind, amount) in committed.events.iter().filter_map(escrow_flow) {
            let flow = self.metrics.flow.with_label_values(&[kind]);
            flow.inc_by(amount.0);
        }
    }

    pub(crate) fn perform(&self, intent: Intent) {
        let (kind, amount) = match intent {
            Intent::Locked(amount) => ("locked", amount),
            Intent::Refunded(amount) => ("refunded", amount),
            Intent::Earned(amount) => {
                self.metrics.seats_paid.inc();
                ("released", amount)
            }
        };
        self.metrics.own.with_label_values(&[kind]).inc_by(amount.0);
    }
}

/// Returns kind and amount of a movement of escrowed money. Burned transaction fees do not count,
/// because they were never in escrow.
fn escrow_flow(event: &Event) -> Option<(&'static str, Amount)> {
    match event {
        Event::Locked { amount, .. } => Some(("locked", *amount)),
        Event::Released { amount, .. } => Some(("released", *amount)),
        Event::Refunded { amount, .. } => Some(("refunded", *amount)),
        Event::Burned { amount, job: Some(_), .. } => Some(("burned", *amount)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{JobId, sha256};

    use super::*;

    #[test]
    fn burned_fees_do_not_count_as_escrowed_money() {
        let amount = Amount(5);
        let burned = |job| Event::Burned { amount, job, tx: None };
        let of_job = burned(Some(JobId(sha256(b"job"))));
        assert_eq!(escrow_flow(&of_job), Some(("burned", amount)));
        assert_eq!(escrow_flow(&burned(None)), None);
    }
}
