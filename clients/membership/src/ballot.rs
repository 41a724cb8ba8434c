//! [`MemberBallot`]: finds the proposal with an action, opens it if there is none, and votes on it.
//!
//! A ballot names an action and no proposal, so that each member does the same, whoever comes first.
//! The member who comes last may find the matter decided, and must not open it again by mistake.
//!
//! Proposing an action that is already open is a yes vote on it, so two members who begin at once still vote on
//! one proposal. An offline key signs only `Propose`, because a `Vote` would show it nothing but a number.

use palisade_api::governance::{self, Proposal, ProposalDetails};
use palisade_api::members::MemberList;
use palisade_api::validators::Validator;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::tx::{Propose, TxBody, Vote};
use palisade_sdk::{Result, Transport};

use crate::proposals::{describe_end, is_same_matter, member_of};

/// What to do about an action on which the members have decided already.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfDecided {
    Accept,
    ProposeAgain,
}

/// The proposal that a ballot is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TargetProposal {
    Known(u64),
    /// The first one with the action whose number is higher than this.
    After(u64),
}

/// The vote on one action about a member, as the node sees it at each call.
#[derive(Debug)]
pub struct MemberBallot<'a> {
    node: &'a Transport,
    action: Action,
    /// The same action in the form of the API.
    pub shown: governance::Action,
    pub if_decided: IfDecided,
    target: TargetProposal,
}

impl<'a> MemberBallot<'a> {
    pub fn new(node: &'a Transport, action: Action, if_decided: IfDecided) -> Result<Self> {
        let shown = action.clone().into();
        let proposals = node.proposals()?.proposals;
        let target = if is_in_effect(&action, &node.members()?) {
            let last = last_closed(&shown, &proposals);
            let executed = last.filter(|row| row.state == ProposalState::Executed);
            executed.map_or_else(|| after_all(&proposals), |row| TargetProposal::Known(row.id))
        } else {
            find_target(&shown, &proposals, if_decided)?
        };
        Ok(Self { node, action, shown, if_decided, target })
    }

    /// `None` until it is proposed. Also if it is in effect, and the chain has no proposal about that.
    pub fn proposal(&self) -> Result<Option<ProposalDetails>> {
        let id = match self.target {
            TargetProposal::Known(id) => Some(id),
            TargetProposal::After(last) => {
                let rows = self.node.proposals()?.proposals;
                let later = rows.iter().filter(|row| row.id > last && row.action == self.shown);
                later.map(|row| row.id).min()
            }
        };
        id.map(|id| self.node.proposal(id)).transpose()
    }

    pub fn has_passed(&self) -> Result<bool> {
        Ok(match self.action {
            Action::Grant { .. } => {
                self.proposal()?.is_some_and(|it| it.proposal.state == ProposalState::Executed)
            }
            _ => is_in_effect(&self.action, &self.node.members()?),
        })
    }

    /// Whether the action is undecided, and lacks the yes vote of this operator.
    pub fn awaits(&self, operator: Address) -> Result<bool> {
        let needs_vote = match self.proposal()? {
            Some(details) => {
                details.proposal.state.is_open() && !has_voted_yes(self.node, &details, operator)?
            }
            None => true,
        };
        Ok(needs_vote && !self.has_passed()?)
    }

    fn propose(&self) -> TxBody {
        TxBody::Propose(Propose { action: self.action.clone(), text_hash: Digest::ZERO })
    }

