//! Submission and cancellation of jobs by the simulated clients: single jobs of each `JobKind`, and
//! many jobs at once as a load test.

use protocol::digest::{Digest, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::job::{JobParams, JobSpec, Sponsor, sponsor_digest};
use protocol::manifest::ManifestRef;
use protocol::tx::{CancelJob, SubmitJob, TxBody};
use protocol::units::{Amount, Fuel};

use super::{
    BULK_FIRST, CANCEL, Clients, MODELS, RICH_CLIENT, SPONSOR, send, send_without_retry, submit,
};
use crate::app::Context;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::sandbox::model;
use crate::ledger_app::scenario::JobKind;

/// Fuel limit of each job.
const FUEL: Fuel = Fuel(500_000_000);
/// Blocks after which the jobs of a burst expire if they have no committee.
const BURST_BLOCKS: u64 = 60;

/// Draws the specification of a job: its committee size `k`, price, model and expiry.
fn draw_spec(shared: &mut ClusterState, cx: &mut Context<'_>, kind: JobKind) -> JobSpec {
    shared.clients.jobs += 1;
    let number = shared.clients.jobs;
    let state = &shared.newest;
    let params = state.params();
    let validators = u16::try_from(shared.facts.validators.len()).unwrap_or(u16::MAX);
    let k = match kind {
        JobKind::Unfillable => validators + 1,
        _ if validators > params.k && cx.rng.chance_permille(300) => params.k + 1,
        _ => params.k,
    };
    let price_min = params.price_min(k, FUEL);
    let max_price = match kind {
        JobKind::Underpaid => price_min.saturating_sub(Amount(1)),
        _ => price_min.saturating_add(Amount(cx.rng.below(50_000))),
    };
    let index = u8::try_from(cx.rng.below(u64::from(MODELS))).unwrap_or(0);
    // An unfillable job ends only by expiry, and the run cannot end before it.
    let lifetime_max = if kind == JobKind::Unfillable { 8 } else { 30 };
    JobSpec {
        model: model(kind, index),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, sha256(&number.to_be_bytes())),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: FUEL,
        k,
        max_price,
        expiry: state.height().plus(cx.rng.between(5, lifetime_max)),
    }
}

/// Submits one job. For `JobKind::Regretted` it also sets the timer that cancels the job.
pub(super) fn submit_job(
    shared: &mut ClusterState,
    cx: &mut Context<'_>,
    client: usize,
    kind: JobKind,
) {
    let spec = draw_spec(shared, cx, kind);
    let state = &shared.newest;
    let clients = &mut shared.clients;
    let nonce = clients.wallets[client].next_nonce(state);
    let address = clients.wallets[client].address();
    let job = spec.job_id(&state.chain_id(), &address, nonce);
    let sponsor = (kind == JobKind::Sponsored).then(|| {
        let key = clients.wallets[SPONSOR].key();
        Sponsor { key: key.public(), signature: key.sign(&sponsor_digest(&job)) }
    });
    if kind == JobKind::Regretted {
        let number = clients.cancellations.len() as u64;
        clients.cancellations.push((client, CancelJob { job }));
        clients.actions_left += 1;
        let delay_ms = cx.rng.between(200, 2_500);
        cx.client_timer_after(delay_ms, CANCEL + number);
    }
    let body = TxBody::SubmitJob(SubmitJob { spec, sponsor });
    if kind == JobKind::Underpaid {
        return send_without_retry(shared, cx, client, body);
    }
    send(shared, cx, client, body);
}

/// Sends entry `number` of `Clients::cancellations`.
pub(super) fn cancel_job(shared: &mut ClusterState, cx: &mut Context<'_>, number: u64) {
    shared.clients.actions_left -= 1;
    let index = usize::try_from(number).unwrap_or(usize::MAX);
    if let Some((client, body)) = shared.clients.cancellations.get(index).cloned() {
        send(shared, cx, client, TxBody::CancelJob(body));
    }
}

/// Submits as many of the remaining bulk jobs as the bulk accounts can have pending. The jobs ask
/// for more seats than there are validators, so they stay queued and many expire in one block.
pub(super) fn submit_bulk_jobs(shared: &mut ClusterState, cx: &mut Context<'_>) {
    if shared.clients.bulk_jobs_left == 0 {
        return;
    }
    let mut template = draw_spec(shared, cx, JobKind::Unfillable);
    let height = shared.newest.height();
    // Round down to a multiple of ten, so that the jobs of ten heights share one expiry.
    template.expiry = height.plus(20 - height.0 % 10);
    let mut left = shared.clients.bulk_jobs_left;
    for account in BULK_FIRST..RICH_CLIENT {
        while left > 0 {
            template.input.manifest =
                sha256(&[left as u64, height.0].map(u64::to_be_bytes).concat());
            let body = TxBody::SubmitJob(SubmitJob { spec: template.clone(), sponsor: None });
            let state = &shared.newest;
            let wallet = &mut shared.clients.wallets[account];
            let Some(bytes) = wallet.sign(state, Amount::ZERO, body) else {
                break;
            };
            submit(cx, &bytes);
            left -= 1;
        }
    }
    shared.clients.bulk_jobs_left = left;
}

/// Submits `each` jobs from every bulk account and from `RICH_CLIENT` at once, to request more
/// seats than the validators can hold.
pub(super) fn submit_burst(shared: &mut ClusterState, cx: &mut Context<'_>, each: u64) {
    let mut template = draw_spec(shared, cx, JobKind::Plain);
    template.expiry = shared.newest.height().plus(BURST_BLOCKS);
    for account in BULK_FIRST..Clients::ACCOUNTS {
        for number in 0..each {
            template.input.manifest =
                sha256(&[account as u64, number].map(u64::to_be_bytes).concat());
            let body = TxBody::SubmitJob(SubmitJob { spec: template.clone(), sponsor: None });
            let state = &shared.newest;
            let wallet = &mut shared.clients.wallets[account];
            let Some(bytes) = wallet.sign(state, Amount::ZERO, body) else {
                break;
            };
            submit(cx, &bytes);
        }
    }
}
