//! Reads the nonce of an account from a state proof.
//!
//! The nonce must be proven. By reporting one that is too high, a node could obtain a signed
//! transaction, reject it now, and have it included after the user has paid again.

use std::time::Duration;

use palisade_ledger::state_proof::verify_account;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::Address;

use crate::client::Client;
use crate::error::Result;
use crate::known::accounts::AccountView;
use crate::signed_tx::VALID_BLOCKS;
use crate::transport::faulty_node;

/// Number of blocks for which the view of an account is used. A transaction that is signed with the
/// height of that view loses up to this part of its validity, and as much again if the proof was old.
pub(super) const VIEW_BLOCKS: u64 = VALID_BLOCKS / 5;

impl Client {
    /// A node whose state proof is older than this counts as behind.
    pub(crate) fn state_proof_age_max(&self) -> Duration {
        let idle = Duration::from_millis(self.genesis.params.idle_block_interval_ms.0);
        idle + self.time_of_blocks(self.genesis.params.scaled_blocks(VIEW_BLOCKS))
    }

    /// The first nonce of an account that no proven block has used.
    ///
    /// # Errors
    /// As [`Self::catch_up`].
    pub fn proven_nonce(&self, account: &Address) -> Result<u64> {
        Ok(self.view(account)?.nonce)
    }

    /// The account under the newest header, up to which the client catches up.
    pub(super) fn view(&self, account: &Address) -> Result<AccountView> {
        let (header, nonce) = self.ask_newest(self.state_proof_age_max(), |node| {
            let proof = node.account_proof(account)?;
            // The root is only the node's word here. `ask_newest` verifies the light block before the nonce
            // is used.
            let root = &proof.light_block.header.state_root;
            let record = proof.record.as_deref();
            let path = decode_canonical(&proof.path).ok();
            let found = path.and_then(|path| verify_account(root, account, record, &path).ok());
            let found = found.ok_or_else(|| faulty_node("the proof of the account is false"))?;
            Ok((proof.light_block, found.nonce))
        })?;
        Ok(AccountView { height: header.height, nonce })
    }
}
