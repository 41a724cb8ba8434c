//! Decides which validators have privileges in the peer-to-peer network. Being registered is not
//! enough, because a validator's record stays in the state after its stake is withdrawn, so an
//! attacker could cheaply create many.
//!
//! On an open chain, a validator that is jailed, or not activated yet, connects and catches up like any full
//! node. Where only members validate, each registration has needed a vote, so it is enough: a newcomer must
//! fetch the models and report them before it can be activated.

use palisade_ledger::State;
use palisade_net::ValidatorIdentity;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::SET_DELAY_BLOCKS;
use palisade_protocol::units::Amount;

/// Whether a validator is in the set of the last block or in one that is already scheduled, which
/// takes the minimum bond and a running node. One that has left stays admitted until it has
/// finished its seats, because they need their files and must report. A member's validator is admitted
/// from its registration on.
pub(crate) fn is_admitted(state: &State, id: &ValidatorId) -> bool {
    let heights = (0..=SET_DELAY_BLOCKS).map(|delay| state.height().plus(delay));
    let mut sets = heights.filter_map(|height| state.validator_set(height));
    sets.any(|set| set.get(id).is_some())
        || state.may_hold_models(id)
        || state.pending_seats(id).next().is_some()
}

/// Whether a validator has the stake to enter the set, and only needs to send `Activate`. Its node
/// may be a few blocks ahead of this one.
pub(crate) fn may_activate(state: &State, id: &ValidatorId) -> bool {
    let height = state.height().plus(SET_DELAY_BLOCKS);
    state.validators.get(id).is_some_and(|row| {
        let voting = if row.jail.is_some() { Amount::ZERO } else { row.active_stake };
        row.exit.is_none()
            && row.active_from <= height
            && row.jail.is_none_or(|jail| jail.until <= height)
            && state.params().eligible_stake(row.bond) > voting
    })
}

/// The admitted validators, as the network recognises their peers.
pub(crate) fn identities(state: &State) -> Vec<ValidatorIdentity> {
    let admitted = state.validators.iter().filter(|(id, _)| is_admitted(state, id));
    admitted
        .map(|(id, row)| ValidatorIdentity {
            validator: *id,
            session_key: row.session_pk,
            consensus_key: row.consensus_pk,
            peer: row.peer_id.parse().ok(),
        })
        .collect()
}
