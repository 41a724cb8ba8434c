//! Routes for members and their listings.

use std::sync::Arc;

use palisade_api::members::{
    Listing, ListingList, ListingListSchema, Member, MemberList, MemberListSchema,
};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::names::ListingName;

use super::governance::deadline;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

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
    let access = state.params().access;
    Ok(MemberList { schema: MemberListSchema, access, members: members.collect() })
}

/// `GET /v1/listings`: a page of listings, ordered by name.
pub(crate) fn listings(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
) -> Result<ListingList, Problem> {
    let from = request.query.get("from").map(|text| text.parse::<ListingName>()).transpose();
    let from =
        from.map_err(|error| Problem::new(ErrorCode::ListingUnknown, format!("?from: {error}")))?;
    let (limit, state) = (request.page_limit()?, &shared.snapshot().state);
    let from = from.or_else(|| state.listings.first().map(|(name, _)| name.clone()));
    let mut rows = from.into_iter().flat_map(|from| state.listings.range_from(from));
    let listings = rows.by_ref().take(limit).map(|(name, row)| Listing {
        name: name.clone(),
        model: row.model,
        time_ms: row.time_ms,
        suspended: state.is_suspended(name, row),
    });
    let listings = listings.collect();
    Ok(ListingList {
        schema: ListingListSchema,
        listings,
        next: rows.next().map(|(name, _)| name.clone()),
    })
}
