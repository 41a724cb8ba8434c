//! Fetches the manifests of registered models that this node does not store, for its clients.
//!
//! A job needs only its model's manifest, and that is public on every chain. A node *searches* for one when
//! a client asks for it: it asks one peer after the other, and keeps in memory what matches the root. A peer
//! that lacks the manifest of a ready model starts a search too, and has the manifest when it is asked again.
//! So a manifest also crosses sentries and full nodes.
//!
//! Anybody can cause searches, but there is at most one for each model, and all share one rate of requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_ledger::State;
use palisade_net::{BlobRequest, ChunkEvent, NetHandle, PeerId, Role};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

/// Time between two requests of this node, and between two of the same search.
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
/// A search ends this long after a client has last asked.
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// For this long after a failed search, only a client can start another. Otherwise nodes would restart each
/// other's searches for ever.
const QUIET_TIME: Duration = Duration::from_secs(30);
/// How long a client waits, and how many do. Each of them takes one of the API's few places for reads.
const WAIT_MAX: Duration = Duration::from_secs(1);
const WAITING_MAX: usize = 2;
/// Limits of the manifests in memory. The oldest ones are dropped.
const KEPT_MAX: usize = 256;
const KEPT_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
struct ManifestSearch {
    /// Anybody can register a model whose manifest exists nowhere, so ready models go first.
    is_ready: bool,
    next_request_at: Instant,
    ends_at: Instant,
    request_count: usize,
    /// The peers that have not responded yet.
    pending: BTreeSet<PeerId>,
    /// Differs for each search, so that no peer can choose an id that always comes first.
    peer_order: RandomState,
}

impl ManifestSearch {
    fn new(state: &State, root: &Digest, now: Instant) -> Self {
        Self {
            is_ready: state.is_ready(root),
            next_request_at: now,
            ends_at: now + SEARCH_TIME,
            request_count: 0,
            pending: BTreeSet::new(),
            peer_order: RandomState::new(),
        }
    }

    /// The two groups take turns, so that many unstaked peers cannot keep validators from being asked.
    fn next_peer(&mut self, of_validators: &[PeerId], others: &[PeerId]) -> Option<PeerId> {
        let mut groups = [of_validators, others];
        groups.rotate_left(self.request_count % 2);
        let turn = self.request_count / 2;
        self.request_count += 1;
        let mut peers = groups.into_iter().flat_map(|group| {
            group.iter().cycle().skip(turn % group.len().max(1)).take(group.len())
        });
        let peer = *peers.find(|peer| !self.pending.contains(peer))?;
        self.pending.insert(peer);
        Some(peer)
    }
}

#[derive(Debug, Default)]
struct ManifestTable {
    searches: BTreeMap<Digest, ManifestSearch>,
    kept: VecDeque<(Digest, Vec<u8>)>,
}

impl ManifestTable {
    fn get(&self, root: &Digest) -> Option<Vec<u8>> {
        self.kept.iter().find(|(kept, _)| kept == root).map(|(_, bytes)| bytes.clone())
    }

    fn keep(&mut self, root: Digest, bytes: Vec<u8>) {
        self.searches.remove(&root);
        self.kept.push_back((root, bytes));
        while self.kept.len() > KEPT_MAX
            || self.kept.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > KEPT_BYTES_MAX
        {
            self.kept.pop_front();
        }
    }

    /// Forgets old searches, and returns whether one is running.
    fn is_searching(&mut self, now: Instant) -> bool {
        self.searches.retain(|_, search| now < search.ends_at + QUIET_TIME);
        self.searches.values().any(|search| now < search.ends_at)
    }

    /// The search whose turn it is to send a request.
    fn next_search(&mut self, now: Instant) -> Option<(Digest, &mut ManifestSearch)> {
        let (root, search) = (self.searches.iter_mut())
            .filter(|(_, search)| (search.next_request_at..search.ends_at).contains(&now))
            .min_by_key(|(_, search)| (!search.is_ready, search.next_request_at))?;
        search.next_request_at = now + SEARCH_INTERVAL;
        Some((*root, search))
    }
}

#[derive(Debug)]
pub(crate) struct Manifests {
    table: Mutex<ManifestTable>,
    started: Notify,
    found: Notify,
    waiting: Semaphore,
}

