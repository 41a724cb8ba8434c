//! Proposals and votes. Thresholds refer to all voting power, so a low turnout passes nothing.
//!
//! The yes votes must reach the threshold in two validator sets. The first is the set at the time
//! of submission, so that nobody can pass a proposal by bonding more stake afterwards. The second
//! is the current set, so that a founder cannot keep an old proposal open and pass it alone after
//! others have joined.
//!
//! Where only members validate, money buys no vote, so the voters simply follow the current set. Otherwise a
//! member could propose its own expulsion to voters who are about to leave, and so block it for a voting period.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, Digest, TxId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::governance::{Action, ActionFailure, ProposalState};
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{ACCOUNT_FEE, Propose, Vote};
use palisade_protocol::units::{Amount, Height, TimeMs};

use super::action::{self, ActionStage};
use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::fees;
use crate::money::InvariantBroken;
use crate::staking::operated_validator;
use crate::state::State;
use crate::table::TableRow;

/// With more proposals than this, each new one deletes the oldest that is closed.
const PROPOSALS_KEPT: usize = 256;
/// How many proposals about members one validator may have open. Besides these it may
/// have one other proposal open.
const MEMBER_PROPOSALS_MAX: usize = 8;

/// A proposal with its votes. Proposals are stored by their number, which starts at 1.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct GovernanceProposal {
    pub version: u8,
    pub proposer: ValidatorId,
    pub action: Action,
    pub text_hash: Digest,
    pub submitted: Height,
    pub state: ProposalState,
    /// Why its action could not be executed, if it has failed.
    pub failure: Option<ActionFailure>,
    /// The end of the voting period or of the timelock; once it is closed, the block that closed it.
    pub due: Deadline,
    /// The validator set of its submission, and then, without power, validators that joined later and have voted.
    /// Where only members validate, the current set, or that of the block that closed it.
    pub voters: Vec<Voter>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Voter {
    pub validator: ValidatorId,
    pub power: Amount,
    /// `None` until it has voted.
    pub yes: Option<bool>,
}

impl Canonical for GovernanceProposal {
    /// The voters come from two sets, and the action can name each validator of one.
    const BYTES_MAX: usize = 2_048 + VALIDATORS_MAX * (2 * 42 + 32);
}

impl TableRow for GovernanceProposal {
    type Key = u64;
    const MODULE: u8 = 5;
    const KIND: u8 = 2;
}

impl GovernanceProposal {
    /// The power that votes yes, that votes no, and all power.
    #[must_use]
    pub fn tally(&self) -> (Amount, Amount, Amount) {
        tally(&self.voters)
    }

    /// The votes of another set of validators.
    fn votes_of(&self, powers: &[(ValidatorId, Amount)]) -> Vec<Voter> {
        let votes: BTreeMap<_, _> = self.voters.iter().map(|it| (it.validator, it.yes)).collect();
        let vote = |&(validator, power): &(ValidatorId, Amount)| Voter {
            validator,
            power,
            yes: votes.get(&validator).copied().flatten(),
        };
        powers.iter().map(vote).collect()
    }

    const fn booked_time(&self) -> Option<TimeMs> {
        match self.action {
            Action::ScheduleTimedUpgrade { time_ms, .. } => Some(time_ms),
            _ => None,
        }
    }

    fn voter(&self, id: ValidatorId) -> Option<&Voter> {
        self.voters.iter().find(|voter| voter.validator == id)
    }
}

fn tally(voters: &[Voter]) -> (Amount, Amount, Amount) {
    let power_of = |vote: Option<bool>| {
        let voters = voters.iter().filter(|voter| voter.yes == vote);
        voters.fold(Amount::ZERO, |sum, voter| sum.saturating_add(voter.power))
    };
    let yes = power_of(Some(true));
    let no = power_of(Some(false));
    let silent = power_of(None);
    (yes, no, yes.saturating_add(no).saturating_add(silent))
}

impl State {
    /// The proposals that accept votes, oldest first.
    pub fn open_proposals(&self) -> impl Iterator<Item = (u64, &GovernanceProposal)> {
        self.proposals
            .iter()
            .filter(|(_, row)| row.state.is_open())
            .map(|(number, row)| (*number, row))
    }

    /// The open proposals on which this validator can vote and has not.
    pub fn proposals_awaiting(&self, id: ValidatorId) -> impl Iterator<Item = u64> {
        self.open_proposals()
            .filter(move |(_, row)| {
                self.may_vote(id, row) && row.voter(id).is_none_or(|voter| voter.yes.is_none())
            })
            .map(|(number, _)| number)
    }

