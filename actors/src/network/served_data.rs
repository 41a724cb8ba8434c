//! Serves votes, blocks, blobs, snapshots, tiles and statements to peers. The `net` crate calls the traits
//! that are implemented here to answer requests.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use palisade_net::{
    BlobAccess, BlobChunk, BlobRequest, EncodedDecision, NodeInterface, PeerStore, PeerTip,
};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, Digest, JobId, ValidatorId};
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::units::{Height, Round};
use palisade_storage::blobs::{BlobClass, FileChunk};
use palisade_storage::handle::StorageHandle;

use crate::blob_fetch::{SharedInputs, access};
use crate::byzantine::{ByzantineProfile, ByzantineSwitch};
use crate::network::admission::{ChainAdmission, ChainViews};
use crate::network::genesis_file::ServedGenesis;
use crate::network::manifests::Manifests;
use crate::network::snapshot_offer;

/// No further block is read for a sync request after this many bytes. It is the size limit of a
/// response; `net` leaves out a last block that does not fit.
const SYNC_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct ServedData {
    /// The current consensus messages and in-memory chain state, not the state-sync snapshots in `storage`.
    views: ChainViews,
    storage: StorageHandle,
    inputs: SharedInputs,
    pub(crate) manifests: Arc<Manifests>,
    genesis: ServedGenesis,
    /// Fault injection that makes this node misbehave. Set after the network has started, because
    /// it uses the network.
    pub(crate) byzantine: OnceLock<ByzantineSwitch>,
}

impl ServedData {
    pub(crate) fn new(
        views: &ChainViews,
        storage: &StorageHandle,
        inputs: &SharedInputs,
        genesis: ServedGenesis,
    ) -> Arc<Self> {
        Arc::new(Self {
            views: views.clone(),
            storage: storage.clone(),
            inputs: inputs.clone(),
            manifests: Manifests::new(),
            genesis,
            byzantine: OnceLock::new(),
        })
    }

    pub(crate) fn node_interface(
        self: &Arc<Self>,
        peer_store: Arc<dyn PeerStore>,
    ) -> NodeInterface {
        NodeInterface {
            admission: Arc::new(ChainAdmission(self.views.clone())),
            peer_store,
            blobs: self.clone(),
            chain: self.clone(),
        }
    }

    fn byzantine(&self) -> Option<Arc<dyn ByzantineProfile>> {
        let next = self.views.snapshots.borrow().height.next();
        let (profile, _) = self.byzantine.get()?.at(next)?;
        Some(profile)
    }
}

impl palisade_net::ChainAccess for ServedData {
    fn tip(&self) -> PeerTip {
        let oldest = self.storage.blocks().first();
        let snapshot = self.views.snapshots.borrow();
        PeerTip { height: snapshot.height, block: snapshot.block, oldest }
    }

    fn round_messages(&self, height: Height, round: Round) -> Vec<Vec<u8>> {
        let window = self.views.window.borrow().clone();
        let messages = window.messages(height, round);
        match self.byzantine() {
            Some(byzantine) => byzantine.round_messages(messages),
            None => messages,
        }
    }

    fn block(&self, block: &BlockId) -> Option<Vec<u8>> {
        let window = self.views.window.borrow().clone();
        let held = window.block(block).map(|bytes| bytes.to_vec());
        held.or_else(|| self.byzantine()?.own_block(block))
    }

    fn decided_blocks(&self, from: Height, count_max: usize) -> Vec<EncodedDecision> {
        let mut blocks = Vec::new();
        let mut bytes: usize = 0;
        let mut height = from;
        while blocks.len() < count_max && bytes < SYNC_BYTES_MAX {
            let Ok(Some(stored)) = self.storage.blocks().block(height) else {
                break;
            };
            bytes =
                bytes.saturating_add(stored.block.len()).saturating_add(stored.certificate.len());
            blocks.push(EncodedDecision { block: stored.block, certificate: stored.certificate });
            height = height.next();
        }
        match self.byzantine() {
            Some(byzantine) => byzantine.decided_blocks(blocks),
            None => blocks,
        }
    }

    fn snapshot_response(&self, request: &SnapshotRequest) -> SnapshotResponse {
        snapshot_offer::respond(&self.storage, request)
    }

    fn statements(&self, blocks: Range<u64>) -> Option<Vec<u8>> {
        self.storage.history().newest_archive_page(blocks).map(|page| encode(&page))
    }
}

impl palisade_net::Blobs for ServedData {
    fn chunk(&self, request: BlobRequest, access: BlobAccess) -> Option<BlobChunk> {
        if let Some(chunk) = self.genesis.chunk(request) {
            return Some(chunk);
        }
        // Chunks of state-sync snapshots are public and always sent whole, so only offset 0 is valid.
        if let Some(bytes) = self.storage.snapshots().chunk(&request.key) {
            let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            return (request.offset == 0).then_some(BlobChunk { size, bytes });
        }
        let is_allowed = match access {
            BlobAccess::Peer(validators) => self.may_read(request, &validators),
            BlobAccess::OwnSentry => true,
        };
        if !is_allowed {
            return None;
        }
        let input = request.input_piece();
        if let Some(byzantine) = self.byzantine() {
            if input.is_some() && !byzantine.serves_large_inputs() {
                return None;
            }
            // Sleeping is allowed here, because `net` calls this on a thread for blocking reads.
            std::thread::sleep(byzantine.file_delay());
        }
        let snapshot = self.views.snapshots.borrow().clone();
        if let Some((job, piece)) = input {
            return self.inputs.piece(&self.storage, &snapshot.state, &job, piece);
        }
        if access::is_for_registered_manifest(&snapshot.state, request) {
            let stored = self.storage.blobs().manifest(BlobClass::Model, request.key).ok();
            let bytes =
                stored.or_else(|| self.manifests.get_for_peer(&snapshot.state, request.key))?;
            return Some(BlobChunk { size: bytes.len() as u64, bytes });
        }
        let FileChunk { size, bytes } =
            self.storage.blobs().model_chunk(request.key, request.offset).ok()?;
        Some(BlobChunk { size, bytes })
    }

    fn may_read(&self, request: BlobRequest, validators: &[ValidatorId]) -> bool {
        access::may_read(&self.views.snapshots.borrow().state, request, validators)
    }

    fn has_input_of_waiting_job(&self, job: &JobId) -> bool {
        let snapshot = self.views.snapshots.borrow().clone();
        self.inputs.awaits_start(&snapshot.state, job)
    }

    fn has_hash(&self, bytes: &[u8], hash: &Digest) -> bool {
        palisade_storage::blobs::is_blob_with_key(hash, bytes)
    }
}
