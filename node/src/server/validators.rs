//! Routes under `/v1/validators`: the validators with their stake, state and keys.

use std::sync::Arc;

use api::{ErrorCode, Problem};
use ledger::staking::Validator;
use protocol::digest::ValidatorId;
use serde_json::{Value, json};

use super::api_state::ApiState;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};

/// The state of a validator in the API, which has fewer states than the ledger. A `candidate` has
/// too little active stake to vote. A validator that is `gone` in the ledger stays `unbonding`
/// even after its stake is paid out. The field `detail` of a response has the ledger's state.
pub(crate) fn api_state_name(validator: &Validator, state: &ledger::State) -> &'static str {
    match validator.state_name(state.params().self_bond_min) {
        "activating" | "below_min_bond" => "candidate",
        "gone" => "unbonding",
        other => other,
    }
}

/// `GET /v1/validators`: all validators with state, stake and public keys.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let snapshot = shared.snapshot();
    let rows: Vec<Value> = snapshot
        .state
        .validators
        .iter()
        .map(|(id, validator)| validator_json(id, validator, &snapshot.state))
        .collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.validators/1", "validators": rows})))
}

/// Parses the validator id in the path, given as `palval1…` or in hexadecimal.
pub(crate) fn validator_id(request: &ApiRequest) -> Result<ValidatorId, Problem> {
    let text = request.path_param(0);
    let id = ValidatorId::from_text(text).ok().or_else(|| text.parse().ok());
    id.ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, text))
}

/// `GET /v1/validators/{id}`: one validator, with its stake that is unbonding.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let id = validator_id(request)?;
    let snapshot = shared.snapshot();
    let validator = snapshot.state.validators.get(&id);
    let validator = validator
        .ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, request.path_param(0)))?;
    let mut value = validator_json(&id, validator, &snapshot.state);
    let unbonding: Vec<Value> = snapshot
        .state
        .unbonding_of(&id)
        .map(|(_, entry)| json!({"amount": entry.amount.to_string(), "matures": entry.matures.0}))
        .collect();
    value["unbonding"] = json!(unbonding);
    value["schema"] = json!("palisade.validator/1");
    Ok(ApiResponse::Json(value))
}

fn validator_json(id: &ValidatorId, validator: &Validator, state: &ledger::State) -> Value {
    // `validator` already holds the keys of the next height, so only rotations that take effect at
    // least two heights from now are pending.
    let mut rotations = state.keys_since(*id, state.height().plus(2));
    json!({
        "id": id.to_text(),
        "moniker": validator.moniker,
        "operator": validator.operator.to_string(),
        "state": api_state_name(validator, state),
        "detail": validator.state_name(state.params().self_bond_min),
        "stake": validator.bonded.to_string(),
        "active_stake": validator.active_stake.to_string(),
        "jailed_until": validator.jail.map(|jail| jail.until.0),
        "jail_cause": validator.jail.map(|jail| jail.cause.name()),
        // `misses` has one bit for each recent seat in a job, set if the seat missed its deadline.
        "misses": validator.misses.count_ones(),
        "active_from": validator.active_from.0,
        "seat_locked": validator.seat_locked.to_string(),
        "peer_id": validator.peer_id,
        "consensus_pk": validator.consensus_pk.to_string(),
        "session_pk": validator.session_pk.to_string(),
        "vrf_pk": validator.vrf_pk.to_string(),
        "next_keys_from": rotations.next().map(|(from, _)| from.0),
    })
}
