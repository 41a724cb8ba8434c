//! Chooses what the treasury pays a new member, so that all voters vote on one proposal.

use palisade_api::amount::format_pal;
use palisade_api::members::MemberList;
use palisade_api::{ErrorCode, Problem, governance};
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;
use palisade_sdk::{Result, Transport, faulty_node};

use crate::application::Application;
use crate::proposals::is_same_matter;

/// The minimum bond as it is now. A proposal may have changed that of the genesis.
pub fn minimum_bond(node: &Transport) -> Result<Amount> {
    let minimum = node.params()?.params.get("self_bond_min").copied();
    Ok(Amount(minimum.ok_or_else(|| faulty_node("the parameters lack self_bond_min"))?))
}

/// What a newcomer needs to take part for years without anybody's help. An open chain has no treasury.
pub fn usual_grant(
    node: &Transport,
    members: &MemberList,
    applied: &Application,
) -> Result<Amount> {
    if members.access == Access::Open || members.named(&applied.name).is_some() {
        return Ok(Amount::ZERO);
    }
    let bond = if applied.may_validate { minimum_bond(node)? } else { Amount::ZERO };
    Ok(bond.saturating_add(MEMBER_FUNDS))
}

/// An open proposal for an application.
#[derive(Clone, Copy, Debug)]
pub struct ProposedGrant {
    proposal: u64,
    grant: Amount,
}

pub fn proposed_grants(
    node: &Transport,
    admission: &governance::Action,
) -> Result<Vec<ProposedGrant>> {
    let mut rows = node.proposals()?.proposals;
    rows.retain(|row| row.state.is_open() && is_same_matter(&row.action, admission));
    let proposed = rows
        .iter()
        .filter_map(|row| Some(ProposedGrant { proposal: row.id, grant: grant_of(&row.action)? }));
    Ok(proposed.collect())
}

pub const fn grant_of(action: &governance::Action) -> Option<Amount> {
    match *action {
        governance::Action::Admit { grant, .. } => Some(grant),
        governance::Action::Grant { amount, .. } => Some(amount),
        _ => None,
    }
}

/// Another grant would be another proposal, and split the votes. So a later voter follows the open proposal.
pub fn choose_grant(
    given: Option<Amount>,
    proposed: &[ProposedGrant],
    usual: Amount,
) -> Result<Amount> {
    match (given, proposed) {
        (Some(grant), _) | (None, &[ProposedGrant { grant, .. }]) => Ok(grant),
        (None, []) => Ok(usual),
        (None, several) => {
            let text =
                format!("this application is proposed more than once: {}", list_grants(several));
            Err(Problem::new(ErrorCode::Usage, text)
                .hint("Choose the proposal that gets your vote with --grant AMOUNT."))
        }
    }
}

fn list_grants(proposed: &[ProposedGrant]) -> String {
    let describe =
        |it: &ProposedGrant| format!("proposal {} grants {}", it.proposal, format_pal(it.grant.0));
    proposed.iter().map(describe).collect::<Vec<_>>().join(", ")
}

pub fn grant_warning(grant: Amount, proposed: &[ProposedGrant], usual: Amount) -> Option<String> {
    if proposed.is_empty() {
        return None;
    }
    if proposed.iter().all(|it| it.grant != grant) {
        let others = list_grants(proposed);
        return Some(format!("this opens ANOTHER proposal for the same application; {others}"));
    }
    (grant != usual).then(|| {
        format!(
            "the proposer has chosen a grant of {}, not the usual {}",
            format_pal(grant.0),
            format_pal(usual.0)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: Amount = Amount::pal(30);

    fn proposed(pal: &[u64]) -> Vec<ProposedGrant> {
        let row =
            |(proposal, pal): (u64, &u64)| ProposedGrant { proposal, grant: Amount::pal(*pal) };
        (1..).zip(pal).map(row).collect()
    }

    #[test]
    fn a_later_voter_follows_the_open_proposal_and_is_warned_of_an_unusual_grant() {
        assert_eq!(choose_grant(None, &[], USUAL), Ok(USUAL));
        assert_eq!(choose_grant(None, &proposed(&[900]), USUAL), Ok(Amount::pal(900)));
        let warning = grant_warning(Amount::pal(900), &proposed(&[900]), USUAL).unwrap();
        assert!(warning.ends_with("900 PAL, not the usual 30 PAL"), "{warning}");
        assert_eq!(grant_warning(USUAL, &proposed(&[30]), USUAL), None);
    }

    #[test]
    fn among_rival_grants_the_voter_chooses() {
        let rivals = proposed(&[30, 900]);
        let refused = choose_grant(None, &rivals, USUAL).unwrap_err();
        assert!(refused.detail.ends_with("proposal 1 grants 30 PAL, proposal 2 grants 900 PAL"));
        assert_eq!(choose_grant(Some(USUAL), &rivals, USUAL), Ok(USUAL));
        assert!(
            grant_warning(Amount::pal(5), &rivals, USUAL).unwrap().contains("ANOTHER proposal")
        );
    }
}
