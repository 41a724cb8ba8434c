//! What accounts do on a chain with members: operators admit, expel, grant and replace their keys, members add
//! wallets and push, list and remove models, and the richest account tries to do without a membership. All choose
//! at random, and often what the ledger must refuse. An `index` is that of a validator in
//! `RunFacts::validators`.

use palisade_ledger::State;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::job::JobSpec;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{
    AcceptWallet, AddWallet, Bond, ListModel, Propose, RemoveModel, RemoveWallet, ReplaceOperator,
    SubmitJob, TxBody, Unbond, Vote,
};
use palisade_protocol::units::Amount;

use super::operators::{NO_NODE, registration};
use super::{CLIENTS, RICH_CLIENT, jobs, submit};
use crate::app::AppContext;
use crate::keys::KeyPurpose;
use crate::ledger_app::cluster_state::ClusterState;
use crate::ledger_app::membership::{
    TREASURY, client_name, listing_name, operator_name, spare_operator,
};
use crate::ledger_app::scenario::ScenarioJobKind;
use crate::ledger_app::wallet::{SimulatedWallet, refusal};
use crate::rng::Rng;

#[derive(Clone, Copy)]
enum MemberSender {
    Client(usize),
    Operator(usize),
}

pub(super) fn act(shared: &mut ClusterState, cx: &mut AppContext<'_>) {
    let state = shared.newest.clone();
    let mut actions: Vec<Action> = open_actions(&state).map(|(_, it)| it.clone()).collect();
    // An operator votes on one proposal at a time, so more of them would only expire.
    let proposes =
        actions.len() < 2 && cx.rng.chance_permille(if actions.is_empty() { 700 } else { 200 });
    let proposer = cx.rng.index(shared.facts.validators.len());
    for index in 0..shared.facts.validators.len() {
        let body = if proposes && index == proposer {
            let action = draw_action(shared, cx.rng).filter(|action| is_safe(shared, action));
            actions.extend(action.clone());
            action.map(propose)
        } else {
            of_operator(shared, cx, index)
        };
        send_once(shared, cx, MemberSender::Operator(index), body);
    }
    for action in &actions {
        request_jobs_during(shared, cx, action);
    }
    for client in 0..RICH_CLIENT {
        let body = of_client(shared, cx, client);
        send_once(shared, cx, MemberSender::Client(client), body);
    }
    if state.params().access == Access::Members {
        let body = of_outsider(shared, cx);
        send_once(shared, cx, MemberSender::Client(RICH_CLIENT), Some(body));
    }
}

/// Gives each operator whose key has been replaced a wallet with the new one.
pub(super) fn follow_operator_keys(shared: &mut ClusterState, cx: &AppContext<'_>) {
    for (index, wallet) in shared.clients.operators.iter_mut().enumerate() {
        let row = shared.newest.validators.get(&shared.facts.validators[index]);
        if row.is_some_and(|row| row.operator != wallet.address()) {
            *wallet = SimulatedWallet::new(
                cx.keys.secret(KeyPurpose::Operator, spare_operator(cx.plan, index)),
            );
        }
    }
}

/// Submits a transaction to two nodes, and does not resend it. If the ledger refuses it, the tally counts the
/// error's code.
fn send_once(
    shared: &mut ClusterState,
    cx: &mut AppContext<'_>,
    sender: MemberSender,
    body: Option<TxBody>,
) {
    let Some(body) = body else { return };
    let wallet = match sender {
        MemberSender::Client(client) => &mut shared.clients.wallets[client],
        MemberSender::Operator(index) => &mut shared.clients.operators[index],
    };
    let nonce = wallet.next_nonce(&shared.newest);
    let bytes = wallet.sign_at(&shared.newest, nonce, Amount(500), body);
    if let Some(error) = refusal(&shared.newest, &bytes) {
        shared.checks.count(error.code(), 1);
    }
    submit(cx, &bytes);
    submit(cx, &bytes);
}

fn pick<T>(rng: &mut Rng, items: impl Iterator<Item = T>) -> Option<T> {
    let mut items: Vec<T> = items.collect();
    (!items.is_empty()).then(|| items.swap_remove(rng.index(items.len())))
}

fn propose(action: Action) -> TxBody {
    TxBody::Propose(Propose { action, text_hash: Digest::ZERO })
}

/// The open proposals about members.
fn open_actions(state: &State) -> impl Iterator<Item = (u64, &Action)> {
    let actions = state.open_proposals().map(|(number, row)| (number, &row.action));
    actions.filter(|(_, action)| action.member().is_some())
}

/// The validator that an action may take out of the set.
fn validator_at_risk(state: &State, action: &Action) -> Option<ValidatorId> {
    let name = action.member().filter(|_| !matches!(action, Action::Grant { .. }))?;
    state.members.get(name)?.validator
}

