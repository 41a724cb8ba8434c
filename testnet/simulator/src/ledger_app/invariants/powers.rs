//! The voting powers between a block's transactions and its end, when proposals are decided. No state shows
//! them, because removals and slashes follow in the same block, so they are computed from the events.

use std::collections::BTreeMap;

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::params::{Access, Params};

use super::BlockView;

/// In upal, without validators that have none.
pub(super) type Powers = BTreeMap<ValidatorId, u64>;

pub(super) fn after_transactions(view: &BlockView<'_>) -> Powers {
    let powers = view.before.validators.iter().map(|(id, _)| (*id, of(view, id)));
    powers.filter(|(_, power)| *power > 0).collect()
}

/// The power of one validator.
pub(super) fn of(view: &BlockView<'_>, id: &ValidatorId) -> u64 {
    let Some(row) = view.before.validators.get(id).filter(|_| !view.has_exited(id)) else {
        return 0;
    };
    let params = view.before.params();
    let mut bond = row.bond.0;
    let mut active = row.active_stake.0;
    let mut is_jailed = row.jail.is_some();
    for event in &view.applied.events {
        match event {
            Event::Removed { .. } => break,
            Event::Bonded { validator, amount, .. } if validator == id => bond += amount.0,
            Event::Unbonding { validator, amount, .. } if validator == id => {
                bond = bond.saturating_sub(amount.0);
                active = active.min(eligible(params, bond));
            }
            Event::Activated { validator, .. } if validator == id => {
                active = eligible(params, bond);
                is_jailed = false;
            }
            Event::Jailed { validator, .. } if validator == id => is_jailed = true,
            _ => {}
        }
    }
    if is_jailed { 0 } else { active }
}

/// The most power that this bond can give. Members have equal power whatever slashes have left them.
pub(super) const fn eligible(params: &Params, bond: u64) -> u64 {
    match params.access {
        Access::Open if 2 * bond < params.self_bond_min.0 => 0,
        Access::Open => bond,
        Access::Members => params.self_bond_min.0,
    }
}
