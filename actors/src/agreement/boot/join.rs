//! Fetches a snapshot of the state from peers, for a node that lacks the blocks from genesis on.
//!
//! This is the counterpart of CometBFT's state sync. `rebuild` calls it before the actors start, so
//! it runs a temporary network instance, which serves no blocks. The pure `snapshot_fetch` module
//! chooses the requests and checks the responses; this module does the I/O.

mod block_fallback;
mod offer;
mod root_check;
mod snapshot_fetch;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use palisade_clock::wall;
use palisade_metrics::Registry;
use palisade_net::{
    BlobRequest, ChunkEvent, ConsensusEvent, EventQueues, FetchFailure, Multiaddr, NetHandle,
    NodeInterface, Offence, PassIssuers, PeerId, PeerStore, Role, SnapshotEvent, ValidatorIdentity,
};
use palisade_protocol::block::Header;
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::genesis::{Genesis, GenesisValidator};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::snapshot::{SnapshotManifest, SnapshotRequest, SnapshotResponse};
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::handle::StorageHandle;
use palisade_storage::snapshots::{SnapshotDownload, SnapshotStoreError};
use tokio::runtime::Builder;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::storage_error;
use crate::network::passes::PassSigner;
use crate::supervisor::{Fatal, HaltReason};
use block_fallback::BlockFallback;
use offer::JoinTrust;
use root_check::RootCheck;
use snapshot_fetch::{ChunkDownload, ResponseVerdict, SnapshotAction, SnapshotFetch, TICK};

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Time limit for the shutdown of this network, which usually takes less than a second.
const SHUTDOWN_MAX: Duration = Duration::from_secs(5);
const HOW_TO_SET: &str = "get the newest checkpoint from somebody you trust, and run: palisade node restore --from-peers --checkpoint SIZE:ROOT";

/// Settings for joining the chain by a snapshot.
pub(crate) struct JoinSettings<'a> {
    /// The checkpoint that the operator trusts.
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) genesis: &'a Genesis,
    pub(crate) net: &'a palisade_net::NetConfig,
    /// `None` on an open chain.
    pub(crate) pass_signer: Option<&'a PassSigner>,
    pub(crate) peer_store: &'a Arc<dyn PeerStore>,
}

impl JoinSettings<'_> {
    /// The height that the stored data must reach, or else a snapshot is fetched.
    pub(super) fn height_min(&self) -> Height {
        let size = self.checkpoint.map_or(0, |checkpoint| checkpoint.size);
        Height(size.saturating_sub(self.genesis.history.size()))
    }

    /// The configured checkpoint, or that of the last stored header if it is newer.
    fn trusted_checkpoint(&self, storage: &StorageHandle) -> Result<Checkpoint, Fatal> {
        let stored = storage.blocks().tip().and_then(|tip| {
            let stored = storage.blocks().header(tip.height).ok()??;
            Some(decode_canonical::<Header>(&stored.header).ok()?.history)
        });
        let newest = stored.into_iter().chain(self.checkpoint).max_by_key(|it| it.size);
        newest.filter(|newest| newest.size > self.genesis.history.size()).ok_or_else(|| {
            let text = format!(
                "node.checkpoint: this node has no state and lacks the first blocks; {HOW_TO_SET}"
            );
            Fatal::new(HaltReason::Configuration, text)
        })
    }
}

/// Fetches a snapshot from peers, and stores it once its root was verified. Waits until a peer has one.
/// Returns `None` if none has, and this node can get the blocks since the genesis instead.
pub(super) fn fetch_snapshot(
    genesis: &Genesis,
    storage: &StorageHandle,
    settings: &JoinSettings<'_>,
) -> Result<Option<SnapshotManifest>, Fatal> {
    let runtime = Builder::new_current_thread().enable_time().build().map_err(join_error)?;
    let mut downloader = SnapshotDownloader::start(genesis, storage, settings)?;
    let download = runtime.block_on(downloader.run());
    runtime.block_on(downloader.stop_network());
    let Some(ChunkDownload { manifest, .. }) = download? else {
        tracing::info!("joining_by_blocks");
        return Ok(None);
    };
    // Record that the block log starts at this height before the snapshot is marked complete,
    // so that a node that is interrupted here does not request earlier blocks.
    storage.blocks().keep_from(manifest.height).map_err(storage_error)?;
    downloader.files.finish(manifest.clone()).map_err(storage_error)?;
    Ok(Some(manifest))
}

