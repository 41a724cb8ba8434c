//! The route that estimates the price and the duration of a job before it is submitted.
//!
//! A job runs on a committee of `k` validators, each of which holds one seat. The reward of a seat
//! depends on the fuel that the run uses; fuel measures computation, like gas in Ethereum.

use std::sync::Arc;

use api::jobs::{JobPrice, JobPriceSchema, PriceRequest};
use api::{ErrorCode, Problem};
use protocol::units::Fuel;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `POST /v1/jobs/estimate`: the price of a job with a given fuel limit. Nothing is run.
pub(crate) fn estimate(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<JobPrice, Problem> {
    let body: PriceRequest = request.json()?;
    let params = &shared.chain.genesis.params;
    let fuel = body.fuel_limit;
    let k = body.k.unwrap_or(params.k);
    let k_max = params.committee_size_max();
    if k < params.k || u64::from(k) > k_max {
        let text = format!("k {k}, {} to {k_max} allowed", params.k);
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    if fuel > params.job_fuel_max || fuel == Fuel::ZERO {
        let text = format!("fuel_limit {fuel}, 1 to {} allowed", params.job_fuel_max);
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    let bytes_max = params.model_bytes_max.saturating_add(params.input_bytes_max);
    if body.file_bytes > bytes_max {
        let text = format!("file_bytes {}, 0 to {bytes_max} allowed", body.file_bytes);
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    let snapshot = shared.snapshot();
    let active = snapshot.state.active_validators().len();
    let needed = params.candidates_min(k);
    if u64::try_from(active).unwrap_or(u64::MAX) < needed {
        let text = format!("{k} seats need {needed} active validators, there are {active}");
        return Err(Problem::new(ErrorCode::JobTooFewValidators, text));
    }
    let commit_blocks = params.commit_window_blocks(params.work(fuel, body.file_bytes));
    let job_blocks =
        commit_blocks.saturating_add(params.draw_delay_blocks).saturating_add(params.reveal_blocks);
    Ok(JobPrice {
        schema: JobPriceSchema,
        fuel_limit: fuel,
        k,
        seat_reward: params.seat_reward(fuel),
        max_price: params.price_min(k, fuel),
        commit_blocks,
        queue_blocks: snapshot.state.queue_blocks(job_blocks),
    })
}
