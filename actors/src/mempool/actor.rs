//! The mempool actor.
//!
//! Owns: the pool, and the rebroadcast of this node's own transactions. Consumes: transactions from the
//! API, peers and this node's actors, and the included transactions of each block. Emits: transactions
//! for a block to consensus, gossip to the network.

use std::sync::Arc;
use std::time::Instant;

use consensus::Load;
use net::TxEvent;
use palisade_metrics::{IntCounterVec, IntGauge, Registry};
use protocol::digest::TxId;
use protocol::signed::Verified;
use protocol::tx::{Tx, TxKind};
use protocol::units::Height;

use crate::catalogue::{ConsensusMessage, MempoolMessage};
use crate::clock::{self, TimerKey, Timers};
use crate::mailbox::{Outbox, Receive};
use crate::mempool::admission::{Offered, TxAdmission, TxSource, view_of};
use crate::mempool::rebroadcast::{NextBroadcast, Rebroadcast, Validity};
use crate::mempool::{AdmissionResult, SubmittedJobs};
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
            waiting: registry.gauge("palisade_mempool_transactions", "Transactions waiting")?,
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
    rebroadcast: Rebroadcast,
    /// Origin of the monotonic time that is passed to `rebroadcast`.
    started: Instant,
    timers: Timers<TimerKey>,
    snapshot: Arc<ChainSnapshot>,
    verified: VerifiedTxs,
    submitted_jobs: SubmittedJobs,
    /// The load that was last reported to consensus.
    load: Load,
    consensus: Outbox<ConsensusMessage>,
    network: NetworkSender,
    metrics: MempoolMetrics,
}

impl MempoolActor {
    pub(crate) fn new(
        snapshot: Arc<ChainSnapshot>,
        verified: VerifiedTxs,
        submitted_jobs: SubmittedJobs,
        consensus: Outbox<ConsensusMessage>,
        network: NetworkSender,
        timers: Timers<TimerKey>,
        metrics: MempoolMetrics,
    ) -> Self {
        Self {
            admission: TxAdmission::new(snapshot.state.chain_id()),
            // The rate limits of peers are unknown, so the defaults are assumed.
            rebroadcast: Rebroadcast::new(net::RateLimits::default().validator_tx.signer_messages),
            started: clock::monotonic(),
            timers,
            snapshot,
            verified,
            submitted_jobs,
            // Consensus starts with the same value.
            load: Load::Busy,
            consensus,
            network,
            metrics,
        }
    }

    fn offer(&mut self, tx: Verified<Tx>, source: TxSource) -> AdmissionResult {
        let offered = self.admission.offer(&self.snapshot.state, tx, source);
        self.perform(&offered);
        self.update_load();
        offered.admission
    }

    /// Handles a transaction that a peer has gossiped.
    pub(crate) fn relayed(&mut self, event: TxEvent) {
        self.offer(event.tx, TxSource::Peer);
    }

    /// Performs the effects of an offer: counts it and, if it was admitted, caches the verified
    /// transaction and gossips it if it came from the API.
    fn perform(&self, offered: &Offered) {
        self.metrics.count(offered.source, &offered.admission);
        let (Some(tx), AdmissionResult::Admitted(id)) = (&offered.admitted_tx, &offered.admission)
        else {
            return;
        };
        self.verified.insert(*id, tx.clone());
        // The jobs actor fetches the outputs of these jobs, because their clients will request them here.
        if offered.source == TxSource::Api && tx.message().body.kind() == TxKind::SubmitJob {
            self.submitted_jobs.insert(*id);
        }
        // The network itself forwards transactions of peers; `broadcast_own_txs` sends this node's.
        if offered.source == TxSource::Api {
            self.network.send(|net| net.broadcast_tx(tx));
        }
    }

    /// Handles a transaction that this node has signed. Unless no block can ever include it, it is
    /// broadcast even if the pool refuses it, because the pool may contain an earlier copy, be
    /// full, or be a block behind.
    fn submit_own(&mut self, tx: Verified<Tx>, deadline: Height) {
        if TxAdmission::validity(&self.snapshot.state, &tx) != Validity::Never {
            self.rebroadcast.add(Arc::new(tx.clone()), deadline);
        }
        if let AdmissionResult::Refused { code, detail } = self.offer(tx, TxSource::Actor) {
            tracing::debug!(code, detail, "validator_transaction_refused");
        }
        self.broadcast_own_txs();
    }

    fn broadcast_own_txs(&mut self) {
        let (height, now) = (self.snapshot.height, self.started.elapsed());
        loop {
            match self.rebroadcast.next(height, now) {
                NextBroadcast::Send(tx) => self.network.send(|net| net.broadcast_tx(&tx)),
                NextBroadcast::Wait(wait) => {
                    return self.timers.set(TimerKey::BroadcastOwnTxs, wait);
                }
                NextBroadcast::Idle => return,
            }
        }
    }

    /// Handles a committed block. `ids` are its transactions, and `snapshot` is the state after it.
    fn included(&mut self, ids: &[TxId], snapshot: Arc<ChainSnapshot>) {
        self.verified.remove(ids);
        // Deferred transactions are offered again, because this block may have made them valid.
        let reoffered = self.admission.included(ids, &snapshot.state);
        self.snapshot = snapshot;
        reoffered.iter().for_each(|offered| self.perform(offered));
        let state = &self.snapshot.state;
        self.rebroadcast.retain(state.height(), |tx| TxAdmission::validity(state, tx));
        self.broadcast_own_txs();
        self.update_load();
    }

    /// Updates the metric, and tells consensus when the node becomes idle or busy.
    fn update_load(&mut self) {
        let waiting = self.admission.pool().len();
        self.metrics.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
        let is_busy = waiting > 0 || self.snapshot.state.has_live_jobs();
        let load = if is_busy { Load::Busy } else { Load::Idle };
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
                let admission = self.offer(*tx, TxSource::Api);
                // The client may have disconnected; the transaction stays.
                let _gone = reply.send(admission);
            }
            MempoolMessage::ValidatorTx { tx, deadline } => self.submit_own(*tx, deadline),
            MempoolMessage::BroadcastOwnTxs => self.broadcast_own_txs(),
            MempoolMessage::GetPendingTxs { height, round } => {
                let txs = self.admission.pool().candidates();
                self.consensus.tell(ConsensusMessage::PendingTxs { height, round, txs });
            }
            MempoolMessage::Included { ids, snapshot } => self.included(&ids, snapshot),
            MempoolMessage::Refused(ids) => {
                self.admission.forget(&ids);
                self.update_load();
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