/// Whether faulty validators stay below a third after this action, whichever other proposals pass. Removing the
/// last validator counts as safe, because the ledger must refuse it.
fn is_safe(shared: &ClusterState, action: &Action) -> bool {
    let state = &shared.newest;
    let facts = &shared.facts;
    let Some(leaving) = validator_at_risk(state, action) else { return true };
    let others = open_actions(state).filter_map(|(_, other)| validator_at_risk(state, other));
    let honest_leaving: Vec<_> = others.filter(|id| facts.is_honest(id)).collect();
    let mut staying = state.active_validators();
    let is_last = staying.len() == 1;
    staying.retain(|(id, _)| *id != leaving && !honest_leaving.contains(id));
    is_last || facts.is_safe(staying.into_iter().map(|(id, power)| (id, power.0)))
}

/// Any account but the richest.
fn draw_account(shared: &ClusterState, rng: &mut Rng) -> Address {
    let clients = &shared.clients.wallets[..RICH_CLIENT];
    let operators = &shared.clients.operators;
    let wallets = if rng.chance_permille(800) { clients } else { operators };
    wallets[rng.index(wallets.len())].address()
}

fn draw_action(shared: &ClusterState, rng: &mut Rng) -> Option<Action> {
    let state = &shared.newest;
    let facts = &shared.facts;
    // The treasury may lack that much.
    let grant = Amount(rng.below(TREASURY.0));
    if let Some(index) = facts.membership.and_then(|membership| membership.newcomer)
        && !state.validators.contains(&facts.validators[index])
        && rng.chance_permille(600)
    {
        let account = shared.clients.operators[index].address();
        let name = operator_name(index);
        return Some(Action::Admit { name, account, may_validate: true, grant });
    }
    // Of two proposals about one member, the first to be executed must close the other.
    let disputed = open_actions(state).find_map(|(_, action)| action.member());
    let disputed = disputed.filter(|name| state.members.contains(name) && rng.chance_permille(700));
    let candidates = state.members.iter().filter(|(name, _)| disputed.is_none_or(|it| it == *name));
    let (name, row) = pick(rng, candidates)?;
    let name = name.clone();
    let account = draw_account(shared, rng);
    let may_validate = rng.chance_permille(500);
    Some(match rng.below(12) {
        0..3 => Action::Admit { name: client_name(rng.index(4)), account, may_validate, grant },
        3 => Action::Admit { name, account, may_validate, grant },
        4 => Action::Admit { name, account: row.account, may_validate: !row.may_validate, grant },
        5 | 6 => Action::Grant { name, amount: grant },
        _ => Action::Expel { name },
    })
}

/// While a member is about to be expelled or admitted again, it submits a job, and so does another account. Some
/// jobs then run, and some are queued, in the block in which the proposal passes.
fn request_jobs_during(shared: &mut ClusterState, cx: &mut AppContext<'_>, action: &Action) {
    let Some(row) = action.member().and_then(|name| shared.newest.members.get(name)) else {
        return;
    };
    let wallets = shared.clients.wallets.iter().enumerate();
    let own = wallets.filter(|(_, wallet)| row.addresses().any(|own| own == wallet.address()));
    let own = pick(cx.rng, own.map(|(client, _)| client));
    let other = row.validator.map(|_| cx.rng.index(CLIENTS));
    for client in own.into_iter().chain(other) {
        jobs::request_job(shared, cx, client, ScenarioJobKind::Plain);
    }
}

fn of_operator(shared: &mut ClusterState, cx: &mut AppContext<'_>, index: usize) -> Option<TxBody> {
    let state = &shared.newest;
    let id = shared.facts.validators[index];
    let registrant = shared.clients.operators[index].registrant(state);
    let Some(row) = state.validators.get(&id) else {
        // The newcomer sends nothing else until it has registered, because its id depends on the nonce.
        let bond = state.balance(&registrant.operator).share(2, 3);
        return cx.rng.chance_permille(700).then(|| registration(cx, &registrant, index, bond));
    };
    let awaiting = |(number, _): &(u64, _)| state.proposals_awaiting(id).any(|it| it == *number);
    if let Some((proposal, action)) = open_actions(state).find(awaiting) {
        let is_safe = is_safe(shared, action);
        let can_leave = is_safe && state.active_validators().len() > 1;
        return Some(match cx.rng.below(20) {
            // It tries to escape its removal by exiting first.
            0..3 if can_leave && validator_at_risk(state, action) == Some(id) => {
                TxBody::Unbond(Unbond { amount: row.bond })
            }
            0..5 if is_safe => propose(action.clone()),
            roll => TxBody::Vote(Vote { proposal, yes: is_safe && roll < 19 }),
        });
    }
    match cx.rng.below(40) {
        0 => {
            let key = cx.keys.secret(KeyPurpose::Operator, spare_operator(cx.plan, index));
            Some(TxBody::ReplaceOperator(ReplaceOperator { operator: registrant.prove(&key) }))
        }
        1 => Some(TxBody::Vote(Vote {
            proposal: state.proposals.last().map(|(last, _)| *last)?,
            yes: false,
        })),
        2..5 => of_account(shared, cx.rng, registrant.operator),
        // A late vote, which must not undo the proposal that has closed this one.
        5..9 => {
            let closed =
                state.proposals.iter().filter(|(_, it)| it.state == ProposalState::Superseded);
            let (proposal, _) = pick(cx.rng, closed)?;
            Some(TxBody::Vote(Vote { proposal: *proposal, yes: true }))
        }
        _ => None,
    }
}

