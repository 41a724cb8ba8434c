//! Routes under `/v1/validators`: the validators with their stake, state and keys.

use std::sync::Arc;

use api::validators::{
    Unbonding, Validator, ValidatorDetails, ValidatorDetailsSchema, ValidatorList,
    ValidatorListSchema, ValidatorStateDetail,
};
use api::{ErrorCode, Problem};
use ledger::staking;
use protocol::digest::ValidatorId;

use super::api_state::ApiState;
use super::request::ApiRequest;

/// The state of a validator in the ledger.
pub(crate) fn state_detail(
    validator: &staking::Validator,
    state: &ledger::State,
) -> ValidatorStateDetail {
    let name = validator.state_name(state.params().self_bond_min);
    ValidatorStateDetail::from_name(name)
        .expect("the API has a variant for each state of the ledger")
}

/// `GET /v1/validators`: all validators with state, stake and public keys.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<ValidatorList, Problem> {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let validators = state.validators.iter().map(|(id, row)| describe(id, row, state)).collect();
    Ok(ValidatorList { schema: ValidatorListSchema, validators })
}

/// Parses the validator id in the path, given as `palval1…` or in hexadecimal.
pub(crate) fn validator_id(request: &ApiRequest) -> Result<ValidatorId, Problem> {
    let text = request.path_param(0);
    let id = ValidatorId::from_text(text).ok().or_else(|| text.parse().ok());
    id.ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, text))
}

/// `GET /v1/validators/{id}`: one validator, with its stake that is unbonding.
pub(crate) fn show(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<ValidatorDetails, Problem> {
    let id = validator_id(request)?;
    let snapshot = shared.snapshot();
    let validator = snapshot.state.validators.get(&id);
    let validator = validator
        .ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, request.path_param(0)))?;
    let unbonding = snapshot
        .state
        .unbonding_of(&id)
        .map(|(_, entry)| Unbonding { amount: entry.amount, matures: entry.matures })
        .collect();
    let validator = describe(&id, validator, &snapshot.state);
    Ok(ValidatorDetails { schema: ValidatorDetailsSchema, validator, unbonding })
}

fn describe(id: &ValidatorId, validator: &staking::Validator, state: &ledger::State) -> Validator {
    // `validator` already holds the keys of the next height, so only rotations that take effect at
    // least two heights from now are pending.
    let mut rotations = state.keys_since(*id, state.height().plus(2));
    let detail = state_detail(validator, state);
    Validator {
        id: *id,
        moniker: validator.moniker.clone(),
        operator: validator.operator,
        state: detail.into(),
        detail,
        stake: validator.bonded,
        active_stake: validator.active_stake,
        jailed_until: validator.jail.map(|jail| jail.until),
        jail_cause: validator.jail.map(|jail| jail.cause.into()),
        // `misses` has one bit for each recent seat in a job, set if the seat missed its deadline.
        misses: validator.misses.count_ones(),
        active_from: validator.active_from,
        seat_locked: validator.seat_locked,
        peer_id: validator.peer_id.clone(),
        consensus_pk: validator.consensus_pk,
        session_pk: validator.session_pk,
        vrf_pk: validator.vrf_pk,
        next_keys_from: rotations.next().map(|(from, _)| from),
    }
}