impl Manifests {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            table: Mutex::default(),
            started: Notify::new(),
            found: Notify::new(),
            waiting: Semaphore::new(WAITING_MAX),
        })
    }

    /// Returns the manifest of a registered model, if it is here or arrives soon. Otherwise the search continues.
    pub(crate) async fn get_for_client(&self, state: &State, root: Digest) -> Option<Vec<u8>> {
        state.models.get(&root)?;
        if let Some(bytes) = self.get_or_search(state, root) {
            return Some(bytes);
        }
        let _permit = self.waiting.try_acquire().ok()?;
        let arrival = async {
            loop {
                let found = self.found.notified();
                let kept = self.table.lock().get(&root);
                match kept {
                    Some(bytes) => return bytes,
                    None => found.await,
                }
            }
        };
        timeout(WAIT_MAX, arrival).await.ok()
    }

    fn get_or_search(&self, state: &State, root: Digest) -> Option<Vec<u8>> {
        let mut table = self.table.lock();
        let now = palisade_clock::now();
        if let Some(bytes) = table.get(&root) {
            return Some(bytes);
        }
        match table.searches.get_mut(&root).filter(|search| now < search.ends_at) {
            Some(search) => {
                search.is_ready = state.is_ready(&root);
                search.ends_at = now + SEARCH_TIME;
            }
            None => _ = table.searches.insert(root, ManifestSearch::new(state, &root, now)),
        }
        self.started.notify_one();
        None
    }

    /// Returns the manifest of a registered model if it is here, and otherwise searches for that of a ready one.
    pub(crate) fn get_for_peer(&self, state: &State, root: Digest) -> Option<Vec<u8>> {
        let mut table = self.table.lock();
        let now = palisade_clock::now();
        let kept = table.get(&root);
        if kept.is_none() && state.is_ready(&root) {
            table.searches.entry(root).or_insert_with(|| ManifestSearch::new(state, &root, now));
            self.started.notify_one();
        }
        kept
    }

    /// Takes the manifest from a response, if a search needs it.
    pub(crate) fn received(&self, event: &ChunkEvent) {
        let BlobRequest { key: root, offset: 0 } = event.request else { return };
        let mut table = self.table.lock();
        let Some(search) = table.searches.get_mut(&root) else { return };
        search.pending.remove(&event.peer);
        if let Ok(chunk) = &event.outcome
            && decode_canonical::<ModelManifest>(&chunk.bytes).is_ok_and(|it| it.root() == root)
        {
            table.keep(root, chunk.bytes.clone());
            self.found.notify_waiters();
        }
    }

    /// Sends the requests of all searches.
    pub(crate) async fn run(self: Arc<Self>, net: NetHandle) {
        loop {
            while !self.table.lock().is_searching(palisade_clock::now()) {
                self.started.notified().await;
            }
            self.send_request(&net);
            sleep(REQUEST_INTERVAL).await;
        }
    }

    fn send_request(&self, net: &NetHandle) -> Option<()> {
        let view = net.view();
        let mut rows: Vec<_> = view.peers.iter().filter(|row| row.role != Role::Seed).collect();
        let mut table = self.table.lock();
        let (root, search) = table.next_search(palisade_clock::now())?;
        rows.sort_by_cached_key(|row| search.peer_order.hash_one(row.peer));
        let mut of_validators = Vec::new();
        let mut others = Vec::new();
        for row in rows {
            match row.validator.is_some() || row.is_own_sentry {
                true => of_validators.push(row.peer),
                false => others.push(row.peer),
            }
        }
        let peer = search.next_peer(&of_validators, &others)?;
        if net.fetch_piece(peer, BlobRequest { key: root, offset: 0 }, Some(root)).is_err() {
            search.pending.remove(&peer);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use palisade_net::BlobChunk;
    use palisade_protocol::codec::encode;
    use palisade_protocol::manifest::{FileDigest, MANIFEST_BYTES_MAX, ModelKind};

    use super::*;

    fn search(now: Instant) -> ManifestSearch {
        ManifestSearch {
            is_ready: false,
            next_request_at: now,
            ends_at: now + SEARCH_TIME,
            request_count: 0,
            pending: BTreeSet::new(),
            peer_order: RandomState::new(),
        }
    }

    #[test]
    fn only_the_manifest_with_the_root_of_a_search_is_kept() {
        let [wanted, other] = [b"a", b"b"].map(|file| ModelManifest {
            version: 1,
            kind: ModelKind::Onnx,
            name: "digits".to_owned(),
            licence: String::new(),
            origin: None,
            card: Vec::new(),
            file: FileDigest::of(file),
            inputs: Vec::new(),
            outputs: Vec::new(),
        });
        let manifests = Manifests::new();
        manifests.table.lock().searches.insert(wanted.root(), search(palisade_clock::now()));
        let respond = |key, bytes: Vec<u8>| {
            let outcome = Ok(BlobChunk { size: bytes.len() as u64, bytes });
            let request = BlobRequest { key, offset: 0 };
            manifests.received(&ChunkEvent { peer: PeerId::random(), request, outcome });
            manifests.table.lock().get(&key)
        };
        assert_eq!(respond(other.root(), encode(&other)), None);
        assert_eq!(respond(wanted.root(), encode(&other)), None);
        assert_eq!(respond(wanted.root(), encode(&wanted)), Some(encode(&wanted)));
        for byte in 0..8 {
            manifests.table.lock().keep(Digest([byte; 32]), vec![0; MANIFEST_BYTES_MAX]);
        }
        assert_eq!(manifests.table.lock().kept.len(), KEPT_BYTES_MAX / MANIFEST_BYTES_MAX);
    }

    #[test]
    fn searches_for_ready_models_go_first_and_all_of_them_end() {
        let mut table = ManifestTable::default();
        let now = palisade_clock::now();
        let pending = Digest([1; 32]);
        let ready = Digest([2; 32]);
        table.searches.insert(pending, search(now));
        table.searches.insert(ready, ManifestSearch { is_ready: true, ..search(now) });
        let mut next = |time| table.next_search(time).map(|(root, _)| root);
        assert_eq!([next(now), next(now), next(now)], [Some(ready), Some(pending), None]);
        assert_eq!(next(now + SEARCH_TIME), None);
        assert!(!table.is_searching(now + SEARCH_TIME) && table.searches.len() == 2);
        assert!(!table.is_searching(now + SEARCH_TIME + QUIET_TIME) && table.searches.is_empty());
    }
}
