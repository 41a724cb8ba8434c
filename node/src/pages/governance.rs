//! Explorer pages for proposals: what they change, who has voted, and when they are decided.

use maud::{Markup, html};
use palisade_api::governance::{Action, Deadline, Governance, Proposal, ProposalDetails};
use palisade_api::members::MemberList;
use palisade_protocol::params::Params;

use super::chart::Meter;
use super::format::{Format, Link, StateLabel, Text};
use super::names::DisplayNames;
use super::scale::Fraction;
use super::table::{cell, fields, table};

impl Format for Deadline {
    fn format(&self) -> Markup {
        html! { "height " (self.height.0) ", " (self.time_ms.format()) }
    }
}

pub(crate) fn list(governance: &Governance, proposals: &[Proposal], params: &Params) -> Markup {
    let rows = proposals.iter().map(|proposal| {
        [
            cell("proposal", Link("/proposals/", proposal.id)),
            cell("state", StateLabel(proposal.state.name())),
            cell("approval", approval(proposal)),
            cell("yes", proposal.yes),
            cell("needed", proposal.needed),
            cell("decided", &proposal.due),
            cell("action", proposal.action.in_words(Some(params))),
        ]
    });
    let guardian = governance.guardian.as_ref().map(|guardian| {
        html! {
            (guardian.threshold) " of "
            @for address in &guardian.addresses { (address.format()) " " }
            "until " (guardian.until.format())
        }
    });
    let empty = html! { "None. Operators use " code { "palisade gov propose" } "." };
    html! {
        section { (table("proposal-rows", rows, empty)) }
        section {
            h2 { "Governance" }
            (fields(&[
                cell("protocol", governance.protocol),
                cell("coming upgrade", governance.upgrade.as_ref().map(Text)),
                cell("paused until", &governance.paused_until),
                cell("guardian", guardian),
            ]))
        }
    }
}

/// The power that has voted yes, against the power that is needed.
fn approval(proposal: &Proposal) -> Meter {
    let [value, needed] =
        [proposal.yes, proposal.needed].map(|power| Fraction::of(power.0, proposal.total.0));
    Meter { value, threshold: Some(needed) }
}

pub(crate) fn show(
    ProposalDetails { proposal, voters, .. }: &ProposalDetails,
    params: &Params,
    members: &MemberList,
    names: &DisplayNames,
) -> Markup {
    let votes = voters.iter().map(|voter| {
        [
            cell("validator", names.validator(voter.validator)),
            cell("vote", voter.vote()),
            cell("power", voter.power),
        ]
    });
    html! {
        p #state {
            (StateLabel(proposal.state.name()).format()) " " (proposal.outlook()) " " (proposal.due.format())
            @if let Some(reason) = proposal.failure_text() { ": " (reason) }
        }
        @let warning = members.warning_about(&proposal.action).filter(|_| proposal.state.is_open());
        p #warning { @if let Some(warning) = warning { strong { "Warning: " } (warning) "." } }
        section #proposal {
            (fields(&[
                cell("action", proposal.action.in_words(Some(params))),
                cell("proposer", names.validator(proposal.proposer)),
                cell("submitted", proposal.submitted),
                cell("text hash", html! { code { (proposal.text_hash) } }),
                cell("approval", approval(proposal)),
                cell("yes", proposal.yes),
                cell("no", proposal.no),
                cell("needed", proposal.needed),
                cell("all power", proposal.total),
            ]))
        }
        @if let Action::SetParams { changes } = &proposal.action {
            @let rows = changes.iter().map(|change| [
                cell("parameter", &change.name),
                cell("now", params.get(&change.name)),
                cell("proposed", change.value),
            ]);
            section { h2 { "Changes" } (table("changes", rows, "None.")) }
        }
        section { h2 { "Votes" } (table("votes", votes, "None.")) }
    }
}
