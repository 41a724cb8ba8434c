//! Admits a transaction to the mempool if the ledger accepts it and the pool has space for it.
//! Transactions that arrive before the block that makes them valid are deferred. Pure;
//! [`super::actor`] performs the effects.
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

use palisade_consensus::ChainLoad;
use palisade_ledger::{State, TxError};
use palisade_protocol::digest::{Address, ChainId, TxId};
use palisade_protocol::job::JobSpec;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{KeyKind, Tx, TxBody};

use crate::mempool::deferred::{DeferredTx, DeferredTxs};
use crate::mempool::pool::{PoolError, SenderAccount, TxPool};
use crate::mempool::strikes::Strikes;
use crate::mempool::{AdmissionResult, MutedAccounts};

/// Maximum number of waiting jobs that are executed again after a block.
const RECHECKED_JOBS_MAX: usize = 1_024;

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
pub struct OfferResult {
    pub admission: AdmissionResult,
    pub source: TxSource,
    /// The transaction, if it was added to the pool.
    pub admitted_tx: Option<Arc<Verified<Tx>>>,
    /// Whether the transaction was refused only for now: [`TxAdmission::included`] offers it again.
    pub is_deferred: bool,
}

/// The pool with the deferred transactions. Lost at a restart.
#[derive(Debug)]
pub struct TxAdmission {
    pool: TxPool,
    deferred: DeferredTxs,
    strikes: Strikes,
    chain: ChainId,
}

/// Why a transaction does not enter the pool.
enum AdmissionError {
    Ledger(TxError),
    Pool(PoolError),
}

impl TxAdmission {
    #[must_use]
    pub fn new(chain: ChainId) -> Self {
        Self {
            pool: TxPool::default(),
            deferred: DeferredTxs::default(),
            strikes: Strikes::default(),
            chain,
        }
    }

    /// The transactions that wait for a block.
    #[must_use]
    pub const fn pool(&self) -> &TxPool {
        &self.pool
    }

    pub(crate) const fn muted(&self) -> &MutedAccounts {
        self.strikes.muted()
    }

    /// How soon the chain needs its next block.
    #[must_use]
    pub fn load(&self, state: &State) -> ChainLoad {
        if self.is_urgent(state) {
            ChainLoad::Urgent(state.height().next())
        } else if self.pool.ready_txs() > 0 {
            ChainLoad::Busy
        } else if !state.has_work() {
            ChainLoad::Idle
        } else if state.jobs_merely_run() {
            ChainLoad::Running
        } else {
            ChainLoad::Busy
        }
    }

    /// Whether a job is open on the chain or waits to get there. Only then is a proposer hurried.
    #[must_use]
    pub fn has_jobs(&self, state: &State) -> bool {
        state.live_jobs().next().is_some() || self.pool.candidates().iter().any(|tx| is_job(tx))
    }

    /// Whether somebody waits for the next block. A report that decides nothing can wait for the interval.
    fn is_urgent(&self, state: &State) -> bool {
        let of_validator = |(signer, report)| Some((state.session_holder(signer)?, report));
        self.pool.ready_txs() > self.pool.reports().count()
            || state.are_decisive(self.pool.reports().filter_map(of_validator))
    }

    /// Checks a transaction against the newest state, and adds, defers or refuses it.
    pub fn offer(&mut self, state: &State, tx: Verified<Tx>, source: TxSource) -> OfferResult {
        self.offer_since(state, DeferredTx { tx: Arc::new(tx), source, arrived: state.height() })
    }

    /// Updates the pool after a commit and offers the deferred transactions again; returns their
    /// results. Paid transactions in the pool are not executed again, except for jobs that the block may
    /// have shut out.
    pub fn included(&mut self, ids: &[TxId], state: &State) -> Vec<OfferResult> {
        self.strikes.next_block();
        // Advance the nonces first. Otherwise, removing an included transaction would leave a nonce
        // gap before the account's later transactions.
        let expired = self.pool.advance(state.height().next(), |address| view_of(state, address));
        expired.into_iter().for_each(|account| self.strikes.add(account));
        self.forget(ids);
        // Validator transactions pay no fee and have no nonce, so the ledger checks them again.
        self.pool.retain_free(|tx| state.admit(tx).is_ok());
        self.drop_refused_jobs(state);
        self.deferred.take().map(|deferred| self.offer_since(state, deferred)).collect()
    }