/// Connects [`SnapshotFetch`] to the network and to storage.
struct SnapshotDownloader {
    net: NetHandle,
    queues: EventQueues,
    files: SnapshotDownload,
    fetch: SnapshotFetch,
    fallback: BlockFallback,
    /// Whether this node's block log can begin with the first block.
    can_use_blocks: bool,
    /// The nodes that genesis names. Unlike a peer's proof, they outlast a rotation of the session key.
    founders: HashMap<PeerId, ValidatorId>,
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

/// Creates a timer whose ticks are at least `period` apart. Writing a chunk delays ticks; if the missed ones fired
/// afterwards, that time would count as silence of the peers.
fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Where the temporary network listens. Only a sentry on a members' chain has to: peers refuse it until
/// it shows the passes of its validator, which does not listen and must dial it.
fn listen_addresses(
    net: &palisade_net::NetConfig,
    pass_signer: Option<&PassSigner>,
) -> Vec<Multiaddr> {
    let awaits_passes = pass_signer.is_some() && !net.private_peers.is_empty();
    if awaits_passes { net.listen.clone() } else { Vec::new() }
}

impl SnapshotDownloader {
    /// Starts a network that connects to the known peers.
    fn start(
        genesis: &Genesis,
        storage: &StorageHandle,
        settings: &JoinSettings<'_>,
    ) -> Result<Self, Fatal> {
        let checkpoint = settings.trusted_checkpoint(storage)?;
        tracing::info!(%checkpoint, "join_started");
        let (files, stored) =
            SnapshotDownload::resume(storage.snapshots()).map_err(storage_error)?;
        let mut config = palisade_net::NetConfig {
            role: Role::Client,
            listen: listen_addresses(settings.net, settings.pass_signer),
            // No block arrives before the end. `SnapshotFetch` decides which peers are of use.
            stall_limit: None,
            ..settings.net.clone()
        };
        let mut pass_signer = settings.pass_signer.cloned();
        if let Some(signer) = &mut pass_signer {
            config.passes = signer.sign(wall());
            // Without a state, this node does not know the members.
            config.pass_issuers = Some(PassIssuers::default());
        }
        let interface = NodeInterface::without_chain(settings.peer_store.clone());
        let metrics = palisade_net::Metrics::new(&Registry::new()).map_err(join_error)?;
        let (net, queues) = palisade_net::start(config, interface, metrics).map_err(join_error)?;
        if let Some(signer) = pass_signer {
            signer.start_renewal(&net);
        }
        // Headers name no peers, so these are the only validators that this node can look for.
        let identity = |validator: &GenesisValidator| ValidatorIdentity {
            validator: validator.id(&genesis.chain_id),
            session_key: validator.session_pk,
            consensus_key: validator.consensus_pk,
            peer: validator.peer_id.parse().ok(),
        };
        let validators: Vec<_> = genesis.validators.iter().map(identity).collect();
        let founders =
            validators.iter().filter_map(|row| Some((row.peer?, row.validator))).collect();
        net.set_validators(validators).map_err(join_error)?;
        let own_snapshot = storage.snapshots().manifests().first().map(|newest| newest.height);
        let trust = JoinTrust {
            genesis: genesis.clone(),
            checkpoint,
            since: trusted_since(genesis),
            snapshot_min: own_snapshot.unwrap_or_default(),
        };
        let sentries = settings.net.sentries.iter().copied().collect();
        let fallback = BlockFallback::new(trust.height());
        let can_use_blocks = storage.blocks().first() <= Height(1);
        let fetch = SnapshotFetch::new(trust, sentries, stored);
        Ok(Self { net, queues, files, fetch, fallback, can_use_blocks, founders })
    }

    /// Ends the network, so that the node can start its own with the same identity and ports.
    async fn stop_network(&self) {
        let mut ended = self.net.ended();
        self.net.shutdown();
        if timeout(SHUTDOWN_MAX, ended.wait_for(|ended| *ended)).await.is_err() {
            tracing::warn!("join_network_still_runs");
        }
    }

