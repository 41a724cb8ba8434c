//! Explorer page for the members, and the models that they have listed.

use maud::{Markup, html};
use palisade_api::members::{Listing, ListingList, MemberList};
use palisade_protocol::params::Access;

use super::format::{Format as _, Text};
use super::names::Names;
use super::table::{cell, table};

/// Renders all members, and one page of listings.
pub(crate) fn list(members: &MemberList, listings: &ListingList, names: &Names) -> Markup {
    let member_rows = members.members.iter().map(|member| {
        let right = match (&member.right_ends, member.may_validate) {
            (Some(end), _) => html! { "yes, if it begins by " (end.format()) },
            (None, false) if members.access == Access::Members => html! { "no" },
            (None, _) => html! { "yes" },
        };
        [
            cell("member", &member.name),
            cell("account", member.account),
            cell("may validate", right),
            cell("validator", member.validator.map(|id| names.validator(id))),
            cell("wallets", member.wallets.len()),
        ]
    });
    let listing_rows = listings.listings.iter().map(|listing| {
        [
            cell("listing", Text(&listing.name)),
            cell("model", names.model(listing.model)),
            cell("listed", listing.time_ms),
            cell("jobs can name it", usability(listing)),
        ]
    });
    let access = match members.access {
        Access::Members => "Only members may validate, register models and submit jobs.",
        Access::Open => {
            "This chain is open: anybody may validate, register models and submit jobs."
        }
    };
    html! {
        p.note #access { (access) }
        section { (table("member-rows", member_rows, "None.")) }
        @if members.access == Access::Members { (money(members)) }
        section {
            h2 { "Listed models" }
            (table("listing-rows", listing_rows, "None."))
            @if let Some(next) = &listings.next {
                p.more { a href={ "?from=" (next.as_str()) } { "More" } }
            }
        }
    }
}

const fn usability(listing: &Listing) -> &'static str {
    if listing.suspended {
        "no: suspended"
    } else if listing.withdrawn {
        "no: withdrawn"
    } else {
        "yes"
    }
}

fn money(members: &MemberList) -> Markup {
    let rows = members.largest_balances.iter().map(|row| {
        [cell("account", row.address), cell("member", &row.member), cell("balance", row.balance)]
    });
    html! {
        section {
            h2 { "Treasury and largest balances" }
            p #treasury {
                "The treasury has " (members.treasury.format())
                ". Only a proposal of more than two thirds can pay from it."
            }
            (table("balance-rows", rows, "None."))
        }
    }
}
