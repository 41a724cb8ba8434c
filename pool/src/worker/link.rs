//! A worker's requests to its node. All but heartbeats are retried, so that a seat survives a restart of
//! the broker or the node.
//!
//! Files share the connection with heartbeats and tickets, and many workers may share one link. So a file is
//! sent one piece at a time, and the pieces shrink until each arrives within a fraction of a second. A slow
//! link then makes a download take longer, but causes no timeout, and so no byte is sent twice.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Subject;
use palisade_clock::{Deadline, Stopwatch};
use palisade_executor::{RunOrder, SeatResult};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::{CHUNK_BYTES, INPUT_MANIFEST_BYTES_MAX, InputManifest};
use parking_lot::Mutex;
use thiserror::Error;

use super::files::JobInput;
use crate::access::{BrokerConnection, WorkerName};
use crate::messages::{
    self, Ask, FileId, MessageError, NodeReply, PrivateBytes, ResultPart, Welcome, WorkerHeartbeat,
    WorkerRefusal, WorkerRequest,
};
use crate::subjects;

/// A request is lost only if the broker or the node restarts, so a missing reply is more often just slow.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a request that carries or asks for a piece of a file.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that one piece of a file should take besides the link's latency, and so the most by which it delays a ticket.
const PIECE_TIME: Duration = Duration::from_millis(400);
/// A longer round trip is taken for congestion, which larger pieces would make worse.
const LATENCY_MAX: Duration = Duration::from_millis(600);
/// The most by which one round trip raises the estimate of the latency.
const LATENCY_RISE_MAX: Duration = Duration::from_millis(5);
const PIECE_BYTES_MIN: u32 = 4 << 10;
const PIECE_BYTES_MAX: u32 = 256 << 10;
/// Most outputs fit into this one message.
const FIRST_UPLOAD_BYTES: u32 = 32 << 10;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time after which a request is given up.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a request has not had the reply that it asked for.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum LinkError {
    #[error("the broker is not connected; check that it runs, and that this host can reach it")]
    Disconnected,
    #[error(
        "the node does not answer; check that it runs, and that [workers] in its node.toml names this broker"
    )]
    NoAnswer,
    #[error("the node refuses this worker: {0}")]
    Refused(WorkerRefusal),
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error("the seat needs no more work")]
    Closed,
    #[error("the seat is not for this worker")]
    HandBack,
    #[error("the node no longer has the file; if this continues, see the node's log")]
    Missing,
    #[error("a file from the node does not match its hash; check the node's disk and the broker")]
    WrongHash,
    #[error("the reply does not fit the request; install the node's release on this worker")]
    Unexpected,
}

