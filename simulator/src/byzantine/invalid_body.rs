//! Invalid blocks, and votes for them.

use consensus::BlockValidity;
use protocol::block::Block;

use crate::app::App;
use crate::keys::Purpose;
use crate::plan::Role;
use crate::world::World;

/// Number of ways to corrupt a block.
const CORRUPTIONS: u64 = 8;

impl<A: App> World<A> {
    /// If the node has the role `InvalidBody`, falsifies a header field or adds a malformed or duplicate transaction.
    /// Layer 1 does not check transactions, so there a block with an added one is valid if its body hash matches.
    pub(crate) fn corrupt_block(&mut self, node: usize, mut block: Block) -> Block {
        if self.plan.role(node) != Role::InvalidBody {
            return block;
        }
        let random = self.random_block_id().0;
        match self.rng.below(CORRUPTIONS) {
            0 => block.header.state_root = random,
            1 => block.header.parent = random,
            2 => block.header.next_set = random,
            3 => block.header.time_ms.0 += 3_600_000,
            4 => block.header.height = block.header.height.next(),
            // The header has the hash of another body.
            5 => block.body.0.push(random.as_bytes().to_vec()),
            6 => {
                block.body.0.push(random.as_bytes().to_vec());
                block.header.body_hash = block.body.hash();
            }
            _ => {
                let first = block.body.0.first().cloned();
                let twice = first.unwrap_or_else(|| vec![0; 200]);
                block.body.0.push(twice);
                block.header.body_hash = block.body.hash();
            }
        }
        // Sign again, or the ledger would reject the header's signature before it checks anything else.
        let session = self
            .keys
            .secret(Purpose::Session, self.plan.member_of(node));
        block.header = block.header.signed(&session, &self.chain());
        block
    }

    /// Makes the proposer of invalid blocks vote for them.
    pub(crate) fn approve_invalid_block(
        &self,
        node: usize,
        verdict: BlockValidity,
    ) -> BlockValidity {
        match self.plan.role(node) {
            Role::InvalidBody => BlockValidity::Valid { early_by_ms: 0 },
            _ => verdict,
        }
    }
}
