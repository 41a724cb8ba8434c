//! Invariants of governance:
//!
//! - G1: a proposal passes only with enough of the current power and, on an open chain, of the power of its
//!   submission, and waits for its timelock.
//! - G2: parameters, held slashes and the pause change only as proposals and the guardian say.
//! - G3: no job is accepted or started during a pause.
//! - G4: only validators vote, and proposing an action that is open is a yes vote for it.
//! - G5: executing a proposal about a member closes exactly the other open proposals about that name.
//! - G6: the treasury pays exactly the grants of executed proposals, and receives nothing.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::governance::GovernanceProposal;
use palisade_ledger::money::Compartment;
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Height, TimeMs};

use super::powers::{self, Powers};
use super::{BlockView, CheckResult, ensure, missing};

#[derive(Debug, Default)]
struct TrackedProposal {
    /// The validator set of its submission.
    set: Powers,
    votes: BTreeMap<ValidatorId, bool>,
    scheduled: Option<(Height, TimeMs)>,
}

#[derive(Debug, Default)]
pub(super) struct GovernanceChecks {
    /// Those of the open proposals.
    ballots: BTreeMap<u64, TrackedProposal>,
}

fn set_at(view: &BlockView<'_>, height: Height) -> Powers {
    let set = view.before.set_at(height).unwrap_or_default();
    set.members().iter().map(|it| (it.id, it.power)).collect()
}

/// The member that an action is about.
const fn subject(action: &Action) -> Option<&MemberName> {
    match action {
        Action::Admit { name, .. } | Action::Expel { name } | Action::Grant { name, .. } => {
            Some(name)
        }
        _ => None,
    }
}

impl TrackedProposal {
    /// Records a vote. Returns whether the validator may cast it.
    fn vote(&mut self, view: &BlockView<'_>, validator: ValidatorId, yes: bool) -> bool {
        let newest = set_at(view, view.height().next());
        let state = view.before;
        let is_voter = self.set.contains_key(&validator)
            || newest.contains_key(&validator)
            || self.votes.contains_key(&validator);
        let exit = state.validators.get(&validator).and_then(|row| row.exit);
        let is_open = state.params().access == Access::Open;
        if is_open {
            // A validator that has joined after the submission loses its vote when it leaves again.
            self.votes.retain(|id, _| self.set.contains_key(id) || newest.contains_key(id));
        }
        self.votes.insert(validator, yes);
        is_voter && exit.is_none_or(|exit| is_open && exit == ExitReason::Gone)
    }

    /// Whether the rules allow the proposal to enter this state now.
    fn allows(
        &mut self,
        view: &BlockView<'_>,
        current: &Powers,
        action: &Action,
        state: ProposalState,
    ) -> bool {
        let header = view.block.header;
        let params = view.before.params();
        let sets =
            std::iter::once(current).chain((params.access == Access::Open).then_some(&self.set));
        let is_urgent = matches!(
            action,
            Action::CancelUpgrade | Action::CancelSlashes { .. } | Action::SetPause { .. }
        );
        let mut passes = true;
        let mut is_vetoed = false;
        for set in sets {
            let power = |vote| {
                let voters = set.iter().filter(|(id, _)| self.votes.get(*id) == Some(&vote));
                voters.map(|(_, power)| power).sum::<u64>()
            };
            let yes = power(true);
            let no = power(false);
            let total = set.values().sum::<u64>();
            passes &= if is_urgent { 2 * yes > total } else { 3 * yes > 2 * total };
            is_vetoed |= 2 * no > total;
        }
        let is_immediate = is_urgent || subject(action).is_some();
        match state {
            ProposalState::Voting => false,
            ProposalState::Rejected => !passes,
            ProposalState::Scheduled => {
                let is_first = self.scheduled.replace((header.height, header.time_ms)).is_none();
                is_first && passes && !is_immediate
            }
            ProposalState::Vetoed => is_vetoed,
            // It does not depend on the votes. G5 checks it.
            ProposalState::Superseded => true,
            _ if is_immediate => passes,
            _ => self.scheduled.is_some_and(|(height, time)| {
                !is_vetoed
                    && header.height >= height.plus(params.timelock_blocks)
                    && header.time_ms.0 >= time.0 + params.timelock_ms.0
            }),
        }
    }
}

