//! Routes for the status of this node, the chain and its parameters, and error codes.

use std::sync::Arc;

use api::{ErrorCode, Problem};
use protocol::units::Amount;
use serde_json::{Map, Value, json};

use super::api_state::ApiState;
use super::checks;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use super::validators::api_state_name;

/// `GET /v1/status`: the sync state, last block, validator and health checks of this node.
pub(crate) fn status(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let snapshot = shared.snapshot();
    let report = checks::run_checks(shared, &snapshot);
    let validator = shared.validator(&snapshot).map(|id| {
        let row = snapshot.state.validators.get(&id);
        json!({
            "id": id.to_text(),
            "state": row.map(|row| api_state_name(row, &snapshot.state)),
            "stake": row.map(|row| row.bonded.to_string()),
        })
    });
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.status/1",
        "height": snapshot.height.0,
        "block_id": snapshot.block.to_string(),
        "state_root": snapshot.state.root().to_string(),
        "chain_id": shared.chain.id.to_string(),
        "chain_name": shared.chain.genesis.chain_name,
        "moniker": shared.config.node.moniker,
        "validator": validator.as_ref().map(|validator| validator["id"].clone()),
        "standing": validator,
        "peer_id": shared.peer_id,
        "signing": report.signing,
        "sync": report.sync.to_json(),
        "can_earn": report.can_earn(),
        // Whether the node can vote in consensus, and serve on the committees of jobs.
        "votes": report.can_vote(),
        "seats": report.can_take_seats(),
        "reason": report.first_failure(),
        "checks": report.checks_json(),
        "sandbox": {"tier": shared.host.tier, "open": shared.host.sandbox_error.is_none()},
        "byzantine": shared.node.byzantine_profile(),
        // Whether the node is draining, see `POST /v1/admin/quiesce`.
        "quiet": shared.draining.load(std::sync::atomic::Ordering::SeqCst),
        "plain_off_loopback": shared.plaintext_exposed,
        "version": env!("CARGO_PKG_VERSION"),
    })))
}

/// `GET /v1/chain`: the newest height, the state root, and the distribution of the money supply.
/// Each unit of money is in exactly one compartment, so `total` must equal `genesis_supply`.
pub(crate) fn chain(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let pools = state.pools();
    let sum = |amounts: &mut dyn Iterator<Item = Amount>| {
        amounts.fold(Amount::ZERO, Amount::saturating_add)
    };
    let compartments_by_name = [
        ("balance", sum(&mut state.accounts.iter().map(|(_, row)| row.balance))),
        ("bonded", sum(&mut state.validators.iter().map(|(_, row)| row.bonded))),
        ("unbonding", sum(&mut state.unbonding.iter().map(|(_, row)| row.amount))),
        ("escrow", sum(&mut state.jobs.iter().map(|(_, row)| row.amounts.held))),
        ("fee_pool", pools.fee_pool),
        ("burned", pools.burned),
    ];
    let total = sum(&mut compartments_by_name.iter().map(|(_, amount)| *amount));
    let compartments: Map<String, Value> = compartments_by_name
        .iter()
        .map(|(name, amount)| ((*name).to_owned(), json!(amount.to_string())))
        .collect();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.chain/1",
        "chain_id": shared.chain.id.to_string(),
        "chain_name": shared.chain.genesis.chain_name,
        "height": snapshot.height.0,
        "block_id": snapshot.block.to_string(),
        "state_root": state.root().to_string(),
        "genesis_supply": pools.supply.to_string(),
        "compartments": compartments,
        "total": total.to_string(),
    })))
}

/// `GET /v1/chain/params`: the consensus parameters from genesis, by name.
pub(crate) fn params(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let params: Map<String, Value> = shared
        .chain
        .genesis
        .params
        .entries()
        .into_iter()
        .map(|(name, value)| (name.to_owned(), json!(value)))
        .collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.params/1", "params": params})))
}

/// `GET /v1/genesis`: the genesis file, byte for byte.
pub(crate) fn genesis(shared: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    Ok(ApiResponse::Bytes(shared.chain.bytes.clone()))
}

/// `GET /v1/problems/{code}`: title, hint, HTTP status and exit code of an error code.
pub(crate) fn problem(_: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let code = request.path_param(0);
    let code = ErrorCode::find(code).ok_or_else(|| Problem::new(ErrorCode::CodeUnknown, code))?;
    let entry = code.info();
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.explain/1", "code": code, "title": entry.title,
        "hint": entry.hint, "status": entry.status, "exit_code": entry.exit.code(),
    })))
}
