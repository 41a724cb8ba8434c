//! The mempool actor.
//!
//! Owns: the pool. Consumes: transactions from the API, peers and this node's actors, and the included
//! transactions of each block. Emits: transactions for a block and the load to consensus, gossip and
//! the muted accounts to the network.

use std::sync::Arc;

use palisade_consensus::ChainLoad;
use palisade_metrics::{IntCounterVec, IntGauge, Registry};
use palisade_net::TxEvent;
use palisade_protocol::digest::TxId;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{KeyKind, Tx};
use tokio::sync::watch;

use crate::catalogue::{ConsensusMessage, MempoolMessage};
use crate::mailbox::{Outbox, Receive};
use crate::mempool::admission::{OfferResult, TxAdmission, TxSource, is_job, view_of};
use crate::mempool::repeats::Repeats;
use crate::mempool::{AdmissionResult, MutedAccounts};
use crate::network::sender::NetworkSender;
use crate::snapshot::ChainSnapshot;
use crate::verified_txs::VerifiedTxs;

#[derive(Clone, Debug)]
pub struct MempoolMetrics {
    waiting: IntGauge,
    admissions: IntCounterVec,
}

impl MempoolMetrics {
    /// Registers the mempool metrics.
    ///
    /// # Errors
    /// If a metric of the same name is registered already.
    pub fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let sources = [TxSource::Api, TxSource::Actor, TxSource::Peer].map(TxSource::name);
        Ok(Self {
            waiting: registry
                .gauge("palisade_mempool_transactions", "Transactions waiting for a block")?,
            admissions: registry.counters(
                "palisade_mempool_admissions_total",
                "Transactions offered to the mempool, by source and outcome",
                &[("source", &sources), ("outcome", &["admitted", "known", "refused"])],
            )?,
        })
    }

    fn count(&self, source: TxSource, admission: &AdmissionResult) {
        let outcome = match admission {
            AdmissionResult::Admitted(_) => "admitted",
            AdmissionResult::Known(_) => "known",
            AdmissionResult::Refused { .. } => "refused",
        };
        self.admissions.with_label_values(&[source.name(), outcome]).inc();
    }
}

/// The mempool actor. Its state is in memory only and is lost at a restart.
#[derive(Debug)]
pub(crate) struct MempoolActor {
    admission: TxAdmission,
    repeats: Repeats,
    snapshot: Arc<ChainSnapshot>,
    verified: VerifiedTxs,
    muted: watch::Sender<MutedAccounts>,
    /// What was last reported to consensus.
    load: ChainLoad,
    has_jobs: bool,
    consensus: Outbox<ConsensusMessage>,
    network: NetworkSender,
    metrics: MempoolMetrics,
}

impl MempoolActor {
    pub(crate) fn new(
        snapshot: Arc<ChainSnapshot>,
        verified: VerifiedTxs,
        muted: watch::Sender<MutedAccounts>,
        consensus: Outbox<ConsensusMessage>,
        network: NetworkSender,
        metrics: MempoolMetrics,
    ) -> Self {
        Self {
            admission: TxAdmission::new(snapshot.state.chain_id()),
            repeats: Repeats::default(),
            snapshot,
            verified,
            muted,
            // Consensus starts with the same values.
            load: ChainLoad::Busy,
            has_jobs: true,
            consensus,
            network,
            metrics,
        }
    }

    fn offer(&mut self, tx: Verified<Tx>, source: TxSource) -> OfferResult {
        let offered = self.admission.offer(&self.snapshot.state, tx, source);
        self.record(&offered);
        if offered.admitted_tx.as_ref().is_some_and(|tx| is_job(tx)) {
            self.report_jobs(true);
        }
        // The network itself forwards the transactions of peers, also those that are deferred here.
        if let Some(tx) = offered.admitted_tx.as_ref().filter(|_| source != TxSource::Peer) {
            self.network.send(|net| net.broadcast_tx(tx));
        }
        self.publish();
        offered
    }

    /// Handles a transaction of a client. One that is sent again is also gossiped again.
    fn submit(&mut self, tx: Verified<Tx>) -> AdmissionResult {
        let is_of_wallet = tx.message().key_kind == KeyKind::Wallet;
        let admission = self.offer(tx, TxSource::Api).admission;
        match admission {
            AdmissionResult::Admitted(id) if is_of_wallet => {
                self.repeats.add(id, self.snapshot.height);
            }
            AdmissionResult::Known(id) if is_of_wallet => self.gossip_again(&[id]),
            _ => {}
        }
        admission
    }