    /// Runs until the stored chunks of a download have its certified state root, or until it is clear
    /// that there are only blocks.
    async fn run(&mut self) -> Result<Option<ChunkDownload>, Fatal> {
        let mut fetch_ticks = ticks(TICK);
        let mut logs = ticks(LOG_INTERVAL);
        let mut ended = self.net.ended();
        let mut check: Option<RootCheck> = None;
        loop {
            if self.can_use_blocks && self.fallback.is_due() && !self.fetch.has_had_offer() {
                return Ok(None);
            }
            self.perform_actions()?;
            // One check runs at a time, because each can take 64 MiB.
            let due = self.fetch.download_to_check();
            if due.map(|(id, _)| id) != check.as_ref().map(|check| check.download) {
                check = due.map(|(id, download)| {
                    RootCheck::start(id, self.files.clone(), download.manifest.clone())
                });
            }
            let checked = async {
                let check = check.as_mut()?;
                Some((check.download, check.outcome().await))
            };
            tokio::select! {
                Some(event) = self.queues.consensus.recv() => self.on_peer_event(&event),
                Some(event) = self.queues.snapshot.recv() => self.on_offer(&event)?,
                Some(event) = self.queues.bulk.recv() => self.on_chunk(event)?,
                Some((id, outcome)) = checked => {
                    if let Err(detail) = outcome? {
                        self.fetch.reject(id).into_iter().for_each(|peer| self.report(peer, &detail));
                    } else if let Some(download) = self.fetch.accept(id) {
                        return Ok(Some(download));
                    }
                }
                _ = fetch_ticks.tick() => self.fetch.tick(),
                _ = logs.tick() => self.log_progress(),
                _ = ended.wait_for(|ended| *ended) => {
                    return Err(join_error("the network has ended"));
                }
            }
        }
    }

    fn perform_actions(&mut self) -> Result<(), Fatal> {
        for action in self.fetch.take_actions() {
            match action {
                SnapshotAction::RequestOffer { peer, from } => {
                    self.request(peer, from, &SnapshotRequest::Offer(from))?;
                }
                SnapshotAction::RequestLightBlock { peer, height } => {
                    self.request(peer, height, &SnapshotRequest::LightBlock(height))?;
                }
                SnapshotAction::RequestChunk { peer, hash } => {
                    let request = BlobRequest { key: hash, offset: 0 };
                    if self.net.fetch_chunk(peer, request).is_err() {
                        let outcome = Err(FetchFailure::NoAnswer);
                        self.on_chunk(ChunkEvent { peer, request, outcome })?;
                    }
                }
                SnapshotAction::Replace(peer) => {
                    if let Err(error) = self.net.replace(peer) {
                        tracing::debug!(%error, "peer_not_replaced");
                    }
                }
                SnapshotAction::RemoveChunk(hash) => {
                    self.files.remove_chunk(&hash).map_err(storage_error)?
                }
            }
        }
        Ok(())
    }

    /// The height identifies a request, because light blocks are needed only above the checkpoint.
    fn request(
        &mut self,
        peer: PeerId,
        Height(id): Height,
        request: &SnapshotRequest,
    ) -> Result<(), Fatal> {
        self.net
            .request_snapshot(peer, id, request)
            .or_else(|_| self.on_offer(&SnapshotEvent { peer, id, response: None }))
    }

    fn on_peer_event(&mut self, event: &ConsensusEvent) {
        match event {
            ConsensusEvent::PeerUp { peer, validator, tip, .. } => {
                self.fallback.tip_received(*peer, tip);
                self.fetch.add_peer(*peer, validator.or_else(|| self.founders.get(peer).copied()));
            }
            ConsensusEvent::PeerStatus { peer, tip } => self.fallback.tip_received(*peer, tip),
            ConsensusEvent::PeerDown { peer } => {
                self.fallback.remove_peer(peer);
                self.fetch.remove_peer(peer);
            }
            _ => {}
        }
    }

