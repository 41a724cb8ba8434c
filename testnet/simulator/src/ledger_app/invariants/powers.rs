//! The voting powers between a block's transactions and its end, when proposals are decided. No state shows
//! them, because removals and slashes follow in the same block, so they are computed from the events.

use std::collections::BTreeMap;

use palisade_ledger::staking::Validator;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::{Event, JailReason};
use palisade_protocol::params::{Access, Params};

use super::BlockView;

/// In upal, without validators that have none.
pub(super) type Powers = BTreeMap<ValidatorId, u64>;

pub(super) fn after_transactions(view: &BlockView<'_>) -> Powers {
    let powers = view.before.validators.iter().map(|(id, row)| (*id, power(view, *id, row)));
    powers.filter(|(_, power)| *power > 0).collect()
}

fn power(view: &BlockView<'_>, id: ValidatorId, row: &Validator) -> u64 {
    let params = view.before.params();
    let (mut operator, mut bonded, mut own) = (row.operator, row.bonded().0, row.self_bond().0);
    let (mut active, mut is_jailed) = (row.active_stake.0, row.jail.is_some());
    for event in &view.applied.events {
        match *event {
            Event::Removed { .. } => break,
            Event::OperatorReplaced { validator, to, .. } if validator == id => operator = to,
            Event::Bonded { validator, delegator, amount, .. } if validator == id => {
                bonded += amount.0;
                own += if delegator == operator { amount.0 } else { 0 };
            }
            Event::Unbonding { validator, delegator, amount, .. } if validator == id => {
                bonded = bonded.saturating_sub(amount.0);
                own = own.saturating_sub(if delegator == operator { amount.0 } else { 0 });
                active = active.min(eligible(params, bonded, own));
            }
            Event::Activated { validator, .. } if validator == id => {
                active = eligible(params, bonded, own);
            }
            Event::Unjailed { validator } if validator == id => {
                // The event does not tell whether the heartbeat was too old to activate the stake.
                let after = view.after().validators.get(&id);
                let was_old = after.is_some_and(|it| it.exit.is_none() && it.active_stake.0 == 0);
                active = if was_old { 0 } else { eligible(params, bonded, own) };
                is_jailed = false;
            }
            Event::Jailed { validator, reason: JailReason::Downtime, .. } if validator == id => {
                is_jailed = true;
            }
            _ => {}
        }
    }
    if is_jailed { 0 } else { active }
}

fn eligible(params: &Params, bonded: u64, own: u64) -> u64 {
    match params.access {
        _ if own < params.self_bond_min.0 => 0,
        Access::Open => bonded.min(own.saturating_mul(params.delegation_ratio_max)),
        Access::Members => params.self_bond_min.0,
    }
}
