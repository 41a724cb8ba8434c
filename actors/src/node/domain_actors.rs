//! Creates the staking, escrow, jobs, execution and evidence actors, as a step of [`super::start`].

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use palisade_executor::{Executor, MemoryPolicy};
use palisade_protocol::events::Domain;
use palisade_protocol::units::Height;
use palisade_storage::state::ActorId;
use tokio::sync::watch;

use super::parts::{NodeContext, Startup};
use crate::audit::actor_id;
use crate::catalogue::DomainEvents;
use crate::escrow::workflow::Escrow;
use crate::escrow::{EscrowActor, EscrowEffects};
use crate::evidence::actor::EvidenceActor;
use crate::evidence::effects::EvidenceEffects;
use crate::evidence::workflow::EvidenceWorkflow;
use crate::execution::actor::ExecutionActor;
use crate::execution::stored_files::StoredFiles;
use crate::feed::{EventFeed, HeightEvents};
use crate::jobs::actor::JobsActor;
use crate::jobs::effects::JobsEffects;
use crate::jobs::fetches::FetchRequests;
use crate::jobs::timing::SeatClocks;
use crate::jobs::workflow::JobsWorkflow;
use crate::staking::actor::StakingActor;
use crate::staking::effects::StakingEffects;
use crate::staking::workflow::{OwnValidatorStatus, Staking};

impl Startup {
    /// Returns the last height that an actor processed before the restart.
    fn processed(&self, actor: ActorId) -> Height {
        let heights = &self.recovered.state.processed_heights;
        heights.get(&actor).copied().unwrap_or(Height::ZERO)
    }

    /// Returns the events that an actor has not processed, as far as they are still in the feed.
    /// Older ones are skipped without an error, so the actor writes no audit records for them.
    fn backlog(&self, feed: &EventFeed, actor: ActorId, domain: Domain) -> Vec<DomainEvents> {
        let to_domain_events = |entry: HeightEvents| DomainEvents {
            height: entry.height,
            events: entry.in_domain(domain),
            snapshot: self.snapshot.clone(),
        };
        let unprocessed = feed.after(self.processed(actor));
        unprocessed.into_iter().map(to_domain_events).collect()
    }
}

pub(super) fn staking(
    node: &NodeContext,
    startup: &Startup,
    status_sender: watch::Sender<OwnValidatorStatus>,
) -> StakingActor {
    StakingActor {
        workflow: Staking::new(startup.processed(actor_id::STAKING)),
        effects: StakingEffects {
            submitter: node.submitter(),
            net: node.net.clone(),
            admitted: Vec::new(),
            pass_issuers: palisade_net::PassIssuers::default(),
            status_sender,
            audit: node.audit.clone(),
            metrics: startup.metrics.staking.clone(),
        },
        host: node.host.clone(),
        startup_snapshot: Some(startup.snapshot.clone()),
        backlog: startup.backlog(&node.feed, actor_id::STAKING, Domain::Staking),
    }
}

pub(super) fn escrow(node: &NodeContext, startup: &Startup) -> EscrowActor {
    EscrowActor {
        workflow: Escrow::new(startup.snapshot.height),
        effects: EscrowEffects { keys: node.keys.clone(), metrics: startup.metrics.escrow.clone() },
    }
}

pub(super) fn jobs(node: &NodeContext, startup: &Startup) -> JobsActor {
    JobsActor {
        workflow: JobsWorkflow::new(),
        effects: JobsEffects {
            submitter: node.submitter(),
            fetches: FetchRequests::new(node.actors.blob_fetch.clone()),
            inputs: node.inputs.clone(),
            backend: node.host.backend.clone(),
            own: node.actors.jobs.clone(),
            timers: startup.timers.clone(),
            net: node.net.clone(),
            metrics: startup.metrics.jobs.clone(),
            clocks: SeatClocks::default(),
            supervisor: node.supervisor.clone(),
            snapshot: startup.snapshot.clone(),
        },
        host: node.host.clone(),
    }
}

pub(super) fn execution(node: &NodeContext, startup: &Startup) -> io::Result<ExecutionActor> {
    let outbox = node.actors.execution.clone();
    let executor = Executor::start(
        &node.engine,
        Arc::new(StoredFiles { storage: node.storage.clone(), inputs: node.inputs.clone() }),
        MemoryPolicy::Overcommit,
        startup.metrics.execution.clone(),
        move |end| outbox.tell(end.into()),
    )?;
    Ok(ExecutionActor { executor, jobs: node.actors.jobs.clone(), audit: node.audit.clone() })
}

pub(super) fn evidence(node: &NodeContext, startup: &Startup) -> EvidenceActor {
    let processed = startup.processed(actor_id::EVIDENCE);
    let pairs = startup.recovered.open_evidence.iter();
    EvidenceActor {
        workflow: EvidenceWorkflow::new(node.keys.validator(&startup.snapshot.state), processed),
        effects: EvidenceEffects {
            submitter: node.submitter(),
            network: node.network.clone(),
            own: node.actors.evidence.clone(),
            audit: node.audit.clone(),
            supervisor: node.supervisor.clone(),
            height: startup.snapshot.height,
            stored: BTreeSet::new(),
        },
        snapshot: startup.snapshot.clone(),
        recovered_pairs: pairs.map(|(_, bytes)| bytes.clone()).collect(),
        backlog: startup.backlog(&node.feed, actor_id::EVIDENCE, Domain::Evidence),
    }
}
