//! Outputs of jobs: served to whoever shows the client's grant, and fetched for this node's clients.
//!
//! Only attesters store an output. Another node passes the grant to them, and keeps nothing. An
//! output has no hashes of its chunks, so all come from one attester and are verified together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered, StreamExt as _};
use ledger::jobs::{JobHead, Phase};
use net::{FetchFailure, OutputChunk, OutputEvent, OutputRequest, PeerId};
use protocol::codec::{decode_canonical, encode};
use protocol::digest::{Address, Digest, ValidatorId};
use protocol::limits::OUTPUT_BYTES_MAX;
use protocol::manifest::CHUNK_BYTES;
use protocol::output_grant::{GrantError, OutputGrant};
use protocol::result::root_of_blob;
use storage::attestations::AttestationReader;
use storage::handle::StorageHandle;
use thiserror::Error;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::byzantine::ByzantineSwitch;
use crate::clock::wall;
use crate::network::routes::Routes;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::ValidatorKeys;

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
/// How long all validators are waited for, if they must be asked who has an output.
const SURVEY_WAIT: Duration = Duration::from_secs(2);
const SURVEYS_MAX: usize = 8;
/// Number of requests that are served at once for peers that belong to validators, and for others.
const SERVED_MAX: (usize, usize) = (256, 64);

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

/// Root and length of an output.
type Claim = (Digest, u64);

#[derive(Clone, Debug)]
pub(crate) struct Outputs {
    routes: Routes,
    store: AttestationReader,
    keys: ValidatorKeys,
    snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    chunks: Arc<Semaphore>,
    surveys: Arc<Semaphore>,
}

/// A grant with its signer.
#[derive(Clone, Copy, Debug)]
struct Authorised {
    grant: OutputGrant,
    signer: Address,
}

/// An output that the holder of a grant may have, and the validators to ask for it.
#[derive(Debug)]
pub struct FoundOutput<'a> {
    outputs: &'a Outputs,
    grant: Authorised,
    claim: Claim,
    holders: Vec<ValidatorId>,
}

impl FoundOutput<'_> {
    /// Length of the output.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.claim.1
    }

    /// Reads the output from this node's store or from an attester, and verifies it.
    ///
    /// # Errors
    /// [`OutputError`] if no attester sends it.
    pub async fn download(self) -> Result<Vec<u8>, OutputError> {
        self.outputs.download_from_any(&self.grant, self.claim, self.holders).await
    }
}

impl Outputs {
    pub(crate) fn new(
        routes: &Routes,
        storage: &StorageHandle,
        keys: &ValidatorKeys,
        snapshots: &watch::Receiver<Arc<ChainSnapshot>>,
    ) -> Self {
        Self {
            routes: routes.clone(),
            store: storage.attestations().clone(),
            keys: keys.clone(),
            snapshots: snapshots.clone(),
            chunks: Arc::new(Semaphore::new(CHUNKS_MAX)),
            surveys: Arc::new(Semaphore::new(SURVEYS_MAX)),
        }
    }

    fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.snapshots.borrow().clone()
    }

    fn verify(&self, grant: OutputGrant) -> Result<Authorised, GrantError> {
        let signer = grant.verify(&self.snapshot().state.chain_id(), wall())?;
        Ok(Authorised { grant, signer })
    }

    /// Answers the requests of peers until the network ends.
    pub(crate) async fn serve(
        self,
        mut requests: mpsc::Receiver<OutputEvent>,
        byzantine: ByzantineSwitch,
    ) {
        let [validators, others] =
            [SERVED_MAX.0, SERVED_MAX.1].map(|max| Arc::new(Semaphore::new(max)));
        while let Some(event) = requests.recv().await {
            let permits = if event.is_from_validator { &validators } else { &others };
            let Ok(permit) = permits.clone().try_acquire_owned() else { continue };
            let profile = byzantine.at(self.snapshot().height.next()).map(|(profile, _)| profile);
            let this = self.clone();
            tokio::spawn(async move {
                let chunk = match (this.answer(event.peer, event.request).await, profile) {
                    (Ok(chunk), None) => Some(chunk),
                    (Ok(chunk), Some(profile)) => {
                        let (chunk, delay) = profile.output_chunk(chunk);
                        tokio::time::sleep(delay).await;
                        Some(chunk)
                    }
                    (Err(FetchFailure::NotHeld), _) => None,
                    (Err(_), _) => return,
                };
                let _peer_has_left = event.reply.send(chunk);
                drop(permit);
            });
        }
    }

    async fn answer(
        &self,
        peer: PeerId,
        request: OutputRequest,
    ) -> Result<OutputChunk, FetchFailure> {
        let OutputRequest { grant, validator, hops, index } = request;
        let this = self.clone();
        // The threads of the network must not spend their time on signatures.
        let checked = spawn_blocking(move || {
            let grant = decode_canonical(&grant).map_err(|_| FetchFailure::NotHeld)?;
            let grant = this.verify(grant).map_err(|_| FetchFailure::NotHeld)?;
            let own = this.is_own(&validator).then(|| this.read(&grant, index));
            Ok((grant, own))
        });
        match checked.await.unwrap_or(Err(FetchFailure::NoAnswer))? {
            (_, Some(own)) => own,
            (grant, None) => {
                let hops = hops.min(HOPS_MAX).checked_sub(1).ok_or(FetchFailure::NoAnswer)?;
                self.request(&grant, validator, index, (hops, Some(peer))).await
            }
        }
    }

    fn is_own(&self, validator: &ValidatorId) -> bool {
        self.keys.validator(&self.snapshot().state) == Some(*validator)
    }

    /// Reads a chunk of this node's copy, if that is for the signer of the grant. Blocks.
    fn read(&self, grant: &Authorised, index: u16) -> Result<OutputChunk, FetchFailure> {
        let failed = |error: std::io::Error| {
            tracing::warn!(job = %grant.grant.job, %error, "output_not_read");
            FetchFailure::NoAnswer
        };
        let output = self.store.find(&grant.grant.job).map_err(failed)?;
        let output = output
            .filter(|output| {
                output.client == grant.signer && u64::from(index) < chunks(output.bytes)
            })
            .ok_or(FetchFailure::NotHeld)?;
        let bytes = output.chunk(index.into()).map_err(failed)?;
        Ok(OutputChunk { result_root: output.result_root, size: output.bytes, bytes })
    }

    /// Sends a request towards a validator, but not back to the peer that it came from.
    async fn request(
        &self,
        grant: &Authorised,
        validator: ValidatorId,
        index: u16,
        (hops, from): (u8, Option<PeerId>),
    ) -> Result<OutputChunk, FetchFailure> {
        let job = &grant.grant.job;
        let peer = self.routes.reach(&self.snapshot().state, &validator, job);
        let peer = peer.filter(|peer| Some(*peer) != from);
        let peer = peer.or_else(|| self.routes.detour(&validator, job, from));
        let request = OutputRequest { grant: encode(&grant.grant), validator, hops, index };
        self.routes.net.fetch_output(peer.ok_or(FetchFailure::NoAnswer)?, request).await
    }

    async fn chunk_of(
        &self,
        grant: &Authorised,
        validator: ValidatorId,
        index: u16,
    ) -> Result<OutputChunk, FetchFailure> {
        if !self.is_own(&validator) {
            return self.request(grant, validator, index, (HOPS_MAX, None)).await;
        }
        let (this, grant) = (self.clone(), *grant);
        spawn_blocking(move || this.read(&grant, index))
            .await
            .unwrap_or(Err(FetchFailure::NoAnswer))
    }

    /// See [`crate::node::NodeHandle::find_output`].
    pub(crate) async fn find(
        &self,
        grant: OutputGrant,
        record: Option<JobHead>,
    ) -> Result<FoundOutput<'_>, OutputError> {
        let (job, grant) = (grant.job, self.verify(grant)?);
        let mut snapshots = self.snapshots.clone();
        let is_worth_waiting =
            |head: &JobHead| head.phase == Phase::Running && head.client == grant.signer;
        let decided = snapshots
            .wait_for(|snapshot| !snapshot.state.jobs.get(&job).is_some_and(is_worth_waiting));
        drop(timeout(FINAL_WAIT, decided).await);
        let Some(head) = self.snapshot().state.jobs.get(&job).cloned().or(record) else {
            let (claim, holders) = self.survey(&grant).await?;
            return Ok(FoundOutput { outputs: self, grant, claim, holders });
        };
        if head.client != grant.signer {
            return Err(OutputError::NotClient);
        }
        if !head.phase.is_decided() {
            return Err(OutputError::NotFinal);
        }
        let answer = head.answer.filter(|answer| answer.output_bytes > 0);
        let answer = answer.ok_or(OutputError::NoOutput)?;
        let holders = head.attesters().map(|seat| seat.validator).collect();
        let claim = (answer.result_root, answer.output_bytes.into());
        Ok(FoundOutput { outputs: self, grant, claim, holders })
    }

    /// Asks all validators about a job of which this node has no record. Returns the output with the
    /// most stake behind it, and its holders. The client compares it with its receipt.
    async fn survey(&self, grant: &Authorised) -> Result<(Claim, Vec<ValidatorId>), OutputError> {
        let _permit = self.surveys.acquire().await;
        let snapshot = self.snapshot();
        let set = snapshot.next_validator_set();
        // An attester may have left the set since.
        let mut validators: BTreeSet<_> = set.members().iter().map(|member| member.id).collect();
        validators.extend(self.routes.net.view().peers.iter().filter_map(|row| row.validator));
        validators.extend(self.keys.validator(&snapshot.state));
        let ask = |id| async move { (id, self.chunk_of(grant, id, 0).await) };
        let mut responses: FuturesUnordered<_> = validators.into_iter().map(ask).collect();
        let mut claims = BTreeMap::<Claim, (u64, Vec<ValidatorId>)>::new();
        let mut failure = OutputError::Unreachable;
        let count = async {
            while let Some((id, response)) = responses.next().await {
                match response {
                    Ok(chunk) if (1..=OUTPUT_BYTES_MAX).contains(&chunk.size) => {
                        let (stake, holders) =
                            claims.entry((chunk.result_root, chunk.size)).or_default();
                        *stake += set.get(&id).map_or(0, |member| member.power);
                        holders.push(id);
                        if *stake > set.total_power() / 3 {
                            break;
                        }
                    }
                    Err(FetchFailure::NotHeld) => failure = OutputError::Missing,
                    _ => {}
                }
            }
        };
        let _some_are_silent = timeout(SURVEY_WAIT, count).await;
        let best = claims.into_iter().max_by_key(|(_, (stake, _))| *stake);
        best.map(|(claim, (_, holders))| (claim, holders)).ok_or(failure)
    }

    /// Tries the nearest holder first, and the next one as soon as that fails or is slow.
    async fn download_from_any(
        &self,
        grant: &Authorised,
        claim: Claim,
        mut holders: Vec<ValidatorId>,
    ) -> Result<Vec<u8>, OutputError> {
        holders.sort_by_cached_key(|id| {
            (!self.is_own(id), self.routes.towards(id, &grant.grant.job).is_none())
        });
        let count = u16::try_from(chunks(claim.1)).map_err(|_| OutputError::Missing)?;
        let hedge_after = HEDGE_AFTER + HEDGE_PER_CHUNK * count.into();
        let (mut holders, mut downloads) = (holders.into_iter(), FuturesUnordered::new());
        let mut failure = OutputError::Missing;
        loop {
            downloads.extend(holders.next().map(|id| self.download(grant, id, claim, count)));
            match timeout(hedge_after, downloads.next()).await {
                Ok(Some(Ok(blob))) => return Ok(blob),
                Ok(Some(Err(FetchFailure::NotHeld))) | Err(_) => {}
                Ok(Some(Err(_))) => failure = OutputError::Unreachable,
                Ok(None) => return Err(failure),
            }
        }
    }

    async fn download(
        &self,
        grant: &Authorised,
        holder: ValidatorId,
        (root, size): Claim,
        count: u16,
    ) -> Result<Vec<u8>, FetchFailure> {
        // An output of one chunk never waits behind long ones.
        let _memory = match count {
            0 | 1 => None,
            _ => self.chunks.acquire_many(count.into()).await.ok(),
        };
        let requests = stream::iter(0..count).map(|index| self.chunk_of(grant, holder, index));
        let (mut responses, mut blob) = (requests.buffered(WINDOW), Vec::new());
        while let Some(chunk) = responses.next().await.transpose()? {
            let expected = (size - blob.len() as u64).min(CHUNK_BYTES as u64);
            if (chunk.result_root, chunk.size, chunk.bytes.len() as u64) != (root, size, expected) {
                return Err(FetchFailure::Malformed);
            }
            blob.extend_from_slice(&chunk.bytes);
        }
        let verify = move || (root_of_blob(&blob) == Ok(root)).then_some(blob);
        let verified =
            if count > 1 { spawn_blocking(verify).await.ok().flatten() } else { verify() };
        verified.ok_or(FetchFailure::Malformed)
    }
}

const fn chunks(bytes: u64) -> u64 {
    bytes.div_ceil(CHUNK_BYTES as u64)
}