    fn may_vote(&self, id: ValidatorId, proposal: &GovernanceProposal) -> bool {
        self.validators.get(&id).is_some_and(|row| !self.is_excluded(row))
            && (proposal.voter(id).is_some() || self.scheduled_power(&id) > Amount::ZERO)
    }
}

pub(crate) fn propose(
    ctx: &mut ExecutionContext,
    operator: Address,
    body: &Propose,
    tx: TxId,
) -> Result<(), TxError> {
    // Two proposals with one action would split the votes for it, so the second is a vote instead.
    let same = ctx.state.open_proposals().find(|(_, row)| row.action == body.action);
    if let Some(proposal) = same.map(|(number, _)| number) {
        return vote(ctx, operator, &Vote { proposal, yes: true });
    }
    let (proposer, row) = operated_validator(ctx, &operator)?;
    let state = &ctx.state;
    let params = ctx.state.params();
    let submitted = ctx.block.height;
    let set = state
        .validator_set(submitted)
        .filter(|set| set.get(&proposer).is_some() && row.is_active())
        .ok_or(TxError::NotInSet)?;
    // Open proposals are never deleted and are tallied in every block, so each validator may have
    // only a few.
    let is_about_member = body.action.member().is_some();
    let further_allowed = if is_about_member { MEMBER_PROPOSALS_MAX - 1 } else { 0 };
    let blocking = state
        .open_proposals()
        .filter(|(_, row)| row.proposer == proposer)
        // An upgrade that has passed can wait for its time for weeks.
        .filter(|(_, row)| row.state == ProposalState::Voting || row.booked_time().is_none())
        .filter(|(_, row)| row.action.member().is_some() == is_about_member)
        .nth(further_allowed);
    if let Some((proposal, _)) = blocking {
        return Err(TxError::ProposalOpen { proposal });
    }
    action::check(ctx, &body.action, submitted, ActionStage::Submission)
        .map_err(|invalid| TxError::BadAction { reason: invalid.reason })?;
    let voters = set.members().iter().map(|member| Voter {
        validator: member.id,
        power: Amount(member.power),
        yes: None,
    });
    let row = GovernanceProposal {
        version: 1,
        proposer,
        action: body.action.clone(),
        text_hash: body.text_hash,
        submitted,
        state: ProposalState::Voting,
        failure: None,
        due: ctx.block.after(params.voting_blocks, params.voting_ms),
        voters: voters.collect(),
    };
    let number = state.proposals.last().map_or(1, |(last, _)| last.saturating_add(1));
    let oldest_closed =
        state.proposals.iter().find(|(_, row)| !row.state.is_open()).map(|(number, _)| *number);
    // The row has an entry for each voter, so its storage fee grows with the set.
    let fee = ACCOUNT_FEE.share(u64::try_from(set.len()).unwrap_or(u64::MAX), 1);
    fees::burn_storage_fee(ctx, operator, fee, tx)?;
    ctx.state.proposals.put(number, row);
    if let Some(oldest) = oldest_closed.filter(|_| ctx.state.proposals.len() > PROPOSALS_KEPT) {
        ctx.state.proposals.remove(&oldest);
    }
    ctx.emit(Event::Proposed { proposal: number, validator: proposer });
    Ok(())
}

pub(crate) fn vote(
    ctx: &mut ExecutionContext,
    operator: Address,
    &Vote { proposal, yes }: &Vote,
) -> Result<(), TxError> {
    let open = ctx.state.proposals.get(&proposal).filter(|row| row.state.is_open());
    let mut row = open.cloned().ok_or(TxError::ProposalNotOpen { proposal })?;
    let state = &ctx.state;
    let is_own = |id: &_| state.validators.get(id).is_some_and(|row| row.operator == operator);
    // An account may have exited and registered again, so it votes with each of its validators.
    let current = operated_validator(ctx, &operator).ok().map(|(id, _)| id);
    let earlier = row.voters.iter().map(|voter| voter.validator).filter(is_own);
    let own: BTreeSet<_> = earlier.chain(current).filter(|id| state.may_vote(*id, &row)).collect();
    if own.is_empty() {
        return Err(TxError::NotVoter);
    }
    // Later voters that have left the set count in neither tally. Dropping them bounds the row.
    row.voters.retain(|voter| {
        voter.power > Amount::ZERO || state.scheduled_power(&voter.validator) > Amount::ZERO
    });
    for validator in own {
        match row.voters.iter_mut().find(|voter| voter.validator == validator) {
            Some(voter) => voter.yes = Some(yes),
            // It joined after the submission, so it counts only in the tally of the current set.
            None => row.voters.push(Voter { validator, power: Amount::ZERO, yes: Some(yes) }),
        }
        ctx.emit(Event::Voted { proposal, validator, yes });
    }
    ctx.state.proposals.put(proposal, row);
    Ok(())
}

