//! Clients that act as the guardian, and operators that propose and vote. All choose at
//! random, and often what the ledger must refuse: extreme numbers, and transactions of another role.

use palisade_ledger::State;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::governance::{Action, Guardian, Upgrade};
use palisade_protocol::tx::{Bond, Pause, Propose, TxBody, Unbond, Vote};
use palisade_protocol::units::Amount;

use super::{BURST_FIRST, RICH_CLIENT, send_without_retry, submit};
use crate::app::AppContext;
use crate::ledger_app::cluster_state::ClusterState;
use crate::plan::SimulationPlan;
use crate::rng::Rng;

/// Some of `Params::GOVERNED`, and last one that no proposal can change. It is not all of them: a lower
/// `job_fuel_max`, for example, would refuse the scripted jobs, whose fuel is fixed.
const PARAMETERS: [&str; 10] = [
    "seat_base",
    "fuel_price_per_million",
    "short_capacity",
    "reward_divisor",
    "byte_price_per_mib",
    "registry_bytes_max",
    "deposit_per_gib",
    "validators_max",
    "model_bytes_max",
    "unbonding_blocks",
];

/// The height until which all this goes on: in one run of three 40, and otherwise 0.
pub(super) fn last_height(plan: &SimulationPlan) -> u64 {
    let mut rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"govn").into());
    if plan.collusion.is_none() && rng.chance_permille(333) { 40 } else { 0 }
}

pub(super) fn act(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    for client in BURST_FIRST..RICH_CLIENT {
        let body = match cx.rng.below(10) {
            0 => of_operator(shared, cx.rng, ValidatorId::ZERO),
            1 | 2 => Some(TxBody::Pause(Pause)),
            // A client has no validator whose stake it could change.
            3 => Some(TxBody::Bond(Bond { amount: Amount(or_extreme(cx.rng, 1_000_000)) })),
            4 => Some(TxBody::Unbond(Unbond { amount: Amount(or_extreme(cx.rng, 1_000_000)) })),
            _ => None,
        };
        if let Some(body) = body {
            send_without_retry(shared, cx, client, body);
        }
    }
    for member in 0..shared.facts.validators.len() {
        let body = of_operator(shared, cx.rng, shared.facts.validators[member]);
        let state = &shared.newest;
        let wallet = &mut shared.clients.operators[member];
        if let Some(body) = body.filter(|_| wallet.waiting(state).is_empty()) {
            let nonce = wallet.next_nonce(state);
            submit(cx, &wallet.sign_at(state, nonce, Amount::ZERO, body));
        }
    }
}

/// `usual`, or sometimes an extreme.
fn or_extreme(rng: &mut Rng, usual: u64) -> u64 {
    *[0, 1, u64::MAX].get(rng.index(20)).unwrap_or(&usual)
}

fn of_operator(shared: &ClusterState, rng: &mut Rng, own: ValidatorId) -> Option<TxBody> {
    let state = &shared.newest;
    // Everybody has second thoughts about every fourth proposal, once it has passed.
    let regretted = state.open_proposals().find(|(number, row)| {
        let votes_no =
            row.voters.iter().any(|voter| voter.validator == own && voter.yes == Some(false));
        number % 4 == 2
            && row.state == palisade_protocol::governance::ProposalState::Scheduled
            && !votes_no
    });
    if let Some((proposal, _)) = regretted {
        return Some(TxBody::Vote(Vote { proposal, yes: false }));
    }
    // `members` votes on the others, because an expulsion must not give faulty validators a third.
    let changes_rules =
        |number: &u64| state.proposals.get(number).is_some_and(|row| row.action.member().is_none());
    if let Some(proposal) = state.proposals_awaiting(own).find(changes_rules) {
        return Some(TxBody::Vote(Vote { proposal, yes: rng.chance_permille(900) }));
    }
    Some(match rng.below(12) {
        0..4 => TxBody::Propose(Propose { action: action(shared, rng), text_hash: Digest::ZERO }),
        4 => TxBody::Vote(Vote { proposal: rng.below(6), yes: rng.chance_permille(500) }),
        _ => return None,
    })
}

fn action(shared: &ClusterState, rng: &mut Rng) -> Action {
    let state = &shared.newest;
    let held: Vec<_> = state.held_slashes.iter().map(|((id, ..), _)| *id).collect();
    if !held.is_empty() && rng.chance_permille(700) {
        return Action::CancelSlashes { validators: held };
    }
    match rng.below(8) {
        0..3 => {
            Action::SetParams { changes: (0..=rng.below(2)).map(|_| change(state, rng)).collect() }
        }
        // All nodes of a run are one release, so the height lies behind its end.
        3 => Action::ScheduleUpgrade(Upgrade {
            height: state.height().plus(or_extreme(rng, 100_000)),
            protocol: state.protocol() + 1,
            binary_hashes: vec![Digest::ZERO],
            conformance: Digest::ZERO,
        }),
        4 => Action::CancelUpgrade,
        5 => Action::SetPause { blocks: or_extreme(rng, 3) },
        _ => {
            let wallets = shared.clients.wallets[BURST_FIRST..].iter().take(1 + rng.index(4));
            let guardian = Guardian {
                addresses: wallets.map(|wallet| wallet.address()).collect(),
                threshold: 2,
            };
            Action::SetGuardian { guardian, blocks: or_extreme(rng, 20) }
        }
    }
}

fn change(state: &State, rng: &mut Rng) -> (String, u64) {
    let name = PARAMETERS[rng.index(PARAMETERS.len())];
    let value = state.params().get(name).unwrap_or(0) * rng.between(45, 210) / 100;
    (name.to_owned(), or_extreme(rng, value))
}
