//! Explorer pages for proposals: what they change, who has voted, and when they are decided.

use api::chain::ChainParams;
use api::governance::{Action, Deadline, Governance, Proposal, ProposalDetails};
use maud::{Markup, html};

use super::format::{Format, Id, Link, State, Text};
use super::table::{cell, fields, table};

impl Format for Deadline {
    fn format(&self) -> Markup {
        html! { "height " (self.height.0) ", " (self.time_ms.format()) }
    }
}

pub(crate) fn list(governance: &Governance, proposals: &[Proposal]) -> Markup {
    let rows = proposals.iter().map(|proposal| {
        [
            cell("proposal", Link("/proposals/", proposal.id)),
            cell("state", State(proposal.state.name())),
            cell("yes", proposal.yes),
            cell("needed", proposal.needed),
            cell("decided", &proposal.due),
            cell("action", Text(&proposal.action)),
        ]
    });
    let guardian = governance.guardian.as_ref().map(|guardian| {
        html! {
            (guardian.threshold) " of "
            @for address in &guardian.addresses { (address.format()) " " }
            "until " (guardian.until.format())
        }
    });
    html! {
        (fields(&[
            cell("protocol", governance.protocol),
            cell("coming upgrade", governance.upgrade.as_ref().map(Text)),
            cell("paused until", &governance.paused_until),
            cell("guardian", guardian),
        ]))
        (table("proposal-rows", rows, html! { "None. Operators use " code { "palisade gov propose" } "." }))
    }
}

pub(crate) fn show(
    ProposalDetails { proposal, voters, .. }: &ProposalDetails,
    current: &ChainParams,
) -> Markup {
    let votes = voters.iter().map(|voter| {
        [
            cell("moniker", &voter.moniker),
            cell("vote", voter.vote()),
            cell("power", voter.power),
            cell("validator", voter.validator),
        ]
    });
    html! {
        p #state {
            (State(proposal.state.name()).format()) ": " (proposal.outlook()) " " (proposal.due.format())
        }
        (fields(&[
            cell("action", Text(&proposal.action)),
            cell("proposer", proposal.proposer),
            cell("submitted", proposal.submitted),
            cell("text hash", Id(proposal.text_hash)),
            cell("yes", proposal.yes),
            cell("no", proposal.no),
            cell("needed", proposal.needed),
            cell("all power", proposal.total),
        ]))
        @if let Action::SetParams { changes } = &proposal.action {
            @let rows = changes.iter().map(|change| [
                cell("parameter", &change.name),
                cell("now", current.params.get(&change.name)),
                cell("proposed", change.value),
            ]);
            h2 { "Changes" }
            (table("changes", rows, "None."))
        }
        h2 { "Votes" }
        (table("votes", votes, "None."))
    }
}