/// Advances each open proposal according to its votes and its deadline: expulsions first, and otherwise
/// the oldest first.
pub(super) fn decide_all(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    use ProposalState::{Executed, Failed, Rejected, Scheduled, Vetoed, Voting};
    let before = ctx.state.clone();
    let block = ctx.block;
    let mut powers = None;
    let mut open: Vec<_> = before.open_proposals().collect();
    // A member could otherwise supersede its expulsion, by a vote on an older proposal in the same block.
    open.sort_by_key(|(_, row)| !matches!(row.action, Action::Expel { .. }));
    for (number, row) in open {
        let is_superseded =
            ctx.state.proposals.get(&number).is_some_and(|now| !now.state.is_open());
        if is_superseded {
            continue;
        }
        let current = row.votes_of(powers.get_or_insert_with(|| ctx.state.current_powers()));
        let mut row = row.clone();
        if before.params().access == Access::Members && row.voters != current {
            row.voters.clone_from(&current);
            ctx.state.proposals.put(number, row.clone());
        }
        let tallies = [row.tally(), tally(&current)];
        let passes = tallies.iter().all(|(yes, _, total)| *yes >= row.action.threshold(*total));
        // Passing takes both sets, and so a majority of either one can stop it.
        let is_vetoed = tallies.iter().any(|(_, no, total)| *no > total.share(1, 2));
        // An open proposal would keep its proposer from making another.
        let cannot_pass = before.has_protocol(2)
            && (tallies.iter())
                .any(|(_, no, total)| total.saturating_sub(*no) < row.action.threshold(*total));
        let is_due = block.has_reached(row.due);
        let waits = row.action.has_timelock() && !InjectedFault::SkippedTimelock.is_active();
        let mut state = match row.state {
            // The order of the arms matters: votes in the block of a deadline still count, both for
            // passing and for a veto.
            Voting if passes && waits => Scheduled,
            Voting if passes => Executed,
            Voting if is_due || cannot_pass => Rejected,
            Scheduled if is_vetoed => Vetoed,
            Scheduled if is_due => Executed,
            _ => continue,
        };
        let mut failure = None;
        let booked = row.booked_time();
        // Operators plan for that time, so the upgrade must not come at another one.
        if state == Scheduled && booked.is_some_and(|time| !action::is_after_timelock(ctx, time)) {
            state = Failed;
            failure = Some(ActionFailure::HeightPassed);
        }
        if state == Executed {
            // The action may change the set.
            powers = None;
            match action::check(ctx, &row.action, row.submitted, ActionStage::Execution) {
                Ok(()) => action::execute(ctx, &row.action, row.submitted)?,
                Err(invalid) => {
                    state = Failed;
                    failure = Some(invalid.failure);
                }
            }
        }
        let due = match state {
            Scheduled => {
                let end = block.after(before.params().timelock_blocks, before.params().timelock_ms);
                Deadline { time_ms: booked.unwrap_or(end.time_ms), ..end }
            }
            _ => block.after(0, TimeMs::ZERO),
        };
        let member = row.action.member().cloned();
        ctx.state.proposals.put(number, GovernanceProposal { state, failure, due, ..row });
        ctx.emit(Event::ProposalChanged { proposal: number, state });
        if let Some(name) = member.filter(|_| state == Executed) {
            supersede_proposals_about(ctx, &name);
        }
    }
    Ok(())
}

/// Closes the open proposals about a member. Their votes were cast before the one that has just been
/// executed, so one more of them must not undo it.
fn supersede_proposals_about(ctx: &mut ExecutionContext, name: &MemberName) {
    let before = ctx.state.clone();
    let state = ProposalState::Superseded;
    let due = ctx.block.after(0, TimeMs::ZERO);
    for (number, row) in before.open_proposals() {
        if row.action.member() == Some(name) {
            ctx.state.proposals.put(number, GovernanceProposal { state, due, ..row.clone() });
            ctx.emit(Event::ProposalChanged { proposal: number, state });
        }
    }
}
