//! Finds the statement of a job whose block is pruned. Nodes may keep statements for longer, but then cannot
//! look one up by its job.

use palisade_proof::Proof;
use palisade_protocol::archive::ArchivePage;
use palisade_protocol::digest::JobId;
use palisade_protocol::history::StatementPath;
use palisade_protocol::merkle::MerkleTree;
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::Height;

use crate::client::Client;
use crate::outcome::ProvenJob;
use crate::signed_tx::SignedTx;
use crate::transport::Transport;

/// How many blocks after its expiry are searched for a job, which may have started just before that. Without a
/// limit, one that has never run would cost the download of the whole archive.
const BLOCKS_AFTER_EXPIRY: u64 = 10_000;

impl Client {
    /// `None` if no node has the statement of the job that `tx` submits.
    pub(super) fn find_in_archives(&self, job: JobId, tx: &SignedTx) -> Option<ProvenJob> {
        let Some(TxBody::SubmitJob(submitted)) = tx.body() else { return None };
        let index_of =
            |height: Height| self.genesis.history.size().saturating_add(height.previous().0);
        let size = self.catch_up().ok()?.history().size;
        let first = index_of(tx.valid_from(&self.genesis.params).previous().max(Height(1)));
        let end = index_of(submitted.spec.expiry.plus(BLOCKS_AFTER_EXPIRY)).min(size);
        let find_at = |node: Transport| {
            let mut index = first;
            while index < end {
                let page = node.statements_from(index, size).ok()?;
                // Each page must lead further, whatever the node sends.
                index = index.saturating_add(page.blocks.len().max(1) as u64);
                if let Some(proof) = proof_in(page, job) {
                    return self.proven_by_history(&node, proof).ok();
                }
            }
            None
        };
        self.transport.each_node().find_map(find_at)
    }
}

/// The proof leads to a checkpoint that is only the node's word.
fn proof_in(page: ArchivePage, job: JobId) -> Option<Proof> {
    let mut before = page.before;
    for block in page.blocks {
        if let Some((position, statement)) =
            (0..).zip(&block.statements).find(|(_, it)| it.job == job)
        {
            let results =
                MerkleTree::new(block.statements.iter().map(Statement::leaf_hash).collect());
            let path = StatementPath::new(&results, position, block.id, &before)?;
            return Proof::new(statement.clone(), path).ok();
        }
        before.push(block.leaf());
    }
    None
}