    /// Votes yes with the transactions that `send` sends for `operator`. The first opens the proposal, unless
    /// another member has. The second is then the vote.
    pub fn cast(&self, operator: Address, send: impl Fn(TxBody) -> Result<()>) -> Result<()> {
        for _ in 0..2 {
            if !self.awaits(operator)? {
                break;
            }
            let body = match self.proposal()? {
                Some(details) => TxBody::Vote(Vote { proposal: details.proposal.id, yes: true }),
                None => self.propose(),
            };
            // The chain refuses it if the votes of others have decided the matter meanwhile.
            if let Err(error) = send(body)
                && self.awaits(operator).unwrap_or(true)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// The transactions with which an offline key votes yes.
    pub fn offline_votes(&self) -> Result<Vec<TxBody>> {
        let count = if self.proposal()?.is_some() { 1 } else { 2 };
        Ok(vec![self.propose(); count])
    }

    /// The names of the validators that have not voted yes.
    pub fn missing_votes(&self, details: &ProposalDetails) -> Result<String> {
        let is_missing = |row: &&Validator| {
            details.voters.iter().any(|voter| voter.validator == row.id && voter.yes != Some(true))
        };
        let rows = self.node.validators()?.validators;
        let mut names: Vec<String> = rows.iter().filter(is_missing).map(Validator::label).collect();
        names.sort_unstable();
        Ok(names.join(", "))
    }
}

fn has_voted_yes(node: &Transport, details: &ProposalDetails, operator: Address) -> Result<bool> {
    let rows = node.validators()?.validators;
    Ok(rows.iter().filter(|row| row.operator == operator).any(|row| {
        details.voters.iter().any(|voter| voter.validator == row.id && voter.yes == Some(true))
    }))
}

/// Whether the members are as an admission or an expulsion would leave them.
fn is_in_effect(action: &Action, members: &MemberList) -> bool {
    match action {
        Action::Admit { name, account, may_validate, .. } => {
            members.named(name).is_some_and(|member| {
                (member.account, member.may_validate) == (*account, *may_validate)
            })
        }
        Action::Expel { name } => members.named(name).is_none(),
        _ => false,
    }
}

fn after_all(proposals: &[Proposal]) -> TargetProposal {
    TargetProposal::After(proposals.iter().map(|row| row.id).max().unwrap_or(0))
}

/// The proposal about this matter that closed last. Of those that closed together, one superseded the others.
fn last_closed<'a>(action: &governance::Action, all: &'a [Proposal]) -> Option<&'a Proposal> {
    let closed =
        all.iter().filter(|row| !row.state.is_open() && is_same_matter(&row.action, action));
    closed.max_by_key(|row| (row.due.height, row.state == ProposalState::Executed))
}

/// The target for an action that is not in effect. Fails if the members have decided otherwise since it was
/// last proposed.
///
/// An open proposal does not override a decision, because an offline vote that arrives too late opens one.
fn find_target(
    action: &governance::Action,
    all: &[Proposal],
    if_decided: IfDecided,
) -> Result<TargetProposal> {
    let open = all.iter().find(|row| row.state.is_open() && row.action == *action);
    let undecided = open.map_or_else(|| after_all(all), |row| TargetProposal::Known(row.id));
    let Some(last) = last_closed(action, all).filter(|_| if_decided == IfDecided::Accept) else {
        return Ok(undecided);
    };
    let is_grant = |row: &Proposal| matches!(row.action, governance::Action::Grant { .. });
    let overrules = |row: &&Proposal| {
        row.state == ProposalState::Executed
            && !is_grant(row)
            && member_of(&row.action) == member_of(action)
            && row.due.height > last.due.height
    };
    let end = describe_end(last, all);
    let detail = match (last.state, all.iter().find(overrules)) {
        (ProposalState::Executed, _) if is_grant(last) => {
            return Ok(TargetProposal::Known(last.id));
        }
        (ProposalState::Superseded, _) => end,
        (_, Some(later)) => {
            format!(
                "{end}, and proposal {} passed later, to {}",
                later.id,
                later.action.in_words(None)
            )
        }
        (_, None) => return Ok(undecided),
    };
    Err(Problem::new(ErrorCode::GovNotOpen, detail).hint(
        "Nothing was sent. palisade gov show prints what was decided. To vote on it once more, add --again.",
    ))
}

#[cfg(test)]
mod tests {
    use ProposalState::{Executed, Rejected, Superseded, Voting};
    use palisade_api::governance::Deadline;
    use palisade_protocol::digest::ValidatorId;
    use palisade_protocol::units::{Amount, Height, TimeMs};

