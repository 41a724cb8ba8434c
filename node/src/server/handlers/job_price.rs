//! The route that estimates the price and the duration of a job before it is submitted.

use std::sync::Arc;

use palisade_api::jobs::{JobPrice, JobPriceSchema, PriceRequest};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::{ENGINE_ONNX, load_work};
use palisade_protocol::job::{JobParams, JobSpec};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height};

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `POST /v1/jobs/estimate`: the price of a job with given limits. Nothing is run.
pub(crate) fn estimate(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<JobPrice, Problem> {
    let state = &shared.snapshot().state;
    let params = state.params();
    let body = request.json()?;
    let spec = spec_of(&body, params)?;
    let work = params.work_of(&spec);
    let lane = params.lane_of(&spec);
    let full_load = load_work(body.model_bytes);
    let load =
        body.model_root.map_or(full_load, |root| state.load_of(lane, &root, body.model_bytes));
    Ok(JobPrice {
        schema: JobPriceSchema,
        fuel_limit: spec.fuel_limit,
        seat_price: params.seat_price_max(&spec),
        max_price: state.price_min(&spec),
        deadline_blocks: params
            .deadline_blocks(work.saturating_add(full_load), 0)
            .saturating_add(state.extra_slack_blocks()),
        queue_blocks: state.queue_blocks(lane),
        lane,
        queued_jobs: state.queue_len(lane),
        priority_fee: state.suggested_priority_fee(lane, work.saturating_add(load)),
    })
}

/// A job with the requested limits. Its other fields do not affect its price.
fn spec_of(body: &PriceRequest, params: &Params) -> Result<JobSpec, Problem> {
    let out_bytes = body.output_bytes.unwrap_or(params.output_bytes_max);
    for (name, value, min, max) in [
        ("fuel_limit", body.fuel_limit.0, 1, params.job_fuel_max.0),
        ("model_bytes", body.model_bytes, 0, params.model_bytes_max),
        ("input_bytes", body.input_bytes, 0, params.input_bytes_max),
        ("output_bytes", out_bytes, 0, params.output_bytes_max),
    ] {
        if !(min..=max).contains(&value) {
            let text = format!("{name} {value}, {min} to {max} allowed");
            return Err(Problem::new(ErrorCode::ApiBadRequest, text));
        }
    }
    Ok(JobSpec {
        model: ManifestRef::new(body.model_bytes, Digest::ZERO),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(body.input_bytes, Digest::ZERO),
        input_proof: Digest::ZERO,
        params: JobParams { out_bytes, ..JobParams::of(params) },
        // A limit is a multiple of `FUEL_STEP`. Rounding down would price less fuel than the client
        // needs.
        fuel_limit: body.fuel_limit.rounded_up(),
        max_price: Amount::ZERO,
        priority_fee: Amount::ZERO,
        expiry: Height::ZERO,
        listing: None,
    })
}

#[cfg(test)]
mod tests {
    use palisade_protocol::units::Fuel;

    use super::*;

    #[test]
    fn limits_above_those_of_the_chain_are_refused() {
        let params = Params::local();
        let largest = PriceRequest {
            fuel_limit: params.job_fuel_max,
            model_bytes: params.model_bytes_max,
            input_bytes: params.input_bytes_max,
            output_bytes: None,
            model_root: None,
        };
        let spec = spec_of(&largest, &params).unwrap();
        assert_eq!(params.price_min(&spec, 2), params.largest_price(2));
        for (name, request) in [
            ("fuel_limit", PriceRequest { fuel_limit: Fuel::ZERO, ..largest }),
            ("model_bytes", PriceRequest { model_bytes: largest.model_bytes + 1, ..largest }),
            ("input_bytes", PriceRequest { input_bytes: largest.input_bytes + 1, ..largest }),
            ("output_bytes", PriceRequest { output_bytes: Some(u64::MAX), ..largest }),
        ] {
            assert!(spec_of(&request, &params).unwrap_err().detail.starts_with(name));
        }
    }
}
