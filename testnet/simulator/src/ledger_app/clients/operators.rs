//! The simulated operators of validators: they bond, unbond and rotate keys. A `member` is
//! the index of a validator of the genesis.

use palisade_ledger::State;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::tx::{Bond, HostKeys, Registrant, RotateKey, TxBody, Unbond};
use palisade_protocol::units::Amount;

use crate::app::AppContext;
use crate::keys::KeyPurpose;
use crate::ledger_app::cluster_state::{ClusterState, key_serial};

/// Signs a transaction with the operator key of `member`, with a small extra fee, and submits it.
fn send(shared: &mut ClusterState, cx: &mut AppContext<'_>, member: usize, body: TxBody) {
    let state = &shared.newest;
    let wallet = shared.clients.operators.get_mut(member);
    if let Some(bytes) = wallet.and_then(|wallet| wallet.sign(state, Amount(500), body)) {
        super::submit(cx, &bytes);
    }
}

/// The stakes of the active validators in upal, as they would be if validator `id` had `stake`.
fn active_stakes_with(state: &State, id: ValidatorId, stake: u64) -> Vec<(ValidatorId, u64)> {
    state
        .active_validators()
        .into_iter()
        .map(|(other, amount)| (other, if other == id { stake } else { amount.0 }))
        .collect()
}

/// Bonds `pal` more PAL, unless faulty validators would then hold a third of the stake.
pub(super) fn bond(shared: &mut ClusterState, cx: &mut AppContext<'_>, member: usize, pal: u64) {
    let amount = Amount::pal(pal);
    let state = &shared.newest;
    let id = shared.facts.validators[member];
    let Some(row) = state.validators.get(&id) else {
        return;
    };
    let stake = state.params().eligible_stake(row.bond.saturating_add(amount));
    let stakes_after = active_stakes_with(state, id, stake.0);
    if shared.facts.is_safe(stakes_after) {
        send(shared, cx, member, TxBody::Bond(Bond { amount }));
    }
}

/// Unbonds `permille` thousandths of the bond, or all of it if less than the minimum would stay. Does nothing
/// if faulty validators would then hold a third of the stake.
pub(super) fn unbond(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    member: usize,
    permille: u64,
) {
    let state = &shared.newest;
    let id = shared.facts.validators[member];
    let Some(row) = state.validators.get(&id) else {
        return;
    };
    let mut amount = row.bond.share(permille, 1_000);
    let left = row.bond.saturating_sub(amount);
    let mut stake = state.params().eligible_stake(left);
    if left < state.params().self_bond_min {
        amount = row.bond;
        stake = Amount::ZERO;
    }
    let stakes_after = active_stakes_with(state, id, stake.0);
    if shared.facts.is_safe(stakes_after) {
        send(shared, cx, member, TxBody::Unbond(Unbond { amount }));
    }
}

/// Blocks from a key rotation until a double vote of the old key is reported. By then the new key is in force, and
/// the evidence has not expired.
const OLD_KEY_REPORT_BLOCKS: u64 = 10;

/// Replaces the consensus key of a validator. A byzantine validator also signs two conflicting
/// votes with its old key, which are reported after the rotation.
pub(super) fn rotate_key(shared: &mut ClusterState, cx: &mut AppContext<'_>, member: usize) {
    let state = &shared.newest;
    let id = shared.facts.validators[member];
    let row = state.validators.get(&id);
    if row.is_none_or(|row| row.exit.is_some()) {
        return;
    }
    let registrant = shared.clients.operators[member].registrant(state);
    let serial = key_serial(state, &id) + 1;
    let body = RotateKey {
        serial,
        consensus: Some(registrant.prove(&cx.keys.consensus(member, serial))),
        session: None,
    };
    if !shared.facts.is_honest_member(member) {
        super::evidence::schedule_report(shared, cx, member, OLD_KEY_REPORT_BLOCKS);
    }
    send(shared, cx, member, TxBody::RotateKey(body));
}

/// Index of keys that no node has.
pub(super) const NO_NODE: usize = 1_000;

/// Registers a validator with more stake than all others have; its node never runs. It sends no
/// heartbeat, so the ledger must give it no voting power; otherwise the chain would halt.
pub(super) fn register_without_node(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let state = &shared.newest;
    let registrant = shared.clients.wallets[super::RICH_CLIENT].registrant(state);
    let bond = state.balance(&registrant.operator).share(9, 10);
    let body = registration(cx, &registrant, NO_NODE, bond);
    super::send(shared, cx, super::RICH_CLIENT, body);
}

/// The registration of a validator whose consensus and session keys have the index `keys`.
pub(super) fn registration(
    cx: &AppContext<'_>,
    registrant: &Registrant,
    keys: usize,
    bond: Amount,
) -> TxBody {
    let [consensus, session] =
        [KeyPurpose::Consensus, KeyPurpose::Session].map(|purpose| cx.keys.secret(purpose, keys));
    let keys = HostKeys { consensus: &consensus, session: &session };
    // The peer id is a placeholder, because the simulation does not use libp2p.
    let body = registrant.register("newcomer".to_owned(), "16Uiu2HAm".to_owned(), bond, keys);
    TxBody::RegisterValidator(body)
}

/// Bonds or unbonds a small amount for two random validators. One unbonding in ten can be as large
/// as the whole stake, so that the validator leaves the set.
pub(super) fn change_stakes(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    for _ in 0..2 {
        let member = cx.rng.index(shared.facts.validators.len());
        if cx.rng.chance_permille(600) {
            let pal = cx.rng.between(1, 5);
            bond(shared, cx, member, pal);
        } else {
            let permille_max = if cx.rng.chance_permille(100) { 1_000 } else { 30 };
            let permille = cx.rng.between(1, permille_max);
            unbond(shared, cx, member, permille);
        }
    }
}
