//! A network and a disk for tests of the [`Fetcher`], in simulated time.

use palisade_net::{BlobChunk, FetchFailure, RequestProtocol};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{JobId, sha256};
use palisade_protocol::manifest::InputManifest;

use super::tests::{PATIENCE, model_of};
use super::*;

pub(super) const NEVER: Duration = Duration::from_secs(3_600);

pub(super) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// How a peer responds.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerBehaviour {
    pub(super) delay: Duration,
    /// The time that its link takes for a chunk. It sends one after another.
    pub(super) chunk_time: Duration,
    /// From this time on it has all files that exist.
    pub(super) has_files_from: Duration,
    /// Its response if it lacks a file.
    pub(super) failure: FetchFailure,
}

pub(super) const LACKS: PeerBehaviour = PeerBehaviour {
    delay: ms(10),
    chunk_time: ms(0),
    has_files_from: NEVER,
    failure: FetchFailure::NotHeld,
};
pub(super) const SILENT: PeerBehaviour = PeerBehaviour { delay: NEVER, ..LACKS };
/// It denies the first request, as a node does that lacks the block with the seat.
pub(super) const HOLDER: PeerBehaviour = PeerBehaviour { has_files_from: ms(30), ..LACKS };

pub(super) const fn slow_holder(chunk_ms: u64) -> PeerBehaviour {
    PeerBehaviour { chunk_time: ms(chunk_ms), ..HOLDER }
}

struct ScheduledResponse {
    peer: PeerId,
    request: BlobRequest,
    sent: Duration,
    due: Duration,
    /// The time for which it still needs this node's link.
    link_time: Duration,
    outcome: Result<BlobChunk, FetchFailure>,
}

#[derive(Default)]
pub(super) struct FetchSimulation {
    pub(super) fetcher: Fetcher,
    pub(super) validators: Vec<PeerId>,
    /// The validators that have reported all models.
    pub(super) holders: BTreeSet<PeerId>,
    /// The time that this node's link takes for a chunk. All responses share it equally.
    pub(super) own_chunk_time: Duration,
    pub(super) finished: BTreeMap<Artifact, (Duration, bool)>,
    pub(super) requests: BTreeMap<PeerId, usize>,
    /// The number of whole chunks that peers have begun to send.
    pub(super) chunks_sent: usize,
    pub(super) stored: BTreeMap<Artifact, BTreeSet<Digest>>,
    conducts: BTreeMap<PeerId, PeerBehaviour>,
    pieces: std::collections::HashMap<BlobRequest, Vec<u8>>,
    responses: Vec<ScheduledResponse>,
}

impl FetchSimulation {
    /// All validators, and this node, have the same power.
    pub(super) fn new(validators: &[PeerBehaviour], unstaked: &[PeerBehaviour]) -> Self {
        let mut conducts = BTreeMap::new();
        let [validators, unstaked] = [validators, unstaked].map(|group| {
            let peers: Vec<_> = group.iter().map(|_| PeerId::random()).collect();
            conducts.extend(peers.iter().copied().zip(group.iter().copied()));
            peers
        });
        let mut fetcher = Fetcher::new(PATIENCE);
        fetcher.set_peers(validators.clone());
        fetcher.set_unstaked_peers(unstaked);
        let others = validators.iter().map(|peer| (1, vec![*peer])).collect();
        fetcher.set_witnesses(Witnesses { own_power: 1, others });
        Self { fetcher, validators, conducts, ..Self::default() }
    }

    fn file(seed: u8, chunks: u8) -> Vec<u8> {
        (0..chunks).map(|index| [seed, index].repeat(CHUNK_BYTES / 2)).collect::<Vec<_>>().concat()
    }

    fn publish(&mut self, artifact: Artifact, manifest: Vec<u8>, file: &[u8]) {
        self.pieces.insert(request_for(&(artifact, artifact.root(), 0)), manifest);
        let key = sha256(file);
        for (chunk, offset) in file.chunks(CHUNK_BYTES).zip((0..).step_by(CHUNK_BYTES)) {
            self.pieces.insert(request_for(&(artifact, key, offset)), chunk.to_vec());
        }
    }

    /// Creates a model that the peers with files have.
    pub(super) fn model(&mut self, seed: u8, chunks: u8) -> MissingModel {
        let file = Self::file(seed, chunks);
        let (artifact, manifest) = model_of(&file);
        self.publish(artifact, encode(&manifest), &file);
        MissingModel { root: artifact.root(), bytes: manifest.file.size, holders: 0 }
    }

