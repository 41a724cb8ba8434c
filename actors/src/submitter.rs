//! Signs validator transactions, such as reports and heartbeats, with the session key.
//!
//! The staking, jobs and evidence actors submit them through [`Submitter`] to the node's own
//! mempool, which checks them like the transactions of users.

use std::sync::Arc;

use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Tx, TxBody};
use palisade_protocol::units::Height;
use palisade_storage::handle::StorageHandle;
use tokio::sync::watch;

use crate::anchors::AnchorStatus;
use crate::byzantine::ByzantineSwitch;
use crate::catalogue::MempoolMessage;
use crate::mailbox::Outbox;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;
use crate::validator_tx::sign_validator_tx;

/// The least value of [`validity_blocks`]: eight seconds of an open chain.
const VALIDITY_BLOCKS: u64 = 16;
/// How long gossipsub drops duplicates.
const DUPLICATE_WINDOW_MS: u64 = 120_000;

/// Number of blocks after which a validator transaction expires.
///
/// Gossipsub drops duplicates for two minutes, so a retry must differ from the original: the
/// transaction is signed again, with a new expiry, on each retry until a block includes it. Each
/// copy must expire within those two minutes. Otherwise a peer could replay it, and nodes would
/// verify and forward it again. Blocks that take longer than the idle interval break this, which
/// costs only that work.
fn validity_blocks(params: &Params) -> u64 {
    let idle_blocks = DUPLICATE_WINDOW_MS / params.idle_block_interval_ms.0;
    params.scaled_blocks(VALIDITY_BLOCKS).min(idle_blocks).max(VALIDITY_BLOCKS)
}

#[derive(Clone, Debug)]
pub(crate) struct Submitter {
    pub(crate) chain: ChainId,
    pub(crate) keys: SharedKeyring,
    pub(crate) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    pub(crate) mempool: Outbox<MempoolMessage>,
    pub(crate) storage: StorageHandle,
    pub(crate) anchors: watch::Receiver<AnchorStatus>,
    pub(crate) byzantine: ByzantineSwitch,
}

impl Submitter {
    /// Signs and submits a transaction that expires [`validity_blocks`] after `height`, the last
    /// committed height.
    pub(crate) fn submit(&self, body: TxBody, height: Height) {
        let blocks = validity_blocks(self.snapshots.borrow().state.params());
        if let Some(tx) = self.sign(body, height.plus(blocks)) {
            // If the mailbox is full, the actor submits the transaction again later.
            let _dropped = self.mempool.try_tell(MempoolMessage::ValidatorTx(Box::new(tx)));
        }
    }

    fn sign(&self, body: TxBody, valid_until: Height) -> Option<Verified<Tx>> {
        let session = self.session()?;
        let anchor = self.anchors.borrow().update.clone();
        // The mempool takes a `Verified` transaction, which only `verify` can create.
        sign_validator_tx(&session, &self.chain, body, valid_until, anchor).verify(&self.chain).ok()
    }

    /// The session key of the next height.
    pub(crate) fn session(&self) -> Option<Arc<SecretKey>> {
        self.keys.session(&self.snapshots.borrow().state)
    }
}
