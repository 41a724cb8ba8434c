//! Byzantine profile `forged-evidence`: accuses an honest validator of double voting, with forged
//! signatures. The node puts the report into its own blocks, which bypasses honest mempools.

use std::sync::Arc;

use palisade_actors::byzantine::{ByzantineContext, ByzantineProfile, CommitEvent};
use palisade_protocol::block::Block;
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{SubmitEvidence, Tx, TxBody};
use palisade_protocol::units::{Amount, Round};
use palisade_protocol::vote::{Vote, VoteKind};
use parking_lot::Mutex;

/// Fee of each forged report, well above the minimum for its length.
pub const FORGED_EVIDENCE_FEE: Amount = Amount(200_000);
/// Number of blocks until the transaction of a report expires.
const VALID_BLOCKS: u64 = 10;

#[derive(Debug)]
pub(super) struct ForgedEvidence {
    /// Signs the reports and pays their fees. A block may contain a failing transaction only if
    /// that transaction pays a fee.
    operator: Arc<SecretKey>,
    /// The most recent commit, from which the victim and the nonce are taken.
    last: Mutex<Option<CommitEvent>>,
}

impl ForgedEvidence {
    pub(super) fn new(operator: Arc<SecretKey>) -> Self {
        Self { operator, last: Mutex::default() }
    }

    /// Builds a report with two conflicting votes that name another validator as their signer, but
    /// are signed with our operator key.
    fn forged_report(&self, last: &CommitEvent, context: &ByzantineContext) -> Option<Vec<u8>> {
        let victim = last.others.first()?;
        let vote = |block: &[u8]| {
            let vote = Vote {
                kind: VoteKind::Precommit,
                height: last.height,
                round: Round::ZERO,
                block: Some(BlockId(sha256(block))),
                signer: victim.consensus_key,
            };
            seal_vote(&Signed::sign(vote, &self.operator, &context.chain))
        };
        let body = TxBody::SubmitEvidence(SubmitEvidence {
            kind: EvidenceKind::DoubleVote,
            a: vote(b"one"),
            b: vote(b"other"),
        });
        let signer = self.operator.public();
        let nonce = last.state.account(&signer.address()).nonce;
        let tx = Tx {
            fee: FORGED_EVIDENCE_FEE,
            ..Tx::of_account(signer, nonce, last.height.plus(VALID_BLOCKS), body)
        };
        Some(Signed::sign(tx, &self.operator, &context.chain).to_bytes())
    }
}

impl ByzantineProfile for ForgedEvidence {
    fn name(&self) -> &'static str {
        "forged-evidence"
    }

    fn block(&self, mut block: Block, context: &ByzantineContext) -> Block {
        let last = self.last.lock();
        let is_parent = |last: &&CommitEvent| last.height.next() == block.header.height;
        if let Some(report) =
            last.as_ref().filter(is_parent).and_then(|last| self.forged_report(last, context))
        {
            block.body.0.push(report);
            block.header.body_hash = block.body.hash();
        }
        context.signed(block)
    }

    fn committed(&self, commit: &CommitEvent, _: &ByzantineContext) {
        *self.last.lock() = Some(commit.clone());
    }
}
