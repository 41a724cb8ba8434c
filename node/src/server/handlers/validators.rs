//! Routes under `/v1/validators`: the validators with their stake, state and keys, and their
//! upcoming proposals and seats.

use std::sync::Arc;

use palisade_api::history::StateProof;
use palisade_api::validators::{
    Duties, DutiesSchema, Earnings, HeldSlash, Joining, PendingSeat, Unbonding, Validator,
    ValidatorDetails, ValidatorDetailsSchema, ValidatorList, ValidatorListSchema,
    ValidatorStateDetail,
};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::jobs::Seat;
use palisade_ledger::{State, staking};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::SET_DELAY_BLOCKS;
use palisade_protocol::params::{Access, Lane};
use palisade_protocol::units::{Amount, Fuel, Height, Round};

use super::jobs::seat_state;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// The state of a validator in the ledger.
pub(crate) fn state_detail(
    id: &ValidatorId,
    validator: &staking::Validator,
    state: &State,
) -> ValidatorStateDetail {
    let name = state.state_name(id, validator);
    ValidatorStateDetail::from_name(name)
        .expect("the API has a variant for each state of the ledger")
}

/// `GET /v1/validators`: all validators with state, stake and public keys.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<ValidatorList, Problem> {
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let hosts = state.counted_hosts();
    let validators =
        state.validators.iter().map(|(id, row)| describe(shared, id, row, state, &hosts)).collect();
    Ok(ValidatorList { schema: ValidatorListSchema, validators })
}

/// Parses the validator id in the path, given as `palval1…` or in hexadecimal.
pub(crate) fn validator_id(request: &ApiRequest) -> Result<ValidatorId, Problem> {
    let text = request.path_param(0);
    let id = ValidatorId::from_text(text).ok().or_else(|| text.parse().ok());
    id.ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, text))
}

