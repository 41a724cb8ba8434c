//! The transactions `SubmitJob` and `CancelJob`. Submission validates the job, locks its maximum
//! price in escrow and queues it; `lifecycle` performs all later steps.

use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use palisade_protocol::events::Event;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::{FUEL_STEP, JOB_EXPIRY_BLOCKS_MAX, PADDING_STEP_BYTES};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::tx::{CancelJob, SubmitJob};
use palisade_protocol::units::{Amount, Fuel};

use super::{JobHead, JobPhase, JobRequest, QueuePlace, queue, settlement};
use crate::account::check_balance;
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::escrow::{self, EscrowAmounts};
use crate::money::InvariantBroken;
use crate::registry;

/// Locks the price and queues the job. It can start at the end of this block.
///
/// It must not fail once it has changed the state, because its caller does not roll back.
pub(crate) fn submit(
    ctx: &mut ExecutionContext,
    client: Address,
    nonce: u64,
    body: &SubmitJob,
    tx: TxId,
) -> Result<(), TxError> {
    ctx.state.check_client(client)?;
    ctx.state.check_not_paused()?;
    let spec = &body.spec;
    check_spec(ctx, spec)?;
    check_expiry(ctx, spec)?;
    let job = spec.job_id(&ctx.state.chain_id(), &client, nonce);
    check_balance(ctx, client, spec.max_price)?;
    let model_root = spec.model_root();
    if let Some(listing) = &spec.listing {
        ctx.state.check_listing(listing, model_root)?;
    }
    ctx.state.check_ready(model_root)?;
    // A listing offers the model to all clients. Running it by its root can take a deposit of one's
    // own.
    if spec.listing.is_none() {
        ctx.state.check_right_to_run(client, model_root)?;
    }
    let params = ctx.state.params();
    let mut head = JobHead {
        version: 1,
        client,
        phase: JobPhase::Queued,
        answer: None,
        access: params.access,
        is_contested: false,
        work: params.work_of(spec),
        lane: params.lane_of(spec),
        model_root,
        model_bytes: spec.model.file_bytes,
        load: Fuel::ZERO,
        priority_fee: spec.priority_fee,
        submitted: ctx.block.height,
        submitted_ms: ctx.block.time_ms,
        place: QueuePlace::default(),
        decided: None,
        decided_ms: None,
        due: spec.expiry,
        total_stake: Amount::ZERO,
        first_call: 0,
        waits_for_capacity: false,
        amounts: EscrowAmounts::default(),
        seats: Vec::new(),
    };
    let client_name = ctx.state.name_of(&client).cloned();
    let prices = params.prices();
    let request = JobRequest { version: 1, nonce, tx, client_name, spec: spec.clone(), prices };
    // The last step that can refuse the job, and the first that changes the state: it may displace
    // another job.
    head.place = queue::enter(ctx, &head)?;
    ctx.state.requests.put(job, request);
    ctx.state.put_job(job, head);
    registry::record_use(ctx, &model_root);
    // The escrow is a field of the job's row, so that must exist first.
    escrow::lock(ctx, job, client, spec.max_price)?;
    ctx.emit(Event::Queued { job, client, tx });
    Ok(())
}

/// Checks engine, fuel limit, lengths and price.
fn check_spec(ctx: &ExecutionContext, spec: &JobSpec) -> Result<(), TxError> {
    let params = ctx.state.params();
    let engine_known = match spec.engine {
        // This engine is for tests, so only development chains accept it.
        ENGINE_PROBE => ctx.state.is_local(),
        engine => engine == ENGINE_ONNX,
    };
    if !engine_known {
        return Err(TxError::UnknownEngine { engine: spec.engine });
    }
    let fuel = spec.fuel_limit.0;
    let max = params.job_fuel_max.0;
    if fuel == 0 || fuel > max || !fuel.is_multiple_of(FUEL_STEP) {
        return Err(TxError::FuelLimit { fuel, max });
    }
    check_sizes(params, spec)?;
    if !spec.params.out_bytes.is_multiple_of(PADDING_STEP_BYTES) {
        return Err(TxError::BadParams { what: "out_bytes must be a multiple of 256" });
    }
    let needed = ctx.state.price_min(spec);
    // The price must cover the largest first call of the current set. The set may change, so the job's start
    // checks it again.
    if spec.max_price < needed {
        return Err(TxError::PriceTooLow { price: spec.max_price, needed });
    }
    Ok(())
}

/// Checks that each size in the spec is between 1 and the chain's limit.
fn check_sizes(params: &Params, spec: &JobSpec) -> Result<(), TxError> {
    let requested = &spec.params;
    let limits = [
        (
            spec.model.file_bytes,
            params.model_bytes_max,
            "a model file must have 1 to model_bytes_max bytes",
        ),
        (
            spec.input.file_bytes,
            params.input_bytes_max,
            "an input must have 1 to input_bytes_max bytes",
        ),
        (requested.out_bytes, params.output_bytes_max, "out_bytes must be 1 to output_bytes_max"),
        (requested.mem_bytes, params.job_mem_bytes_max, "mem_bytes must be 1 to job_mem_bytes_max"),
    ];
    let violated = limits.iter().find(|(value, max, _)| *value == 0 || value > max);
    violated.map_or(Ok(()), |(_, _, what)| Err(TxError::BadParams { what }))
}

fn check_expiry(ctx: &ExecutionContext, spec: &JobSpec) -> Result<(), TxError> {
    let first = ctx.block.height;
    let last = first.plus(ctx.state.params().scaled_blocks(JOB_EXPIRY_BLOCKS_MAX));
    if spec.expiry < first || spec.expiry > last {
        return Err(TxError::BadExpiry { expiry: spec.expiry, first, last });
    }
    Ok(())
}

/// Cancels a job that has not started and is not the next, and refunds its price except for the priority fee.
pub(crate) fn cancel(
    ctx: &mut ExecutionContext,
    client: Address,
    body: &CancelJob,
) -> Result<(), TxError> {
    let job = body.job;
    let head = ctx.state.jobs.get(&job).ok_or(TxError::UnknownJob { job })?;
    if head.client != client {
        return Err(TxError::NotClient);
    }
    if head.phase != JobPhase::Queued || head.place.is_next {
        return Err(TxError::NotQueued);
    }
    ctx.emit(Event::Cancelled { job, client });
    // Otherwise a client could displace others for free, and then cancel.
    settlement::charge_priority_fee(ctx, job)?;
    Ok(settlement::end(ctx, job, JobPhase::Cancelled)?)
}

/// Cancels the queued jobs that carry a member's name, and refunds all of their prices.
pub(crate) fn refund_queued_jobs(
    ctx: &mut ExecutionContext,
    member: &MemberName,
) -> Result<(), InvariantBroken> {
    let before = ctx.state.clone();
    for (_, job) in Lane::ALL.iter().flat_map(|lane| before.queue(*lane)) {
        if before.requests.get(&job).is_some_and(|row| row.client_name.as_ref() == Some(member)) {
            ctx.emit(Event::Cancelled { job, client: ctx.job(job)?.client });
            settlement::end(ctx, job, JobPhase::Cancelled)?;
        }
    }
    Ok(())
}
