//! Verifies the statement of a job. This alone constructs a [`ProvenJob`].

use palisade_api::{ErrorCode, refuse};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::light_client::{LightBlock, TrustError, TrustedHeader};
use palisade_protocol::statement::Statement;

use crate::client::Client;
use crate::error::{Result, false_proof};
use crate::outcome::ProvenJob;
use crate::transport::{EncodedStatement, Transport, decode_hex};

/// Number of certified checkpoints. A client's jobs end roughly in the order of their blocks.
const CERTIFIED_KEPT: usize = 8;

impl Client {
    /// Downloads the statement of a job from one node, and verifies it.
    pub(super) fn proven_at(&self, node: &Transport, id: &JobId) -> Result<ProvenJob> {
        let EncodedStatement { statement, path, light_block, phases } = node.job_statement(id)?;
        let accept = |proof| ProvenJob::new(proof).with_phases(phases);
        let proof = Proof::new(decode_hex(&statement)?, decode_hex(&path)?).map_err(false_proof)?;
        let Statement { job, chain, .. } = proof.statement();
        // A true statement of another job or chain would pass all the checks below.
        if job != id || *chain != self.genesis.chain_id {
            refuse!(
                ErrorCode::ProofFalse,
                "the node's statement is for job {job} on chain {chain}"
            );
        }
        // The lock is held, so that threads with the same new header wait for the first.
        let mut certified = self.certified.lock();
        if certified.contains(&proof.checkpoint()) {
            return Ok(accept(proof));
        }
        let block = decode_hex(&light_block)?;
        if let Ok(checkpoint) = self.step(|trusted| certify(trusted, &block, &proof)) {
            // The signatures prove the header, and only this comparison ties the statement to it.
            if checkpoint != proof.checkpoint() {
                refuse!(
                    ErrorCode::ProofFalse,
                    "the node's statement is not in its header's history"
                );
            }
            certified.truncate(CERTIFIED_KEPT - 1);
            certified.push_front(checkpoint);
            return Ok(accept(proof));
        }
        drop(certified);
        // Other validators have signed it: later or earlier ones, or a forger with retired keys.
        if self.follow_through(node, &block).is_ok()
            && self.step(|trusted| certify(trusted, &block, &proof)).ok()
                == Some(proof.checkpoint())
        {
            return Ok(accept(proof));
        }
        // Otherwise the statement is accepted only with a path into the history of the trusted header.
        Ok(self.proven_by_history(node, proof)?.with_phases(phases))
    }

    /// Verifies that the block of a statement is in the history of the trusted header.
    pub(super) fn proven_by_history(&self, node: &Transport, proof: Proof) -> Result<ProvenJob> {
        let path = match self.trusted_path(node, proof.path().index) {
            Err(problem) if problem.code == ErrorCode::HistoryUnknown => None,
            found => Some(found?.0),
        };
        let proven = path.and_then(|path| proof.updated(path)).map(ProvenJob::new);
        proven.ok_or_else(|| false_proof("the node's statement is not in the chain's history"))
    }
}

/// Verifies a light block, and returns the checkpoint that it proves: the one that ends with its own leaf, if
/// that is the leaf of `proof`, and otherwise the history in its header.
fn certify(
    trusted: &mut TrustedHeader,
    block: &LightBlock,
    proof: &Proof,
) -> Result<Checkpoint, TrustError> {
    let path = proof.path().history_path(proof.statement());
    match path.filter(|path| block.checkpoint_with(path).is_some()) {
        Some(path) => trusted.follow_to_leaf(block, &path),
        None => trusted.follow(block).map(|()| block.header.history),
    }
}
