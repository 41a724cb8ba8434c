//! The mempool: transactions that wait for a block, from clients, peers and this node itself.
//!
//! Reading order: [`admission`], [`pool`], [`rebroadcast`], [`actor`].

pub mod actor;
pub mod admission;
mod deferred;
mod error;
pub mod pool;
pub mod rebroadcast;
pub mod token_bucket;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::digest::TxId;

/// Maximum number of entries in [`SubmittedJobs`]; the oldest are removed first.
const SUBMITTED_MAX: usize = 4_096;

/// Result of submitting a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionResult {
    /// The transaction was added and waits for a block.
    Admitted(TxId),
    /// The transaction was in the mempool already.
    Known(TxId),
    /// The ledger refuses the transaction, or the pool has no space for it.
    Refused {
        /// The code in the API, stable across releases.
        code: &'static str,
        /// The reason as text for the user.
        detail: String,
    },
}

/// Jobs submitted through this node's API. The node fetches their outputs, because their clients will
/// request them here. Lost at a restart; clients must then ask a validator that ran the job.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubmittedJobs {
    /// Ids of their `SubmitJob` transactions, oldest first.
    submissions: Arc<Mutex<VecDeque<TxId>>>,
}

impl SubmittedJobs {
    pub(crate) fn insert(&self, id: TxId) {
        let submissions = self.submissions.lock();
        let mut submissions = submissions.unwrap_or_else(PoisonError::into_inner);
        submissions.push_back(id);
        while submissions.len() > SUBMITTED_MAX {
            submissions.pop_front();
        }
    }

    pub(crate) fn contains(&self, id: &TxId) -> bool {
        self.submissions.lock().unwrap_or_else(PoisonError::into_inner).contains(id)
    }
}
