//! Fetches a snapshot of the state from peers, for a node that lacks the blocks from genesis on.
//!
//! This is the counterpart of CometBFT's state sync. `rebuild` calls it before the actors start, so
//! it runs a temporary network instance, which serves no blocks. The pure `snapshot_fetch` module
//! chooses the requests and checks the responses; this module does the I/O.

mod snapshot_fetch;

use std::sync::Arc;
use std::time::Duration;

use net::{
    BlobRequest, ChunkEvent, ConsensusEvent, EventQueues, FetchFailure, NetHandle, NodeInterface,
    Offence, PeerId, PeerStore, SnapshotEvent,
};
use palisade_metrics::Registry;
use protocol::genesis::Genesis;
use protocol::light_client::{Checkpoint, TrustedSet};
use protocol::snapshot::SnapshotManifest;
use protocol::units::{ByteLen, Height, TimeMs};
use storage::handle::StorageHandle;
use storage::snapshots::{SnapshotStoreError, SnapshotWriter};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::storage_error;
use crate::agreement::snapshot_schedule::SNAPSHOT_INTERVAL;
use crate::clock::wall;
use crate::supervisor::{Fatal, HaltReason};
use snapshot_fetch::{Received, Request, SnapshotFetch};

/// After this time, peers that had nothing to offer are asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for the shutdown of this network, which usually takes less than a second.
const SHUTDOWN_MAX: Duration = Duration::from_secs(5);

/// Settings for joining the chain by a snapshot.
pub(crate) struct JoinSettings<'a> {
    /// The block that the operator trusts. The state must be of its height or a later one.
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) net: &'a net::Config,
    pub(crate) peer_store: &'a Arc<dyn PeerStore>,
}

impl JoinSettings<'_> {
    /// The lowest height that the state may have.
    pub(super) fn height_min(&self) -> Height {
        self.checkpoint.map_or(Height::ZERO, |checkpoint| checkpoint.height)
    }

    /// Fails if the block log has a different block at the height of the checkpoint.
    pub(super) fn check_block_log(&self, storage: &StorageHandle) -> Result<(), Fatal> {
        let Some(Checkpoint { height, block }) = self.checkpoint else {
            return Ok(());
        };
        match storage.blocks().id(height) {
            Some(stored_id) if stored_id != block => Err(Fatal::new(
                HaltReason::Configuration,
                format!("node.checkpoint: block {height} of this node is {stored_id}, not {block}"),
            )),
            _ => Ok(()),
        }
    }

    /// The block from which the verification of headers starts: the configured checkpoint or a
    /// block of the block log, whichever is higher.
    fn trusted_block(&self, storage: &StorageHandle) -> Result<Checkpoint, Fatal> {
        let blocks = storage.blocks();
        let stored = blocks.tip().and_then(|tip| {
            // A snapshot cannot be verified from a later block, and the peers' snapshots may be
            // below the tip, so prefer an older block. If it was pruned, use the first kept block.
            // If that is missing too, as after an interrupted join, use the tip.
            let old = tip.height.minus(2 * SNAPSHOT_INTERVAL);
            let mut heights = [old, blocks.first(), tip.height].into_iter();
            heights.find_map(|height| {
                let block = blocks.id(height)?;
                Some(Checkpoint { height, block })
            })
        });
        let latest =
            stored.into_iter().chain(self.checkpoint).max_by_key(|checkpoint| checkpoint.height);
        latest.ok_or_else(|| {
            let text = "node.checkpoint: set it to a recent block; this node has no state and lacks the first blocks";
            Fatal::new(HaltReason::Configuration, text)
        })
    }
}

/// A join in progress. Its methods block on the asynchronous download.
pub(super) struct Joining {
    runtime: Runtime,
    downloader: Downloader,
}

/// Connects [`SnapshotFetch`] to the network and to storage.
struct Downloader {
    net: NetHandle,
    queues: EventQueues,
    fetch: SnapshotFetch,
    /// Free bytes that the disk needs for the last snapshot that did not fit. Only used for the log.
    space_needed: Option<ByteLen>,
}

/// Time of the oldest header that is trusted: the signers of earlier ones may have withdrawn their stake.
/// Local chains have no such limit, because their headers may be far behind the clock, and their keys are
/// public anyway.
fn trusted_since(genesis: &Genesis) -> TimeMs {
    if genesis.is_local() {
        return TimeMs::ZERO;
    }
    wall().saturating_sub(genesis.params.unbonding_ms)
}

