//! Admits a transaction to the mempool if the ledger accepts it and the pool has space for it.
//! Validator transactions (signed with a session key, such as the reveal of a job's result) that
//! arrive before the block that makes them valid are deferred. Pure; [`super::actor`] performs the
//! effects.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

use std::sync::Arc;

use ledger::State;
use protocol::digest::{Address, ChainId, TxId};
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::Height;

use crate::mempool::AdmissionResult;
use crate::mempool::deferred::Deferred;
use crate::mempool::pool::{AccountView, Pool};
use crate::mempool::rebroadcast::Validity;

/// Where a transaction comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxSource {
    /// A client, through this node's API.
    Api,
    /// One of this node's own actors.
    Actor,
    /// A peer relayed it by gossip.
    Peer,
}

impl TxSource {
    /// The label in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Api => "api",
            Self::Actor => "actor",
            Self::Peer => "peer",
        }
    }
}

/// Result of offering one transaction.
#[derive(Clone, Debug)]
pub struct Offered {
    pub admission: AdmissionResult,
    pub source: TxSource,
    /// The transaction, if it was added to the pool.
    pub admitted_tx: Option<Arc<Verified<Tx>>>,
}

/// The pool with the deferred transactions. Lost at a restart.
#[derive(Debug)]
pub struct TxAdmission {
    pool: Pool,
    deferred: Deferred<TxSource>,
    chain: ChainId,
}

impl TxAdmission {
    #[must_use]
    pub fn new(chain: ChainId) -> Self {
        Self { pool: Pool::default(), deferred: Deferred::new(), chain }
    }

    /// The transactions that wait for a block.
    #[must_use]
    pub const fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Checks a transaction against the newest state, and adds, defers or refuses it. A deferred
    /// transaction is reported as [`AdmissionResult::Refused`]; [`Self::included`] offers it again
    /// and returns the new result.
    pub fn offer(&mut self, state: &State, tx: Verified<Tx>, source: TxSource) -> Offered {
        self.offer_since(state.height(), state, tx, source)
    }

    /// Updates the pool after a commit and offers the deferred transactions again; returns their
    /// results.
    pub fn included(&mut self, ids: &[TxId], state: &State) -> Vec<Offered> {
        // Advance the nonces first. Otherwise, removing an included transaction would leave a nonce
        // gap before the account's later transactions.
        self.pool.advance(state.height().next(), |address| view_of(state, address));
        self.forget(ids);
        // Validator transactions pay no fee and have no nonce, so the ledger checks them again.
        self.pool.retain_free(|tx| state.admit(tx).is_ok());
        let deferred = self.deferred.take(state.height());
        deferred
            .into_iter()
            .map(|(arrived, tx, source)| self.offer_since(arrived, state, tx, source))
            .collect()
    }

    /// Removes transactions that a block has included, or could not include.
    pub fn forget(&mut self, ids: &[TxId]) {
        for id in ids {
            self.pool.remove(id);
        }
    }

    /// Whether the next block, or a later one, may include a transaction.
    #[must_use]
    pub fn validity(state: &State, tx: &Verified<Tx>) -> Validity {
        match state.admit(tx) {
            Ok(_) => Validity::Now,
            Err(error) if Deferred::<TxSource>::may_apply_later(tx.message(), error.code()) => {
                Validity::Later
            }
            Err(_) => Validity::Never,
        }
    }

    /// As [`Self::offer`]. `arrived` is the height at which the transaction was first offered.
    fn offer_since(
        &mut self,
        arrived: Height,
        state: &State,
        tx: Verified<Tx>,
        source: TxSource,
    ) -> Offered {
        let tx = Arc::new(tx);
        let admission = self.admit(state, &tx);
        let admitted_tx = match &admission {
            AdmissionResult::Admitted(_) => Some(tx),
            AdmissionResult::Known(_) => None,
            AdmissionResult::Refused { code, .. } => {
                if Deferred::<TxSource>::may_apply_later(tx.message(), code) {
                    self.deferred.add(arrived, Arc::unwrap_or_clone(tx), source);
                }
                None
            }
        };
        Offered { admission, source, admitted_tx }
    }

    fn admit(&mut self, state: &State, tx: &Arc<Verified<Tx>>) -> AdmissionResult {
        let id = tx.tx_id(&self.chain);
        if self.pool.contains(&id) {
            return AdmissionResult::Known(id);
        }
        let admitted = match state.admit(tx) {
            Ok(admitted) => admitted,
            Err(error) => {
                return AdmissionResult::Refused { code: error.code(), detail: error.to_string() };
            }
        };
        match self.pool.insert(tx.clone(), &admitted) {
            Ok(()) => AdmissionResult::Admitted(id),
            Err(error) => {
                AdmissionResult::Refused { code: error.code(), detail: error.to_string() }
            }
        }
    }
}

/// Returns the nonce and balance of an account.
#[must_use]
pub(crate) fn view_of(state: &State, address: &Address) -> AccountView {
    let account = state.account(address);
    AccountView { nonce: account.nonce, balance: account.balance }
}