    /// Removes jobs whose queue has filled, whose model is no longer ready, or whose client has lost the
    /// right to run it. Only builders would notice that otherwise, and this node would tell the sender that
    /// the job is pending until it expires.
    fn drop_refused_jobs(&mut self, state: &State) {
        let params = state.params();
        let is_in_doubt = |tx: &Verified<Tx>| match &tx.message().body {
            TxBody::SubmitJob(job) => {
                state.queue_len(params.lane_of(&job.spec)) >= params.queue_jobs_max
                    || !state.is_ready(&job.spec.model_root())
                    || !may_run(state, tx.message().signer.address(), &job.spec)
            }
            _ => false,
        };
        let oldest_first = self.pool.candidates().into_iter();
        for tx in oldest_first.filter(|tx| is_in_doubt(tx)).take(RECHECKED_JOBS_MAX) {
            if state.admit(&tx).is_err() {
                self.pool.remove(&tx.tx_id(&self.chain));
            }
        }
    }

    /// Removes transactions that a block has included, or could not include.
    pub fn forget(&mut self, ids: &[TxId]) {
        for id in ids {
            self.pool.remove(id);
        }
    }

    fn offer_since(&mut self, state: &State, offer: DeferredTx) -> OfferResult {
        let tx = offer.tx.clone();
        let source = offer.source;
        let id = tx.tx_id(&self.chain);
        let known = AdmissionResult::Known(id);
        let unchanged =
            OfferResult { admission: known, source, admitted_tx: None, is_deferred: false };
        if self.pool.contains(&id) {
            return unchanged;
        }
        let Err(error) = self.admit(state, &tx) else {
            let admission = AdmissionResult::Admitted(id);
            return OfferResult { admission, admitted_tx: Some(tx), ..unchanged };
        };
        let (code, detail, is_deferred) = match &error {
            AdmissionError::Ledger(error) => {
                (error.code(), error.to_string(), self.deferred.add(offer, error, state.height()))
            }
            AdmissionError::Pool(error) => (error.code(), error.to_string(), false),
        };
        // Anybody can repeat a transaction that a block has included, so a used nonce is no strike.
        // The API limits its refused requests itself.
        let is_replay = matches!(error, AdmissionError::Ledger(TxError::StaleNonce { .. }));
        let account = tx.message().signer.address();
        // Only accounts that exist get strikes: new keys cost nothing, and would fill the table.
        if source == TxSource::Peer
            && tx.message().key_kind == KeyKind::Wallet
            && !is_deferred
            && !is_replay
            && state.accounts.contains(&account)
        {
            match &error {
                AdmissionError::Ledger(error) if is_caused_by_others(error) => {
                    self.strikes.excuse(account)
                }
                _ => self.strikes.add(account),
            }
        }
        OfferResult {
            admission: AdmissionResult::Refused { code, detail },
            is_deferred,
            ..unchanged
        }
    }

    fn admit(&mut self, state: &State, tx: &Arc<Verified<Tx>>) -> Result<(), AdmissionError> {
        // Checked first, so that an outdated report is not executed.
        self.pool.check_supersedes(tx.message()).map_err(AdmissionError::Pool)?;
        let admitted = state.admit(tx).map_err(AdmissionError::Ledger)?;
        let account = admitted.sender.account();
        // A muted account may still use its next nonce, because a block can include that
        // transaction and take its fee.
        if self.muted().contains(&account)
            && tx.message().nonce > self.pool.next_nonce(&account, view_of(state, &account))
        {
            return Err(AdmissionError::Pool(PoolError::Muted));
        }
        let evicted = self.pool.insert(tx.clone(), &admitted).map_err(AdmissionError::Pool)?;
        evicted.into_iter().for_each(|account| self.strikes.add(account));
        Ok(())
    }
}

pub(crate) fn is_job(tx: &Verified<Tx>) -> bool {
    matches!(tx.message().body, TxBody::SubmitJob(_))
}

/// Whether a client has access, and the listing or the deposit on which its job rests is in force.
fn may_run(state: &State, client: Address, spec: &JobSpec) -> bool {
    let has_right = match &spec.listing {
        Some(name) => state
            .listings
            .get(name)
            .is_some_and(|row| !state.is_suspended(name, row) && !state.is_withdrawn(name, row)),
        None => state.check_right_to_run(client, spec.model_root()).is_ok(),
    };
    has_right && state.check_client(client).is_ok()
}

/// Whether a transaction that one node has admitted can get this error from another, without any fault of
/// its sender.
const fn is_caused_by_others(error: &TxError) -> bool {
    matches!(
        error,
        TxError::QueueFull { .. }
            | TxError::ModelNotRegistered { .. }
            | TxError::ModelNotReady { .. }
            | TxError::ModelTooLargeForHosts { .. }
            | TxError::Suspended { .. }
            | TxError::Withdrawn { .. }
            | TxError::NoDeposit { .. }
            | TxError::RegistryFull { .. }
            | TxError::ModelPriceTooHigh { .. }
    )
}

/// Returns the nonce and balance of an account.
#[must_use]
pub(crate) fn view_of(state: &State, address: &Address) -> SenderAccount {
    let account = state.account(address);
    SenderAccount { nonce: account.nonce, balance: account.balance }
}
