//! [`World`], an in-memory fake of everything that the network asks of the rest of a node: message
//! admission, the chain, blobs and the peer store. Tests set its fields to choose the responses.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use palisade_protocol::digest::{BlockId, Digest, JobId, ValidatorId, sha256};
use palisade_protocol::envelope::EnvelopeHeader;
use palisade_protocol::manifest::verify_manifest;
use palisade_protocol::snapshot::{SnapshotRequest, SnapshotResponse};
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Height, Round};

use crate::{
    Admission, AdmissionPolicy, Ban, BlobAccess, BlobRequest, Blobs, Chain, Chunk, DecidedBlock,
    KnownPeer, PeerStore, Tip, TxPrecheck,
};

/// Envelopes by height and round.
type Rounds = BTreeMap<(u64, u32), Vec<Vec<u8>>>;

/// Implements all traits that [`crate::NodeInterface`] needs.
#[derive(Default)]
pub struct World {
    /// Results of the admission policy by height. Messages of other heights are admitted.
    pub admissions: Mutex<BTreeMap<u64, Admission>>,
    /// Results of the precheck by nonce. Transactions with other nonces are payable.
    pub prechecks: Mutex<BTreeMap<u64, TxPrecheck>>,
    pub tip: Mutex<Tip>,
    pub rounds: Mutex<Rounds>,
    /// Encoded blocks that peers can request by id.
    pub bodies: Mutex<BTreeMap<BlockId, Vec<u8>>>,
    /// Decided blocks for block sync, indexed by height.
    pub decided: Mutex<Vec<DecidedBlock>>,
    /// The only file that the node serves. Its key is its SHA-256 hash.
    pub blob: Mutex<Vec<u8>>,
    pub snapshot: Mutex<SnapshotResponse>,
    /// The access level of each chunk request so far.
    pub accesses: Mutex<Vec<BlobAccess>>,
    /// The validators that have a seat in every job. The input of every job is `blob`.
    pub seats: Mutex<Vec<ValidatorId>>,
    pub bans: Mutex<Vec<Ban>>,
    pub known: Mutex<Vec<KnownPeer>>,
}

impl World {
    /// Creates the storage of a node that has saved these peers in an earlier run.
    pub fn that_knows(peers: impl IntoIterator<Item = KnownPeer>) -> Arc<Self> {
        let world = Self::default();
        lock(&world.known).extend(peers);
        Arc::new(world)
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

impl AdmissionPolicy for World {
    fn admit(&self, header: &EnvelopeHeader) -> Admission {
        lock(&self.admissions).get(&header.height.0).copied().unwrap_or(Admission::Admit)
    }

    fn precheck_tx(&self, tx: &Tx) -> TxPrecheck {
        lock(&self.prechecks).get(&tx.nonce).copied().unwrap_or(TxPrecheck::Payable)
    }
}

impl Chain for World {
    fn tip(&self) -> Tip {
        *lock(&self.tip)
    }

    fn round_messages(&self, height: Height, round: Round) -> Vec<Vec<u8>> {
        lock(&self.rounds).get(&(height.0, round.0)).cloned().unwrap_or_default()
    }

    fn block(&self, block: &BlockId) -> Option<Vec<u8>> {
        lock(&self.bodies).get(block).cloned()
    }

    fn decided_blocks(&self, from: Height, count_max: usize) -> Vec<DecidedBlock> {
        let skip = usize::try_from(from.0).unwrap();
        lock(&self.decided).iter().skip(skip).take(count_max).cloned().collect()
    }

    fn snapshot_response(&self, _: &SnapshotRequest) -> SnapshotResponse {
        lock(&self.snapshot).clone()
    }
}

impl Blobs for World {
    fn chunk(&self, request: BlobRequest, access: BlobAccess) -> Option<Chunk> {
        lock(&self.accesses).push(access);
        let blob = lock(&self.blob);
        if request.input_piece().is_some() && !blob.is_empty() {
            return Some(Chunk { size: blob.len() as u64, bytes: blob.clone() });
        }
        if sha256(&blob) != request.key && verify_manifest(&request.key, &blob).is_none() {
            return None;
        }
        let from = usize::try_from(request.offset).unwrap();
        let end = blob.len().min(from + crate::CHUNK_BYTES);
        let bytes = blob.get(from..end)?.to_vec();
        Some(Chunk { size: blob.len() as u64, bytes })
    }

    fn has_seat(&self, _: &JobId, validators: &[ValidatorId]) -> bool {
        lock(&self.seats).iter().any(|seat| validators.contains(seat))
    }

    fn has_hash(&self, bytes: &[u8], hash: &Digest) -> bool {
        sha256(bytes) == *hash
    }
}

impl PeerStore for World {
    fn load_bans(&self) -> io::Result<Vec<Ban>> {
        Ok(lock(&self.bans).clone())
    }

    fn store_bans(&self, bans: &[Ban]) -> io::Result<()> {
        *lock(&self.bans) = bans.to_vec();
        Ok(())
    }

    fn load_peers(&self) -> io::Result<Vec<KnownPeer>> {
        Ok(lock(&self.known).clone())
    }

    fn store_peers(&self, peers: &[KnownPeer]) -> io::Result<()> {
        *lock(&self.known) = peers.to_vec();
        Ok(())
    }
}
