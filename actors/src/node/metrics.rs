//! Registration of the actors' metrics.

use palisade_executor::ExecutorMetrics;
use palisade_metrics::{Error, IntGauge, Registry};

use crate::agreement::metrics::ConsensusMetrics;
use crate::anchors::Anchoring;
use crate::audit::AuditTrail;
use crate::blob_fetch::registry::RegistryMetrics;
use crate::escrow::EscrowMetrics;
use crate::jobs::metrics::JobsMetrics;
use crate::mailbox::MailboxMetrics;
use crate::mempool::actor::MempoolMetrics;
use crate::network::tile_fetch::HistoryMetrics;
use crate::observer::StorageObserver;
use crate::staking::effects::StakingMetrics;
use crate::supervisor::Supervisor;

pub(super) struct Metrics {
    pub(super) consensus: ConsensusMetrics,
    pub(super) mempool: MempoolMetrics,
    pub(super) staking: StakingMetrics,
    pub(super) escrow: EscrowMetrics,
    pub(super) jobs: JobsMetrics,
    pub(super) execution: ExecutorMetrics,
    pub(super) registry: RegistryMetrics,
    pub(super) audit_gaps: IntGauge,
    pub(super) history: HistoryMetrics,
    pub(super) net: palisade_net::Metrics,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, Error> {
        Ok(Self {
            consensus: ConsensusMetrics::new(registry)?,
            mempool: MempoolMetrics::new(registry)?,
            staking: StakingMetrics::new(registry)?,
            escrow: EscrowMetrics::new(registry)?,
            jobs: JobsMetrics::new(registry)?,
            execution: ExecutorMetrics::new(registry)?,
            registry: RegistryMetrics::new(registry)?,
            audit_gaps: Anchoring::register_gauge(registry)?,
            history: HistoryMetrics::new(registry)?,
            net: palisade_net::Metrics::new(registry)?,
        })
    }
}

/// Registers the metrics of the actors, the network and storage without starting a node, so that
/// they can be listed.
///
/// # Errors
/// If a metric of the same name is registered already.
pub fn register_metrics(registry: &Registry) -> Result<(), Error> {
    Metrics::new(registry)?;
    MailboxMetrics::new(registry)?;
    AuditTrail::register_metrics(registry)?;
    StorageObserver::new(Supervisor::new(), registry)?;
    Ok(())
}
