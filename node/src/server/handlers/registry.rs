//! Routes for the registry of models. They read the ledger, and so also know models that this node lacks.

use std::sync::Arc;

use palisade_api::registry::{
    DEPOSITS_SHOWN_MAX, Deposit, DepositState, Holder, ModelState, Registry, RegistryEntry,
    RegistryEntrySchema, RegistrySchema,
};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_ledger::registry::{self as ledger, Depositor};
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::units::Amount;

use crate::server::api_state::ApiState;
use crate::server::health::sync_state::SyncReport;
use crate::server::request::ApiRequest;

/// `GET /v1/registry/{root}`: the deposits and the holders of a model.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<RegistryEntry, Problem> {
    let root = request.parse_param(0, ErrorCode::ModelUnknown)?;
    let snapshot = shared.snapshot();
    let mut entry = describe(&snapshot.state, root, account(request)?);
    let sync = SyncReport::new(shared, &snapshot);
    entry.missing_validators = shared.validator_shortage(&snapshot, &sync, Some(&root));
    if entry.state == ModelState::Pending {
        let others = entry.validators.saturating_sub(1).max(1) as u64;
        let served = shared.node.storage().blobs().served_bytes(root);
        entry.fetched_bytes = entry.size.map(|size| size.min(served / others));
    }
    Ok(entry)
}

