//! The route that estimates the price and the duration of a job before it is submitted.
//!
//! A job runs on a committee of `k` validators, each of which holds one seat. The reward of a seat
//! depends on the fuel that the run uses; fuel measures computation, like gas in Ethereum.

use std::sync::Arc;

use api::{ErrorCode, Problem};
use protocol::units::Fuel;
use serde::Deserialize;
use serde_json::json;

use super::api_state::ApiState;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PriceRequest {
    fuel_limit: u64,
    /// Number of seats in the committee; the chain's `k` is the default and the minimum.
    k: Option<u16>,
    /// Total size of the model and the input. Larger files give the committee more time to commit,
    /// because its members have to download them.
    #[serde(default)]
    file_bytes: u64,
}

/// `POST /v1/jobs/estimate`: the price of a job with a given fuel limit. Nothing is run.
pub(crate) fn estimate(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let body: PriceRequest = request.json()?;
    let params = &shared.chain.genesis.params;
    let fuel = Fuel(body.fuel_limit);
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
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.job-price/1", "fuel_limit": fuel.0, "k": k,
        "seat_reward": params.seat_reward(fuel).to_string(),
        // The lowest `max_price` that the chain accepts for such a job.
        "max_price": params.price_min(k, fuel).to_string(),
        "commit_blocks": commit_blocks,
        // Estimated number of blocks until the jobs that are open now have been served.
        "queue_blocks": snapshot.state.queue_blocks(job_blocks),
    })))
}