    /// Fetches an input that the peers with files have.
    pub(super) fn fetch_input(&mut self, seed: u8, chunks: u8) -> Artifact {
        let file = Self::file(seed, chunks);
        let manifest = InputManifest::of(&file);
        let artifact = Artifact::Input { job: JobId(sha256(&[seed])), root: manifest.root() };
        self.publish(artifact, encode(&manifest), &file);
        self.step(|fetcher| fetcher.fetch(artifact));
        artifact
    }

    /// Fetches an input that nobody has.
    pub(super) fn fetch_missing(&mut self, number: u16) -> Artifact {
        let root = sha256(&number.to_be_bytes());
        let artifact = Artifact::Input { job: JobId(root), root };
        self.step(|fetcher| fetcher.fetch(artifact));
        artifact
    }

    pub(super) const fn now(&self) -> Duration {
        self.fetcher.now.time
    }

    /// Returns when the fetch has ended, and whether with the file; `None` if not within this time.
    pub(super) fn run_until_end(
        &mut self,
        artifact: Artifact,
        seconds: u64,
    ) -> Option<(Duration, bool)> {
        let end = self.now() + Duration::from_secs(seconds);
        while self.now() < end && !self.finished.contains_key(&artifact) {
            self.advance(ms(10));
        }
        self.finished.get(&artifact).copied()
    }

    pub(super) fn run(&mut self, seconds: u64) {
        (0..100 * seconds).for_each(|_| self.advance(ms(10)));
    }

    /// Lets time pass in which this node does not run. The chain has ten blocks a second.
    pub(super) fn advance(&mut self, time: Duration) {
        let now = self.now() + time;
        let blocks = u64::try_from(now.as_millis() / 100).unwrap();
        let is_tick = blocks > self.fetcher.now.blocks;
        self.fetcher.set_time(Moment { time: now, blocks });
        let arriving: Vec<_> = self.responses.iter_mut().filter(|it| it.due <= now).collect();
        let share = time / u32::try_from(arriving.len().max(1)).unwrap();
        arriving.into_iter().for_each(|it| it.link_time = it.link_time.saturating_sub(share));
        let is_lost = |it: &ScheduledResponse| now - it.sent >= RequestProtocol::Blob.timeout();
        let ended = self
            .responses
            .extract_if(.., |it| is_lost(it) || it.due <= now && it.link_time.is_zero());
        for it in ended.collect::<Vec<_>>() {
            let outcome = if is_lost(&it) { Err(FetchFailure::NoAnswer) } else { it.outcome };
            self.step(|fetcher| fetcher.received(it.peer, it.request, outcome));
        }
        if is_tick {
            let holders = self.holders.clone();
            self.step(|fetcher| fetcher.take_turns(|_| holders.clone()));
            self.step(Fetcher::tick);
        }
    }

    pub(super) fn step(&mut self, step: impl FnOnce(&mut Fetcher) -> Vec<Intent>) {
        let intents = step(&mut self.fetcher);
        self.perform(intents);
    }

    fn perform(&mut self, intents: Vec<Intent>) {
        for intent in intents {
            match intent {
                Intent::Request(peer, request) => self.respond(peer, request),
                Intent::PutManifest(artifact, bytes) => {
                    let mut missing =
                        manifests::file_in_manifest(&artifact, &bytes).unwrap().chunks;
                    let stored = self.stored.entry(artifact).or_default();
                    missing.retain(|chunk| !stored.contains(chunk));
                    self.step(|fetcher| fetcher.manifest_put(artifact, Some(missing)));
                }
                Intent::Store(artifact, chunk, _) => {
                    self.stored.entry(artifact).or_default().insert(chunk);
                    self.step(|fetcher| fetcher.chunk_stored(artifact, true));
                }
                Intent::Finished(artifact, held) => {
                    _ = self.finished.insert(artifact, (self.now(), held))
                }
                Intent::Report(peer, _) => panic!("{peer} has sent no false data"),
            }
        }
    }

    fn respond(&mut self, peer: PeerId, request: BlobRequest) {
        *self.requests.entry(peer).or_default() += 1;
        let conduct = self.conducts[&peer];
        let sent = self.now();
        let mut due = sent + conduct.delay;
        let mut link_time = Duration::ZERO;
        let bytes = self.pieces.get(&request).filter(|_| conduct.has_files_from <= due).cloned();
        if bytes.as_ref().is_some_and(|bytes| bytes.len() == CHUNK_BYTES) {
            self.chunks_sent += 1;
            let earlier = self.responses.iter().filter(|it| it.peer == peer).map(|it| it.due);
            due = earlier.fold(due, Duration::max) + conduct.chunk_time;
            link_time = self.own_chunk_time;
        }
        let outcome =
            bytes.map(|bytes| BlobChunk { size: bytes.len() as u64, bytes }).ok_or(conduct.failure);
        self.responses.push(ScheduledResponse { peer, request, sent, due, link_time, outcome });
    }
}
