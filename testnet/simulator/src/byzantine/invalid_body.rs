//! Byzantine role `InvalidBody`: the node corrupts the blocks that it proposes, and votes for them.

use palisade_consensus::BlockValidity;
use palisade_protocol::block::Block;

use crate::app::App;
use crate::keys::KeyPurpose;
use crate::plan::SimulatedRole;
use crate::world::World;

/// Number of ways to corrupt a block.
const CORRUPTIONS: u64 = 8;

impl<A: App> World<A> {
    /// Corrupts a block that a node with the role `InvalidBody` has built: falsifies a header
    /// field, or adds a malformed or duplicate transaction. Only the ledger checks transactions,
    /// so a simulation without it accepts an added one if the body hash matches.
    pub(crate) fn corrupt_block(&mut self, node: usize, mut block: Block) -> Block {
        if self.plan.role(node) != SimulatedRole::InvalidBody {
            return block;
        }
        let random = self.random_block_id().0;
        match self.rng.below(CORRUPTIONS) {
            0 => block.header.state_root = random,
            1 => block.header.parent = random,
            2 => block.header.next_set = random,
            // One hour is more than the allowed time between a block and its parent.
            3 => block.header.time_ms.0 += 3_600_000,
            4 => block.header.height = block.header.height.next(),
            // The body no longer matches the hash in the header.
            5 => block.body.0.push(random.as_bytes().to_vec()),
            // The body hash matches, but a transaction is malformed.
            6 => {
                block.body.0.push(random.as_bytes().to_vec());
                block.header.body_hash = block.body.hash();
            }
            // The first transaction occurs twice. An empty block gets a malformed one instead.
            _ => {
                let first = block.body.0.first().cloned();
                let duplicate = first.unwrap_or_else(|| vec![0; 200]);
                block.body.0.push(duplicate);
                block.header.body_hash = block.body.hash();
            }
        }
        // Sign the header again, so that the corruption is the block's only defect.
        let session = self.keys.secret(KeyPurpose::Session, self.plan.member_of(node));
        block.header = block.header.signed(&session, &self.chain());
        block
    }

    /// Makes a node with the role `InvalidBody` treat every block as valid, so that it votes for
    /// its own corrupted blocks. For other nodes, returns `validity` unchanged.
    pub(crate) fn approve_invalid_block(
        &self,
        node: usize,
        validity: BlockValidity,
    ) -> BlockValidity {
        match self.plan.role(node) {
            SimulatedRole::InvalidBody => BlockValidity::Valid { early_by_ms: 0 },
            _ => validity,
        }
    }
}
