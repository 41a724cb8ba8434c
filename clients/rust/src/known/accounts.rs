//! [`Accounts`]: the transactions and nonces of the accounts that a client pays from.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::Height;
use parking_lot::Mutex;

use crate::signed_tx::SignedTx;

/// What a state proof shows about an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AccountView {
    /// Height of the proof's header.
    pub(crate) height: Height,
    /// First nonce that no block *below* that height has used.
    pub(crate) nonce: u64,
}

/// A transaction whose sender was told that it was rejected. A faulty node may still have it included.
/// It does not hold its nonce, and is sent again only if the payment is retried.
#[derive(Clone, Debug)]
pub(crate) struct Rejected {
    pub(crate) tx: SignedTx,
    /// The secret of a job. Without it, an equal input cannot be recognised.
    pub(crate) secret: Option<JobSecret>,
}

/// What a client and its clones know about the accounts that they pay from.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// The copies of the accounts that are not locked.
    pub(crate) copies: Mutex<BTreeMap<Address, AccountCopy>>,
    /// The last proven state of each account, and until when that is used.
    pub(crate) views: Mutex<BTreeMap<Address, (AccountView, Deadline)>>,
    /// The transactions of this process that have the nonce of a rejected one.
    pub(crate) rivals: Mutex<BTreeSet<TxId>>,
}

#[derive(Debug, Default)]
pub(crate) struct AccountCopy {
    pub(crate) revision: u64,
    pub(crate) txs: Vec<SignedTx>,
    /// Oldest first.
    pub(crate) rejected: Vec<Rejected>,
    /// Transactions that only the journal still has. Removing them is not worth a commit of its own.
    pub(crate) pruned: Vec<TxId>,
}

impl Accounts {
    /// Makes the next payment of an account ask a node for its nonce.
    pub(crate) fn forget_view(&self, account: &Address) {
        self.views.lock().remove(account);
    }
}
