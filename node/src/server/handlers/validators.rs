//! Routes under `/v1/validators`: the validators with their stake, state and keys, and their
//! upcoming proposals and seats.

use std::sync::Arc;

use api::validators::{
    Duties, DutiesSchema, OpenSeat, SeatMessage, Unbonding, Validator, ValidatorDetails,
    ValidatorDetailsSchema, ValidatorList, ValidatorListSchema, ValidatorStateDetail,
};
use api::{ErrorCode, Problem};
use ledger::execution::{Seat, SeatState};
use ledger::jobs::Phase;
use ledger::{State, staking};
use protocol::digest::ValidatorId;
use protocol::job::SeatRef;
use protocol::limits::SET_DELAY_BLOCKS;
use protocol::units::{Amount, Height, Round};

use super::jobs::job_state;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// The state of a validator in the ledger.
pub(crate) fn state_detail(validator: &staking::Validator, state: &State) -> ValidatorStateDetail {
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

fn describe(id: &ValidatorId, validator: &staking::Validator, state: &State) -> Validator {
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

/// `GET /v1/validators/{id}/duties`: voting power, next heights to propose, and open seats.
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
        state: state_detail(row, state).into(),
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

/// The seats that a validator holds in jobs that have not ended, ordered by job.
fn seats(id: &ValidatorId, state: &State) -> Vec<OpenSeat> {
    let held = state.seats.iter().filter(|(_, seat)| seat.validator == *id);
    held.filter_map(|(seat_ref, seat)| {
        let job = state.jobs.get(&seat_ref.job)?;
        (!job.phase.is_end()).then(|| open_seat(seat_ref, seat, job.phase, job.deadline))
    })
    .collect()
}

fn open_seat(seat_ref: &SeatRef, seat: &Seat, phase: Phase, deadline: Height) -> OpenSeat {
    let due = due_message(phase, seat);
    OpenSeat {
        job: seat_ref.job,
        attempt: seat_ref.attempt,
        seat: seat_ref.seat,
        level: seat.level.into(),
        phase: job_state(phase),
        bond: seat.bond,
        due,
        by_height: due.map(|_| deadline),
    }
}

/// The message that a seat still has to send in this phase. A seat that declined sends nothing
/// more, and a seat without a commit cannot reveal. A phase concerns only the seats of its level:
/// the job's committee, or the whole validator set if the committee has disagreed.
fn due_message(phase: Phase, seat: &Seat) -> Option<SeatMessage> {
    match (phase, &seat.state) {
        (Phase::Commit(level), SeatState::Open) if level == seat.level => Some(SeatMessage::Commit),
        (Phase::Reveal(level), SeatState::Committed(_)) if level == seat.level => {
            Some(SeatMessage::Reveal)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use ledger::execution::Commit;
    use protocol::digest::{Digest, TxId};
    use protocol::events::Level;

    use super::*;

    #[test]
    fn seats_owe_one_message_per_phase() {
        let committed = SeatState::Committed(Commit {
            hash: Digest([1; 32]),
            tx: TxId(Digest([2; 32])),
            at: Height(3),
        });
        let seat = |state: &SeatState| Seat {
            version: 1,
            validator: ValidatorId(Digest([3; 32])),
            level: Level::Committee,
            stake: Amount(5),
            bond: Amount(1),
            state: *state,
        };
        for (phase, state, expected) in [
            (Phase::Commit(Level::Committee), SeatState::Open, Some(SeatMessage::Commit)),
            (Phase::Commit(Level::Committee), committed, None),
            (Phase::Reveal(Level::Committee), committed, Some(SeatMessage::Reveal)),
            (Phase::Reveal(Level::Committee), SeatState::Open, None),
            (Phase::Reveal(Level::Committee), SeatState::Unavailable, None),
            (Phase::Commit(Level::WholeSet), SeatState::Open, None),
            (Phase::Reveal(Level::WholeSet), committed, None),
            (Phase::Settled, committed, None),
        ] {
            assert_eq!(due_message(phase, &seat(&state)), expected, "{phase:?} {state:?}");
        }
    }
}
