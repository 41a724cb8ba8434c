//! Finds the transaction that used a nonce (its spender), and verifies the commit certificate of
//! its block. `transact` needs this proof before it signs a replacement for a transaction.
//!
//! Without the proof, a node could withhold a payment, claim that its nonce is used, and later have
//! both the payment and its replacement included.

use anyhow::Result;
use api::{ErrorCode, Problem, refuse};
use node::home::Chain;
use protocol::block::{Block, Body};
use protocol::digest::{ChainId, TxId};
use protocol::units::Height;
use testnet::clock::Deadline;

use super::node_client::NodeClient;
use super::signed_tx::SignedTx;
use crate::receipt::CertifiedHeader;

impl NodeClient {
    /// Searches the blocks in which `tx` is valid, up to `tip`, for the transaction that used its
    /// nonce, which may be `tx` itself. Returns the height and id of that transaction; `None` if
    /// `tx` has expired and none of these blocks used the nonce. Only the block with the spender is
    /// verified, so `None` is just the node's claim. On that claim `transact` signs no replacement,
    /// and reports the expiry only if a second node confirms it or no other node is known.
    pub(super) fn find_spender(
        &self,
        chain: &Chain,
        tx: &SignedTx,
        tip: Height,
    ) -> Result<Option<(Height, TxId)>> {
        let deadline = Deadline::after(self.timeout);
        let mut height = tx.valid_from();
        while height <= tip.min(tx.valid_until) {
            let bytes = self.api.get_canonical(&format!("/v1/blocks/{height}"))?;
            let block = Block::from_bytes(&bytes).map_err(|error| {
                Problem::new(ErrorCode::ApiBadRequest, format!("block: {error}"))
            })?;
            if let Some(id) = spender_in(&block.body, &chain.id, tx) {
                self.check_certified(chain, height, &block)?;
                return Ok(Some((height, id)));
            }
            if deadline.passed() {
                refuse!(ErrorCode::ApiTimeout, "the node took too long to send its blocks");
            }
            height = height.next();
        }
        if tip >= tx.valid_until {
            return Ok(None);
        }
        let (id, nonce) = (tx.id, tx.nonce);
        refuse!(
            ErrorCode::ApiBadRequest,
            "the node says that nonce {nonce} of transaction {id} is used, and has no block that shows it"
        )
    }

    /// Verifies that the chain's validators have committed a block.
    fn check_certified(&self, chain: &Chain, height: Height, block: &Block) -> Result<()> {
        let proof = self.api.get(&format!("/v1/blocks/{height}/proof"))?;
        let proof: CertifiedHeader = serde_json::from_value(proof)
            .map_err(|error| Problem::new(ErrorCode::ApiBadRequest, format!("proof: {error}")))?;
        let header = proof.verify(&chain.genesis).map_err(|error| {
            Problem::new(ErrorCode::ReceiptFalse, format!("block {height}: {error}"))
        })?;
        if header.id() != block.id() {
            refuse!(ErrorCode::ReceiptFalse, "block {height}: the proof is for another block");
        }
        Ok(())
    }
}

/// The transaction of a block that has the same account and nonce as `tx`.
fn spender_in(body: &Body, chain: &ChainId, tx: &SignedTx) -> Option<TxId> {
    let txs = body.0.iter();
    let mut txs = txs.filter_map(|bytes| SignedTx::decode(chain, bytes));
    let found = txs.find(|other| (other.signer, other.nonce) == (tx.signer, tx.nonce))?;
    Some(found.id)
}
