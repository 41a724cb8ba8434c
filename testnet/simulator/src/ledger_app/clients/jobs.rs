//! Registration of models, and submission and cancellation of jobs, by the simulated clients.

use palisade_ledger::State;
use palisade_ledger::jobs::Phase;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::names::ListingName;
use palisade_protocol::tx::{CancelJob, RegisterModel, SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};

use super::{SQUATTER, send, send_without_retry};
use crate::app::Context;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::scenario::JobKind;
use crate::rng::Rng;

/// Fuel limit of a short job.
const FUEL: Fuel = Fuel(200_000_000);

/// Blocks for which a client waits for its model. The registry may be full, or new leases paused.
const READY_WAIT_BLOCKS: u64 = 16;

/// A job that waits for its model to become ready.
#[derive(Debug)]
pub(super) struct PlannedJob {
    client: usize,
    kind: JobKind,
    until: Height,
}

/// Submits a job once its model is ready. Registers the model if necessary, and sometimes renews its lease.
pub(super) fn request_job(
    shared: &mut ClusterState,
    cx: &mut Context<'_>,
    client: usize,
    kind: JobKind,
) {
    let (state, planned) = (&shared.newest, &mut shared.clients.planned_jobs);
    let is_awaited = planned.iter().any(|job| (job.client, job.kind) == (client, kind));
    planned.push(PlannedJob { client, kind, until: state.height().plus(READY_WAIT_BLOCKS) });
    if !is_awaited && (!state.is_ready(&kind.model().model_root()) || cx.rng.chance_permille(500)) {
        register(shared, cx, client, kind.model());
    }
    submit_planned(shared, cx);
}

pub(super) fn submit_planned(shared: &mut ClusterState, cx: &mut Context<'_>) {
    for job in std::mem::take(&mut shared.clients.planned_jobs) {
        if shared.newest.is_ready(&job.kind.model().model_root()) {
            submit_job(shared, cx, job.client, job.kind);
        } else if shared.newest.height() < job.until {
            shared.clients.planned_jobs.push(job);
        }
    }
}

/// Registers models that no node has.
pub(super) fn squat(shared: &mut ClusterState, cx: &mut Context<'_>, models: u8) {
    for number in 0..models {
        register(shared, cx, SQUATTER, ManifestRef::new(1, sha256(&[number; 2])));
    }
}

fn register(shared: &mut ClusterState, cx: &mut Context<'_>, client: usize, model: ManifestRef) {
    let body = lease(&shared.newest, cx.rng, model);
    send(shared, cx, client, body);
}

/// The registration of a model for a random time.
pub(super) fn lease(state: &State, rng: &mut Rng, model: ManifestRef) -> TxBody {
    let until = state.head().time_ms.saturating_add(TimeMs(rng.below(20_000)));
    TxBody::RegisterModel(RegisterModel { model, until, max_rent: Amount::pal(1) })
}

fn submit_job(shared: &mut ClusterState, cx: &mut Context<'_>, client: usize, kind: JobKind) {
    let body = submission(&shared.newest, cx.rng, kind);
    if kind == JobKind::Underpaid {
        return send_without_retry(shared, cx, client, body);
    }
    send(shared, cx, client, body);
}

/// The submission of a job with a random price, priority fee, expiry and listing.
pub(super) fn submission(state: &State, rng: &mut Rng, kind: JobKind) -> TxBody {
    let mut spec = JobSpec {
        model: kind.model(),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, Digest::ZERO),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: if kind == JobKind::Long { state.params().job_fuel_max } else { FUEL },
        max_price: Amount::ZERO,
        priority_fee: Amount(if rng.chance_permille(400) { rng.below(2_000) } else { 0 }),
        expiry: state.height().plus(rng.between(5, 12)),
        listing: draw_listing(state, rng),
    };
    spec.max_price = match kind {
        JobKind::Underpaid => state.price_min(&spec).saturating_sub(Amount(1)),
        _ => state.price_min(&spec).saturating_add(Amount(rng.below(50_000))),
    };
    TxBody::SubmitJob(SubmitJob { spec })
}

/// Any listing, for three jobs in ten. It may be of another model, or suspended.
fn draw_listing(state: &State, rng: &mut Rng) -> Option<ListingName> {
    if state.listings.is_empty() || rng.chance_permille(700) {
        return None;
    }
    state.listings.iter().nth(rng.index(state.listings.len())).map(|(name, _)| name.clone())
}

/// Sometimes cancels a job that is queued. It may start before the cancellation arrives.
pub(super) fn cancel_queued_job(shared: &mut ClusterState, cx: &mut Context<'_>) {
    let queued = shared.newest.jobs.iter().find(|(_, head)| head.phase == Phase::Queued);
    let Some((job, head)) = queued.filter(|_| cx.rng.chance_permille(500)) else {
        return;
    };
    let body = TxBody::CancelJob(CancelJob { job: *job });
    let mut wallets = shared.clients.wallets.iter();
    if let Some(client) = wallets.position(|wallet| wallet.address() == head.client) {
        send_without_retry(shared, cx, client, body);
    }
}