fn join_error(detail: impl std::fmt::Display) -> Fatal {
    Fatal::new(HaltReason::Stuck, detail.to_string())
}

impl Joining {
    /// Starts a network that connects to the known peers.
    pub(super) fn start(
        settings: &JoinSettings<'_>,
        storage: &StorageHandle,
        genesis: &Genesis,
    ) -> Result<Self, Fatal> {
        let checkpoint = settings.trusted_block(storage)?;
        tracing::info!(%checkpoint, "join_started");
        let mut config = settings.net.clone();
        config.listen.clear();
        config.announce = None;
        let interface = NodeInterface::without_chain(settings.peer_store.clone());
        let metrics = net::Metrics::new(&Registry::new()).map_err(join_error)?;
        let (net, queues) = net::start(config, interface, metrics).map_err(join_error)?;
        let sentries = settings.net.sentries.iter().copied().collect();
        let (genesis_set, since) = (TrustedSet::of_genesis(genesis), trusted_since(genesis));
        let runtime = Builder::new_current_thread().enable_time().build();
        Ok(Self {
            runtime: runtime.map_err(join_error)?,
            downloader: Downloader {
                net,
                queues,
                fetch: SnapshotFetch::new(genesis_set, checkpoint, since, sentries),
                space_needed: None,
            },
        })
    }

    /// Fetches and stores the chunks of a snapshot whose state root is certified. Waits until a peer has one. The
    /// caller checks that the chunks have this root.
    pub(super) fn fetch_snapshot<'a>(
        &mut self,
        storage: &'a StorageHandle,
    ) -> Result<(SnapshotManifest, SnapshotWriter<'a>), Fatal> {
        self.runtime.block_on(self.downloader.fetch_snapshot(storage))
    }

    /// Stores the headers that lead from genesis to the snapshot, so that this node can create job
    /// receipts that clients verify against genesis.
    pub(super) fn store_path_from_genesis(&self, storage: &StorageHandle) -> Result<(), Fatal> {
        match self.downloader.fetch.path_from_genesis() {
            [] => Ok(()),
            path => storage.set_changes().replace(path).map_err(storage_error),
        }
    }

    /// Drops a snapshot whose chunks do not match the certified state root, and reports its peer.
    pub(super) fn reject_snapshot(&mut self, detail: &str) {
        if let Some(peer) = self.downloader.fetch.reject_snapshot() {
            self.downloader.report(peer, detail);
        }
    }

    /// Ends the network, so that the node can start its own with the same identity.
    pub(super) fn stop(self) {
        let net = self.downloader.net;
        let mut ended = net.ended();
        net.shutdown();
        self.runtime.block_on(async {
            if timeout(SHUTDOWN_MAX, ended.wait_for(|ended| *ended)).await.is_err() {
                tracing::warn!("join_network_still_runs");
            }
        });
    }
}

/// Creates a timer whose ticks are at least `period` apart. Writing a chunk delays ticks; if the missed ones fired
/// afterwards, that time would count as silence of the peers.
fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

