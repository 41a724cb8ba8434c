//! Decides which requests a joining node sends to which peers, and checks the responses. Pure.
//!
//! ```text
//!  request an offer --> verify headers and snapshot --> request its chunks from all peers --> complete
//!         ^                                                         |
//!         `---- no peer has the chunks, or their root is wrong -----´
//! ```
//! An offer holds a snapshot's manifest and a path: the certified headers that change the validator
//! set between a trusted checkpoint and the snapshot. A long path takes several offers.
//!
//! A peer that sends invalid data gets no further requests. Invalid chunks from a sentry of this
//! node are an exception, because sentries relay chunks of other peers.
//!
//! The manifest's list of chunks can be verified only after all chunks have arrived. To limit the
//! cost of a forged list, a long snapshot is accepted only after all peers were asked for a shorter
//! one, and a slow download is abandoned.

use std::collections::{BTreeMap, BTreeSet};

use net::{Chunk, FetchFailure, PeerId};
use protocol::codec::decode_canonical;
use protocol::digest::{Digest, sha256};
use protocol::light_client::{CertifiedSet, Checkpoint, TrustedSet};
use protocol::snapshot::{SnapshotManifest, SnapshotOffer};
use protocol::units::{Height, TimeMs};

/// Number of chunks that are requested from one peer at a time.
const CHUNKS_PER_PEER_MAX: usize = 4;
/// Number of chunks that are requested at a time. It is below the capacity of the network's response queue.
const CHUNKS_MAX: usize = 32;
/// Value of [`FoundSnapshot::idle_ticks`] at which a snapshot is given up. Peers may not respond, or delay
/// the chunks of a false snapshot.
const IDLE_TICKS_MAX: u32 = 60;
/// Number of chunks of the longest snapshot that is accepted at first: 64 MiB.
const LENGTH_MAX_INITIAL: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Request {
    /// Asks for a snapshot of height `from` or later.
    Offer { peer: PeerId, from: Height },
    /// Asks for the chunk with this hash.
    Chunk { peer: PeerId, hash: Digest },
}

/// Result of checking a response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Received<T> {
    Valid(T),
    /// The request has failed, or the response is not needed.
    Ignored,
    /// The response is invalid for this reason, and the peer must be reported.
    Invalid(String),
}

#[derive(Clone, Default, Debug)]
struct PeerRecord {
    /// Number of requests without a response.
    pending: usize,
    /// The peer gets no request before the next tick, because it had no offer or a request failed.
    is_paused: bool,
    /// The peer does not have the snapshot that is being fetched, or it is a sentry that has
    /// relayed a corrupt chunk of it.
    lacks_snapshot: bool,
    /// The last verified header, if the peer sends its path in several offers. Each peer has its
    /// own, because the header may be above the snapshots of other peers.
    path_end: Option<Checkpoint>,
    /// The value of [`SnapshotFetch::length_max`] after the peer's snapshot was last refused as
    /// too long.
    refused_at_length_max: usize,
}

/// Contents of a valid offer.
enum Offered {
    /// Headers only. The next offer continues from this header; `None` if the peer has no more.
    Path(Option<Checkpoint>),
    /// A snapshot, and the headers that lead to it from genesis (empty if the peer lacks them).
    Snapshot(SnapshotManifest, Vec<CertifiedSet>),
}

/// A snapshot whose state root is certified, but whose list of chunks may be forged.
#[derive(Clone, Debug)]
struct FoundSnapshot {
    manifest: SnapshotManifest,
    path_from_genesis: Vec<CertifiedSet>,
    offered_by: PeerId,
    /// Chunks that are still to be requested.
    missing: BTreeSet<Digest>,
    /// Chunks whose requests are in flight.
    requested: BTreeSet<Digest>,
    /// Each tick adds one and each received chunk subtracts one, so this grows while less than one
    /// chunk per second arrives.
    idle_ticks: u32,
}

