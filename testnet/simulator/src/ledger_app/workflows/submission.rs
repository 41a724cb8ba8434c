//! Signs the transactions that the workflows send for their validator (reports, evidence and
//! heartbeats) with the session key, and submits them to the node's mempool.

use palisade_actors::mempool::admission::TxSource;
use palisade_actors::validator_tx::sign_validator_tx;
use palisade_protocol::tx::{Heartbeat, Report, SeatStatement, TxBody};

use crate::app::AppContext;
use crate::ledger_app::cluster_state::{ClusterState, key_serial};
use crate::ledger_app::invariants::{CheckResult, Jobs};
use crate::ledger_app::seat_faults::SeatFault;
use crate::ledger_app::{LedgerApp, wire};
use crate::plan::SimulatedRole;

/// Blocks for which a validator transaction is valid, as in a real node.
const VALIDITY_BLOCKS: u64 = 16;

impl LedgerApp {
    /// Sends the heartbeat that activates the validator's stake.
    pub(super) fn activate(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>) {
        let chain = shared.genesis.chain_id;
        let head = self.executor.state().head();
        let member = self.workflows.member;
        let session = &self.workflows.session;
        let serial = key_serial(self.executor.state(), &self.own);
        let consensus = cx.keys.consensus(member, serial);
        let block = (head.height, head.block);
        let heartbeat = Heartbeat::sign(&chain, &self.own, block, &consensus, session);
        self.submit(shared, cx, TxBody::Activate(heartbeat));
    }

    /// Checks a report of the jobs workflow, lets the host's `SeatFault` alter it, and submits it.
    pub(super) fn submit_report(
        &mut self,
        shared: &mut ClusterState,
        cx: &mut AppContext<'_>,
        mut report: Report,
    ) {
        if let Err(violation) = self.check_report(shared, cx, &report) {
            cx.fail(violation);
        }
        self.workflows.plan.fault.alter_report(self.executor.state(), &self.own, &mut report);
        for entry in &report.entries {
            cx.log(|| match entry.statement {
                SeatStatement::Attest { .. } => format!("attests job {}", entry.job),
                statement => format!("reports {statement:?} for job {}", entry.job),
            });
        }
        self.submit(shared, cx, TxBody::Report(report));
    }

    fn check_report(
        &self,
        shared: &mut ClusterState,
        cx: &AppContext<'_>,
        report: &Report,
    ) -> CheckResult {
        for entry in &report.entries {
            match entry.statement {
                // A bad disk may have lost the first answer.
                SeatStatement::Attest { answer, .. } if cx.role() != SimulatedRole::BadDisk => {
                    let durable =
                        self.workflows.attestations.get(&entry.job).map(|(answer, _)| answer);
                    shared.checks.jobs.check_sent_answer((cx.node, entry.job), answer, durable)?;
                }
                SeatStatement::RevealTrace(_) => {
                    Jobs::check_sent_trace(self.executor.state(), &entry.job)?
                }
                _ => {}
            }
        }
        self.workflows.liveness.check_declines(report)
    }

    /// Signs a validator transaction and submits it to the node's mempool. A byzantine host also gossips
    /// the transactions that its own mempool refuses.
    pub(super) fn submit(&mut self, shared: &ClusterState, cx: &mut AppContext<'_>, body: TxBody) {
        let state = self.executor.state();
        let chain = shared.genesis.chain_id;
        let until = state.height().plus(VALIDITY_BLOCKS);
        let signed = sign_validator_tx(&self.workflows.session, &chain, body, until, None);
        // The mempool takes only `Verified` transactions. A fresh signature always passes.
        let Ok(tx) = signed.verify(&chain) else {
            return;
        };
        cx.log(|| format!("submits {}", tx.message().body.kind().name()));
        let bytes = (self.workflows.plan.fault != SeatFault::None).then(|| tx.to_bytes());
        let offered = self.admission.offer(state, tx, TxSource::Actor);
        self.gossip_admitted(shared, cx, &offered);
        if let (Some(bytes), None) = (bytes, &offered.admitted_tx) {
            cx.broadcast(wire::tx(&bytes));
        }
    }
}