impl Downloader {
    async fn fetch_snapshot<'a>(
        &mut self,
        storage: &'a StorageHandle,
    ) -> Result<(SnapshotManifest, SnapshotWriter<'a>), Fatal> {
        let (mut retries, mut logs) = (ticks(RETRY_INTERVAL), ticks(LOG_INTERVAL));
        let mut ended = self.net.ended();
        let mut writer = None;
        loop {
            self.send_requests();
            tokio::select! {
                Some(event) = self.queues.consensus.recv() => self.on_peer_event(&event),
                Some(event) = self.queues.snapshot.recv() => {
                    if let Some(snapshot) = self.on_offer(&event) {
                        tracing::info!(%snapshot, peer = %event.peer, "snapshot_found");
                        writer = self.resume(storage)?;
                    }
                }
                Some(event) = self.queues.bulk.recv() => {
                    if let (Some(chunk), Some(writer)) = (self.on_chunk(event), &writer) {
                        writer.add_chunk(&chunk).map_err(storage_error)?;
                    }
                }
                _ = retries.tick() => self.fetch.tick(),
                _ = logs.tick() => self.log_progress(),
                _ = ended.wait_for(|ended| *ended) => {
                    return Err(join_error("the network has ended"));
                }
            }
            if let Some(Checkpoint { height, .. }) = self.fetch.outdated_checkpoint() {
                let text = format!(
                    "node.checkpoint: set it to a newer block; block {height} is older than the unbonding time"
                );
                return Err(Fatal::new(HaltReason::Configuration, text));
            }
            if self.fetch.chunks_left() == Some(0)
                && let (Some(manifest), Some(writer)) = (self.fetch.manifest(), writer.take())
            {
                return Ok((manifest.clone(), writer));
            }
        }
    }

    /// Starts to store the snapshot that was found, or continues an interrupted attempt. `None` if
    /// the disk is too full for it. That is not fatal, because the list of chunks is not verified
    /// yet: a peer may have inflated it, and another may offer a snapshot that fits.
    fn resume<'a>(
        &mut self,
        storage: &'a StorageHandle,
    ) -> Result<Option<SnapshotWriter<'a>>, Fatal> {
        let Some(manifest) = self.fetch.manifest() else {
            return Ok(None);
        };
        match storage.snapshots().resume(manifest) {
            Ok((writer, stored)) => {
                self.fetch.skip_chunks(&stored);
                Ok(Some(writer))
            }
            // With less than the reserve, the disk is too full for any snapshot.
            Err(SnapshotStoreError::DiskFull { free, needed })
                if free >= storage.snapshots().reserve() =>
            {
                self.space_needed = Some(needed);
                self.fetch.postpone_snapshot();
                Ok(None)
            }
            Err(error) => Err(storage_error(error)),
        }
    }

    fn send_requests(&mut self) {
        for request in self.fetch.next_requests() {
            match request {
                Request::Offer { peer, from } => {
                    if self.net.fetch_snapshot_offer(peer, from).is_err() {
                        self.fetch.offer_received(peer, None);
                    }
                }
                Request::Chunk { peer, hash } => {
                    let request = BlobRequest { key: hash, offset: 0 };
                    if self.net.fetch_chunk(peer, request).is_err() {
                        let failure = Err(FetchFailure::NoAnswer);
                        self.fetch.chunk_received(peer, hash, failure);
                    }
                }
            }
        }
    }

    fn on_peer_event(&mut self, event: &ConsensusEvent) {
        match event {
            ConsensusEvent::PeerUp { peer, .. } => self.fetch.add_peer(*peer),
            ConsensusEvent::PeerDown { peer } => self.fetch.remove_peer(peer),
            _ => {}
        }
    }

    /// Returns the height of a new snapshot to fetch.
    fn on_offer(&mut self, event: &SnapshotEvent) -> Option<Height> {
        let received = self.fetch.offer_received(event.peer, event.offer.as_deref());
        self.accept_or_report(event.peer, received)
    }

    /// Returns a chunk to store.
    fn on_chunk(&mut self, event: ChunkEvent) -> Option<Vec<u8>> {
        let ChunkEvent { peer, request, outcome } = event;
        let received = self.fetch.chunk_received(peer, request.key, outcome);
        self.accept_or_report(peer, received)
    }

    /// Returns the contents of a valid response, and reports the sender of an invalid one.
    fn accept_or_report<T>(&self, peer: PeerId, received: Received<T>) -> Option<T> {
        match received {
            Received::Valid(response) => Some(response),
            Received::Ignored => None,
            Received::Invalid(detail) => {
                self.report(peer, &detail);
                None
            }
        }
    }

    fn report(&self, peer: PeerId, detail: &str) {
        tracing::warn!(%peer, detail, "false_snapshot");
        if let Err(error) = self.net.report_offence(peer, Offence::InvalidChunk) {
            tracing::debug!(%error, "offence_not_reported");
        }
    }

    fn log_progress(&mut self) {
        let peers = self.fetch.peer_count();
        match (self.fetch.chunks_left(), self.space_needed.take()) {
            (Some(chunks), _) => tracing::info!(peers, chunks, "snapshot_loading"),
            (None, Some(needed)) => tracing::warn!(peers, %needed, "snapshot_too_large"),
            (None, None) => tracing::info!(peers, "snapshot_awaited"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the time that this node spends writing chunks does not count as silence of its peers.
    #[test]
    fn missed_ticks_do_not_fire_in_a_burst() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let behavior = ticks(RETRY_INTERVAL).missed_tick_behavior();
            assert_eq!(behavior, MissedTickBehavior::Delay);
        });
    }
}
