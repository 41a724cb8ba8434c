//! Signs validator transactions with the session key and submits them to the node's own mempool, which
//! admits them as it does those of users.

use std::sync::Arc;

use protocol::digest::{ChainId, Digest, ValidatorId};
use protocol::job::SeatRef;
use protocol::keys::SecretKey;
use protocol::signed::Verified;
use protocol::tx::{Tx, TxBody};
use protocol::units::Height;
use storage::handle::StorageHandle;
use tokio::sync::watch;

use crate::byzantine::ByzantineSwitch;
use crate::catalogue::MempoolMessage;
use crate::mailbox::Outbox;
use crate::seat;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::ValidatorKeys;

/// Number of blocks until a transaction expires. Gossip drops identical bytes for two minutes, so a
/// transaction is signed again at each height until a block includes it. It must expire before these two
/// minutes are over, or others could repeat it, and nodes would verify and forward it again.
const VALIDITY_BLOCKS: u64 = 16;

#[derive(Clone, Debug)]
pub(crate) struct Submitter {
    pub(crate) chain: ChainId,
    pub(crate) keys: ValidatorKeys,
    pub(crate) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    pub(crate) mempool: Outbox<MempoolMessage>,
    pub(crate) storage: StorageHandle,
    pub(crate) byzantine: ByzantineSwitch,
}

impl Submitter {
    /// Signs and submits a transaction, which expires after [`VALIDITY_BLOCKS`]. `deadline` limits its broadcast,
    /// and determines how urgent that is. `height` is the last committed one. If the mempool's mailbox is full,
    /// nothing happens: the actors submit pending transactions again at each height.
    pub(crate) fn submit(&self, body: TxBody, deadline: Height, height: Height) {
        let bodies = match self.byzantine.at(height.next()) {
            Some((byzantine, context)) if body.seat().is_some() => {
                byzantine.seat_message(body, context)
            }
            _ => vec![body],
        };
        for body in bodies {
            if let Some(tx) = self.sign(body, height.plus(VALIDITY_BLOCKS)) {
                let tx = Box::new(tx);
                let _submitted_again = self
                    .mempool
                    .try_tell(MempoolMessage::ValidatorTx { tx, deadline });
            }
        }
    }

    fn sign(&self, body: TxBody, valid_until: Height) -> Option<Verified<Tx>> {
        let session = match body.seat() {
            Some(seat) => self.seat_key(&seat)?,
            None => self.session()?,
        };
        // Hash of the newest checkpoint of the audit log, so that the chain shows if the log is cut later.
        let anchor = self.storage.audit_anchor();
        // Only verification creates the type `Verified`.
        seat::sign_validator_tx(&session, &self.chain, body, valid_until, anchor)
            .verify(&self.chain)
            .ok()
    }

    /// The session key of the next height.
    pub(crate) fn session(&self) -> Option<Arc<SecretKey>> {
        self.keys.session(&self.snapshots.borrow().state)
    }

    fn seat_key(&self, seat: &SeatRef) -> Option<Arc<SecretKey>> {
        self.keys.seat_key(&self.snapshots.borrow().state, seat)
    }

    /// Derives the salt of an own seat; zero without a session key.
    pub(crate) fn salt(&self, seat: &SeatRef, validator: &ValidatorId) -> Digest {
        self.seat_key(seat).map_or(Digest::ZERO, |session| {
            seat::salt(&session, &self.chain, seat, validator)
        })
    }
}