fn of_client(shared: &mut ClusterState, cx: &mut AppContext<'_>, client: usize) -> Option<TxBody> {
    let state = &shared.newest;
    let registrant = shared.clients.wallets[client].registrant(state);
    let address = registrant.operator;
    let offers = state.members.iter().filter(|(_, row)| row.offered_wallets.contains(&address));
    if let Some((member, _)) = pick(cx.rng, offers)
        && cx.rng.chance_permille(400)
    {
        return Some(TxBody::AcceptWallet(AcceptWallet { member: member.clone() }));
    }
    match cx.rng.below(40) {
        // The node never runs, so the right to validate stays unused.
        0 => {
            Some(registration(cx, &registrant, NO_NODE + 1 + client, state.params().self_bond_min))
        }
        1..5 => of_account(shared, cx.rng, address),
        5 | 6 => Some(of_depositor(shared, cx.rng, address)),
        7..10 => of_listed_model(state, cx.rng, address),
        _ => None,
    }
}

/// A change of wallets or a listing, mostly for the sender's own member.
fn of_account(shared: &ClusterState, rng: &mut Rng, sender: Address) -> Option<TxBody> {
    let state = &shared.newest;
    let (any, _) = pick(rng, state.members.iter())?;
    let member = state.name_of(&sender).filter(|_| rng.chance_permille(800)).unwrap_or(any);
    let row = state.members.get(member)?;
    Some(match rng.below(8) {
        0..3 => TxBody::AddWallet(AddWallet { wallet: draw_account(shared, rng) }),
        3 => TxBody::AcceptWallet(AcceptWallet { member: any.clone() }),
        4 => {
            let wallet = pick(rng, row.addresses().chain(row.offered_wallets.iter().copied()))?;
            TxBody::RemoveWallet(RemoveWallet { wallet })
        }
        _ => {
            let kind = if rng.chance_permille(700) {
                ScenarioJobKind::Plain
            } else {
                ScenarioJobKind::Long
            };
            let name = listing_name(member, rng.index(2));
            TxBody::ListModel(ListModel { name, model: kind.model().model_root() })
        }
    })
}

/// A deposit with a true, a copied or an invented proof, the removal of a deposit, or a job that does not
/// wait for one.
fn of_depositor(shared: &ClusterState, rng: &mut Rng, sender: Address) -> TxBody {
    let state = &shared.newest;
    let kind =
        if rng.chance_permille(700) { ScenarioJobKind::Plain } else { ScenarioJobKind::Long };
    let model = kind.model();
    match rng.below(8) {
        0 | 1 => jobs::registration(state, model, &sender),
        2 => {
            let depositors = state.deposits_on(model.model_root()).map(|(_, row)| row.payer);
            jobs::registration(state, model, &pick(rng, depositors).unwrap_or(sender))
        }
        3 => jobs::registration(state, model, &Address([0; 20])),
        4 | 5 => TxBody::RemoveModel(RemoveModel { model: model.model_root() }),
        _ => jobs::submission(state, rng, kind),
    }
}

/// A job that names a withdrawn listing, or the removal of a deposit on which a listing rests. Only a member's
/// account may remove that, and its wallets try too.
fn of_listed_model(state: &State, rng: &mut Rng, sender: Address) -> Option<TxBody> {
    let model = ScenarioJobKind::Plain.model().model_root();
    let withdrawn = state.listings.iter().filter(|(name, row)| state.is_withdrawn(name, row));
    if let Some((name, _)) = pick(rng, withdrawn) {
        let listing = Some(name.clone());
        let spec = JobSpec { listing, ..jobs::draw_spec(state, rng, ScenarioJobKind::Plain) };
        return Some(TxBody::SubmitJob(SubmitJob { spec }));
    }
    let is_listed = state.deposit_of(sender, model)?.listed_ms().is_some();
    (is_listed && rng.chance_permille(300)).then_some(TxBody::RemoveModel(RemoveModel { model }))
}

/// An attempt of the richest account to do what only members may.
fn of_outsider(shared: &mut ClusterState, cx: &mut AppContext<'_>) -> TxBody {
    let state = &shared.newest;
    let registrant = shared.clients.wallets[RICH_CLIENT].registrant(state);
    let account = registrant.operator;
    let amount = state.balance(&registrant.operator).share(9, 10);
    match (cx.rng.below(6), open_actions(state).next()) {
        (0, _) => registration(cx, &registrant, NO_NODE, amount),
        (1, _) => TxBody::Bond(Bond { amount }),
        (2, _) => jobs::registration(state, ScenarioJobKind::Plain.model(), &account),
        (3, _) => jobs::submission(state, cx.rng, ScenarioJobKind::Plain),
        (4, Some((proposal, _))) => TxBody::Vote(Vote { proposal, yes: true }),
        (_, Some((_, action))) => propose(action.clone()),
        (_, None) => propose(Action::Admit {
            name: client_name(4),
            account,
            may_validate: true,
            grant: TREASURY,
        }),
    }
}
