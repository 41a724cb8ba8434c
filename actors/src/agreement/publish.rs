//! Publishes the results of a commit from the consensus actor to the rest of the node: the
//! in-memory `ChainSnapshot`, the event feed, and the events for each domain actor (staking,
//! escrow, jobs, evidence).

use std::sync::Arc;

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::{Domain, Event};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::vote::CommitCertificate;
use tokio::sync::watch;

use crate::agreement::block_executor::ExecutedBlock;
use crate::byzantine::{ByzantineSwitch, CommitEvent};
use crate::catalogue::{
    BlobFetchMessage, DomainEvents, EscrowMessage, EvidenceMessage, JobsMessage, MempoolMessage,
    StakingMessage,
};
use crate::database_rows;
use crate::evidence::pairs;
use crate::feed::{EventFeed, HeightEvents};
use crate::mailbox::Outbox;
use crate::snapshot::ChainSnapshot;

#[derive(Debug)]
pub(crate) struct CommitPublisher {
    pub(crate) snapshots: watch::Sender<Arc<ChainSnapshot>>,
    pub(crate) feed: EventFeed,
    pub(crate) staking: Outbox<StakingMessage>,
    pub(crate) escrow: Outbox<EscrowMessage>,
    pub(crate) jobs: Outbox<JobsMessage>,
    pub(crate) blob_fetch: Outbox<BlobFetchMessage>,
    pub(crate) evidence: Outbox<EvidenceMessage>,
}

impl CommitPublisher {
    /// Replaces the shared `ChainSnapshot`, appends the block's events to the feed, and gives the
    /// mempool the new state.
    ///
    /// The mempool is told before anybody can read the snapshot. Otherwise it could refuse a client
    /// that has seen a payment arrive and spends it at once.
    pub(crate) fn publish(
        &self,
        executed: &ExecutedBlock,
        certificate: Arc<CommitCertificate>,
        mempool: &Outbox<MempoolMessage>,
    ) -> Arc<ChainSnapshot> {
        let header = executed.block.header;
        let state = executed.applied.state.clone();
        let previous_state = Some(self.snapshots.borrow().state.clone());
        let snapshot = Arc::new(ChainSnapshot {
            previous_state,
            results: Some(database_rows::block_results(&executed.applied)),
            ..ChainSnapshot::new(state, Some(header), Some(certificate))
        });
        let ids = executed.applied.outcomes.iter().map(|outcome| outcome.id).collect();
        self.snapshots.send_modify(|shared| {
            *shared = snapshot.clone();
            mempool.tell(MempoolMessage::Included { ids, snapshot: snapshot.clone() });
        });
        self.feed.push(HeightEvents {
            height: header.height,
            events: Arc::new(executed.applied.events.clone()),
        });
        snapshot
    }

    /// Sends each domain actor its events of this height. Heights without events are sent as well,
    /// because the actors measure deadlines in heights. The execution actor gets no events; it
    /// takes its orders from the jobs actor.
    pub(crate) fn send_events(&self, snapshot: &Arc<ChainSnapshot>, events: &[Event]) {
        let events_of = |domains: &[Domain]| DomainEvents {
            height: snapshot.height,
            events: events
                .iter()
                .filter(|event| domains.contains(&event.domain()))
                .cloned()
                .collect(),
            snapshot: snapshot.clone(),
        };
        self.staking
            .tell(StakingMessage::Committed(events_of(&[Domain::Staking, Domain::Governance])));
        self.escrow.tell(EscrowMessage::Committed(events_of(&[Domain::Escrow])));
        self.blob_fetch.tell(BlobFetchMessage::Committed(events_of(&[Domain::Jobs])));
        self.jobs.tell(JobsMessage::Committed(events_of(&[Domain::Jobs, Domain::Execution])));
        self.evidence.tell(EvidenceMessage::Committed(events_of(&[Domain::Evidence])));
    }

    /// Sends an equivocation to the evidence actor, as two signed envelopes.
    pub(crate) fn report_equivocation(&self, pair: &Equivocation) {
        let (first, second) = pairs::envelopes(pair);
        let kind = pair.kind();
        self.evidence.tell(EvidenceMessage::Equivocation { kind, first, second });
    }

    /// Passes the commit to the byzantine test profile, if one is selected.
    pub(crate) fn notify_byzantine_profile(
        &self,
        byzantine: &ByzantineSwitch,
        snapshot: &ChainSnapshot,
        own: Option<ValidatorId>,
    ) {
        if byzantine.name().is_none() {
            return;
        }
        let others = snapshot
            .next_validator_set()
            .members()
            .to_vec()
            .into_iter()
            .filter(|member| Some(member.id) != own)
            .collect();
        byzantine.committed(&CommitEvent {
            height: snapshot.height,
            block: snapshot.block,
            others,
            state: snapshot.state.clone(),
        });
    }
}
