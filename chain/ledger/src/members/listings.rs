//! Listings: names that members bind to models. A recipient of a proof cannot judge a model's root, but can
//! judge who has vouched for it, and since when.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, Digest, TxId};
use palisade_protocol::events::Event;
use palisade_protocol::names::ListingName;
use palisade_protocol::tx::{LISTING_FEE, ListModel};
use palisade_protocol::units::TimeMs;

use crate::context::Context;
use crate::error::TxError;
use crate::fees;
use crate::state::State;
use crate::table::Record;

/// A listing, stored by its name. It is never deleted or bound to another model, even if its member
/// is expelled.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Listing {
    pub version: u8,
    /// The model's root.
    pub model: Digest,
    /// The block time at which it was listed, or listed again after a [suspension](State::is_suspended).
    pub time_ms: TimeMs,
}

impl Canonical for Listing {
    const BYTES_MAX: usize = 48;
}

impl Record for Listing {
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
        self.members.get(&name.member()).is_none_or(|member| row.time_ms <= member.admitted_ms)
    }

    /// Checks that a job with this model may name this listing.
    pub(crate) fn check_listing(&self, name: &ListingName, model: Digest) -> Result<(), TxError> {
        let listing = name.clone();
        match self.listings.get(name) {
            None => Err(TxError::UnknownListing { listing }),
            Some(row) if row.model != model => Err(TxError::Listed { listing, model: row.model }),
            Some(row) if self.is_suspended(name, row) => Err(TxError::Suspended { listing }),
            Some(_) => Ok(()),
        }
    }
}

/// Creates a listing, or ends the suspension of one with the same model.
///
/// Wallets cannot list. Their keys are on servers, and a listing cannot be taken back.
pub(crate) fn list_model(
    ctx: &mut Context,
    sender: Address,
    ListModel { name, model }: &ListModel,
    tx: TxId,
) -> Result<(), TxError> {
    let member = name.member();
    if ctx.state.members.get(&member).is_none_or(|row| row.account != sender) {
        return Err(TxError::NotLister { member });
    }
    if let Some(row) = ctx.state.listings.get(name)
        && (row.model != *model || !ctx.state.is_suspended(name, row))
    {
        return Err(TxError::Listed { listing: name.clone(), model: row.model });
    }
    fees::burn_storage_fee(ctx, sender, LISTING_FEE, tx)?;
    ctx.state.listings.put(name.clone(), Listing::new(*model, ctx.block.time_ms));
    ctx.emit(Event::ModelListed { listing: name.clone(), model: *model });
    Ok(())
}