#[derive(Debug)]
pub(super) struct SnapshotFetch {
    /// The validators that genesis names.
    genesis_set: TrustedSet,
    /// The trusted block. It is refused if its header is older than `trusted_since`.
    checkpoint: Checkpoint,
    trusted_since: TimeMs,
    is_checkpoint_outdated: bool,
    /// Maximum number of chunks of a snapshot. It doubles when all peers were asked and a peer
    /// again offers a snapshot above the limit. If honest peers have offered their snapshots, these
    /// were above the old limit too, so the new limit is less than twice their length.
    length_max: usize,
    /// The sentries of this node, if it has any.
    sentries: BTreeSet<PeerId>,
    peers: BTreeMap<PeerId, PeerRecord>,
    distrusted: BTreeSet<PeerId>,
    /// The peer that was last asked for an offer.
    last_asked: Option<PeerId>,
    found: Option<FoundSnapshot>,
}

impl SnapshotFetch {
    pub(super) const fn new(
        genesis_set: TrustedSet,
        checkpoint: Checkpoint,
        trusted_since: TimeMs,
        sentries: BTreeSet<PeerId>,
    ) -> Self {
        Self {
            genesis_set,
            checkpoint,
            trusted_since,
            is_checkpoint_outdated: false,
            length_max: LENGTH_MAX_INITIAL,
            sentries,
            peers: BTreeMap::new(),
            distrusted: BTreeSet::new(),
            last_asked: None,
            found: None,
        }
    }

    pub(super) fn add_peer(&mut self, peer: PeerId) {
        if !self.distrusted.contains(&peer) {
            self.peers.entry(peer).or_default();
        }
    }

    /// Removes a peer that disconnected. The network reports its pending requests as failed.
    pub(super) fn remove_peer(&mut self, peer: &PeerId) {
        self.peers.remove(peer);
    }

    fn distrust(&mut self, peer: PeerId) {
        self.peers.remove(&peer);
        self.distrusted.insert(peer);
    }

    /// Unpauses all peers and counts one idle tick, if any peer is connected. Called every second.
    pub(super) fn tick(&mut self) {
        for record in self.peers.values_mut() {
            record.is_paused = false;
        }
        let has_peers = !self.peers.is_empty();
        if let Some(found) = self.found.as_mut().filter(|_| has_peers) {
            found.idle_ticks = found.idle_ticks.saturating_add(1);
        }
    }

    pub(super) fn peer_count(&self) -> usize {
        self.peers.len()
    }

    /// Number of chunks that are still to come; `None` if no snapshot is found yet.
    pub(super) fn chunks_left(&self) -> Option<usize> {
        let found = self.found.as_ref()?;
        Some(found.missing.len().saturating_add(found.requested.len()))
    }

    /// The checkpoint, if it has turned out to be too old.
    pub(super) fn outdated_checkpoint(&self) -> Option<Checkpoint> {
        self.is_checkpoint_outdated.then_some(self.checkpoint)
    }

    /// Leaves out chunks that are stored already.
    pub(super) fn skip_chunks(&mut self, stored: &BTreeSet<Digest>) {
        if let Some(found) = &mut self.found {
            found.missing.retain(|hash| !stored.contains(hash));
        }
    }

    /// The snapshot that is being fetched.
    pub(super) fn manifest(&self) -> Option<&SnapshotManifest> {
        self.found.as_ref().map(|found| &found.manifest)
    }

    /// The headers that lead from genesis to the snapshot; empty if its offer lacked them.
    pub(super) fn path_from_genesis(&self) -> &[CertifiedSet] {
        let found = self.found.as_ref();
        found.map(|found| found.path_from_genesis.as_slice()).unwrap_or_default()
    }

    /// The requests to send now.
    pub(super) fn next_requests(&mut self) -> Vec<Request> {
        self.give_up_lost_snapshot();
        match &mut self.found {
            Some(found) => found.next_requests(&mut self.peers),
            None => self.next_offer_request().into_iter().collect(),
        }
    }

    /// Drops the snapshot if no peer has it any more or its download has stalled, so that new
    /// offers are requested.
    fn give_up_lost_snapshot(&mut self) {
        let Some(found) = &self.found else {
            return;
        };
        let is_lost = !self.peers.is_empty()
            && found.requested.is_empty()
            && self.peers.values().all(|record| record.lacks_snapshot);
        if !is_lost && found.idle_ticks < IDLE_TICKS_MAX {
            return;
        }
        self.found = None;
        for record in self.peers.values_mut() {
            (record.lacks_snapshot, record.is_paused) = (false, true);
        }
    }

