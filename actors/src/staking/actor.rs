//! The staking actor.
//!
//! It receives the staking events of each committed height. In response it tells the network which
//! validators to admit, publishes the status of this node's validator, writes audit records about
//! that validator, and submits an `Activate` transaction when its stake can be activated.

use crate::catalogue::{DomainEvents, StakingMessage};
use crate::jobs::host::HostAvailability;
use crate::mailbox::Receive;
use crate::snapshot::ChainSnapshot;
use crate::staking::effects::StakingEffects;
use crate::staking::workflow::{OwnValidatorStatus, Staking, StakingCommit};

#[derive(Debug)]
pub(crate) struct StakingActor {
    pub(crate) workflow: Staking,
    pub(crate) effects: StakingEffects,
    pub(crate) host: HostAvailability,
    /// The state at start, from which the admitted validators and the status are published.
    pub(crate) startup_snapshot: Option<std::sync::Arc<ChainSnapshot>>,
    /// Heights that were not processed before the restart. They are processed first.
    pub(crate) backlog: Vec<DomainEvents>,
}

impl StakingActor {
    fn on_committed(&mut self, committed: &DomainEvents) {
        let snapshot = &committed.snapshot;
        self.effects.update_pass_issuers(snapshot);
        self.effects.admit(snapshot);
        let own = self.effects.own_validator(snapshot);
        self.workflow.set_validator(own);
        let input = StakingCommit {
            height: committed.height,
            events: committed.events.clone(),
            status: OwnValidatorStatus::of(
                &snapshot.state,
                own,
                self.host.report(snapshot.state.params()),
            ),
            host_problem: self.host.problems().first().copied(),
        };
        for intent in self.workflow.step(&input) {
            self.effects.perform(intent, snapshot);
        }
    }
}

impl Receive for StakingActor {
    type Message = StakingMessage;

    fn started(&mut self) {
        for committed in std::mem::take(&mut self.backlog) {
            self.on_committed(&committed);
        }
        // Publishes the status even if the last height was processed before the restart.
        if let Some(snapshot) = self.startup_snapshot.take() {
            let height = snapshot.height;
            let events = Vec::new();
            self.on_committed(&DomainEvents { height, events, snapshot });
        }
    }

    fn receive(&mut self, message: StakingMessage) {
        match message {
            StakingMessage::Committed(committed) => self.on_committed(&committed),
        }
    }
}
