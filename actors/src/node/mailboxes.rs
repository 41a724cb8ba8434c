//! The mailboxes of all actors, and their capacities.
//!
//! The node stops if a vital message does not fit into its mailbox (see `MessageClass`). Messages
//! of peers use none of this capacity: they wait in the queues of the network.

use palisade_metrics::Registry;

use crate::agreement::actor::ConsensusActor;
use crate::blob_fetch::actor::BlobFetchActor;
use crate::catalogue::{
    BlobFetchMessage, ConsensusMessage, EscrowMessage, EvidenceMessage, ExecutionMessage,
    JobsMessage, MempoolMessage, StakingMessage,
};
use crate::escrow::EscrowActor;
use crate::evidence::actor::EvidenceActor;
use crate::execution::actor::ExecutionActor;
use crate::jobs::actor::JobsActor;
use crate::mailbox::{Mailbox, MailboxCapacity, MailboxFactory, MailboxMetrics, Outbox};
use crate::mempool::actor::MempoolActor;
use crate::staking::actor::StakingActor;
use crate::supervisor::Supervisor;

const CONSENSUS: MailboxCapacity = MailboxCapacity { vital_messages: 4_096, other_messages: 1_024 };
const MEMPOOL: MailboxCapacity = MailboxCapacity { vital_messages: 256, other_messages: 4_096 };
const BLOB_FETCH: MailboxCapacity =
    MailboxCapacity { vital_messages: 16_384, other_messages: 16_384 };
/// Capacity for each of the jobs and execution actors: a few messages for each open seat.
const SEATS: MailboxCapacity = MailboxCapacity { vital_messages: 65_536, other_messages: 256 };
/// Capacity for each of the staking, escrow and evidence actors.
const DOMAIN: MailboxCapacity = MailboxCapacity { vital_messages: 4_096, other_messages: 256 };

/// Metrics label of the blob fetch actor. It differs from the actor's name because labels are a
/// stable interface.
const BLOB_FETCH_LABEL: &str = "network";

/// An outbox to every actor.
#[derive(Clone, Debug)]
pub(super) struct ActorHandles {
    pub(super) consensus: Outbox<ConsensusMessage>,
    pub(super) mempool: Outbox<MempoolMessage>,
    pub(super) blob_fetch: Outbox<BlobFetchMessage>,
    pub(super) staking: Outbox<StakingMessage>,
    pub(super) escrow: Outbox<EscrowMessage>,
    pub(super) jobs: Outbox<JobsMessage>,
    pub(super) execution: Outbox<ExecutionMessage>,
    pub(super) evidence: Outbox<EvidenceMessage>,
}

impl ActorHandles {
    /// Resolves when every actor has handled the messages that were in its mailbox.
    ///
    /// # Errors
    /// The metrics label of the first actor that has ended.
    pub(super) async fn flush(&self) -> Result<(), &'static str> {
        self.consensus.flush().await.map_err(|_| "consensus")?;
        self.mempool.flush().await.map_err(|_| "mempool")?;
        self.blob_fetch.flush().await.map_err(|_| BLOB_FETCH_LABEL)?;
        self.staking.flush().await.map_err(|_| "staking")?;
        self.escrow.flush().await.map_err(|_| "escrow")?;
        self.jobs.flush().await.map_err(|_| "jobs")?;
        self.execution.flush().await.map_err(|_| "execution")?;
        self.evidence.flush().await.map_err(|_| "evidence")
    }
}

pub(super) struct Mailboxes {
    pub(super) consensus: Mailbox<ConsensusActor>,
    pub(super) mempool: Mailbox<MempoolActor>,
    pub(super) blob_fetch: Mailbox<BlobFetchActor>,
    pub(super) staking: Mailbox<StakingActor>,
    pub(super) escrow: Mailbox<EscrowActor>,
    pub(super) jobs: Mailbox<JobsActor>,
    pub(super) execution: Mailbox<ExecutionActor>,
    pub(super) evidence: Mailbox<EvidenceActor>,
}

/// Creates a mailbox for every actor, and an outbox to each.
///
/// # Errors
/// If the mailboxes' metrics are registered already.
pub(super) fn create(
    registry: &Registry,
    supervisor: &Supervisor,
) -> Result<(ActorHandles, Mailboxes), palisade_metrics::Error> {
    let factory = MailboxFactory::new(MailboxMetrics::new(registry)?, supervisor.clone());
    let (consensus, consensus_mailbox) = factory.mailbox("consensus", CONSENSUS);
    let (mempool, mempool_mailbox) = factory.mailbox("mempool", MEMPOOL);
    let (blob_fetch, blob_fetch_mailbox) = factory.mailbox(BLOB_FETCH_LABEL, BLOB_FETCH);
    let (staking, staking_mailbox) = factory.mailbox("staking", DOMAIN);
    let (escrow, escrow_mailbox) = factory.mailbox("escrow", DOMAIN);
    let (jobs, jobs_mailbox) = factory.mailbox("jobs", SEATS);
    let (execution, execution_mailbox) = factory.mailbox("execution", SEATS);
    let (evidence, evidence_mailbox) = factory.mailbox("evidence", DOMAIN);
    let handles =
        ActorHandles { consensus, mempool, blob_fetch, staking, escrow, jobs, execution, evidence };
    let mailboxes = Mailboxes {
        consensus: consensus_mailbox,
        mempool: mempool_mailbox,
        blob_fetch: blob_fetch_mailbox,
        staking: staking_mailbox,
        escrow: escrow_mailbox,
        jobs: jobs_mailbox,
        execution: execution_mailbox,
        evidence: evidence_mailbox,
    };
    Ok((handles, mailboxes))
}
