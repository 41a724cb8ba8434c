//! Evidence reported by a client: forged, or valid and delayed until it has almost or just expired.

use protocol::tx::{SubmitEvidence, TxBody};
use protocol::units::{Height, Round};

use super::REPORTER;
use crate::app::Context;
use crate::keys::Purpose;
use crate::ledger_app::cluster_state::{ClusterState, key_serial};
use crate::ledger_app::double_vote;

/// A round that no node reaches, so that no other vote conflicts with these.
const ROUND: Round = Round(1_000);

/// How often each delayed report is sent, because some go to nodes that are down.
const REPORTS: u32 = 4;

#[derive(Debug)]
pub(super) struct DelayedReport {
    body: SubmitEvidence,
    due: Height,
    /// Reports still to be sent.
    left: u32,
}

impl DelayedReport {
    pub(super) const fn is_done(&self) -> bool {
        self.left == 0
    }
}

/// Signs two votes with a byzantine key, to be reported after `wait_blocks`.
pub(super) fn schedule_report(
    shared: &mut ClusterState,
    cx: &mut Context<'_>,
    member: usize,
    wait_blocks: u64,
) {
    let serial = key_serial(&shared.newest, &shared.facts.validators[member]);
    let key = cx.keys.consensus(member, serial);
    let height = shared.newest.height().next();
    let chain = shared.genesis.chain_id;
    let body = double_vote((key.public(), &key), &chain, height, ROUND);
    let due = height.plus(wait_blocks);
    let left = REPORTS;
    shared
        .clients
        .delayed_reports
        .push(DelayedReport { body, due, left });
}

/// Reports two votes with forged signatures.
pub(super) fn report_forged(shared: &mut ClusterState, cx: &mut Context<'_>, member: usize) {
    // Accuses the genesis key. After a rotation, the ledger refuses the report before it checks signatures.
    let key = cx.keys.secret(Purpose::Consensus, member);
    let forger = cx.keys.secret(Purpose::Client, 0);
    let (chain, height) = (shared.genesis.chain_id, shared.newest.height());
    let body = double_vote((key.public(), &forger), &chain, height, ROUND);
    super::try_once(shared, cx, REPORTER, TxBody::SubmitEvidence(body));
}

/// Sends the reports whose height has come.
pub(super) fn send_due_reports(shared: &mut ClusterState, cx: &mut Context<'_>) {
    let height = shared.newest.height();
    for index in 0..shared.clients.delayed_reports.len() {
        let report = &mut shared.clients.delayed_reports[index];
        if report.left == 0 || report.due > height {
            continue;
        }
        report.left -= 1;
        let body = TxBody::SubmitEvidence(report.body.clone());
        super::try_once(shared, cx, REPORTER, body);
    }
}