    fn on_offer(&mut self, event: &SnapshotEvent) -> Result<(), Fatal> {
        let SnapshotEvent { peer, id, response } = event;
        if *response == Some(encode(&SnapshotResponse::Unavailable)) {
            self.fallback.refusal_received(peer);
        }
        let chunks_max = self.files.chunks_max().map_err(storage_error)?;
        let received =
            self.fetch.offer_received(*peer, Height(*id), response.as_deref(), chunks_max);
        if let Some(snapshot) = self.accept_or_report(*peer, received) {
            tracing::info!(%snapshot, %peer, "snapshot_found");
        }
        if let Some(checkpoint) = self.fetch.outdated_checkpoint() {
            let text = format!(
                "node.checkpoint: {checkpoint} is older than the unbonding time; {HOW_TO_SET}"
            );
            return Err(Fatal::new(HaltReason::Configuration, text));
        }
        Ok(())
    }

    fn on_chunk(&mut self, event: ChunkEvent) -> Result<(), Fatal> {
        let ChunkEvent { peer, request, outcome } = event;
        let received = self.fetch.chunk_received(peer, request.key, outcome);
        match self.accept_or_report(peer, received).map(|bytes| self.files.add_chunk(&bytes)) {
            None => {}
            Some(Ok(())) => self.fetch.chunk_stored(request.key),
            Some(Err(SnapshotStoreError::DiskFull { .. })) => self.fetch.reclaim_space(),
            Some(Err(error)) => return Err(storage_error(error)),
        }
        Ok(())
    }

    /// Returns the contents of a valid response, and reports the sender of an invalid one.
    fn accept_or_report<T>(&self, peer: PeerId, received: ResponseVerdict<T>) -> Option<T> {
        match received {
            ResponseVerdict::Valid(response) => Some(response),
            ResponseVerdict::Ignored => None,
            ResponseVerdict::Invalid(detail) => {
                self.report(peer, &detail);
                None
            }
        }
    }

    fn report(&self, peer: PeerId, detail: &str) {
        tracing::warn!(%peer, detail, "false_snapshot");
        if let Err(error) = self.net.report_offence(
            peer,
            Offence::InvalidChunk.with_detail(format_args!("snapshot: {detail}")),
        ) {
            tracing::debug!(%error, "offence_not_reported");
        }
    }

    fn log_progress(&mut self) {
        let peers = self.fetch.peer_count();
        let is_pruned = self.fetch.take_is_pruned();
        if let Some(chunks) = self.fetch.take_too_long() {
            let needed = self.files.space_needed(chunks);
            tracing::warn!(peers, %needed, "snapshot_too_large");
        }
        if let Some((peer, reason)) = self.net.view().refusals.first() {
            let remedy =
                "ask a member for an invitation, and run: palisade join INVITATION --pass-only";
            tracing::warn!(%peer, %reason, remedy, "snapshot_refused");
        }
        match self.fetch.chunks_left() {
            Some(chunks) => tracing::info!(peers, chunks, "snapshot_loading"),
            // That is only the word of peers, so the node continues to look for others.
            None if is_pruned => {
                tracing::warn!(peers, remedy = HOW_TO_SET, "newer_checkpoint_needed")
            }
            None => tracing::info!(peers, "snapshot_awaited"),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_net::{NetConfig, NodeKey};
    use palisade_protocol::digest::ChainId;

    use super::*;
    use crate::validator_keys::{NodeKeyring, SharedKeyring};

    /// Goal: the time that this node spends writing chunks does not count as silence of its peers.
    #[test]
    fn missed_ticks_do_not_fire_in_a_burst() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let behavior = ticks(TICK).missed_tick_behavior();
            assert_eq!(behavior, MissedTickBehavior::Delay);
        });
    }

    #[test]
    fn only_a_sentry_that_needs_passes_listens_during_the_download() {
        let node_key = NodeKey::from_bytes([1; 32]).unwrap();
        let mut net = NetConfig::new(ChainId::of_genesis(b""), node_key, Role::Sentry);
        net.listen = vec!["/ip4/127.0.0.1/tcp/8640".parse().unwrap()];
        let keys = SharedKeyring::new(NodeKeyring::default());
        let signer = PassSigner::new(keys, Arc::new(Vec::new), &net);
        assert!(listen_addresses(&net, Some(&signer)).is_empty(), "no validator behind it");

        net.private_peers.insert(PeerId::random());
        assert_eq!(listen_addresses(&net, Some(&signer)), net.listen);
        assert!(listen_addresses(&net, None).is_empty(), "an open chain");
    }
}
