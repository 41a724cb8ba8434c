//! Finds the transaction that used a nonce (its spender), and verifies that its block is
//! committed. `payments` needs this proof before it signs a replacement for a transaction.
//!
//! Without the proof, a node could withhold a payment, claim that its nonce is used, and later have
//! both the payment and its replacement included.

use palisade_api::{ErrorCode, refuse};
use palisade_clock::Deadline;
use palisade_protocol::block::Body;
use palisade_protocol::digest::{ChainId, TxId};
use palisade_protocol::units::Height;

use crate::client::Client;
use crate::error::Result;
use crate::signed_tx::SignedTx;
use crate::transport::Transport;

impl Client {
    /// Searches the blocks in which `tx` is valid, up to `tip`, for the transaction that used its
    /// nonce, which may be `tx` itself. Returns the height and id of that transaction; `None` if
    /// `tx` has expired and none of these blocks used the nonce. The last block that is read must be
    /// committed, and for `None` each must be the parent of the next. A node that lacks one of them
    /// causes an error.
    pub(super) fn find_spender(
        &self,
        node: &Transport,
        tx: &SignedTx,
        tip: Height,
    ) -> Result<Option<(Height, TxId)>> {
        let deadline = Deadline::after(self.transport.timeouts().retry);
        // The proof of its nonce did not cover the block of the proof's own header.
        let mut height = tx.valid_from(&self.genesis.params).previous().max(Height(1));
        let mut parent = None;
        let mut is_linked = true;
        while height <= tip.min(tx.valid_until) {
            let block = node.canonical_block(height)?;
            // Only the last block is proven to be committed. The links extend that proof to those before it, any
            // of which a node could otherwise replace by one without the transaction.
            if parent.is_some_and(|id| id != block.header.parent) {
                is_linked = false;
            }
            parent = Some(block.id().0);
            if let Some(id) = spender_in(&block.body, &self.genesis.chain_id, tx) {
                self.check_committed(node, &block.header)?;
                return Ok(Some((height, id)));
            }
            if height == tx.valid_until && is_linked {
                return self.check_committed(node, &block.header).map(|()| None);
            }
            if deadline.passed() {
                refuse!(ErrorCode::ApiTimeout, "the node took too long to send its blocks");
            }
            height = height.next();
        }
        let id = tx.id;
        let nonce = tx.nonce;
        refuse!(
            ErrorCode::ApiBadRequest,
            "nonce {nonce} of transaction {id} is used, but the node has no block that shows it"
        )
    }

    /// Checks a node's claim that the block at `height` has the transaction. The block's own
    /// certificate is enough, because no second signature follows from it.
    pub(super) fn check_included(
        &self,
        node: &Transport,
        tx: &SignedTx,
        height: Height,
    ) -> Result<()> {
        let block = node.canonical_block(height)?;
        let light = node.light_block(Some(height))?;
        if block.header != light.header
            || spender_in(&block.body, &self.genesis.chain_id, tx) != Some(tx.id)
        {
            refuse!(ErrorCode::ProofFalse, "block {height} does not have transaction {}", tx.id);
        }
        self.follow_through(node, &light).or_else(|_| self.check_committed(node, &block.header))?;
        // Dropping a rival allows its payment to be signed again, so that needs the stronger proof of a
        // later header.
        self.drop_rivals(tx, || self.check_certified(&block).is_ok());
        Ok(())
    }
}

/// The transaction of a block that has the same account and nonce as `tx`.
fn spender_in(body: &Body, chain: &ChainId, tx: &SignedTx) -> Option<TxId> {
    if body.0.contains(&tx.bytes) {
        return Some(tx.id);
    }
    let txs = body.0.iter();
    let mut txs = txs.filter_map(|bytes| SignedTx::decode(chain, bytes));
    let found = txs.find(|other| (other.signer, other.nonce) == (tx.signer, tx.nonce))?;
    Some(found.id)
}