impl From<NodeReply> for LinkError {
    fn from(reply: NodeReply) -> Self {
        match reply {
            NodeReply::Refused(refusal) => Self::Refused(refusal),
            NodeReply::Closed => Self::Closed,
            NodeReply::HandBack => Self::HandBack,
            NodeReply::Busy => Self::NoAnswer,
            NodeReply::Missing => Self::Missing,
            _ => Self::Unexpected,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct LinkToNode {
    pub(super) connection: BrokerConnection,
    subject: Subject,
    instance: u64,
    downloads: Arc<Mutex<PieceSizer>>,
}

impl LinkToNode {
    pub(super) fn new(connection: BrokerConnection, name: &WorkerName, instance: u64) -> Self {
        let subject = subjects::request(name.as_str()).into();
        let pace = PieceSizer { piece_bytes: PIECE_BYTES_MIN, latency: LATENCY_MAX };
        Self { connection, subject, instance, downloads: Arc::new(pace.into()) }
    }

    async fn ask_once(&self, ask: Ask) -> Result<NodeReply, LinkError> {
        if !self.connection.is_connected() {
            return Err(LinkError::Disconnected);
        }
        let timeout = match &ask {
            Ask::Read { .. } => TRANSFER_TIMEOUT,
            Ask::Finish(part) if part.answer.output_bytes > PIECE_BYTES_MIN => TRANSFER_TIMEOUT,
            _ => REPLY_TIMEOUT,
        };
        let payload = messages::encode(&WorkerRequest { instance: self.instance, ask });
        let request = async_nats::Request::new().payload(payload.into()).timeout(None);
        let reply = self.connection.client().send_request(self.subject.clone(), request);
        match tokio::time::timeout(timeout, reply).await {
            Ok(Ok(reply)) => Ok(messages::decode(&reply.payload)?),
            _ => Err(LinkError::NoAnswer),
        }
    }

    async fn ask(&self, ask: Ask) -> Result<NodeReply, LinkError> {
        let deadline = Deadline::after(RETRY_TIMEOUT);
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            match self.ask_once(ask.clone()).await {
                Ok(NodeReply::Busy) | Err(LinkError::Disconnected | LinkError::NoAnswer)
                    if !deadline.passed() => {}
                reply => return reply,
            }
            tokio::time::sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }

    pub(super) async fn heartbeat(self, heartbeat: WorkerHeartbeat) -> Result<Welcome, LinkError> {
        let watch = Stopwatch::start();
        let reply = self.ask_once(Ask::Heartbeat(heartbeat)).await?;
        self.downloads.lock().note_round_trip(watch.elapsed());
        match reply {
            NodeReply::Welcome(welcome) => Ok(welcome),
            other => Err(other.into()),
        }
    }

    /// Claims a seat. Returns the node's order and the input, which matches it.
    pub(super) async fn claim(self, job: JobId) -> Result<(Box<RunOrder>, JobInput), LinkError> {
        let watch = Stopwatch::start();
        let (order, inline) = match self.ask(Ask::Claim(job)).await? {
            NodeReply::Granted { order, input } if order.job == job => (order, input),
            other => return Err(other.into()),
        };
        let (manifest, bundle) = inline.map(|input| (input.manifest.0, input.bundle.0)).unzip();
        let manifest = match manifest {
            Some(manifest) => manifest,
            None => {
                self.read(FileId::InputManifest(job), 0..INPUT_MANIFEST_BYTES_MAX as u64).await?
            }
        };
        let manifest = decode_canonical::<InputManifest>(&manifest).ok();
        let manifest = manifest.filter(|manifest| manifest.root() == order.spec.input_root());
        let manifest = manifest.ok_or(LinkError::WrongHash)?;
        let bundle = match bundle {
            Some(bundle) if manifest.bundle.matches(&bundle) => bundle,
            Some(_) => return Err(LinkError::WrongHash),
            None => {
                let mut bundle = Vec::new();
                for hash in &manifest.bundle.chunks {
                    let offset = bundle.len() as u64;
                    bundle.extend(self.verified_chunk(FileId::Input(job), offset, hash).await?);
                }
                bundle
            }
        };
        Ok((order, JobInput { manifest, bundle, download_ms: ms_of(&watch) }))
    }

    /// Sends the end of a run. Succeeds if the seat needs no more work.
    pub(super) async fn deliver(
        self,
        job: JobId,
        mut end: Result<Box<SeatResult>, DeclineReason>,
    ) -> Result<(), LinkError> {
        let mut pace = PieceSizer { piece_bytes: FIRST_UPLOAD_BYTES, ..*self.downloads.lock() };
        let mut offset = 0;
        loop {
            let watch = Stopwatch::start();
            let ask = match &end {
                Ok(result) => Ask::Finish(
                    part_of(job, result, offset, pace.piece_bytes).ok_or(LinkError::Unexpected)?,
                ),
                Err(reason) => Ask::Decline { job, reason: *reason },
            };
            match self.ask(ask).await? {
                NodeReply::Closed => return Ok(()),
                NodeReply::Continue { offset: next } if next != offset => offset = next,
                other => return Err(other.into()),
            }
            pace.note_piece(pace.piece_bytes as usize, watch.elapsed());
            if let Ok(result) = &mut end {
                result.times.transfer_ms = result.times.transfer_ms.saturating_add(ms_of(&watch));
            }
        }
    }

    /// Ends the claim on a seat whose trial has given no result.
    pub(super) async fn give_back(self, job: JobId) -> Result<(), LinkError> {
        match self.ask(Ask::GiveBack(job)).await? {
            NodeReply::Closed | NodeReply::HandBack => Ok(()),
            other => Err(other.into()),
        }
    }

    pub(super) async fn verified_chunk(
        &self,
        file: FileId,
        offset: u64,
        hash: &Digest,
    ) -> Result<Vec<u8>, LinkError> {
        let chunk = self.read(file, offset..offset + CHUNK_BYTES as u64).await?;
        if sha256(&chunk) == *hash { Ok(chunk) } else { Err(LinkError::WrongHash) }
    }

    /// Reads a range of a file, or up to the file's end. The caller verifies the bytes.
    pub(super) async fn read(
        &self,
        file: FileId,
        mut range: Range<u64>,
    ) -> Result<Vec<u8>, LinkError> {
        let mut all = Vec::new();
        while !range.is_empty() {
            let length = self.downloads.lock().piece_bytes;
            let watch = Stopwatch::start();
            let (size, PrivateBytes(piece)) =
                match self.ask(Ask::Read { file, offset: range.start, length }).await? {
                    NodeReply::Chunk { size, bytes } if !bytes.0.is_empty() => (size, bytes),
                    other => return Err(other.into()),
                };
            self.downloads.lock().note_piece(piece.len(), watch.elapsed());
            range = range.start + piece.len() as u64..range.end.min(size);
            all.extend(piece);
        }
        Ok(all)
    }
}

/// Fits the length of pieces to one direction of the link.
#[derive(Clone, Copy, Debug)]
struct PieceSizer {
    piece_bytes: u32,
    /// The shortest recent round trip of a heartbeat. Smaller pieces would not shorten that part of the wait.
    latency: Duration,
}

impl PieceSizer {
    /// The estimate rises only slowly, because a longer round trip is usually caused by pieces.
    fn note_round_trip(&mut self, elapsed: Duration) {
        self.latency = (self.latency + LATENCY_RISE_MAX).min(elapsed).min(LATENCY_MAX);
    }

    /// Chooses the length that would have taken [`PIECE_TIME`], but at most four times the last one.
    fn note_piece(&mut self, bytes: usize, elapsed: Duration) {
        let micros = elapsed.saturating_sub(self.latency).as_micros().max(1);
        let fitting = u32::try_from(bytes as u128 * PIECE_TIME.as_micros() / micros);
        let longest = PIECE_BYTES_MAX.min(4 * self.piece_bytes);
        self.piece_bytes = fitting.unwrap_or(longest).clamp(PIECE_BYTES_MIN, longest);
    }
}

fn ms_of(watch: &Stopwatch) -> u32 {
    u32::try_from(watch.elapsed().as_millis()).unwrap_or(u32::MAX)
}

fn part_of(job: JobId, result: &SeatResult, offset: u64, length: u32) -> Option<ResultPart> {
    let rest = result.output.get(usize::try_from(offset).ok()?..)?;
    let output = PrivateBytes(rest.chunks(length as usize).next().unwrap_or_default().to_vec());
    let SeatResult { answer, trace, times, .. } = *result;
    Some(ResultPart { job, answer, trace, times, offset, output })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_follow_the_bandwidth_and_not_the_latency() {
        for (bytes_per_ms, expected) in
            [(1, PIECE_BYTES_MIN), (100, 40_000), (1_000, PIECE_BYTES_MAX)]
        {
            for latency in [1, 500].map(Duration::from_millis) {
                let mut pace = PieceSizer { piece_bytes: PIECE_BYTES_MIN, latency: LATENCY_MAX };
                pace.note_round_trip(latency);
                for _ in 0..3 {
                    let sending = Duration::from_millis(1) * pace.piece_bytes / bytes_per_ms;
                    pace.note_piece(pace.piece_bytes as usize, latency + sending);
                }
                assert_eq!(pace.piece_bytes, expected, "{latency:?}");
            }
        }
    }
}