/// `GET /v1/validators/{id}/proof`: the validator's record under the state root of the newest header.
pub(crate) async fn proof(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<StateProof, Problem> {
    let id = validator_id(&request)?;
    shared.history.prove(|state| state.prove_validator(&id)).await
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
    let unbonding = snapshot.state.unbonding_of(&id).map(|(_, entry)| Unbonding {
        amount: entry.amount,
        matures: entry.matures.height,
        matures_ms: entry.matures.time_ms,
    });
    let unbonding = unbonding.collect();
    let validator =
        describe(shared, &id, validator, &snapshot.state, &snapshot.state.counted_hosts());
    Ok(ValidatorDetails { schema: ValidatorDetailsSchema, validator, unbonding })
}

fn describe(
    shared: &ApiState,
    id: &ValidatorId,
    validator: &staking::Validator,
    state: &State,
    hosts: &staking::CountedHosts,
) -> Validator {
    // `validator` already holds the keys of the next height, so only rotations that take effect at
    // least two heights from now are pending.
    let mut rotations = state.keys_since(*id, state.height().plus(2));
    let detail = state_detail(id, validator, state);
    let held = state.held_slashes_of(id).map(|(_, row)| row);
    let open = || Lane::ALL.iter().map(|lane| state.open_seats(id, *lane));
    let earned = validator.earnings;
    Validator {
        id: *id,
        moniker: validator.moniker.clone(),
        member: validator.member.clone(),
        operator: validator.operator,
        payout: state.payout_of(id).unwrap_or(validator.operator),
        state: detail.into(),
        detail,
        stake: validator.bond,
        active_stake: validator.active_stake,
        eligible_stake: state.params().eligible_stake(validator.bond),
        power: state.scheduled_power(id),
        joining: joining(id, validator, state),
        earnings: Earnings { seats: earned.seats, blocks: earned.blocks },
        passed_over_seconds: passed_over_seconds(id, validator, state),
        jailed_until: validator.jail.map(|jail| jail.until),
        availability: validator.availability.into(),
        held_slashes: held
            .map(|row| HeldSlash {
                offence: row.offence().into(),
                job: row.job(),
                amount: row.amount,
                until: row.until.height,
            })
            .collect(),
        active_from: validator.active_from,
        hosts: validator.hosts,
        counted_hosts: hosts.of(id),
        open_seats: open().map(|(seats, _)| seats).sum(),
        open_work: open().map(|(_, work)| work).fold(Fuel::ZERO, Fuel::saturating_add),
        peer_id: validator.peer_id.clone(),
        consensus_pk: validator.consensus_pk,
        session_pk: validator.session_pk,
        next_keys_from: rotations.next().map(|(from, _)| from),
        rotations: state.keys_at(id, Height::MAX).map_or(0, |keys| keys.serial),
        last_vote: shared.node.seen_votes().height_of(&validator.consensus_pk),
    }
}

/// For how much longer a validator gets no turn to propose; 0 if it takes turns.
pub(crate) fn passed_over_seconds(
    id: &ValidatorId,
    validator: &staking::Validator,
    state: &State,
) -> u64 {
    let now = state.head().time_ms;
    let absence = validator.absence.filter(|_| state.passed_over(now).contains(id));
    absence.map_or(0, |absence| absence.until_ms().saturating_sub(now).0.div_ceil(1_000))
}

/// How far a member's validator is with the models that it must hold to become active.
pub(crate) fn joining(
    id: &ValidatorId,
    validator: &staking::Validator,
    state: &State,
) -> Option<Joining> {
    if state.params().access == Access::Open || validator.is_active() || validator.exit.is_some() {
        return None;
    }
    let mut progress = Joining {
        models_held: 0,
        models_needed: 0,
        bytes_held: 0,
        bytes_needed: 0,
        models_stopped: state.models_stopped_by(id),
    };
    for (_, row) in state.models_before_activation(id) {
        progress.models_needed += 1;
        progress.bytes_needed += row.model.file_bytes;
        if row.is_held_by(id) {
            progress.models_held += 1;
            progress.bytes_held += row.model.file_bytes;
        }
    }
    Some(progress)
}

/// `GET /v1/validators/{id}/duties`: voting power, next heights to propose, and pending seats.
pub(crate) fn duties(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Duties, Problem> {
    let id = validator_id(request)?;
    let snapshot = shared.snapshot();
    let state = &snapshot.state;
    let row = state.validators.get(&id);
    let row =
        row.ok_or_else(|| Problem::new(ErrorCode::ValidatorUnknown, request.path_param(0)))?;
    let set = state.validator_set(state.height().next());
    let power = set.and_then(|set| set.get(&id)).map(|member| member.power);
    Ok(Duties {
        schema: DutiesSchema,
        validator: id,
        height: state.height(),
        state: state_detail(&id, row, state).into(),
        votes: power.is_some(),
        power: Amount(power.unwrap_or(0)),
        total_power: Amount(set.map_or(0, |set| set.total_power())),
        proposes: proposals(&id, state),
        seats: seats(&id, state),
    })
}

/// The upcoming heights at which this validator proposes in round 0. Validator sets are known only
/// for the next [`SET_DELAY_BLOCKS`] heights.
fn proposals(id: &ValidatorId, state: &State) -> Vec<Height> {
    let heights = (1..=SET_DELAY_BLOCKS).map(|ahead| state.height().plus(ahead));
    let is_proposer = |height: &Height| {
        let roster = state.roster(*height);
        roster.is_some_and(|roster| roster.proposer(Round::ZERO).is_some_and(|m| m.id == *id))
    };
    heights.filter(is_proposer).collect()
}

fn seats(id: &ValidatorId, state: &State) -> Vec<PendingSeat> {
    let row = |(job, _, seat): (_, _, &Seat)| PendingSeat {
        job,
        state: seat_state(&seat.state),
        deadline: seat.deadline,
    };
    state.pending_seats(id).map(row).collect()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::tx::Report;

    use super::*;
    use crate::server::test_chain::{
        NEWCOMER, genesis, hold, id, model, register_newcomer, report,
    };

    #[test]
    fn a_newcomer_shows_the_models_that_it_holds_lacks_and_would_stop() {
        let mut genesis = genesis(Access::Members, 2);
        genesis.models = vec![model(10), model(20), model(5_000)];
        let roots: Vec<_> = genesis.models.iter().map(|it| it.model.model_root()).collect();
        let state = register_newcomer(&hold(&State::genesis(&genesis).unwrap(), &[0, 1], &roots));
        let own = Report {
            model_bytes_max: Some(1_000),
            models_held: vec![roots[0]],
            ..Report::default()
        };
        let state = report(&state, &[NEWCOMER], &own);

        let of = |number| joining(&id(number), state.validators.get(&id(number)).unwrap(), &state);
        let expected = Joining {
            models_held: 1,
            models_needed: 2,
            bytes_held: 10,
            bytes_needed: 30,
            models_stopped: vec![roots[2]],
        };
        assert_eq!(of(NEWCOMER), Some(expected));
        assert_eq!(of(0), None);
    }
}