    /// Requests offers from one peer at a time, in round-robin order.
    fn next_offer_request(&mut self) -> Option<Request> {
        if self.peers.values().any(|record| record.pending > 0) {
            return None;
        }
        let last = self.last_asked;
        let ready = self.peers.iter_mut().filter(|(_, record)| !record.is_paused);
        // Take the next id above `last`, and wrap around if there is none (`false` sorts first).
        let (peer, record) = ready.min_by_key(|(peer, _)| (Some(**peer) <= last, **peer))?;
        record.pending = 1;
        self.last_asked = Some(*peer);
        Some(Request::Offer {
            peer: *peer,
            from: record.path_end.unwrap_or(self.checkpoint).height,
        })
    }

    /// Handles an encoded offer; `None` if the request failed. Returns the height of a new snapshot to fetch.
    pub(super) fn offer_received(
        &mut self,
        peer: PeerId,
        offer: Option<&[u8]>,
    ) -> Received<Height> {
        let Some(record) = self.peers.get_mut(&peer) else {
            return Received::Ignored;
        };
        (record.pending, record.is_paused) = (0, true);
        let from = record.path_end.unwrap_or(self.checkpoint);
        let Some(offer) = offer else {
            return Received::Ignored;
        };
        match self.verify_offer(&from, offer) {
            Ok(Offered::Snapshot(manifest, path)) => self.accept_snapshot(peer, manifest, path),
            Ok(Offered::Path(end)) => {
                if let Some(record) = self.peers.get_mut(&peer) {
                    (record.path_end, record.is_paused) = (end, end.is_none());
                }
                Received::Ignored
            }
            Err(error) => {
                self.distrust(peer);
                Received::Invalid(error)
            }
        }
    }

    /// Starts to fetch a snapshot, unless it is too long for now.
    fn accept_snapshot(
        &mut self,
        peer: PeerId,
        manifest: SnapshotManifest,
        path_from_genesis: Vec<CertifiedSet>,
    ) -> Received<Height> {
        if manifest.chunks.len() > self.length_max {
            if let Some(record) = self.peers.get_mut(&peer) {
                // Peers are asked in turn, so a second refusal at the same limit means that no
                // other peer offered a shorter snapshot.
                if record.refused_at_length_max == self.length_max {
                    self.length_max = self.length_max.saturating_mul(2);
                }
                record.refused_at_length_max = self.length_max;
            }
            return Received::Ignored;
        }
        let height = manifest.height;
        self.found = Some(FoundSnapshot {
            missing: manifest.chunks.iter().copied().collect(),
            requested: BTreeSet::new(),
            idle_ticks: 0,
            offered_by: peer,
            path_from_genesis,
            manifest,
        });
        // Unpause the peers that were asked for an offer, because they may have the chunks.
        self.tick();
        Received::Valid(height)
    }

    /// Follows the changes of the validator set from a trusted header on, and verifies the snapshot if there is one.
    fn verify_offer(&mut self, from: &Checkpoint, offer: &[u8]) -> Result<Offered, String> {
        let offer: SnapshotOffer = decode_canonical(offer).map_err(|error| error.to_string())?;
        // The path may start with headers that lead from genesis to `from`. The header of `from`
        // follows, and then the later headers that change the validator set.
        let is_earlier = |link: &CertifiedSet| link.header.height < from.height;
        let (earlier, path) = offer.path.split_at(offer.path.partition_point(is_earlier));
        let Some((first, changes)) = path.split_first() else {
            return Ok(Offered::Path(None));
        };
        let chain = self.genesis_set.chain();
        let mut trusted =
            TrustedSet::after_checkpoint(chain, from, first).map_err(|error| error.to_string())?;
        if first.header.time_ms < self.trusted_since {
            self.is_checkpoint_outdated = true;
            return Ok(Offered::Path(None));
        }
        for change in changes {
            trusted.follow(change).map_err(|error| error.to_string())?;
        }
        let Some(snapshot) = offer.snapshot else {
            let end = changes.last().map(|change| Checkpoint {
                height: change.header.height,
                block: change.header.id(),
            });
            return Ok(Offered::Path(end));
        };
        snapshot.verify(&trusted).map_err(|error| error.to_string())?;
        let mut proven = self.genesis_set.clone();
        let mut from_genesis = earlier.iter().chain(std::iter::once(first));
        let is_proven = from_genesis.all(|link| proven.follow(link).is_ok());
        // The headers from genesis are optional: the path is dropped if they do not verify.
        let path = if is_proven { offer.path } else { Vec::new() };
        Ok(Offered::Snapshot(snapshot.manifest, path))
    }