impl GovernanceChecks {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        let mut current = powers::after_transactions(view);
        if current.is_empty() {
            current = set_at(view, view.height().next());
        }
        let mut executed = Vec::new();
        let mut removed = Vec::new();
        for event in &view.applied.events {
            match *event {
                Event::Proposed { proposal, .. } => {
                    let set = set_at(view, view.height());
                    self.ballots
                        .insert(proposal, TrackedProposal { set, ..TrackedProposal::default() });
                }
                Event::Voted { proposal, validator, yes } => {
                    let ballot = self.ballots.get_mut(&proposal);
                    ensure(ballot.is_some_and(|it| it.vote(view, validator, yes)), "G4", || {
                        format!("{validator} may not vote on proposal {proposal}")
                    })?;
                }
                // This event precedes that of the proposal which causes it.
                Event::Removed { validator } => removed.push(validator),
                Event::ProposalChanged { proposal, state } => {
                    let action = &view
                        .after()
                        .proposals
                        .get(&proposal)
                        .ok_or_else(|| missing(proposal))?
                        .action;
                    let ballot = self.ballots.entry(proposal).or_default();
                    ensure(ballot.allows(view, &current, action, state), "G1", || {
                        format!("{action:?} is {} with {ballot:?} and {current:?}", state.name())
                    })?;
                    executed.extend((state == ProposalState::Executed).then_some(action));
                    if state != ProposalState::Scheduled {
                        self.ballots.remove(&proposal);
                    }
                    current.retain(|id, _| !removed.contains(id));
                }
                _ => {}
            }
        }
        // Where only members validate, one that returns to the set has to vote again.
        if view.before.params().access == Access::Members {
            for ballot in self.ballots.values_mut() {
                ballot.votes.retain(|id, _| current.contains_key(id));
            }
        }
        check_repeated_actions(view)?;
        check_superseded(view)?;
        check_treasury(view, &executed)?;
        check_effects(view, &executed)?;
        check_pause(view)
    }
}

fn check_repeated_actions(view: &BlockView<'_>) -> CheckResult {
    // A proposal that has closed in this block has that as its deadline.
    let is_open = |row: &GovernanceProposal| row.state.is_open() || row.due.height == view.height();
    let open: Vec<_> = view.after().proposals.iter().filter(|(_, row)| is_open(row)).collect();
    for (place, (number, row)) in open.iter().enumerate() {
        ensure(open[..place].iter().all(|(_, other)| other.action != row.action), "G4", || {
            format!("proposal {number} repeats {:?}", row.action)
        })?;
    }
    for tx in view.accepted_txs() {
        let TxBody::Propose(body) = tx.body else { continue };
        let same = view.before.open_proposals().find(|(_, row)| row.action == body.action);
        let Some((number, _)) = same else { continue };
        let is_own_yes = |event: &Event| match *event {
            Event::Voted { proposal, validator, yes } => {
                let mut rows = [view.before, view.after()]
                    .into_iter()
                    .filter_map(|it| it.validators.get(&validator));
                proposal == number && yes && rows.any(|row| row.operator == tx.signer.address())
            }
            _ => false,
        };
        ensure(view.applied.events.iter().any(is_own_yes), "G4", || {
            format!("proposing {:?} again is no vote for proposal {number}", body.action)
        })?;
    }
    Ok(())
}

