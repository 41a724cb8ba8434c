//! What the proposals about a member mean for each other.

use palisade_api::governance::{self, Action, Proposal};
use palisade_protocol::governance::ProposalState;
use palisade_protocol::names::MemberName;

/// The member that an action admits, expels or pays.
pub const fn member_of(action: &Action) -> Option<&MemberName> {
    match action {
        Action::Admit { name, .. } | Action::Expel { name } | Action::Grant { name, .. } => {
            Some(name)
        }
        _ => None,
    }
}

/// How a closed proposal has ended. `all` are the proposals that the chain has.
pub fn describe_end(row: &Proposal, all: &[Proposal]) -> String {
    let reason = reason_of(row, all).map(|text| format!(": {text}")).unwrap_or_default();
    format!("proposal {} is {}{reason}", row.id, row.state.name())
}

/// Why a proposal has failed or was superseded.
pub fn reason_of(row: &Proposal, all: &[Proposal]) -> Option<String> {
    if row.state != ProposalState::Superseded {
        return row.failure_text().map(str::to_owned);
    }
    let is_cause = |other: &&Proposal| {
        other.state == ProposalState::Executed
            && other.due.height == row.due.height
            && member_of(&other.action) == member_of(&row.action)
    };
    Some(match all.iter().find(is_cause) {
        Some(cause) => {
            format!("proposal {} passed first, to {}", cause.id, cause.action.in_words(None))
        }
        None => "another proposal about the same member passed first".to_owned(),
    })
}

/// Whether two actions are equal, or admit the same application with different grants.
pub fn is_same_matter(one: &governance::Action, other: &governance::Action) -> bool {
    let application = |action: &governance::Action| match action {
        governance::Action::Admit { name, account, may_validate, .. } => {
            Some((name.clone(), *account, *may_validate))
        }
        _ => None,
    };
    one == other || application(one).is_some_and(|own| application(other) == Some(own))
}
