//! Explorer page for the members and their money.

use maud::{Markup, html};
use palisade_api::members::MemberList;
use palisade_protocol::params::Access;

use super::format::Format as _;
use super::names::DisplayNames;
use super::table::{cell, table};

/// Renders all members.
pub(crate) fn list(members: &MemberList, names: &DisplayNames) -> Markup {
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