fn check_superseded(view: &BlockView<'_>) -> CheckResult {
    // The members about which this block has executed a proposal so far.
    let mut decided = BTreeSet::new();
    for event in &view.applied.events {
        let Event::ProposalChanged { proposal, state } = *event else { continue };
        let row = view.after().proposals.get(&proposal).ok_or_else(|| missing(proposal))?;
        let name = subject(&row.action);
        let is_outdated = name.is_some_and(|name| decided.contains(name));
        ensure(is_outdated == (state == ProposalState::Superseded), "G5", || {
            format!("{:?} is {} after proposals about {decided:?}", row.action, state.name())
        })?;
        decided.extend(name.filter(|_| state == ProposalState::Executed));
    }
    view.after().open_proposals().try_for_each(|(number, row)| {
        ensure(subject(&row.action).is_none_or(|name| !decided.contains(name)), "G5", || {
            format!("proposal {number} stays open, and a late vote could execute {:?}", row.action)
        })
    })
}

fn check_treasury(view: &BlockView<'_>, executed: &[&Action]) -> CheckResult {
    let mut left = view.before.pools().treasury.0;
    let mut expected = Vec::new();
    for action in executed {
        let (to, amount) = match action {
            // An admission gets what is left, and never fails for lack of money.
            Action::Admit { account, grant, .. } => (*account, grant.0.min(left)),
            Action::Grant { name, amount } => {
                (view.after().members.get(name).ok_or_else(|| missing(name))?.account, amount.0)
            }
            _ => continue,
        };
        left = left.saturating_sub(amount);
        expected.extend((amount > 0).then_some((Compartment::Balance(to), amount)));
    }
    let moves = view.applied.moves.iter().filter(|it| it.from == Compartment::Treasury);
    let paid: Vec<_> = moves.map(|it| (it.to.clone(), it.amount.0)).collect();
    ensure(paid == expected && view.after().pools().treasury.0 == left, "G6", || {
        format!("the treasury pays {paid:?}, the rules say {expected:?} and leave {left}")
    })
}

fn check_effects(view: &BlockView<'_>, executed: &[&Action]) -> CheckResult {
    let mut changes = Vec::new();
    let mut cancelled = BTreeSet::<ValidatorId>::new();
    let mut pauses = false;
    for action in executed {
        match action {
            Action::SetParams { changes: more } => changes.extend(more.iter().cloned()),
            Action::CancelSlashes { validators } => cancelled.extend(validators),
            Action::SetPause { .. } => pauses = true,
            _ => {}
        }
    }
    let params = view.after().params();
    ensure(
        view.before.params().with_changes(&changes).as_ref() == Ok(params)
            && params.check().is_ok(),
        "G2",
        || format!("the parameters are {params:?} after {changes:?}"),
    )?;
    let role = view.before.governance().guardian;
    let mut asking: BTreeSet<_> =
        role.iter().flat_map(|role| &role.requests).map(|(address, _)| address).collect();
    view.applied.events.iter().try_for_each(|event| {
        let is_authorised = match event {
            Event::SlashCancelled { validator, .. } => cancelled.contains(validator),
            Event::PauseRequested { guardian } => {
                asking.insert(guardian);
                role.as_ref().is_some_and(|role| role.guardian.addresses.contains(guardian))
            }
            Event::Paused { .. } => {
                pauses
                    || role
                        .as_ref()
                        .is_some_and(|role| asking.len() >= role.guardian.threshold.into())
            }
            _ => true,
        };
        ensure(is_authorised, "G2", || format!("nobody has authorised {event:?}"))
    })
}

fn check_pause(view: &BlockView<'_>) -> CheckResult {
    let [was_paused, is_paused] =
        [view.before, view.after()].map(|state| state.governance().pause.is_some());
    view.after().jobs.iter().try_for_each(|(job, head)| {
        let enters = (was_paused && head.submitted == view.height())
            || (is_paused && head.start_height() == Some(view.height()));
        ensure(!enters, "G3", || format!("job {job} is accepted or started during a pause"))
    })
}
