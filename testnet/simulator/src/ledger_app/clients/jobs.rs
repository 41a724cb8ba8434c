//! Registration and removal of models, and submission and cancellation of jobs, by the simulated clients.

use palisade_ledger::State;
use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::{Address, Digest, ValidatorId, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::names::ListingName;
use palisade_protocol::tx::{CancelJob, RegisterModel, RemoveModel, SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel, Height};

use super::{SQUATTER, send, send_without_retry};
use crate::app::AppContext;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::sandbox::true_proof;
use crate::ledger_app::scenario::{COLLUDERS_CLIENT, ScenarioJobKind};
use crate::rng::Rng;

/// Fuel limit of a short job.
const FUEL: Fuel = Fuel(200_000_000);

/// Blocks for which a client waits for its model. The registry may be full, or the chain paused.
const READY_WAIT_BLOCKS: u64 = 16;
/// A client allows the price of a model to rise to this multiple, because others may push theirs first.
const PRICE_MARGIN: u64 = 4;
/// Number of job ids among which the colluders' client chooses.
const JOB_IDS: u8 = 16;

/// A job that waits for its model to become ready, and for its deposit to be confirmed.
#[derive(Debug)]
pub(super) struct PlannedJob {
    client: usize,
    kind: ScenarioJobKind,
    until: Height,
}

/// Submits a job once its client can run the model. Pushes the model if necessary, and sometimes if not.
pub(super) fn request_job(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    client: usize,
    kind: ScenarioJobKind,
) {
    let is_ready = can_run(shared, client, kind);
    let state = &shared.newest;
    let planned = &mut shared.clients.planned_jobs;
    let is_awaited = planned.iter().any(|job| (job.client, job.kind) == (client, kind));
    planned.push(PlannedJob { client, kind, until: state.height().plus(READY_WAIT_BLOCKS) });
    if !is_awaited && (!is_ready || cx.rng.chance_permille(500)) {
        register(shared, cx, client, kind.model());
    }
    submit_planned(shared, cx);
}

/// Whether a client can run the model of this kind of job without a listing.
fn can_run(shared: &ClusterState, client: usize, kind: ScenarioJobKind) -> bool {
    let root = kind.model().model_root();
    let address = shared.clients.wallets[client].address();
    shared.newest.is_ready(&root) && shared.newest.check_right_to_run(address, root).is_ok()
}

pub(super) fn submit_planned(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    for job in std::mem::take(&mut shared.clients.planned_jobs) {
        if can_run(shared, job.client, job.kind) {
            submit_job(shared, cx, job.client, job.kind);
        } else if shared.newest.height() < job.until {
            shared.clients.planned_jobs.push(job);
        }
    }
}

/// Registers models that no node has.
pub(super) fn squat(shared: &mut ClusterState, cx: &mut AppContext<'_>, models: u8) {
    for number in 0..models {
        register(shared, cx, SQUATTER, ManifestRef::new(1, sha256(&[number; 2])));
    }
}

fn register(shared: &mut ClusterState, cx: &mut AppContext<'_>, client: usize, model: ManifestRef) {
    let body = registration(&shared.newest, model, &shared.clients.wallets[client].address());
    send(shared, cx, client, body);
}

/// The registration of a model with the file proof of `prover`, which is true only for its member.
pub(super) fn registration(state: &State, model: ManifestRef, prover: &Address) -> TxBody {
    let max_price = state.model_price(&model).unwrap_or_default().total().share(PRICE_MARGIN, 1);
    let file_proof = true_proof(state, prover, &model.model_root());
    TxBody::RegisterModel(RegisterModel { model, file_proof, max_price })
}

fn submit_job(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    client: usize,
    kind: ScenarioJobKind,
) {
    let mut spec = draw_spec(&shared.newest, cx.rng, kind);
    if client == COLLUDERS_CLIENT
        && let Some(colluders) = shared.facts.colluders()
    {
        spec = choose_seats(shared, spec, &colluders);
    }
    let body = TxBody::SubmitJob(SubmitJob { spec });
    if kind == ScenarioJobKind::Underpaid {
        return send_without_retry(shared, cx, client, body);
    }
    send(shared, cx, client, body);
}

/// Varies the input of a job of the colluders' client, so that it starts on as many of them as possible.
fn choose_seats(shared: &mut ClusterState, spec: JobSpec, colluders: &[ValidatorId]) -> JobSpec {
    let state = &shared.newest;
    let wallet = &mut shared.clients.wallets[COLLUDERS_CLIENT];
    let nonce = wallet.next_nonce(state);
    let own_seats = |spec: &JobSpec| {
        let job = spec.job_id(&state.chain_id(), &wallet.address(), nonce);
        let seats = state.likely_seats(&job, &spec.model_root());
        seats.iter().filter(|id| colluders.contains(id)).count()
    };
    let inputs = (0..JOB_IDS).map(|variant| ManifestRef::new(1, sha256(&[variant])));
    let variants = inputs.map(|input| JobSpec { input, ..spec.clone() });
    variants.max_by_key(own_seats).unwrap_or(spec)
}

/// The submission of a job by [`draw_spec`].
pub(super) fn submission(state: &State, rng: &mut Rng, kind: ScenarioJobKind) -> TxBody {
    TxBody::SubmitJob(SubmitJob { spec: draw_spec(state, rng, kind) })
}

/// A job with a random price, priority fee, expiry and listing.
pub(super) fn draw_spec(state: &State, rng: &mut Rng, kind: ScenarioJobKind) -> JobSpec {
    let mut spec = JobSpec {
        model: kind.model(),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, Digest::ZERO),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: if kind == ScenarioJobKind::Long { state.params().job_fuel_max } else { FUEL },
        max_price: Amount::ZERO,
        priority_fee: Amount(if rng.chance_permille(400) { rng.below(2_000) } else { 0 }),
        expiry: state.height().plus(rng.between(5, 12)),
        listing: draw_listing(state, rng),
    };
    spec.max_price = match kind {
        ScenarioJobKind::Underpaid => state.price_min(&spec).saturating_sub(Amount(1)),
        _ => state.price_min(&spec).saturating_add(Amount(rng.below(50_000))),
    };
    spec
}