    /// Handles the response to a request for a chunk. Returns its bytes if they have the requested hash.
    pub(super) fn chunk_received(
        &mut self,
        peer: PeerId,
        hash: Digest,
        response: Result<Chunk, FetchFailure>,
    ) -> Received<Vec<u8>> {
        if let Some(record) = self.peers.get_mut(&peer) {
            record.pending = record.pending.saturating_sub(1);
            record.is_paused |= response.is_err();
            record.lacks_snapshot |= response == Err(FetchFailure::NotHeld);
        }
        let found = self.found.as_mut();
        let Some(found) = found.filter(|found| found.requested.contains(&hash)) else {
            return Received::Ignored;
        };
        found.requested.remove(&hash);
        let is_corrupt = match response {
            Ok(chunk) if sha256(&chunk.bytes) == hash => {
                found.idle_ticks = found.idle_ticks.saturating_sub(1);
                return Received::Valid(chunk.bytes);
            }
            response => response.is_ok(),
        };
        found.missing.insert(hash);
        if !is_corrupt {
            return Received::Ignored;
        }
        if self.sentries.contains(&peer) {
            if let Some(record) = self.peers.get_mut(&peer) {
                record.lacks_snapshot = true;
            }
            return Received::Ignored;
        }
        self.distrust(peer);
        Received::Invalid(format!("chunk {hash} does not match its hash"))
    }

    /// Called if the disk has too little space for the snapshot. The peer that offered it is
    /// asked again in its next turn.
    pub(super) fn postpone_snapshot(&mut self) {
        if let Some(found) = self.found.take()
            && let Some(record) = self.peers.get_mut(&found.offered_by)
        {
            record.is_paused = true;
        }
    }

    /// Called if the leaves in the chunks do not have the certified state root. Returns the peer that
    /// offered the snapshot.
    pub(super) fn reject_snapshot(&mut self) -> Option<PeerId> {
        let peer = self.found.take()?.offered_by;
        self.distrust(peer);
        Some(peer)
    }
}

