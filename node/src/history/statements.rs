//! Serves the statement of a job with its path and the light block that certifies it.
//!
//! Every paid job ends with such a request, and one block can wake hundreds of them. What they share
//! is therefore read and hashed once for each block.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_actors::jobs::timing::phases_of;
use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::history::{CertifiedStatement, CertifiedStatementSchema};
use palisade_api::phases::Phases;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::JobId;
use palisade_protocol::history::StatementPath;
use palisade_protocol::light_client::LightBlock;
use palisade_protocol::merkle::MerkleTree;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::Height;
use palisade_storage::chain_index::BlockResults;
use parking_lot::Mutex;

use super::light_blocks::newest_light_block;
use super::readers::Readers;
use super::{ChainHistory, index_problem, last_record};

/// Number of blocks whose statements are cached.
const BLOCKS_CACHED: usize = 16;

/// The statements of one block, with their tree and the light block that proves them.
#[derive(Debug)]
struct CertifiedResults {
    results: BlockResults,
    tree: MerkleTree,
    light_block: LightBlock,
}

impl CertifiedResults {
    fn new(results: BlockResults, light_block: LightBlock) -> Self {
        let tree = MerkleTree::new(results.statements.iter().map(Statement::leaf_hash).collect());
        Self { results, tree, light_block }
    }

    /// Those of the newest block, from memory, if its own header proves them.
    fn of_newest(snapshot: &ChainSnapshot) -> Option<Self> {
        let light_block =
            newest_light_block(snapshot).filter(|it| it.header.proves_own_results())?;
        Some(Self::new(snapshot.results.clone()?, light_block))
    }

    fn of_job(&self, job: JobId, phases: Option<Phases>) -> Option<CertifiedStatement> {
        let BlockResults { block, before, statements, .. } = &self.results;
        let position = statements.binary_search_by_key(&job, |statement| statement.job).ok()?;
        Some(CertifiedStatement {
            schema: CertifiedStatementSchema,
            statement: statements.get(position)?.clone(),
            path: StatementPath::new(&self.tree, u64::try_from(position).ok()?, *block, before)?,
            light_block: self.light_block.clone(),
            phases,
        })
    }
}

/// What all requests for statements share.
#[derive(Debug, Default)]
pub(super) struct StatementCache {
    blocks: Mutex<BTreeMap<Height, Arc<CertifiedResults>>>,
    readers: Readers,
}

impl StatementCache {
    fn get(&self, height: Height) -> Option<Arc<CertifiedResults>> {
        self.blocks.lock().get(&height).cloned()
    }

    /// The lowest block is evicted first, so requests for old jobs displace only each other.
    fn insert(&self, height: Height, results: Arc<CertifiedResults>) {
        let mut blocks = self.blocks.lock();
        if blocks.len() >= BLOCKS_CACHED {
            blocks.pop_first();
        }
        blocks.insert(height, results);
    }
}

impl ChainHistory {
    /// The statement of a job. If the last block has decided the job and its header cannot prove that, waits
    /// for the next one.
    pub(crate) async fn statement(&self, job: JobId) -> Result<CertifiedStatement, Problem> {
        let not_decided = || Problem::new(ErrorCode::JobNotDecided, job);
        let decided = self.decided_at(job).await?.ok_or_else(not_decided)?;
        let is_proven = |snapshot: &ChainSnapshot| {
            snapshot.height > decided || snapshot.header.is_some_and(|it| it.proves_own_results())
        };
        self.wait_for_block(is_proven).await.ok_or_else(not_decided)?;
        let phases = self.snapshot().state.jobs.get(&job).and_then(phases_of);
        self.certified_results(decided).await?.of_job(job, phases).ok_or_else(|| {
            Problem::new(ErrorCode::Internal, format!("block {decided} has no statement of {job}"))
        })
    }

    /// The height at which a job was decided; `None` while it is undecided.
    async fn decided_at(&self, job: JobId) -> Result<Option<Height>, Problem> {
        if let Some(head) = self.snapshot().state.jobs.get(&job) {
            return Ok(head.decided);
        }
        // A job that has left the state is only in the index, on disk.
        let reader = self.statements.readers.acquire().await;
        let history = self.clone();
        let head = reader.run(move || last_record(&history.job(&job)?)).await?;
        Ok(head.and_then(|head| head.decided))
    }

    async fn certified_results(&self, height: Height) -> Result<Arc<CertifiedResults>, Problem> {
        let cache = &self.statements;
        if let Some(cached) = cache.get(height) {
            return Ok(cached);
        }
        let snapshot = self.snapshot();
        if snapshot.height == height
            && let Some(results) = CertifiedResults::of_newest(&snapshot).map(Arc::new)
        {
            cache.insert(height, results.clone());
            return Ok(results);
        }
        self.wait_until_indexed(height).await;
        let reader = cache.readers.acquire().await;
        let history = self.clone();
        // Usually a request ahead in the queue has read the block meanwhile.
        if let Some(cached) = cache.get(height) {
            return Ok(cached);
        }
        let results = Arc::new(reader.run(move || history.read_results(height)).await?);
        cache.insert(height, results.clone());
        Ok(results)
    }

    fn read_results(&self, height: Height) -> Result<CertifiedResults, Problem> {
        let results = self.index().block_results(height).map_err(index_problem)?;
        let results = results.ok_or_else(|| self.not_stored(height))?;
        let own = self.light_block(height)?;
        let proves = own.header.proves_own_results();
        let light_block = if proves { own } else { self.light_block(height.next())? };
        Ok(CertifiedResults::new(results, light_block))
    }
}
