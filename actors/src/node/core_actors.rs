//! Creates the consensus, mempool and blob fetch actors, as a step of [`super::start`].

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use palisade_consensus::{AdmissionWindow, BootState, Effect, Halt, Machine, Timing};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;
use tokio::sync::watch;

use super::build::NodeParts;
use super::parts::{NodeContext, Startup};
use super::short_downtime::was_down_briefly;
use crate::agreement::actor::{ConsensusActor, ConsensusParts};
use crate::agreement::block_executor::BlockExecutor;
use crate::agreement::boot;
use crate::agreement::journal::JournalClient;
use crate::agreement::publish::CommitPublisher;
use crate::agreement::refetch::{MissingBlocks, Refetch};
use crate::agreement::snapshot_schedule::SnapshotSchedule;
use crate::blob_fetch::actor::BlobFetchActor;
use crate::blob_fetch::effects::BlobFetchEffects;
use crate::blob_fetch::exchange::InputExchange;
use crate::mempool::actor::MempoolActor;
use crate::network::admission::ChainViews;
use crate::snapshot::ChainSnapshot;
use crate::supervisor::{Fatal, HaltReason};

/// The consensus machine with its first effects, and other data for the consensus actor.
pub(super) struct ConsensusStart {
    pub(super) machine: Machine,
    pub(super) effects: Vec<Effect>,
    pub(super) window_sender: watch::Sender<Arc<AdmissionWindow>>,
    pub(super) snapshot_sender: watch::Sender<Arc<ChainSnapshot>>,
    pub(super) missing: MissingBlocks,
    pub(super) snapshot_interval: u64,
}

/// Boots the consensus machine from the restored state and the write-ahead log. `restore_time` is how long
/// restoring the state took.
pub(super) fn boot(
    parts: &mut NodeParts,
    key: Option<PublicKey>,
    snapshot: &Arc<ChainSnapshot>,
    missing: MissingBlocks,
    restore_time: Duration,
) -> Result<(ConsensusStart, ChainViews), Fatal> {
    let boot = BootState {
        chain: parts.genesis.chain_id,
        committed: snapshot.height,
        rosters: boot::rosters(&snapshot.state),
        timing: Timing::from(&parts.genesis.params),
        key,
        last_signed: parts.recovered.last_signed,
        log: boot::wal_records(&mut parts.recovered),
        // Epochs distinguish stale timers. No timer outlives a restart, so they can start at zero.
        epoch: 0,
        // A random seed for the order of equally ranked peers.
        peer_order: RandomState::new().hash_one(()),
    };
    // The doppelganger check delays signing to detect another host that uses the same key. A local
    // chain has it only on request, and not at its first start, which it would delay by a minute.
    let has_signed = boot.last_signed.is_some_and(|last| last.point.height > Height::ZERO);
    let is_wanted = !parts.genesis.is_local() || (parts.doppelganger_check && has_signed);
    let skips_check = !is_wanted || was_down_briefly(parts.recovered.sole_signer_ago, restore_time);
    let booted = if skips_check || boot.key.is_none() {
        Machine::boot(boot)
    } else {
        tracing::info!("doppelganger_check_started");
        Machine::boot_after_doppelganger_check(boot)
    };
    let fatal = |halt: Halt| {
        let reason = HaltReason::from_exit_code(halt.exit_code());
        Fatal::new(reason, halt.to_string())
    };
    let (machine, effects) = booted.map_err(fatal)?;
    // The write-ahead log lacks the last signed message, or blocks below it are missing.
    if let Some(through) = machine.silent_through() {
        tracing::warn!(tip = %snapshot.height, %through, "sign_state_above_tip");
    }
    let (window_sender, window) = watch::channel(Arc::new(machine.window()));
    let (snapshot_sender, snapshots) = watch::channel(snapshot.clone());
    let start = ConsensusStart {
        machine,
        effects,
        window_sender,
        snapshot_sender,
        missing,
        snapshot_interval: parts.snapshot_interval,
    };
    Ok((start, ChainViews { window, snapshots, muted: watch::Sender::default() }))
}

pub(super) fn blob_fetch(node: &NodeContext, startup: &Startup) -> BlobFetchActor {
    let inputs = node.inputs.clone();
    let routes = node.routes.clone();
    let verified = startup.verified.clone();
    let exchange =
        InputExchange::new(inputs.clone(), routes.clone(), node.network.clone(), verified);
    let effects = BlobFetchEffects {
        routes,
        audit: node.audit.clone(),
        network: node.network.clone(),
        storage: node.storage.clone(),
        manifests: node.manifests.clone(),
        own: node.actors.blob_fetch.clone(),
        jobs: node.actors.jobs.clone(),
        timers: startup.timers.clone(),
        metrics: startup.metrics.registry.clone(),
        uplink_bytes_per_second: startup.uplink_bytes_per_second,
        deferred: Vec::new(),
        ticking: false,
        peer_order: RandomState::new(),
    };
    BlobFetchActor::new(effects, exchange, inputs, node.snapshots.clone(), node.keys.clone())
}

pub(super) fn mempool(node: &NodeContext, startup: &Startup) -> MempoolActor {
    MempoolActor::new(
        startup.snapshot.clone(),
        startup.verified.clone(),
        startup.muted.clone(),
        node.actors.consensus.clone(),
        node.network.clone(),
        startup.metrics.mempool.clone(),
    )
}

pub(super) fn consensus(
    node: &NodeContext,
    startup: &Startup,
    start: ConsensusStart,
) -> ConsensusActor {
    let actors = &node.actors;
    let parts = ConsensusParts {
        chain: node.chain,
        keys: node.keys.clone(),
        journal: JournalClient { storage: node.storage.clone(), own: actors.consensus.clone() },
        mempool: actors.mempool.clone(),
        network: node.network.clone(),
        publisher: CommitPublisher {
            snapshots: start.snapshot_sender,
            feed: node.feed.clone(),
            staking: actors.staking.clone(),
            escrow: actors.escrow.clone(),
            jobs: actors.jobs.clone(),
            blob_fetch: actors.blob_fetch.clone(),
            evidence: actors.evidence.clone(),
        },
        window: start.window_sender,
        seen_votes: node.seen_votes.clone(),
        refetch: Refetch::new(start.missing, node.storage.clone(), node.network.clone()),
        snapshot_schedule: SnapshotSchedule {
            storage: node.storage.clone(),
            interval: start.snapshot_interval,
        },
        timers: startup.timers.clone(),
        byzantine: node.byzantine.clone(),
        metrics: startup.metrics.consensus.clone(),
        supervisor: node.supervisor.clone(),
    };
    let executor = BlockExecutor::new(startup.snapshot.state.clone(), startup.verified.clone());
    ConsensusActor::new(parts, start.machine, executor, start.effects)
}