impl FoundSnapshot {
    /// Requests missing chunks from all peers that may have them.
    fn next_requests(&mut self, peers: &mut BTreeMap<PeerId, PeerRecord>) -> Vec<Request> {
        let mut requests = Vec::new();
        let may_serve = |record: &PeerRecord| !record.is_paused && !record.lacks_snapshot;
        for (peer, record) in peers.iter_mut().filter(|(_, record)| may_serve(record)) {
            while record.pending < CHUNKS_PER_PEER_MAX
                && self.requested.len() < CHUNKS_MAX
                && let Some(hash) = self.missing.pop_first()
            {
                record.pending = record.pending.saturating_add(1);
                self.requested.insert(hash);
                requests.push(Request::Chunk { peer: *peer, hash });
            }
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    //! Tests of `SnapshotFetch`, with which a joining node downloads a state snapshot from its peers.
    //!
    //! An *offer* holds a snapshot's manifest and a *path*: the certified headers that change the
    //! validator set between the trusted checkpoint and the snapshot. Each validator set here has one
    //! member. Validators and peers are identified by the seeds of their keys.

    use net::NodeKey;
    use protocol::block::{HEADER_VERSION, Header};
    use protocol::codec::encode;
    use protocol::digest::{BlockId, ChainId, ValidatorId};
    use protocol::keys::{SecretKey, Signature};
    use protocol::light_client::CertifiedSet;
    use protocol::signed::Signed;
    use protocol::snapshot::{CertifiedSnapshot, SNAPSHOT_CHUNKS_MAX, SNAPSHOT_VERSION};
    use protocol::units::Round;
    use protocol::validators::{ValidatorEntry, ValidatorSet};
    use protocol::vote::{CertificateSignature, CommitCertificate};
    use protocol::vrf::VrfProof;

    use super::*;

    /// Seed of the peer that is a sentry of this node.
    const SENTRY: u8 = 9;
    /// Number of chunks of the snapshot. Each holds one byte, its number.
    const CHUNKS: u8 = 20;

    fn chain() -> ChainId {
        ChainId::of_genesis(b"palisade-local")
    }

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_bytes(&[seed; 32]).unwrap()
    }

    fn peer(seed: u8) -> PeerId {
        NodeKey::from_secret(&key(seed)).unwrap().peer_id()
    }

    /// A set of one validator.
    fn set(seed: u8) -> ValidatorSet {
        ValidatorSet::new(vec![ValidatorEntry {
            id: ValidatorId(sha256(&[seed])),
            consensus_key: key(seed).public(),
            power: 1,
        }])
    }

    fn header(height: u64, parent: Digest, state_root: Digest, next_set: Digest) -> Header {
        Header {
            version: HEADER_VERSION,
            height: Height(height),
            time_ms: TimeMs(height),
            parent,
            state_root,
            body_hash: Digest::ZERO,
            next_set,
            builder: ValidatorId::ZERO,
            build_round: Round::ZERO,
            proof: VrfProof([0; VrfProof::LEN]),
            signature: Signature([0; Signature::LEN]),
        }
    }

    fn certify(header: &Header, voter: u8) -> CommitCertificate {
        let mut certificate = CommitCertificate {
            height: header.height,
            round: Round::ZERO,
            block: header.id(),
            signatures: Vec::new(),
        };
        let signer = key(voter).public();
        let vote = Signed::sign(certificate.vote(signer), &key(voter), &chain());
        certificate.signatures.push(CertificateSignature { signer, signature: vote.signature });
        certificate
    }

    /// A header of a path. The validator `voter` certifies it, and it names `next` as the next set.
    fn link(height: u64, voter: u8, next: u8) -> CertifiedSet {
        let next_set = set(next);
        let header = header(height, Digest::ZERO, Digest::ZERO, next_set.digest());
        CertifiedSet { certificate: certify(&header, voter), header, next_set }
    }

    /// A snapshot of height 20, certified by the validator `voter`.
    fn snapshot(voter: u8) -> CertifiedSnapshot {
        let manifest = SnapshotManifest {
            version: SNAPSHOT_VERSION,
            chain: chain(),
            height: Height(20),
            block: BlockId(Digest([2; 32])),
            root: Digest([3; 32]),
            leaves: 1,
            chunks: (0..CHUNKS).map(|number| sha256(&[number])).collect(),
        };
        let next_header = header(21, manifest.block.0, manifest.root, Digest::ZERO);
        CertifiedSnapshot { certificate: certify(&next_header, voter), next_header, manifest }
    }

    /// An offer whose path begins with the checkpoint, at height 10.
    fn offer(changes: &[CertifiedSet], snapshot: Option<CertifiedSnapshot>) -> Vec<u8> {
        let path = std::iter::once(link(10, 1, 1)).chain(changes.iter().cloned());
        encode(&SnapshotOffer { path: path.collect(), snapshot })
    }

    /// The trusted set at genesis, whose only member is `voter`.
    fn genesis_set(voter: u8) -> TrustedSet {
        let first = link(1, voter, voter);
        let (height, block) = (first.header.height, first.header.id());
        TrustedSet::after_checkpoint(chain(), &Checkpoint { height, block }, &first).unwrap()
    }

    fn new_fetch(peers: &[u8]) -> SnapshotFetch {
        new_fetch_since(10, peers)
    }

    /// A fetch that trusts headers from `time_ms` on. The checkpoint's header has the time 10.
    fn new_fetch_since(time_ms: u64, peers: &[u8]) -> SnapshotFetch {
        let block = link(10, 1, 1).header.id();
        let height = Height(10);
        let checkpoint = Checkpoint { height, block };
        let sentries = BTreeSet::from([peer(SENTRY)]);
        let mut fetch = SnapshotFetch::new(genesis_set(1), checkpoint, TimeMs(time_ms), sentries);
        peers.iter().for_each(|seed| fetch.add_peer(peer(*seed)));
        fetch
    }

    /// The next request for an offer: the peer, and the height at which the path has to begin.
    fn offer_request(fetch: &mut SnapshotFetch) -> Option<(PeerId, Height)> {
        match fetch.next_requests().as_slice() {
            [] => None,
            [Request::Offer { peer, from }] => Some((*peer, *from)),
            other => panic!("{other:?}"),
        }
    }

    /// As [`new_fetch`], after one of the peers has offered the snapshot.
    fn fetch_with_offer(peers: &[u8]) -> SnapshotFetch {
        let mut fetch = new_fetch(peers);
        let (peer, from) = offer_request(&mut fetch).unwrap();
        assert_eq!(from, Height(10));
        assert_eq!(offer_request(&mut fetch), None, "one peer at a time");
        let offer = offer(&[], Some(snapshot(1)));
        let received = fetch.offer_received(peer, Some(&offer));
        assert_eq!(received, Received::Valid(Height(20)));
        fetch
    }

    fn chunk_requests(fetch: &mut SnapshotFetch) -> Vec<(PeerId, Digest)> {
        let requests = fetch.next_requests().into_iter();
        let chunk = |request| match request {
            Request::Chunk { peer, hash } => (peer, hash),
            Request::Offer { .. } => panic!("{request:?}"),
        };
        requests.map(chunk).collect()
    }

    /// Responds to a request for a chunk as an honest peer does.
    fn respond(fetch: &mut SnapshotFetch, peer: PeerId, hash: Digest) {
        let mut numbers = 0..CHUNKS;
        let number = numbers.find(|number| sha256(&[*number]) == hash).unwrap();
        let (size, bytes) = (1, vec![number]);
        let received = fetch.chunk_received(peer, hash, Ok(Chunk { size, bytes }));
        assert_eq!(received, Received::Valid(vec![number]));
    }

    #[test]
    fn chunks_come_from_all_peers() {
        let mut fetch = fetch_with_offer(&[1, 2, 3]);
        let mut requested = Vec::new();
        for _ in 0..CHUNKS {
            for (peer, hash) in chunk_requests(&mut fetch) {
                respond(&mut fetch, peer, hash);
                requested.push((hash, peer));
            }
        }
        assert_eq!(fetch.chunks_left(), Some(0));
        assert_eq!(requested.len(), usize::from(CHUNKS), "each chunk once");
        let peers: BTreeSet<PeerId> = requested.iter().map(|(_, peer)| *peer).collect();
        assert_eq!(peers, BTreeSet::from([1, 2, 3].map(peer)));
    }

    #[test]
    fn a_false_chunk_is_requested_from_another_peer() {
        let mut fetch = fetch_with_offer(&[1, 2]);
        let requests = chunk_requests(&mut fetch);
        let (faulty, hash) = requests[0];
        let (size, bytes) = (1, vec![CHUNKS]);
        let received = fetch.chunk_received(faulty, hash, Ok(Chunk { size, bytes }));
        assert!(matches!(received, Received::Invalid(_)), "{received:?}");
        fetch.add_peer(faulty);
        for (peer, hash) in requests.into_iter().skip(1) {
            if peer == faulty {
                let received = fetch.chunk_received(peer, hash, Err(FetchFailure::NoAnswer));
                assert_eq!(received, Received::Ignored);
            } else {
                respond(&mut fetch, peer, hash);
            }
        }
        for _ in 0..CHUNKS {
            for (peer, hash) in chunk_requests(&mut fetch) {
                assert_ne!(peer, faulty);
                respond(&mut fetch, peer, hash);
            }
        }
        assert_eq!(fetch.chunks_left(), Some(0));
    }

    #[test]
    fn a_snapshot_that_no_peer_has_any_more_is_given_up() {
        let mut fetch = fetch_with_offer(&[1, 2]);
        for (peer, hash) in chunk_requests(&mut fetch) {
            let received = fetch.chunk_received(peer, hash, Err(FetchFailure::NotHeld));
            assert_eq!(received, Received::Ignored);
        }
        assert_eq!(offer_request(&mut fetch), None);
        assert_eq!(fetch.chunks_left(), None);
        fetch.tick();
        assert!(offer_request(&mut fetch).is_some());
    }

    /// Goal: peers that respond slowly or not at all cannot delay a join for ever.
    #[test]
    fn a_snapshot_is_given_up_if_its_chunks_come_slowly() {
        let mut fetch = fetch_with_offer(&[1, 2]);
        let requests = chunk_requests(&mut fetch);
        for (peer, hash) in requests.into_iter().take(3) {
            (0..IDLE_TICKS_MAX / 3).for_each(|_| fetch.tick());
            respond(&mut fetch, peer, hash);
        }
        chunk_requests(&mut fetch);
        assert!(fetch.chunks_left().is_some());
        (0..3).for_each(|_| fetch.tick());
        assert_eq!(
            offer_request(&mut fetch),
            None,
            "offers are not requested while chunk requests are pending"
        );
        assert_eq!(fetch.chunks_left(), None);
    }

    /// Goal: a node whose disk was too full for a snapshot asks the same peer again later.
    #[test]
    fn a_peer_is_asked_again_after_its_snapshot_was_postponed() {
        let mut fetch = fetch_with_offer(&[1]);
        fetch.postpone_snapshot();
        assert_eq!(offer_request(&mut fetch), None);
        assert_eq!(fetch.chunks_left(), None);
        fetch.tick();
        assert_eq!(offer_request(&mut fetch), Some((peer(1), Height(10))));
    }

    #[test]
    fn stored_chunks_are_not_requested() {
        let mut fetch = fetch_with_offer(&[1]);
        let stored = BTreeSet::from([0, 1].map(|number| sha256(&[number])));
        fetch.skip_chunks(&stored);
        assert_eq!(fetch.chunks_left(), Some(usize::from(CHUNKS) - 2));
        let requests = chunk_requests(&mut fetch);
        assert!(requests.iter().all(|(_, hash)| !stored.contains(hash)));
    }

    /// Requests offers until a snapshot is accepted, and returns the peer that offered it. `chunks`
    /// gives the number of chunks in each peer's manifest.
    fn first_accepted(peers: &[u8], chunks: impl Fn(PeerId) -> usize) -> Option<PeerId> {
        let mut fetch = new_fetch(peers);
        for _ in 0..20 {
            fetch.tick();
            while let Some((peer, _)) = offer_request(&mut fetch) {
                let mut long = snapshot(1);
                long.manifest.chunks = vec![Digest::ZERO; chunks(peer)];
                let offer = offer(&[], Some(long));
                if fetch.offer_received(peer, Some(&offer)) != Received::Ignored {
                    return Some(peer);
                }
            }
        }
        None
    }

    /// Goal: a peer cannot make the node download a forged snapshot that is much longer than the true
    /// one. Method: the peer that is asked first lists the maximum number of chunks.
    #[test]
    fn long_snapshots_are_accepted_only_if_there_is_no_shorter_one() {
        let (faulty, honest) = (peer(1).min(peer(2)), peer(1).max(peer(2)));
        let chunks = |peer: PeerId| match peer == faulty {
            true => SNAPSHOT_CHUNKS_MAX,
            false => 2 * LENGTH_MAX_INITIAL,
        };
        assert_eq!(first_accepted(&[1, 2], chunks), Some(honest));
        assert!(first_accepted(&[1, 2], |_| SNAPSHOT_CHUNKS_MAX).is_some());
    }

    /// Goal: a validator still asks its sentry after the sentry has relayed a corrupt chunk.
    #[test]
    fn a_sentry_is_not_distrusted_for_a_corrupt_chunk() {
        let mut fetch = fetch_with_offer(&[SENTRY]);
        for (sentry, hash) in chunk_requests(&mut fetch) {
            let (size, bytes) = (1, vec![CHUNKS]);
            let received = fetch.chunk_received(sentry, hash, Ok(Chunk { size, bytes }));
            assert_eq!(received, Received::Ignored);
        }
        assert_eq!(offer_request(&mut fetch), None);
        assert_eq!(fetch.chunks_left(), None);
        fetch.tick();
        assert_eq!(offer_request(&mut fetch), Some((peer(SENTRY), Height(10))));
    }

    #[test]
    fn a_long_path_comes_in_several_offers() {
        let mut fetch = new_fetch(&[1]);
        let (peer, _) = offer_request(&mut fetch).unwrap();
        let change = link(15, 1, 2);
        let first = offer(std::slice::from_ref(&change), None);
        let received = fetch.offer_received(peer, Some(&first));
        assert_eq!(received, Received::Ignored);
        assert_eq!(
            offer_request(&mut fetch),
            Some((peer, Height(15))),
            "without waiting for a tick"
        );
        let second = encode(&SnapshotOffer { path: vec![change], snapshot: Some(snapshot(2)) });
        let received = fetch.offer_received(peer, Some(&second));
        assert_eq!(received, Received::Valid(Height(20)));
    }

    /// Goal: the node keeps the headers that prove the validator set to clients, if they verify.
    /// Method: the set has changed between genesis and the checkpoint. The offer has the header of that
    /// change, the same header with a wrong signer, or no such header.
    #[test]
    fn headers_that_lead_from_genesis_to_the_checkpoint_are_kept() {
        for (earlier, kept) in [(vec![link(5, 3, 1)], 2), (vec![link(5, 1, 1)], 0), (Vec::new(), 0)]
        {
            let mut fetch = new_fetch(&[1]);
            fetch.genesis_set = genesis_set(3);
            let (peer, _) = offer_request(&mut fetch).unwrap();
            let offer = encode(&SnapshotOffer {
                path: [earlier, vec![link(10, 1, 1)]].concat(),
                snapshot: Some(snapshot(1)),
            });
            let received = fetch.offer_received(peer, Some(&offer));
            assert_eq!(received, Received::Valid(Height(20)));
            assert_eq!(fetch.path_from_genesis().len(), kept);
        }
    }

    /// Goal: a peer cannot delay a join with valid headers above the newest snapshot.
    #[test]
    fn the_path_of_one_peer_does_not_affect_requests_to_others() {
        let mut fetch = new_fetch(&[1, 2]);
        let (first, _) = offer_request(&mut fetch).unwrap();
        let beyond = offer(&[link(25, 1, 1)], None);
        let received = fetch.offer_received(first, Some(&beyond));
        assert_eq!(received, Received::Ignored);
        let (second, from) = offer_request(&mut fetch).unwrap();
        assert_ne!(first, second);
        assert_eq!(from, Height(10));
        let offer = offer(&[], Some(snapshot(1)));
        let received = fetch.offer_received(second, Some(&offer));
        assert_eq!(received, Received::Valid(Height(20)));
    }

    /// Goal: validators that have unbonded since the checkpoint cannot make a node join a forged chain.
    #[test]
    fn a_checkpoint_from_before_the_unbonding_time_is_refused() {
        for (since, refused) in [(10, false), (11, true)] {
            let mut fetch = new_fetch_since(since, &[1]);
            let (peer, _) = offer_request(&mut fetch).unwrap();
            assert_eq!(fetch.outdated_checkpoint(), None);
            let offer = offer(&[], Some(snapshot(1)));
            let received = fetch.offer_received(peer, Some(&offer));
            assert_eq!(received == Received::Ignored, refused);
            assert_eq!(fetch.outdated_checkpoint().is_some(), refused);
        }
    }

    #[test]
    fn a_peer_with_a_false_offer_is_not_asked_again() {
        let mut other_root = snapshot(1);
        other_root.manifest.root = Digest::ZERO;
        let other_checkpoint =
            SnapshotOffer { path: vec![link(10, 1, 2)], snapshot: Some(snapshot(2)) };
        for offer in [
            encode(&other_checkpoint),
            offer(&[link(15, 2, 2)], Some(snapshot(2))),
            offer(&[], Some(snapshot(2))),
            offer(&[], Some(other_root)),
            vec![1],
        ] {
            let mut fetch = new_fetch(&[1]);
            let (peer, _) = offer_request(&mut fetch).unwrap();
            let received = fetch.offer_received(peer, Some(&offer));
            assert!(matches!(received, Received::Invalid(_)), "{received:?}");
            fetch.add_peer(peer);
            fetch.tick();
            assert_eq!(offer_request(&mut fetch), None);
        }
    }

    #[test]
    fn peers_without_a_snapshot_are_asked_in_turn() {
        let mut fetch = new_fetch(&[1, 2]);
        let (first, _) = offer_request(&mut fetch).unwrap();
        assert_eq!(fetch.offer_received(first, None), Received::Ignored);
        let (second, _) = offer_request(&mut fetch).unwrap();
        assert_ne!(first, second);
        let empty = encode(&SnapshotOffer::default());
        let received = fetch.offer_received(second, Some(&empty));
        assert_eq!(received, Received::Ignored);
        assert_eq!(offer_request(&mut fetch), None, "both were asked");
        fetch.tick();
        assert_eq!(offer_request(&mut fetch), Some((first, Height(10))));
    }

    #[test]
    fn a_peer_with_chunks_of_another_state_is_not_asked_again() {
        let mut fetch = fetch_with_offer(&[1, 2]);
        let faulty = fetch.reject_snapshot().unwrap();
        let (next, _) = offer_request(&mut fetch).unwrap();
        assert_ne!(next, faulty);
    }
}