/// Any listing, for three jobs in ten. It may be of another model, suspended or withdrawn.
fn draw_listing(state: &State, rng: &mut Rng) -> Option<ListingName> {
    if state.listings.is_empty() || rng.chance_permille(700) {
        return None;
    }
    state.listings.iter().nth(rng.index(state.listings.len())).map(|(name, _)| name.clone())
}

/// Sometimes cancels a job that is queued. It may start before the cancellation arrives.
pub(super) fn cancel_queued_job(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let queued = shared.newest.jobs.iter().find(|(_, head)| head.phase == JobPhase::Queued);
    let Some((job, head)) = queued.filter(|_| cx.rng.chance_permille(500)) else {
        return;
    };
    send_as(shared, cx, head.client, TxBody::CancelJob(CancelJob { job: *job }));
}

/// Sometimes lets the client of a running job remove its deposit on the job's model.
pub(super) fn remove_model_in_use(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let running = shared.newest.jobs.iter().find(|(_, head)| head.phase == JobPhase::Running);
    if let Some((_, head)) = running.filter(|_| cx.rng.chance_permille(150)) {
        let body = TxBody::RemoveModel(RemoveModel { model: head.model_root });
        send_as(shared, cx, head.client, body);
    }
}

/// Sends a transaction once, from the client with this address.
fn send_as(shared: &mut ClusterState, cx: &mut AppContext<'_>, address: Address, body: TxBody) {
    let mut wallets = shared.clients.wallets.iter();
    if let Some(client) = wallets.position(|wallet| wallet.address() == address) {
        send_without_retry(shared, cx, client, body);
    }
}
