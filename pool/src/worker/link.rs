//! A worker's requests to its node. All but heartbeats are retried, so that a seat survives a restart of
//! the broker or the node.

use std::time::Duration;

use async_nats::Subject;
use palisade_clock::Deadline;
use palisade_executor::{RunOrder, SeatResult};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, JobId, sha256};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::{CHUNK_BYTES, INPUT_MANIFEST_BYTES_MAX, InputManifest};
use thiserror::Error;

use super::files::JobInput;
use crate::access::{Connection, WorkerName};
use crate::messages::{
    self, Ask, Data, FileId, Heartbeat, MessageError, Refusal, Reply, Request, ResultPart, Welcome,
};
use crate::subjects;

/// A request without a reply is sent again after this time, which is within a lease.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time after which a request is given up.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a request has not had the reply that it asked for.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum LinkError {
    #[error("the broker is not connected; check --broker, and that the broker runs")]
    Disconnected,
    #[error(
        "the node does not answer; check that it runs, and that [workers] in its node.toml names this broker"
    )]
    NoAnswer,
    #[error("the node refuses this worker: {0}")]
    Refused(Refusal),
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

impl From<Reply> for LinkError {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Refused(refusal) => Self::Refused(refusal),
            Reply::Closed => Self::Closed,
            Reply::HandBack => Self::HandBack,
            Reply::Busy => Self::NoAnswer,
            Reply::Missing => Self::Missing,
            _ => Self::Unexpected,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) connection: Connection,
    subject: Subject,
    instance: u64,
}

impl Link {
    pub(super) fn new(connection: Connection, name: &WorkerName, instance: u64) -> Self {
        Self { connection, subject: subjects::request(name.as_str()).into(), instance }
    }

    async fn ask_once(&self, ask: Ask) -> Result<Reply, LinkError> {
        if !self.connection.is_connected() {
            return Err(LinkError::Disconnected);
        }
        let request = messages::encode(&Request { instance: self.instance, ask });
        let reply = self.connection.client().request(self.subject.clone(), request.into());
        match tokio::time::timeout(REPLY_TIMEOUT, reply).await {
            Ok(Ok(reply)) => Ok(messages::decode(&reply.payload)?),
            _ => Err(LinkError::NoAnswer),
        }
    }

    async fn ask(&self, ask: Ask) -> Result<Reply, LinkError> {
        let (deadline, mut pause) = (Deadline::after(RETRY_TIMEOUT), RETRY_PAUSE_MIN);
        loop {
            match self.ask_once(ask.clone()).await {
                Ok(Reply::Busy) | Err(LinkError::Disconnected | LinkError::NoAnswer)
                    if !deadline.passed() => {}
                reply => return reply,
            }
            tokio::time::sleep(pause).await;
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }

    pub(super) async fn heartbeat(self, heartbeat: Heartbeat) -> Result<Welcome, LinkError> {
        match self.ask_once(Ask::Heartbeat(heartbeat)).await? {
            Reply::Welcome(welcome) => Ok(welcome),
            other => Err(other.into()),
        }
    }

    /// Claims a seat. Returns the node's order and the input, which matches it.
    pub(super) async fn claim(self, job: JobId) -> Result<(Box<RunOrder>, JobInput), LinkError> {
        let (order, inline) = match self.ask(Ask::Claim(job)).await? {
            Reply::Granted { order, input } if order.job == job => (order, input),
            other => return Err(other.into()),
        };
        let (manifest, bundle) = inline.map(|input| (input.manifest.0, input.bundle.0)).unzip();
        let manifest = match manifest {
            Some(manifest) => manifest,
            None => self.read(FileId::InputManifest(job), INPUT_MANIFEST_BYTES_MAX as u64).await?,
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
        Ok((order, (manifest, bundle)))
    }

    /// Sends the end of a run. Succeeds if the seat needs no more work.
    pub(super) async fn deliver(
        self,
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    ) -> Result<(), LinkError> {
        let mut offset = 0;
        loop {
            let ask = match &end {
                Ok(result) => {
                    Ask::Finish(part_of(job, result, offset).ok_or(LinkError::Unexpected)?)
                }
                Err(reason) => Ask::Decline { job, reason: *reason },
            };
            match self.ask(ask).await? {
                Reply::Closed => return Ok(()),
                Reply::Continue { offset: next } if next != offset => offset = next,
                other => return Err(other.into()),
            }
        }
    }

    /// Ends the claim on a seat whose trial has given no result.
    pub(super) async fn give_back(self, job: JobId) -> Result<(), LinkError> {
        match self.ask(Ask::GiveBack(job)).await? {
            Reply::Closed | Reply::HandBack => Ok(()),
            other => Err(other.into()),
        }
    }

    /// Returns a chunk, and the length of its file.
    async fn chunk(&self, file: FileId, offset: u64) -> Result<(Vec<u8>, u64), LinkError> {
        match self.ask(Ask::Read { file, offset }).await? {
            Reply::Chunk { size, bytes } if !bytes.0.is_empty() => Ok((bytes.0, size)),
            other => Err(other.into()),
        }
    }

    pub(super) async fn verified_chunk(
        &self,
        file: FileId,
        offset: u64,
        hash: &Digest,
    ) -> Result<Vec<u8>, LinkError> {
        let (chunk, _) = self.chunk(file, offset).await?;
        if sha256(&chunk) == *hash { Ok(chunk) } else { Err(LinkError::WrongHash) }
    }

    /// Reads a manifest, and stops after `bytes_max`. The caller verifies it.
    pub(super) async fn read(&self, file: FileId, bytes_max: u64) -> Result<Vec<u8>, LinkError> {
        let (mut bytes, size) = self.chunk(file, 0).await?;
        while (bytes.len() as u64) < size.min(bytes_max) {
            let (chunk, _) = self.chunk(file, bytes.len() as u64).await?;
            bytes.extend(chunk);
        }
        Ok(bytes)
    }
}

fn part_of(job: JobId, result: &SeatResult, offset: u64) -> Option<ResultPart> {
    let rest = result.output.get(usize::try_from(offset).ok()?..)?;
    let output = Data(rest.chunks(CHUNK_BYTES).next().unwrap_or_default().to_vec());
    Some(ResultPart { job, answer: result.answer, trace: result.trace, offset, output })
}