    fn gossip_again(&self, ids: &[TxId]) {
        let txs: Vec<_> = ids.iter().filter_map(|id| self.admission.pool().get(id)).collect();
        if !txs.is_empty() {
            self.network.send(|net| net.broadcast_txs_again(txs.iter().map(|tx| &***tx)));
        }
    }

    /// Handles a transaction that a peer has gossiped.
    pub(crate) fn relayed(&mut self, event: TxEvent) {
        self.offer(event.tx, TxSource::Peer);
    }

    /// Counts an offer and, if it was admitted, caches the verified transaction.
    fn record(&self, offered: &OfferResult) {
        self.metrics.count(offered.source, &offered.admission);
        if let Some(tx) = &offered.admitted_tx
            && let AdmissionResult::Admitted(id) = &offered.admission
        {
            self.verified.insert(*id, tx.clone());
        }
    }

    /// Handles a transaction that this node has signed. It is gossiped once; its actor signs it again
    /// if no block includes it.
    fn submit_own(&mut self, tx: Verified<Tx>) {
        let offered = self.offer(tx.clone(), TxSource::Actor);
        if offered.is_deferred {
            // The actor has seen a block that is still in this mailbox.
            self.network.send(|net| net.broadcast_tx(&tx));
        } else if let AdmissionResult::Refused { code, detail } = offered.admission {
            tracing::debug!(code, detail, "validator_transaction_refused");
        }
    }

    /// Handles a committed block. `ids` are its transactions, and `snapshot` is the state after it.
    fn included(&mut self, ids: &[TxId], snapshot: Arc<ChainSnapshot>) {
        self.verified.remove(ids);
        let reoffered = self.admission.included(ids, &snapshot.state);
        self.snapshot = snapshot;
        reoffered.iter().for_each(|offered| self.record(offered));
        let pool = self.admission.pool();
        let due = self.repeats.take_due(self.snapshot.height, |id| pool.contains(id));
        self.gossip_again(&due);
        self.muted.send_replace(self.admission.muted().clone());
        self.report_jobs(self.admission.has_jobs(&self.snapshot.state));
        self.publish();
    }

    fn report_jobs(&mut self, has_jobs: bool) {
        if std::mem::replace(&mut self.has_jobs, has_jobs) != has_jobs {
            self.consensus.tell(ConsensusMessage::HasJobs(has_jobs));
        }
    }

    /// Updates the metric and the muted accounts, and tells consensus when the load changes.
    fn publish(&mut self) {
        let waiting = self.admission.pool().len();
        self.metrics.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
        // Between two blocks, accounts are only added.
        let muted = self.admission.muted();
        if muted.len() != self.muted.borrow().len() {
            self.muted.send_replace(muted.clone());
        }
        if self.load == ChainLoad::Urgent(self.snapshot.height.next()) {
            return;
        }
        let load = self.admission.load(&self.snapshot.state);
        if std::mem::replace(&mut self.load, load) != load {
            self.consensus.tell(ConsensusMessage::Load(load));
        }
    }
}

impl Receive for MempoolActor {
    type Message = MempoolMessage;

    fn receive(&mut self, message: MempoolMessage) {
        match message {
            MempoolMessage::Submit { tx, reply } => {
                let admission = self.submit(*tx);
                // The client may have disconnected; the transaction stays.
                let _gone = reply.send(admission);
            }
            MempoolMessage::ValidatorTx(tx) => self.submit_own(*tx),
            MempoolMessage::GetPendingTxs { height, round } => {
                let txs = self.admission.pool().candidates();
                self.consensus.tell(ConsensusMessage::PendingTxs { height, round, txs });
            }
            MempoolMessage::Included { ids, snapshot } => self.included(&ids, snapshot),
            MempoolMessage::Refused(ids) => {
                self.admission.forget(&ids);
                self.publish();
            }
            MempoolMessage::Lookup { id, reply } => {
                let _gone = reply.send(self.admission.pool().get(&id));
            }
            MempoolMessage::NextNonce { account, reply } => {
                let view = view_of(&self.snapshot.state, &account);
                let _gone = reply.send(self.admission.pool().next_nonce(&account, view));
            }
        }
    }
}
