//! Listings: names that members bind to models. A recipient of a proof cannot judge a model's root, but can
//! judge who has vouched for it, and since when.
//!
//! A listing rests on its member's deposit on the model, which keeps the model stored for ever. Removing
//! that deposit withdraws the listing.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, Digest, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::names::ListingName;
use palisade_protocol::tx::{LISTING_FEE, ListModel};
use palisade_protocol::units::TimeMs;

use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::fees;
use crate::registry::{self, Deposit, Depositor};
use crate::state::State;
use crate::table::TableRow;

/// A listing, stored by its name. It is never deleted or bound to another model, even if its member
/// is expelled.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Listing {
    pub version: u8,
    /// The model's root.
    pub model: Digest,
    /// The block time at which it was listed, or listed again after it was [suspended](State::is_suspended)
    /// or [withdrawn](State::is_withdrawn).
    pub time_ms: TimeMs,
}

impl Canonical for Listing {
    const BYTES_MAX: usize = 48;
}

impl TableRow for Listing {
    type Key = ListingName;
    const MODULE: u8 = 8;
    const KIND: u8 = 1;
}

impl Listing {
    pub(super) const fn new(model: Digest, time_ms: TimeMs) -> Self {
        Self { version: 1, model, time_ms }
    }
}

impl State {
    /// Whether jobs are barred from using a listing, because the member's current owner did not
    /// create it. Otherwise a member would vouch for models that were listed with its stolen key,
    /// or by an earlier owner of its name.
    #[must_use]
    pub fn is_suspended(&self, name: &ListingName, row: &Listing) -> bool {
        // An equal time counts as earlier: an admission is executed at the end of its block, after
        // any listing in it.
        self.members.get(&name.member()).is_none_or(|member| row.time_ms <= member.admitted_ms)
    }

    /// Whether jobs are barred from using a listing, because the deposit on which it rested has ended. A
    /// later deposit does not bring it back, since a wallet can make one.
    #[must_use]
    pub fn is_withdrawn(&self, name: &ListingName, row: &Listing) -> bool {
        let deposit = self.deposits.get(&(row.model, Depositor::Member(name.member())));
        deposit.and_then(Deposit::listed_ms).is_none_or(|first| row.time_ms < first)
    }

    /// Checks that a job with this model may name this listing.
    pub(crate) fn check_listing(&self, name: &ListingName, model: Digest) -> Result<(), TxError> {
        let listing = name.clone();
        match self.listings.get(name) {
            None => Err(TxError::UnknownListing { listing }),
            Some(row) if row.model != model => Err(TxError::Listed { listing, model: row.model }),
            Some(row) if self.is_suspended(name, row) => Err(TxError::Suspended { listing }),
            Some(row) if self.is_withdrawn(name, row) => Err(TxError::Withdrawn { listing }),
            Some(_) => Ok(()),
        }
    }
}

/// Creates a listing, or restores a suspended or withdrawn one with the same model.
///
/// Wallets cannot list. Their keys are on servers, and a name is bound for ever.
pub(crate) fn list_model(
    ctx: &mut ExecutionContext,
    sender: Address,
    ListModel { name, model }: &ListModel,
    tx: TxId,
) -> Result<(), TxError> {
    let member = name.member();
    if ctx.state.members.get(&member).is_none_or(|row| row.account != sender) {
        return Err(TxError::NotLister { member });
    }
    if let Some(row) = ctx.state.listings.get(name)
        && (row.model != *model || ctx.state.check_listing(name, *model).is_ok())
    {
        return Err(TxError::Listed { listing: name.clone(), model: row.model });
    }
    registry::record_listing(ctx, *model, member)?;
    fees::burn_storage_fee(ctx, sender, LISTING_FEE, tx)?;
    ctx.state.listings.put(name.clone(), Listing::new(*model, ctx.block.time_ms));
    ctx.emit(Event::ModelListed { listing: name.clone(), model: *model });
    Ok(())
}
