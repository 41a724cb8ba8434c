//! Decides when an open job is given up, because nodes no longer have its output or its statement.
//!
//! Nobody can prove that data is gone. So a node's word counts only with a verified header, which shows that
//! the node is not behind and how much time has passed. Before the chain is a day past a job,
//! neither one node nor this machine's clock is believed alone.

use std::collections::BTreeSet;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::block::Header;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::TimeMs;

use crate::client::Client;
use crate::signed_tx::SignedTx;
use crate::transport::Transport;

/// How long validators keep an output by default.
const OUTPUT_RETENTION: TimeMs = TimeMs(24 * 60 * 60 * 1000);

impl Client {
    /// `refusals` has the error of each known node for the output of the job.
    pub(super) fn is_output_lost(
        &self,
        statement: &Statement,
        refusals: &[(Transport, Problem)],
    ) -> bool {
        let deleted_at = statement.time_ms.saturating_add(OUTPUT_RETENTION);
        let mut witnesses = BTreeSet::new();
        let mut is_unanimous = true;
        for (node, problem) in refusals {
            // The second means that the node reaches no attester, which lasts if they have left the chain.
            let lacks_it =
                matches!(problem.code, ErrorCode::BlobMissing | ErrorCode::ApiOverloaded);
            match lacks_it.then(|| self.newest_header_of(node)).flatten() {
                Some(header) if header.time_ms >= deleted_at => return true,
                Some(header)
                    if problem.code == ErrorCode::BlobMissing
                        && header.height > statement.height =>
                {
                    // A URL that is listed twice is still one node.
                    witnesses.insert(node.url());
                }
                _ => is_unanimous = false,
            }
        }
        // Validators may delete outputs earlier, and the chain's time lags after it has stopped. Then every node
        // must say so. A client with only one node has its own clock as the second witness.
        let is_old_here = palisade_clock::wall() >= deleted_at;
        is_unanimous && witnesses.len() + usize::from(is_old_here) > 1
    }

    /// Whether the nonce of `tx` is used, and nodes have pruned the blocks that would tell how. `refusals` has
    /// the error of each known node for the statement of its job.
    pub(super) fn is_pruned(&self, tx: &SignedTx, refusals: &[(Transport, Problem)]) -> bool {
        let params = &self.genesis.params;
        // No node prunes a younger block, whatever its settings are.
        let blocks_kept = params.evidence_age_blocks.saturating_add(params.unbonding_blocks);
        let pruned_at = tx.valid_from(params).plus(blocks_kept);
        self.is_job_unknown(refusals, |_, newest| newest.height > pruned_at)
            && self.proven_nonce(&tx.signer.address()).is_ok_and(|next| next > tx.nonce)
    }

    /// Whether a job is unknown a day after a block has got its transaction. The ledger has probably refused
    /// it, which a client with only one node can never confirm.
    pub(super) fn is_long_unknown(&self, tx: &SignedTx, refusals: &[(Transport, Problem)]) -> bool {
        self.is_job_unknown(refusals, |node, newest| {
            node.light_block(Some(tx.valid_until)).is_ok_and(|last| {
                last.header.height == tx.valid_until
                    && newest.time_ms >= last.header.time_ms.saturating_add(OUTPUT_RETENTION)
                    && self.check_committed(node, &last.header).is_ok()
            })
        })
    }

    /// `is_late` gets a node that does not know the job, and its newest header.
    fn is_job_unknown(
        &self,
        refusals: &[(Transport, Problem)],
        is_late: impl Fn(&Transport, &Header) -> bool,
    ) -> bool {
        let is_witness = |(node, problem): &(Transport, Problem)| {
            matches!(problem.code, ErrorCode::JobUnknown | ErrorCode::BlockPruned)
                && self.newest_header_of(node).is_some_and(|newest| is_late(node, &newest))
        };
        // A job may wait in the queue for any time.
        refusals.iter().all(|(_, problem)| problem.code != ErrorCode::JobNotDecided)
            && refusals.iter().any(is_witness)
    }

    fn newest_header_of(&self, node: &Transport) -> Option<Header> {
        let newest = self.ask_and_follow(node, |node| Ok((node.light_block(None)?, ())));
        newest.ok().map(|(block, ())| block.header)
    }
}