    use super::*;

    fn admit(grant: u64) -> governance::Action {
        let name = "eve.example".parse().unwrap();
        let grant = Amount(grant);
        Action::Admit { name, account: Address([1; 20]), may_validate: true, grant }.into()
    }

    fn expel() -> governance::Action {
        Action::Expel { name: "eve.example".parse().unwrap() }.into()
    }

    fn grant() -> governance::Action {
        Action::Grant { name: "eve.example".parse().unwrap(), amount: Amount(5) }.into()
    }

    fn row(id: u64, action: governance::Action, state: ProposalState, due: u64) -> Proposal {
        Proposal {
            id,
            proposer: ValidatorId(Digest::ZERO),
            action,
            text_hash: Digest::ZERO,
            submitted: Height(1),
            state,
            failure: None,
            due: Deadline { height: Height(due), time_ms: TimeMs::ZERO },
            yes: Amount::ZERO,
            no: Amount::ZERO,
            needed: Amount::ZERO,
            total: Amount::ZERO,
        }
    }

    #[test]
    fn a_late_admission_does_not_reopen_an_expulsion() {
        for (state, due) in [(Superseded, 20), (Executed, 10), (Rejected, 10)] {
            let all = [row(2, expel(), Executed, 20), row(1, admit(7), state, due)];
            // The default grant changes with the expulsion.
            let refused = find_target(&admit(9), &all, IfDecided::Accept).unwrap_err();
            assert!(refused.detail.contains("proposal 2 passed"), "{refused}");
            assert_eq!(
                find_target(&admit(9), &all, IfDecided::ProposeAgain),
                Ok(TargetProposal::After(2))
            );
        }
    }

    #[test]
    fn an_admission_that_is_reopened_after_an_expulsion_gets_only_deliberate_votes() {
        let all = [
            row(3, admit(7), Voting, 90),
            row(2, expel(), Executed, 20),
            row(1, admit(7), Executed, 10),
        ];
        assert!(find_target(&admit(7), &all, IfDecided::Accept).is_err());
        assert_eq!(
            find_target(&admit(7), &all, IfDecided::ProposeAgain),
            Ok(TargetProposal::Known(3))
        );
    }

    #[test]
    fn whoever_follows_a_new_proposal_votes_on_it() {
        let all = [row(2, grant(), Voting, 90), row(1, grant(), Rejected, 10)];
        assert_eq!(
            find_target(&grant(), &all[..1], IfDecided::Accept),
            Ok(TargetProposal::Known(2))
        );
        assert_eq!(find_target(&grant(), &all, IfDecided::Accept), Ok(TargetProposal::Known(2)));
    }

    #[test]
    fn a_grant_that_a_late_offline_vote_has_reopened_counts_as_paid() {
        let all = [row(2, grant(), Voting, 90), row(1, grant(), Executed, 10)];
        assert_eq!(find_target(&grant(), &all, IfDecided::Accept), Ok(TargetProposal::Known(1)));
        assert_eq!(
            find_target(&grant(), &all, IfDecided::ProposeAgain),
            Ok(TargetProposal::Known(2))
        );
    }

    /// The second case is a member whose right to validate has ended unused.
    #[test]
    fn an_admission_that_nothing_has_overruled_is_proposed_again() {
        for state in [Rejected, Executed] {
            let all = [row(2, grant(), Executed, 20), row(1, admit(7), state, 10)];
            assert_eq!(
                find_target(&admit(0), &all, IfDecided::Accept),
                Ok(TargetProposal::After(2))
            );
        }
    }

    #[test]
    fn a_late_vote_for_a_grant_does_not_propose_a_second_one() {
        let all = [row(1, grant(), Executed, 10)];
        assert_eq!(find_target(&grant(), &all, IfDecided::Accept), Ok(TargetProposal::Known(1)));
        assert_eq!(
            find_target(&grant(), &all, IfDecided::ProposeAgain),
            Ok(TargetProposal::After(1))
        );
    }
}
