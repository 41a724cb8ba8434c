//! The simulated client that reports double votes. Its evidence is either forged, or valid but
//! delayed, so that some reports arrive just before the evidence expires and some after.

use palisade_protocol::tx::{SubmitEvidence, TxBody};
use palisade_protocol::units::{Height, Round};

use super::REPORTER;
use crate::app::AppContext;
use crate::keys::KeyPurpose;
use crate::ledger_app::cluster_state::{ClusterState, key_serial};
use crate::ledger_app::double_vote;

/// The round of the reported votes. No node reaches it, so they conflict with no real vote.
const ROUND: Round = Round(1_000);

/// How many times each delayed report is sent, because a report may go to nodes that are down.
const SENDS_PER_REPORT: u32 = 4;

#[derive(Debug)]
pub(super) struct DelayedReport {
    body: SubmitEvidence,
    /// The height from which the report is sent.
    due: Height,
    sends_left: u32,
}

impl DelayedReport {
    pub(super) const fn is_done(&self) -> bool {
        self.sends_left == 0
    }
}

/// Signs two conflicting votes with the current key of the byzantine validator `member`, and
/// schedules their report for `wait_blocks` blocks later.
pub(super) fn schedule_report(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    member: usize,
    wait_blocks: u64,
) {
    let serial = key_serial(&shared.newest, &shared.facts.validators[member]);
    let key = cx.keys.consensus(member, serial);
    let height = shared.newest.height().next();
    let chain = shared.genesis.chain_id;
    let body = double_vote((key.public(), &key), &chain, height, ROUND);
    let due = height.plus(wait_blocks);
    let sends_left = SENDS_PER_REPORT;
    shared.clients.delayed_reports.push(DelayedReport { body, due, sends_left });
}

/// Reports a double vote of the validator `member`, with forged signatures.
///
/// Limitation: it always accuses the genesis key. Once that key is rotated out, the ledger refuses
/// the report with `NotMember`, so the report no longer tests the signature check.
pub(super) fn report_forged(shared: &mut ClusterState, cx: &mut AppContext<'_>, member: usize) {
    let key = cx.keys.secret(KeyPurpose::Consensus, member);
    let forger = cx.keys.secret(KeyPurpose::Client, 0);
    let chain = shared.genesis.chain_id;
    let height = shared.newest.height();
    let body = double_vote((key.public(), &forger), &chain, height, ROUND);
    super::send_without_retry(shared, cx, REPORTER, TxBody::SubmitEvidence(body));
}

/// Sends the reports whose height has come.
pub(super) fn send_due_reports(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let height = shared.newest.height();
    for index in 0..shared.clients.delayed_reports.len() {
        let report = &mut shared.clients.delayed_reports[index];
        if report.sends_left == 0 || report.due > height {
            continue;
        }
        report.sends_left -= 1;
        let body = TxBody::SubmitEvidence(report.body.clone());
        super::send_without_retry(shared, cx, REPORTER, body);
    }
}
