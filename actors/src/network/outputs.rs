//! Outputs of jobs: served to whoever shows the client's grant, and fetched for this node's clients.
//!
//! Only attesters store an output. Another node passes the grant to them, and keeps nothing. An
//! output has no hashes of its chunks, so all come from one attester and are verified together.
//!
//! Any peer may relay a request, so requests and replies are encrypted ([`super::output_channel`]).
//! A grant is encrypted only for attesters, whom the job's record names.
//!
//! An attester serves nothing while the job is running, not even to its client: with the output, a seat
//! could compute the trace from a few rows of a batch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered, StreamExt as _};
use palisade_clock::wall;
use palisade_ledger::jobs::{JobHead, JobPhase};
use palisade_net::{FetchFailure, OutputEvent, OutputRequest, PeerId};
use palisade_protocol::attestation::Answer;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, JobId, ValidatorId};
use palisade_protocol::job_files::root_of_output;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::output_grant::{GrantError, OutputGrant};
use palisade_storage::handle::StorageHandle;
use thiserror::Error;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::byzantine::{ByzantineProfile, ByzantineSwitch};
use crate::network::output_channel::{OutputAnswer, OutputChannel, OutputHolders, OutputQuestion};
use crate::network::routes::Routes;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;

/// The longest way is from a client's node over a full node, a validator and a sentry.
const HOPS_MAX: u8 = 3;
/// The next attester is asked as well after this time, plus [`HEDGE_PER_CHUNK`] for each chunk.
const HEDGE_AFTER: Duration = Duration::from_millis(250);
const HEDGE_PER_CHUNK: Duration = Duration::from_millis(16);
/// Number of chunks of one output that are requested at once.
const WINDOW: usize = 4;
/// Number of chunks that all downloads of long outputs may hold together: 32 MiB, which
/// lets the longest one come from two attesters at once.
const CHUNKS_MAX: usize = 128;
/// How long a request waits for the block that makes its job final. The client may have learned of
/// that block from another node.
const FINAL_WAIT: Duration = Duration::from_secs(2);
/// Time until an attester that lacks that block is asked again. It doubles up to the longest, because most
/// commit the block within a few milliseconds of this node.
const FINAL_POLL_MIN: Duration = Duration::from_millis(2);
const FINAL_POLL_MAX: Duration = Duration::from_millis(100);
/// How long all validators are waited for, if they must be asked who has an output.
const HOLDERS_WAIT: Duration = Duration::from_secs(2);
/// Number of jobs about which all validators are asked at once.
const HOLDER_QUERIES_MAX: usize = 8;
/// Number of requests that are served at once for peers that belong to validators.
const VALIDATOR_REQUESTS_MAX: usize = 256;
/// Number of requests that are served at once for all other peers.
const OTHER_REQUESTS_MAX: usize = 64;

/// Why a client gets no output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum OutputError {
    #[error(transparent)]
    Grant(#[from] GrantError),
    #[error("the grant is not signed by the job's client")]
    NotClient,
    #[error("the job is not final")]
    NotFinal,
    #[error("the job has no output")]
    NoOutput,
    #[error("no validator has an output of this job for this client")]
    Missing,
    #[error("no attester has sent the output")]
    Unreachable,
}

#[derive(Clone, Debug)]
pub(crate) struct Outputs {
    routes: Routes,
    storage: StorageHandle,
    keys: SharedKeyring,
    snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    chunks: Arc<Semaphore>,
    holder_queries: Arc<Semaphore>,
}

/// An output that the holder of a grant may have, and the validators to ask for it.
#[expect(missing_debug_implementations, reason = "the grant is private")]
pub struct FoundOutput<'a> {
    outputs: &'a Outputs,
    grant: OutputGrant,
    holders: OutputHolders,
}

impl FoundOutput<'_> {
    /// Length of the output.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.holders.output_bytes as u64
    }

    /// Reads the output from this node's store or from an attester, and verifies it.
    ///
    /// # Errors
    /// [`OutputError`] if no attester sends it.
    pub async fn download(self) -> Result<Vec<u8>, OutputError> {
        self.outputs.download_from_any(self.grant, &self.holders).await
    }
}

impl Outputs {
    pub(crate) fn new(
        routes: &Routes,
        storage: &StorageHandle,
        keys: &SharedKeyring,
        snapshots: &watch::Receiver<Arc<ChainSnapshot>>,
    ) -> Self {
        Self {
            routes: routes.clone(),
            storage: storage.clone(),
            keys: keys.clone(),
            snapshots: snapshots.clone(),
            chunks: Arc::new(Semaphore::new(CHUNKS_MAX)),
            holder_queries: Arc::new(Semaphore::new(HOLDER_QUERIES_MAX)),
        }
    }

    fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.snapshots.borrow().clone()
    }

    /// Returns the signer of a valid grant.
    fn verify(&self, grant: &OutputGrant) -> Result<Address, GrantError> {
        grant.verify(&self.snapshot().state.chain_id(), wall())
    }

    /// Keeps disk reads and signatures off the threads of the network and the API.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let this = self.clone();
        spawn_blocking(move || work(&this)).await.ok()?
    }

    /// Answers the requests of peers until the network ends.
    pub(crate) async fn serve(
        self,
        mut requests: mpsc::Receiver<OutputEvent>,
        byzantine: ByzantineSwitch,
    ) {
        let validators = Arc::new(Semaphore::new(VALIDATOR_REQUESTS_MAX));
        let others = Arc::new(Semaphore::new(OTHER_REQUESTS_MAX));
        while let Some(event) = requests.recv().await {
            let permits = if event.is_from_validator { &validators } else { &others };
            // Dropping the event refuses the request. Waiting here would let other peers delay
            // those of validators.
            let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
            let profile = byzantine.at(self.snapshot().height.next()).map(|(profile, _)| profile);
            let this = self.clone();
            tokio::spawn(async move {
                let OutputEvent { peer, request, reply, .. } = event;
                let response = if this.is_own(&request.validator) {
                    this.respond(request, profile).await
                } else {
                    this.relay(peer, request).await
                };
                if let Some(response) = response {
                    let _peer_has_left = reply.send(response);
                }
                drop(permit);
            });
        }
    }

    fn is_own(&self, validator: &ValidatorId) -> bool {
        self.keys.validator(&self.snapshot().state) == Some(*validator)
    }

    /// The encrypted reply to a request for this node's validator.
    async fn respond(
        &self,
        request: OutputRequest,
        profile: Option<Arc<dyn ByzantineProfile>>,
    ) -> Option<Vec<u8>> {
        let respond = move |this: &Self| {
            let key = this.keys.session(&this.snapshot().state)?;
            let (channel, question) = OutputChannel::accept(&request.job, &key, &request.question)?;
            let (reply, delay) = match (this.answer(&request.job, &question)?, profile) {
                (OutputAnswer::Chunk(chunk), Some(profile)) => {
                    let (chunk, delay) = profile.output_chunk(chunk);
                    (OutputAnswer::Chunk(chunk), Some(delay))
                }
                (reply, _) => (reply, None),
            };
            Some((channel.reply(&reply)?, delay))
        };
        let (response, delay) = self.blocking(respond).await?;
        if let Some(delay) = delay {
            tokio::time::sleep(delay).await;
        }
        Some(response)
    }

    /// Answers from this node's disk; `None` if that fails. Blocks.
    fn answer(&self, job: &JobId, question: &OutputQuestion) -> Option<OutputAnswer> {
        let reply = match question {
            OutputQuestion::Holders => {
                self.record(job).and_then(|head| holders_of(&head).ok()).map(OutputAnswer::Holders)
            }
            OutputQuestion::Chunk { grant, .. } if self.is_undecided(&grant.job) => {
                Some(OutputAnswer::NotFinal)
            }
            OutputQuestion::Chunk { grant, index } => (self.read(grant, *index))
                .inspect_err(|error| tracing::warn!(%job, %error, "output_not_read"))
                .ok()?
                .map(OutputAnswer::Chunk),
        };
        Some(reply.unwrap_or(OutputAnswer::NotHeld))
    }

    fn is_undecided(&self, job: &JobId) -> bool {
        self.snapshot().state.jobs.get(job).is_some_and(|head| !head.phase.is_decided())
    }

    /// Reads a chunk of this node's copy, if that is for the signer of the grant. Blocks.
    fn read(&self, grant: &OutputGrant, index: u16) -> std::io::Result<Option<Vec<u8>>> {
        // Anybody can sign a grant for any job, so the signer must also be the client of the stored
        // output.
        let Ok(signer) = self.verify(grant) else { return Ok(None) };
        (self.storage.attestations().find(&grant.job)?)
            .filter(|output| output.client == signer && u64::from(index) < chunks(output.bytes))
            .map(|output| output.chunk(index.into()))
            .transpose()
    }

    /// The record of a job, from the state or else from the chain index. Blocks.
    fn record(&self, job: &JobId) -> Option<JobHead> {
        self.snapshot().state.jobs.get(job).cloned().or_else(|| {
            let (_, record) = self.storage.index().job(job).ok()?.record?;
            decode_canonical(&record).ok()
        })
    }

    async fn relay(&self, from: PeerId, request: OutputRequest) -> Option<Vec<u8>> {
        // The peer chooses `hops`, and could otherwise keep a request circulating.
        let hops = request.hops.min(HOPS_MAX).checked_sub(1)?;
        self.send(OutputRequest { hops, ..request }, Some(from)).await
    }

    /// Sends a request towards its validator, but not back to the peer that it came from.
    async fn send(&self, request: OutputRequest, from: Option<PeerId>) -> Option<Vec<u8>> {
        let OutputRequest { job, validator, .. } = &request;
        let snapshot = self.snapshot();
        let peer = self.routes.reach(&snapshot.state, validator, job);
        // Only for this node's own requests: a peer could name any record, whose node never responds.
        let registered = || self.routes.registered_node(&snapshot.state, validator);
        let peer = peer.or_else(|| from.is_none().then(registered)?);
        let peer = peer.filter(|peer| Some(*peer) != from);
        drop(snapshot);
        let peer = peer.or_else(|| self.routes.fallback_hop(validator, job, from))?;
        self.routes.net.fetch_output(peer, request).await.ok()
    }

    /// Returns the reply of a validator, which may be this node's; `None` if none arrives.
    async fn ask(
        &self,
        job: JobId,
        validator: ValidatorId,
        question: OutputQuestion,
    ) -> Option<OutputAnswer> {
        if self.is_own(&validator) {
            return self.blocking(move |this| this.answer(&job, &question)).await;
        }
        let session = self.snapshot().state.validators.get(&validator)?.session_pk;
        let (channel, question) = OutputChannel::ask(&job, &session, &question)?;
        let request = OutputRequest { job, validator, hops: HOPS_MAX, question };
        channel.read_reply(self.send(request, None).await?)
    }

    /// See [`crate::node::NodeHandle::find_output`].
    pub(crate) async fn find(&self, grant: OutputGrant) -> Result<FoundOutput<'_>, OutputError> {
        let job = grant.job;
        let signer = self.verify(&grant)?;
        let mut snapshots = self.snapshots.clone();
        let is_worth_waiting =
            |head: &JobHead| head.phase == JobPhase::Running && head.client == signer;
        let decided = snapshots
            .wait_for(|snapshot| !snapshot.state.jobs.get(&job).is_some_and(is_worth_waiting));
        // After a timeout, the job's record below gives `NotFinal`.
        drop(timeout(FINAL_WAIT, decided).await);
        let holders = match self.blocking(move |this| this.record(&job)).await {
            Some(head) if head.client != signer => return Err(OutputError::NotClient),
            Some(head) => holders_of(&head)?,
            None => self.ask_for_holders(job).await?,
        };
        if holders.client != signer {
            return Err(OutputError::NotClient);
        }
        Ok(FoundOutput { outputs: self, grant, holders })
    }

    /// Asks all validators about a job of which this node has no record. An answer counts only with
    /// more than a third of the stake, or a validator could get the grant by claiming to be an attester.
    async fn ask_for_holders(&self, job: JobId) -> Result<OutputHolders, OutputError> {
        let _permit = self.holder_queries.acquire().await;
        let snapshot = self.snapshot();
        let set = snapshot.next_validator_set();
        let ask =
            |id, power| async move { (power, self.ask(job, id, OutputQuestion::Holders).await) };
        let mut replies: FuturesUnordered<_> =
            set.members().iter().map(|member| ask(member.id, member.power)).collect();
        let mut votes = BTreeMap::<OutputHolders, u64>::new();
        let mut unknown = 0;
        // Rounded down, so a whole number above it is more than a third, which includes an honest
        // validator.
        let third = set.total_power() / 3;
        let count = async {
            while let Some((power, reply)) = replies.next().await {
                match reply {
                    Some(OutputAnswer::Holders(holders)) => {
                        let stake = votes.entry(holders.clone()).or_default();
                        *stake += power;
                        if *stake > third {
                            return Some(holders);
                        }
                    }
                    Some(OutputAnswer::NotHeld) => unknown += power,
                    Some(OutputAnswer::Chunk(_) | OutputAnswer::NotFinal) | None => {}
                }
            }
            None
        };
        let agreed = timeout(HOLDERS_WAIT, count).await.ok().flatten();
        agreed.ok_or(if unknown > third { OutputError::Missing } else { OutputError::Unreachable })
    }

    /// Tries the nearest attester first, and the next one as soon as that fails or is slow.
    async fn download_from_any(
        &self,
        grant: OutputGrant,
        holders: &OutputHolders,
    ) -> Result<Vec<u8>, OutputError> {
        let mut attesters = holders.attesters.clone();
        attesters.sort_by_cached_key(|id| {
            (!self.is_own(id), self.routes.next_hop(id, &grant.job).is_none())
        });
        let count = chunks(holders.output_bytes.into());
        let count = u16::try_from(count).map_err(|_| OutputError::Missing)?;
        let hedge_after = HEDGE_AFTER + HEDGE_PER_CHUNK * count.into();
        let mut attesters = attesters.into_iter();
        let mut downloads = FuturesUnordered::new();
        let mut failure = OutputError::Missing;
        loop {
            downloads.extend(attesters.next().map(|id| self.download(grant, id, holders, count)));
            match timeout(hedge_after, downloads.next()).await {
                Ok(Some(Ok(blob))) => return Ok(blob),
                Ok(Some(Err(FetchFailure::NotHeld))) | Err(_) => {}
                Ok(Some(Err(_))) => failure = OutputError::Unreachable,
                Ok(None) => return Err(failure),
            }
        }
    }

    /// Gives an attester that is behind this node [`FINAL_WAIT`] to learn that the job is final.
    async fn ask_for_chunk(
        &self,
        grant: OutputGrant,
        attester: ValidatorId,
        index: u16,
    ) -> Option<OutputAnswer> {
        let mut patience = std::pin::pin!(tokio::time::sleep(FINAL_WAIT));
        let mut poll = FINAL_POLL_MIN;
        loop {
            match self.ask(grant.job, attester, OutputQuestion::Chunk { grant, index }).await? {
                OutputAnswer::NotFinal if timeout(poll, &mut patience).await.is_ok() => {
                    return None;
                }
                OutputAnswer::NotFinal => poll = (poll * 2).min(FINAL_POLL_MAX),
                reply => return Some(reply),
            }
        }
    }

    async fn download(
        &self,
        grant: OutputGrant,
        attester: ValidatorId,
        holders: &OutputHolders,
        count: u16,
    ) -> Result<Vec<u8>, FetchFailure> {
        let root = holders.result_root;
        let size = holders.output_bytes as usize;
        // An output of one chunk never waits behind long ones.
        let _memory = match count {
            0 | 1 => None,
            _ => self.chunks.acquire_many(count.into()).await.ok(),
        };
        let ask = |index| self.ask_for_chunk(grant, attester, index);
        let mut replies = stream::iter(0..count).map(ask).buffered(WINDOW);
        let mut blob = Vec::new();
        while let Some(reply) = replies.next().await {
            match reply.ok_or(FetchFailure::NoAnswer)? {
                // The exact length keeps an attester from sending more than the job's record
                // states.
                OutputAnswer::Chunk(chunk)
                    if chunk.len() == (size - blob.len()).min(CHUNK_BYTES) =>
                {
                    blob.extend_from_slice(&chunk);
                }
                OutputAnswer::NotHeld => return Err(FetchFailure::NotHeld),
                _ => return Err(FetchFailure::Malformed),
            }
        }
        // The attester may lie, so only the root on which the validators have agreed is trusted.
        let verify = move || (root_of_output(&blob) == Ok(root)).then_some(blob);
        let verified =
            if count > 1 { spawn_blocking(verify).await.ok().flatten() } else { verify() };
        verified.ok_or(FetchFailure::Malformed)
    }
}

fn holders_of(head: &JobHead) -> Result<OutputHolders, OutputError> {
    if !head.phase.is_decided() {
        return Err(OutputError::NotFinal);
    }
    let answer = head.answer.filter(|answer| answer.output_bytes > 0);
    let Answer { result_root, output_bytes, .. } = answer.ok_or(OutputError::NoOutput)?;
    let attesters = head.attesters().map(|seat| seat.validator).collect();
    Ok(OutputHolders { client: head.client, result_root, output_bytes, attesters })
}

const fn chunks(bytes: u64) -> u64 {
    bytes.div_ceil(CHUNK_BYTES as u64)
}
