//! The transactions `SubmitJob` and `CancelJob`. Submission validates the job, locks its maximum
//! price in escrow and queues it; `lifecycle` performs all later steps. The first is to freeze the
//! job's candidate list: to record the validators from which its committee will be drawn.

use protocol::digest::{Address, JobId, TxId};
use protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use protocol::events::Event;
use protocol::job::{JobSpec, sponsor_digest};
use protocol::limits::{
    CLIENT_JOBS_MAX, JOB_EXPIRY_BLOCKS_MAX, OUTPUT_NAME_BYTES_MAX, OUTPUTS_MAX, QUEUE_DELAY_BLOCKS,
};
use protocol::params::Params;
use protocol::tx::{CancelJob, SubmitJob};
use protocol::units::Amount;

use super::{JobHead, JobRequest, Phase, finish};
use crate::account::check_balance;
use crate::context::Context;
use crate::error::TxError;
use crate::escrow::{self, EscrowAmounts};
use crate::money::Reason;

/// Locks the price and queues the job. Its candidate list can be frozen as early as the end of this
/// block.
pub(crate) fn submit(
    ctx: &mut Context,
    client: Address,
    nonce: u64,
    body: &SubmitJob,
    tx: TxId,
) -> Result<(), TxError> {
    let spec = &body.spec;
    check_spec(ctx, spec)?;
    check_expiry_and_cohort(ctx, spec)?;
    let live = ctx.state.account(&client).live_jobs;
    if live >= CLIENT_JOBS_MAX {
        return Err(TxError::TooManyJobs { live });
    }
    let spec_hash = spec.hash();
    let job = protocol::job::job_id(&ctx.state.chain_id(), &client, nonce, &spec_hash);
    let payer = payer(client, body, job)?;
    check_balance(ctx, payer, spec.max_price)?;
    let height = ctx.block.height;
    let head = JobHead {
        version: 1,
        spec_hash,
        client,
        payer,
        phase: Phase::Queued,
        answer: None,
        attempt: 0,
        k: spec.k,
        submitted: height,
        deadline: height,
        amounts: EscrowAmounts::default(),
        seats: Vec::new(),
    };
    let seat_bond = ctx.state.params().seat_bond(spec.fuel_limit);
    let request = JobRequest {
        version: 1,
        nonce,
        tx,
        spec: spec.clone(),
        seat_bond,
        // Each live job of the client moves its new job back in the queue.
        queue_rank: height.plus(QUEUE_DELAY_BLOCKS.saturating_mul(live.into())),
    };
    ctx.state.add_job(job, head, request);
    let mut account = ctx.state.account(&client);
    account.live_jobs = live.saturating_add(1);
    ctx.state.accounts.put(client, account);
    escrow::lock(ctx, job, payer, spec.max_price)?;
    ctx.emit(Event::Queued { job, client, tx });
    Ok(())
}

/// The account that pays: the client's, or that of a sponsor, whose signature must then be valid.
fn payer(client: Address, body: &SubmitJob, job: JobId) -> Result<Address, TxError> {
    match &body.sponsor {
        None => Ok(client),
        Some(sponsor) => {
            let consent = sponsor.key.verify(&sponsor_digest(&job), &sponsor.signature);
            consent.map_err(|_| TxError::BadSponsor)?;
            Ok(sponsor.key.address())
        }
    }
}

/// Checks engine, committee size, fuel limit, price, lengths and outputs.
fn check_spec(ctx: &Context, spec: &JobSpec) -> Result<(), TxError> {
    let params = ctx.state.params();
    let engine_known = match spec.engine {
        ENGINE_PROBE => ctx.state.is_local(),
        engine => engine == ENGINE_ONNX,
    };
    if !engine_known {
        return Err(TxError::UnknownEngine { engine: spec.engine });
    }
    let (k, min, max) = (spec.k, params.k, params.committee_size_max());
    if k < min || u64::from(k) > max {
        return Err(TxError::BadSeats { k, min, max });
    }
    let (fuel, max) = (spec.fuel_limit.0, params.job_fuel_max.0);
    if fuel == 0 || fuel > max {
        return Err(TxError::FuelLimit { fuel, max });
    }
    let needed = params.price_min(spec.k, spec.fuel_limit);
    if spec.max_price < needed {
        return Err(TxError::PriceTooLow { price: spec.max_price, needed });
    }
    check_sizes(params, spec)?;
    check_outputs(&spec.params.outputs)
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

fn check_outputs(names: &[String]) -> Result<(), TxError> {
    let refuse = |what| Err(TxError::BadParams { what });
    if names.len() > OUTPUTS_MAX {
        return refuse("at most 64 outputs can be requested");
    }
    if names.iter().any(|name| name.is_empty() || name.len() > OUTPUT_NAME_BYTES_MAX) {
        return refuse("output names must have 1 to 255 bytes");
    }
    if names
        .iter()
        .enumerate()
        .any(|(index, name)| names.iter().skip(index).skip(1).any(|later| later == name))
    {
        return refuse("an output is requested twice");
    }
    Ok(())
}

/// Checks that the expiry leaves time for a draw and is not too far ahead, and that the model is
/// not suspended ([`super::cohort`]).
fn check_expiry_and_cohort(ctx: &Context, spec: &JobSpec) -> Result<(), TxError> {
    let height = ctx.block.height;
    let first = height.plus(ctx.state.params().job_expiry_blocks_min());
    let last = height.plus(JOB_EXPIRY_BLOCKS_MAX);
    if spec.expiry < first || spec.expiry > last {
        return Err(TxError::BadExpiry { expiry: spec.expiry, first, last });
    }
    match ctx.state.cohorts.get(&(spec.model_root(), spec.engine)) {
        Some(cohort) if cohort.frozen_until > height => {
            Err(TxError::CohortFrozen { until: cohort.frozen_until })
        }
        _ => Ok(()),
    }
}

/// Cancels a job that has no committee yet. This is free until its candidate list is frozen, and then
/// costs `seat_base` for each seat.
pub(crate) fn cancel(ctx: &mut Context, client: Address, body: &CancelJob) -> Result<(), TxError> {
    let job = body.job;
    let head = ctx.state.jobs.get(&job).ok_or(TxError::UnknownJob { job })?;
    if head.client != client {
        return Err(TxError::NotClient);
    }
    if !matches!(head.phase, Phase::Queued | Phase::Frozen) {
        return Err(TxError::NotQueued);
    }
    // The charge applies because a frozen list reserves seats that other jobs may be waiting for.
    if head.phase == Phase::Frozen {
        let (base, seats) = (ctx.state.params().seat_base, u64::from(head.k));
        let cost = base.0.saturating_mul(seats);
        escrow::burn(ctx, job, Amount(cost), Reason::CancelledDraw)?;
        // Leaving `Frozen` releases the reserved seats. That needs the list, which `end_job`
        // deletes.
        ctx.move_job(job, Phase::Queued, ctx.block.height)?;
    }
    ctx.emit(Event::Cancelled { job });
    finish::end_job(ctx, job, Phase::Cancelled, None)?;
    Ok(())
}