/// `GET /v1/registry`: a page of the registry, ordered by root.
pub(crate) fn list(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Registry, Problem> {
    let after = request.query.get("after").map(|text| text.parse::<Digest>()).transpose();
    let after =
        after.map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a model root"))?;
    let limit = request.page_limit()?;
    let account = account(request)?;
    let state = &shared.snapshot().state;
    let mut roots = state.models.iter().map(|(root, _)| *root).filter(|root| Some(*root) > after);
    let models: Vec<RegistryEntry> =
        roots.by_ref().take(limit).map(|root| describe(state, root, account)).collect();
    Ok(Registry {
        schema: RegistrySchema,
        registry_bytes: state.registry_bytes(),
        registry_bytes_max: state.params().registry_bytes_max,
        after: roots.next().and(models.last()).map(|last| last.root),
        models,
    })
}

/// The parameter `?account`, whose own deposit the caller wants to know.
fn account(request: &ApiRequest) -> Result<Option<Address>, Problem> {
    let account = request.query.get("account").map(|text| text.parse::<Address>()).transpose();
    account.map_err(|error| Problem::new(ErrorCode::AccountMalformed, format!("?account: {error}")))
}

fn describe(state: &State, root: Digest, account: Option<Address>) -> RegistryEntry {
    let row = state.models.get(&root);
    let head = state.head();
    let set = state.validator_set(head.height.next());
    let holders = row.iter().flat_map(|row| &row.holders).filter_map(|id| {
        let power = Amount(set?.get(id)?.power);
        Some(Holder { validator: *id, moniker: state.validators.get(id)?.moniker.clone(), power })
    });
    let own_deposit = account.and_then(|account| {
        let (owner, deposit) = state.own_deposit(account, root)?;
        Some(api_deposit(&owner, deposit))
    });
    RegistryEntry {
        schema: RegistryEntrySchema,
        root,
        height: head.height,
        time_ms: head.time_ms,
        state: match row {
            None => ModelState::Unregistered,
            Some(_) if state.is_being_removed(&root) => ModelState::Removing,
            Some(_) if state.is_ready(&root) => ModelState::Ready,
            Some(_) => ModelState::Pending,
        },
        size: row.map(|row| row.model.file_bytes),
        used_ms: row.map(|row| row.used_ms),
        dropped_at_ms: row.and_then(|row| state.idle_deadline(&root, row)),
        is_listed: state.is_listed(&root),
        deposits: first_deposits(state, root),
        own_deposit,
        ready_by_ms: row.and_then(|row| row.ready_by),
        holders: holders.collect(),
        held_power: row.map(|row| state.held_power(row)).unwrap_or_default(),
        needed_power: state.readiness_power().saturating_add(Amount(1)),
        total_power: state.starting_power(),
        validators: set.map_or(0, |set| set.len()),
        loadable_bytes_max: state.loadable_bytes_max(),
        fetched_bytes: None,
        missing_validators: None,
        registry_bytes: state.registry_bytes(),
    }
}

/// The deposits of members, and then those of accounts. The table has the accounts first, and their number
/// has no bound, so the members are found from the last possible address on.
fn first_deposits(state: &State, root: Digest) -> Vec<Deposit> {
    let is_member = |owner: &Depositor| matches!(owner, Depositor::Member(_));
    let last_address = Depositor::Account(Address([u8::MAX; 20]));
    let of_members = state
        .deposits
        .range_from((root, last_address))
        .map_while(|((model, owner), row)| (*model == root).then_some((owner, row)))
        .filter(|(owner, _)| is_member(owner));
    let of_accounts = state.deposits_on(root).take_while(|(owner, _)| !is_member(owner));
    let first = of_members.chain(of_accounts).take(DEPOSITS_SHOWN_MAX);
    first.map(|(owner, row)| api_deposit(owner, row)).collect()
}

fn api_deposit(owner: &Depositor, row: &ledger::Deposit) -> Deposit {
    Deposit {
        member: match owner {
            Depositor::Member(name) => Some(name.clone()),
            Depositor::Account(_) => None,
        },
        payer: row.payer,
        amount: row.amount,
        state: match row.state {
            ledger::DepositState::Unconfirmed { .. } => DepositState::Unconfirmed,
            ledger::DepositState::Active { .. } => DepositState::Active,
            ledger::DepositState::Removed { .. } => DepositState::Removed,
        },
        is_listed: row.listed_ms().is_some(),
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::genesis::GenesisDeposit;
    use palisade_protocol::params::Access;
    use palisade_protocol::units::TimeMs;

    use super::*;
    use crate::server::test_chain::{account, genesis, hold, model, name};

    #[test]
    fn a_crowd_of_depositors_hides_neither_a_member_nor_the_own_deposit() {
        let anonymous = |byte| GenesisDeposit {
            member: None,
            payer: Address([byte; 20]),
            amount: Amount(1),
            listed_ms: None,
        };
        let mut crowded = model(1);
        crowded.deposits.extend((1..=u8::MAX).map(anonymous));
        let root = crowded.model.model_root();
        let mut genesis = genesis(Access::Open, 4);
        genesis.models = vec![crowded, model(2), model(3)];
        let state = State::genesis(&genesis).unwrap();

        let last = Address([u8::MAX; 20]);
        let entry = describe(&state, root, Some(last));
        assert_eq!(entry.deposits.len(), DEPOSITS_SHOWN_MAX);
        assert_eq!(entry.deposits[0].member, Some(name(0)));
        assert_eq!(entry.deposits[1].payer, Address([1; 20]));
        assert_eq!(entry.own_deposit.map(|own| own.payer), Some(last));
        assert_eq!(describe(&state, root, Some(account(1))).own_deposit, None);
        assert_eq!(describe(&state, model(2).model.model_root(), None).deposits.len(), 1);
    }

    #[test]
    fn the_deposit_that_an_account_made_before_it_got_a_name_comes_before_its_members() {
        let mut both = model(1);
        let earlier =
            GenesisDeposit { member: None, payer: account(0), amount: Amount(1), listed_ms: None };
        both.deposits.push(earlier);
        let root = both.model.model_root();
        let mut genesis = genesis(Access::Open, 4);
        genesis.models = vec![both];
        let state = State::genesis(&genesis).unwrap();

        let own = describe(&state, root, Some(account(0))).own_deposit.unwrap();
        assert_eq!(own.member, None);
        assert_eq!(own.amount, Amount(1));
    }

    #[test]
    fn a_model_is_ready_from_the_needed_power_on_and_dropped_unless_listed() {
        let mut listed = model(2);
        listed.deposits[0].listed_ms = Some(TimeMs(1));
        let listed_root = listed.model.model_root();
        let root = model(1).model.model_root();
        let mut genesis = genesis(Access::Members, 3);
        genesis.models = vec![model(1), listed];
        let state = hold(&State::genesis(&genesis).unwrap(), &[0, 1], &[root]);

        let entry = describe(&state, root, None);
        assert_eq!(entry.state, ModelState::Pending);
        assert_eq!(entry.needed_power.0, entry.held_power.0 + 1);
        assert_eq!(entry.dropped_at_ms, Some(TimeMs(1 + genesis.params.model_idle_ms.0)));
        assert_eq!(describe(&hold(&state, &[2], &[root]), root, None).state, ModelState::Ready);
        let entry = describe(&state, listed_root, None);
        assert!(entry.is_listed && entry.deposits[0].is_listed && entry.dropped_at_ms.is_none());
        assert_eq!(describe(&state, Digest::ZERO, None).state, ModelState::Unregistered);
    }
}
