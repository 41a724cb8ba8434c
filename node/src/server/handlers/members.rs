//! Routes for members and their listings.

use std::cmp::Reverse;
use std::sync::Arc;

use palisade_api::members::{
    Balance, Listing, ListingList, ListingListSchema, Member, MemberList, MemberListSchema,
};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::{State, members as ledger};
use palisade_protocol::digest::Digest;
use palisade_protocol::names::ListingName;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;

use super::governance::deadline;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// Length of the list of the largest balances.
const BALANCES_SHOWN: usize = 10;
/// Number of accounts without a member that are compared for that list. Anybody who has money can create
/// more, so this bounds the work of a request. The treasury still shows if money has left it.
const UNNAMED_ACCOUNTS_MAX: usize = 10_000;

/// `GET /v1/members`.
pub(crate) fn list(shared: &Arc<ApiState>, _: &ApiRequest) -> Result<MemberList, Problem> {
    let state = &shared.snapshot().state;
    let members = state.members.iter().map(|(name, row)| Member {
        name: name.clone(),
        account: row.account,
        may_validate: row.may_validate,
        right_ends: row.right_ends.map(deadline),
        validator: row.validator,
        wallets: row.wallets.clone(),
        offered_wallets: row.offered_wallets.clone(),
    });
    Ok(MemberList {
        schema: MemberListSchema,
        access: state.params().access,
        members: members.collect(),
        treasury: state.pools().treasury,
        largest_balances: largest_balances(state),
    })
}

/// Shows a newcomer whether a founder has paid the treasury to itself while it was alone.
fn largest_balances(state: &State) -> Vec<Balance> {
    if state.params().access == Access::Open {
        return Vec::new();
    }
    let named = state.members.iter().flat_map(|(_, row)| row.wallets.iter().chain([&row.account]));
    let accounts = state.accounts.iter().map(|(address, _)| address);
    let unnamed = accounts.filter(|address| state.name_of(address).is_none());
    let mut rows: Vec<_> = named
        .chain(unnamed.take(UNNAMED_ACCOUNTS_MAX))
        .map(|address| (Reverse(state.account(address).balance), *address))
        .filter(|(Reverse(balance), _)| *balance > Amount::ZERO)
        .collect();
    rows.sort_unstable();
    let largest = rows.into_iter().take(BALANCES_SHOWN).map(|(Reverse(balance), address)| {
        Balance { address, member: state.name_of(&address).cloned(), balance }
    });
    largest.collect()
}

/// `GET /v1/listings`: a page of listings, ordered by name.
pub(crate) fn listings(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<ListingList, Problem> {
    let from = request.query.get("from").map(|text| text.parse::<ListingName>()).transpose();
    let from =
        from.map_err(|error| Problem::new(ErrorCode::ListingUnknown, format!("?from: {error}")))?;
    let limit = request.page_limit()?;
    let state = &shared.snapshot().state;
    let from = from.or_else(|| state.listings.first().map(|(name, _)| name.clone()));
    let mut rows = from.into_iter().flat_map(|from| state.listings.range_from(from));
    let listings =
        rows.by_ref().take(limit).map(|(name, row)| describe(state, name, row)).collect();
    Ok(ListingList {
        schema: ListingListSchema,
        listings,
        next: rows.next().map(|(name, _)| name.clone()),
    })
}

/// The rows of [`listings`] that name the model with this root.
pub(super) fn listings_of(state: &State, root: Digest) -> Vec<Listing> {
    let rows = state.listings.iter().filter(|(_, row)| row.model == root);
    rows.map(|(name, row)| describe(state, name, row)).collect()
}

fn describe(state: &State, name: &ListingName, row: &ledger::Listing) -> Listing {
    Listing {
        name: name.clone(),
        model: row.model,
        time_ms: row.time_ms,
        suspended: state.is_suspended(name, row),
        withdrawn: state.is_withdrawn(name, row),
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Address;
    use palisade_protocol::genesis::GenesisAccount;

    use super::*;
    use crate::server::test_chain::{genesis, name};

    #[test]
    fn many_small_accounts_do_not_hide_the_balance_of_a_member() {
        let small = |number: usize| {
            let mut address = [0; 20];
            address[12..].copy_from_slice(&(number as u64).to_be_bytes());
            GenesisAccount { address: Address(address), balance: Amount(1) }
        };
        let mut members = genesis(Access::Members, 4);
        members.accounts[2].balance = Amount::pal(900_000);
        members.accounts.push(GenesisAccount { balance: Amount::pal(5_000), ..small(0) });
        members.accounts.extend((1..=UNNAMED_ACCOUNTS_MAX).map(small));

        let largest = largest_balances(&State::genesis(&members).unwrap());
        assert_eq!(largest.len(), BALANCES_SHOWN);
        assert_eq!(
            (&largest[0].member, largest[0].balance),
            (&Some(name(2)), Amount::pal(900_000))
        );
        assert_eq!((&largest[1].member, largest[1].balance), (&None, Amount::pal(5_000)));
        assert_eq!(largest_balances(&State::genesis(&genesis(Access::Open, 4)).unwrap()), []);
    }
}
