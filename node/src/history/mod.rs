//! Read access to the chain's history for the HTTP API. [`ChainHistory`] combines four sources: the
//! block log on disk, the chain index (a database of transactions, events, jobs and evidence), the
//! tiles of the history tree, and in-memory data about the last blocks.
//!
//! The index lags slightly behind the newest committed state. A request that needs the last
//! block in it calls [`ChainHistory::wait_until_indexed`].

mod coverage;
mod follow;
mod light_blocks;
mod readers;
mod rebuild;
mod recent;
mod statements;
mod tree;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::jobs::JobHead;
use palisade_protocol::block::Block;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{ChainId, JobId, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::evidence::{Equivocation, evidence_id};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::job::JobSpec;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{SubmitEvidence, Tx, TxBody};
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::StorageHandle;
use palisade_storage::chain_index::{ChainIndex, IndexedEvidence, IndexedJob, IndexedTx};
use palisade_storage::kv::StoreError;
use parking_lot::RwLock;
use readers::Readers;
use recent::RecentBlocks;
use statements::StatementCache;
use tokio::sync::watch;

pub(crate) use follow::start;
pub(crate) use light_blocks::state_proof;
pub(crate) use turns::{ProposerTurns, TURNS_KEPT};

/// How long a request waits for the index to reach a height. Only an overloaded disk needs longer.
const INDEX_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a request waits for a block that it needs.
const BLOCK_WAIT_MAX: Duration = Duration::from_secs(5);

/// Access to past blocks, transactions and jobs; clones share their data.
#[derive(Clone, Debug)]
pub(crate) struct ChainHistory {
    recent: Arc<RwLock<RecentBlocks>>,
    /// The height that the chain index has reached.
    indexed_height: watch::Sender<Height>,
    snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    start_height: Height,
    statements: Arc<StatementCache>,
    /// Apart from those of `statements`, so that verifiers do not delay paid jobs.
    tree_readers: Arc<Readers>,
    /// Apart from both, because a page takes far longer to read than a path.
    archive_readers: Arc<Readers>,
    storage: StorageHandle,
    chain: ChainId,
    /// Number of leaves that the history tree has from the chain's predecessors.
    inherited_size: u64,
}

/// A decoded block with the certificate that committed it.
#[derive(Clone, Debug)]
pub(crate) struct StoredBlock {
    pub(crate) block: Block,
    pub(crate) certificate: CommitCertificate,
}

/// Converts a failed read of the chain index.
pub(crate) fn index_problem(error: StoreError) -> Problem {
    Problem::new(ErrorCode::Internal, error)
}

/// The last record that the state had of a job; `None` if the job has not ended.
fn last_record(job: &IndexedJob) -> Result<Option<JobHead>, Problem> {
    let head = job.record.as_ref().map(|(_, record)| decode_canonical(record)).transpose();
    head.map_err(|error| Problem::new(ErrorCode::Internal, error))
}

impl ChainHistory {
    pub(crate) fn new(
        storage: StorageHandle,
        genesis: &Genesis,
        snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    ) -> Self {
        let start_height = snapshots.borrow().height;
        Self {
            start_height,
            recent: Arc::default(),
            indexed_height: watch::Sender::new(Height(0)),
            snapshots,
            statements: Arc::default(),
            tree_readers: Arc::default(),
            archive_readers: Arc::default(),
            storage,
            chain: genesis.chain_id,
            inherited_size: genesis.history.size(),
        }
    }

    fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.snapshots.borrow().clone()
    }

    /// The index of transactions, events, jobs and evidence.
    pub(crate) fn index(&self) -> &ChainIndex {
        self.storage.index()
    }

    /// The height that the chain index has reached.
    pub(crate) fn indexed_height(&self) -> Height {
        *self.indexed_height.borrow()
    }

    /// Time since this node committed the last block, by the monotonic clock; `None` if there is none.
    /// The age of a block from before the node's start begins with that of its header.
    pub(crate) fn commit_age(&self) -> Option<Duration> {
        self.recent.read().commit_age()
    }

    /// Whether the node has committed a block since it started.
    pub(crate) fn has_advanced(&self) -> bool {
        self.snapshots.borrow().height > self.start_height
    }

    /// Timestamp of the newest header, as Unix time in milliseconds; 0 if there is none.
    pub(crate) fn header_ms(&self) -> u64 {
        self.recent.read().header_ms
    }

    /// Difference between the validators' clocks and ours; see [`RecentBlocks::clock_offset_ms`].
    pub(crate) fn clock_offset_ms(&self) -> i64 {
        self.recent.read().clock_offset_ms()
    }

    pub(crate) fn turns(&self, validator: &ValidatorId) -> ProposerTurns {
        self.recent.read().turns.get(validator).copied().unwrap_or_default()
    }

    /// Reads a block from the block log; `None` if it is missing or cannot be read or decoded.
    pub(crate) fn block(&self, height: Height) -> Option<StoredBlock> {
        let stored = self.storage.blocks().block(height).ok()??;
        let block = Block::from_bytes(&stored.block).ok()?;
        let certificate = decode_canonical(&stored.certificate).ok()?;
        Some(StoredBlock { block, certificate })
    }

    /// The first height whose block this node keeps.
    pub(crate) fn first_height(&self) -> Height {
        self.storage.blocks().first()
    }

    /// The error for a block that is not stored.
    pub(crate) fn no_block(&self, height: Height) -> Problem {
        let first = self.first_height();
        if height == Height::ZERO || height >= first {
            return Problem::new(ErrorCode::BlockUnknown, height);
        }
        let text = format!("block {height}; the oldest stored block is {first}");
        Problem::new(ErrorCode::BlockPruned, text)
    }

    /// The error for a height of which the block log or the index lacks something.
    fn not_stored(&self, height: Height) -> Problem {
        if height == Height::ZERO
            || !(self.first_height()..=self.snapshot().height).contains(&height)
        {
            return self.no_block(height);
        }
        if height > self.indexed_height() || height <= self.index().missing_through() {
            let text = format!("the chain index does not have height {height} yet");
            return Problem::new(ErrorCode::CheckSync, text);
        }
        let text = format!("block {height} is older than this node's index, or is damaged");
        Problem::new(ErrorCode::BlockPruned, text)
    }

    /// The newest snapshot as soon as it is `wanted`; `None` after [`BLOCK_WAIT_MAX`].
    pub(crate) async fn wait_for_block(
        &self,
        wanted: impl Fn(&ChainSnapshot) -> bool,
    ) -> Option<Arc<ChainSnapshot>> {
        let mut snapshots = self.snapshots.clone();
        let reached = snapshots.wait_for(|snapshot| wanted(snapshot));
        Some(tokio::time::timeout(BLOCK_WAIT_MAX, reached).await.ok()?.ok()?.clone())
    }

    /// Waits until the index has reached this height, for up to [`INDEX_WAIT_MAX`].
    pub(crate) async fn wait_until_indexed(&self, height: Height) {
        let mut indexed_height = self.indexed_height.subscribe();
        let reached = indexed_height.wait_for(|indexed| *indexed >= height);
        // After a timeout, the caller reads the index as it is.
        let _in_time = tokio::time::timeout(INDEX_WAIT_MAX, reached).await;
    }

    /// Fails while [`rebuild`] is still adding old blocks to the index. On a node that lacks the
    /// first blocks there is no rebuild, so it succeeds; see [`Self::covers`].
    pub(crate) fn check_indexed(&self) -> Result<(), Problem> {
        let missing_through = self.index().missing_through();
        if missing_through == Height::ZERO {
            return Ok(());
        }
        let text = format!("the chain index is being built up to height {missing_through}");
        Err(Problem::new(ErrorCode::CheckSync, text))
    }

    /// The bytes of an included transaction.
    pub(crate) fn tx_bytes(&self, id: &TxId) -> Option<Vec<u8>> {
        let IndexedTx { height, index, .. } = self.index().tx(id).ok()??;
        let Block { body, .. } = self.block(height)?.block;
        body.0.into_iter().nth(usize::try_from(index).ok()?)
    }

    /// Returns the two conflicting messages of accepted evidence. They are read from the
    /// transaction that reported them.
    pub(crate) fn evidence_messages(&self, accepted: &IndexedEvidence) -> Option<SubmitEvidence> {
        let Block { body, .. } = self.block(accepted.included_at)?.block;
        body.0.iter().find_map(|bytes| {
            let signed = Signed::<Tx>::from_bytes(bytes).ok()?;
            let tx_id = signed.tx_id(&self.chain);
            let TxBody::SubmitEvidence(evidence) = signed.message.body else {
                return None;
            };
            let pair = Equivocation::parse(evidence.kind, &evidence.a, &evidence.b).ok()?;
            let height = pair.height();
            let round = pair.round();
            let id = evidence_id(evidence.kind, &accepted.validator, height, round);
            // A failed transaction may report the same offence with forged signatures.
            let included = self.index().tx(&tx_id).ok()??;
            (id == accepted.id && included.failure.is_none()).then_some(evidence)
        })
    }

    /// The indexed data of a job.
    pub(crate) fn job(&self, id: &JobId) -> Result<IndexedJob, Problem> {
        let job = self.index().job(id).map_err(index_problem)?;
        if job.events.is_empty() {
            return Err(self.not_indexed(ErrorCode::JobUnknown, id));
        }
        Ok(job)
    }

    /// The outcome of a job that has ended, without reading a block.
    pub(crate) fn job_outcome(&self, id: &JobId) -> Option<&'static str> {
        Some(last_record(&self.job(id).ok()?).ok()??.outcome())
    }

    /// The last record and the spec of a job, also after they have left the state; `None` if the job
    /// has not ended. Reads the block that submitted the job.
    pub(crate) fn ended_job(
        &self,
        job: &IndexedJob,
    ) -> Result<Option<(JobHead, JobSpec)>, Problem> {
        let Some(head) = last_record(job)? else {
            return Ok(None);
        };
        let spec = self.submitted_spec(job).ok_or_else(|| self.no_block(head.submitted))?;
        Ok(Some((head, spec)))
    }

    /// The spec of a job, from the transaction that submitted it.
    fn submitted_spec(&self, job: &IndexedJob) -> Option<JobSpec> {
        let tx = job.events.iter().find_map(|entry| match &entry.event {
            Event::Queued { tx, .. } => Some(tx),
            _ => None,
        })?;
        match Signed::<Tx>::from_bytes(&self.tx_bytes(tx)?).ok()?.message.body {
            TxBody::SubmitJob(submit) => Some(submit.spec),
            _ => None,
        }
    }
}
