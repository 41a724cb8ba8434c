//! Invariants of a consortium's year:
//!
//! - V1: a job succeeds if more than two thirds of the validators could run it.
//! - V2: a model is dropped exactly when it was removed, or was not listed and had no job for the idle time. Its
//!   deposit then returns whole, and jobs with it are refused.
//! - V3: no money appears or vanishes, and the treasury pays exactly the grants that were voted for.
//! - V4: every step of the story ends, and every [`Milestone`] that the story contains happens.
//!
//! Whether a validator *could run* a job is decided from what the simulator has done to its host: the node was
//! up, connected, not drained, and had a sound release. The ledger's opinion does not count. So it is no excuse
//! that a validator is silent, has a slash, or has only just joined and lacks the model.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::{AppliedBlock, State, TxError};
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::units::{Amount, TimeMs};

use super::founding::{CLIENT_GRANT, DOWNLOAD_MS_MAX, admission_grant};
use super::{CLIENT, DAY_MS, FIRMS, FOUNDER, MemberModel, ModelPurpose};
use crate::app::Violation;
use crate::ledger_app::invariants::{CheckResult, LedgerChecks, ensure};
use crate::ledger_app::membership::operator_name;

/// The time that a host gets after any trouble: to download the models that it has missed, and to report them.
pub(super) const RECOVERY_MS: u64 = DOWNLOAD_MS_MAX + DAY_MS;
/// A listed model counts as forgotten after this long, which is twice the life of an unlisted one.
const FORGOTTEN_MS: u64 = 180 * DAY_MS;

macro_rules! milestones {
    ($($name:ident, $need:ident: $text:literal;)*) => {
        /// Something that happens in a year of a consortium. `SimulationOutcome::tally` counts each by its
        /// [description](Self::description).
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Milestone {
            $(#[doc = $text] $name,)*
        }

        impl Milestone {
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            #[must_use]
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            const fn occurrence(self) -> Occurrence {
                match self {
                    $(Self::$name => Occurrence::$need,)*
                }
            }
        }
    };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Occurrence {
    EveryYear,
    SomeYears,
}

milestones! {
    RunnableJobSucceeded, EveryYear: "jobs that more than two thirds could run, and that succeeded";
    OtherJobSucceeded, SomeYears: "other jobs that succeeded";
    OtherJobFailed, EveryYear: "other jobs that did not";
    JobWhileSecondJoined, EveryYear: "jobs that succeeded while the second validator joined";
    JobWhileThirdJoined, EveryYear: "jobs that succeeded while the third validator joined";
    RunnableJobWhileThirdJoined, SomeYears: "of those, jobs that more than two thirds could run";
    JobNeededOffender, EveryYear: "jobs that needed a validator with a held slash";
    JobNeededSlashed, EveryYear: "jobs that needed a validator that was slashed";
    JobAfterGrant, EveryYear: "jobs of a member that had run dry";
    JobWithForgottenModel, EveryYear: "jobs with a listed model that was idle for half a year";
    JobWithModelPushedAgain, EveryYear: "jobs with a model that was dropped and pushed again";
    Joined, EveryYear: "validators that joined";
    Left, EveryYear: "validators that left";
    Expelled, EveryYear: "members that were expelled";
    FounderGone, SomeYears: "founders that left or were expelled";
    BondReturned, EveryYear: "bonds that were returned";
    Absence, EveryYear: "long absences of a validator";
    FounderAbsence, SomeYears: "long absences of the founder";
    VoteDuringAbsence, EveryYear: "proposals that passed during a long absence";
    Crash, EveryYear: "crashes";
    Slashed, EveryYear: "slashes";
    Grant, EveryYear: "grants to a member that had run dry";
    IdleModelDropped, EveryYear: "idle models that were dropped and refunded";
    RemovedModelDropped, EveryYear: "removed models that were dropped and refunded";
    DroppedModelRefused, EveryYear: "jobs refused for a dropped model";
    WithdrawnListingRefused, EveryYear: "jobs refused for a withdrawn listing";
    ExpelledListingRefused, EveryYear: "jobs refused for the listing of an expelled member";
}

impl Milestone {
    pub(super) fn count(self, tally: &mut LedgerChecks) {
        tally.count(self.description(), 1);
    }

    fn count_if(self, tally: &mut LedgerChecks, has_happened: bool) {
        tally.count(self.description(), has_happened.into());
    }
}

/// A job from its signature to its result.
#[derive(Debug)]
struct AwaitedJob {
    member: usize,
    model: MemberModel,
    /// In virtual time.
    signed_ms: u64,
    is_on_chain: bool,
    /// The validator sets of that time, oldest first, as the indexes of their firms.
    sets: Vec<BTreeSet<usize>>,
}

#[derive(Debug)]
struct StoredModel {
    payer: Address,
    deposit: Amount,
    /// The block time of its push or its last job.
    used: TimeMs,
    is_listed: bool,
}

#[derive(Debug, Default)]
pub(super) struct YearChecks {
    /// The validator of each firm.
    ids: Vec<ValidatorId>,
    /// The firms in the validator set of the newest block.
    set: BTreeSet<usize>,
    /// The last virtual time at which each firm could not run jobs.
    unable_ms: BTreeMap<usize, u64>,
    /// The firms that have begun to leave or to be expelled.
    exiting: BTreeSet<usize>,
    is_validator_away: bool,
    with_held_slash: BTreeSet<ValidatorId>,
    slashed: BTreeSet<ValidatorId>,
    jobs: BTreeMap<JobId, AwaitedJob>,
    /// The virtual time at which the last successful job of each model was signed.
    succeeded_ms: BTreeMap<MemberModel, u64>,
    stored: BTreeMap<Digest, StoredModel>,
    /// The models whose owners have begun to withdraw them or to be expelled.
    removed: BTreeSet<Digest>,
    dropped: BTreeSet<Digest>,
    has_client_run_out_of_money: bool,
    supply: Amount,
    treasury: Amount,
}

/// What the story tells the checks, and asks them.
impl YearChecks {
    pub(super) fn new(genesis: &Genesis, ids: Vec<ValidatorId>) -> Self {
        Self {
            ids,
            set: BTreeSet::from([FOUNDER]),
            supply: genesis.supply().unwrap_or_default(),
            treasury: genesis.treasury,
            ..Self::default()
        }
    }

    pub(super) fn note_unable(&mut self, firm: usize, now_ms: u64) {
        self.unable_ms.insert(firm, now_ms);
    }

    pub(super) fn note_exit(&mut self, firm: usize) {
        self.exiting.insert(firm);
    }

    pub(super) fn note_absence(&mut self, tally: &mut LedgerChecks, firm: usize) {
        self.is_validator_away = self.set.contains(&firm);
        Milestone::Absence.count_if(tally, self.is_validator_away);
        Milestone::FounderAbsence.count_if(tally, firm == FOUNDER);
    }

    pub(super) fn note_return(&mut self, firm: usize) {
        self.is_validator_away &= !self.set.contains(&firm);
    }

    pub(super) fn note_removal(&mut self, model: MemberModel) {
        self.removed.insert(model.root());
    }

    pub(super) fn note_job(
        &mut self,
        job: JobId,
        member: usize,
        model: MemberModel,
        signed_ms: u64,
    ) {
        let sets = vec![self.set.clone()];
        self.jobs.insert(job, AwaitedJob { member, model, signed_ms, is_on_chain: false, sets });
    }

    pub(super) fn has_open_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    pub(super) fn has_open_job_of(&self, member: usize) -> bool {
        self.jobs.values().any(|job| job.member == member)
    }

    pub(super) fn has_unsubmitted_job_with(&self, model: MemberModel) -> bool {
        self.jobs.values().any(|job| job.model == model && !job.is_on_chain)
    }

    pub(super) fn has_succeeded_since(&self, model: MemberModel, since_ms: u64) -> bool {
        self.succeeded_ms.get(&model).is_some_and(|signed_ms| *signed_ms >= since_ms)
    }

    pub(super) fn describe_open_jobs(&self) -> String {
        format!("the jobs {:?}", self.jobs)
    }

    /// Call this when a member has no transaction under way. If it has signed a job that is not on the chain,
    /// that job has failed. `error` is the reason, unless a block has refused it or it has expired.
    pub(super) fn end_unsubmitted_job(
        &mut self,
        tally: &mut LedgerChecks,
        member: usize,
        error: Option<&TxError>,
    ) -> CheckResult {
        let lost = self.jobs.iter().find(|(_, job)| job.member == member && !job.is_on_chain);
        match lost.map(|(id, _)| *id) {
            Some(id) => self.job_failed(tally, id, &format!("is not accepted ({error:?})")),
            None => Ok(()),
        }
    }
}

/// The checks themselves.
impl YearChecks {
    pub(super) fn check_block(
        &mut self,
        tally: &mut LedgerChecks,
        applied: &AppliedBlock,
    ) -> CheckResult {
        let state = &applied.state;
        self.follow_set(tally, state);
        for event in &applied.events {
            self.follow_jobs(tally, state, event)?;
            self.follow_models(tally, applied, event)?;
            self.follow_members(tally, state, event);
        }
        self.check_idle_models(state)?;
        self.check_money(state)
    }

    fn follow_set(&mut self, tally: &mut LedgerChecks, state: &State) {
        let voters = state.validator_set(state.height());
        let is_voter = |firm: &usize| voters.is_some_and(|set| set.get(&self.ids[*firm]).is_some());
        let set: BTreeSet<usize> = (0..FIRMS).filter(is_voter).collect();
        if set == self.set {
            return;
        }
        Milestone::Joined.count_if(tally, set.len() > self.set.len());
        Milestone::FounderGone
            .count_if(tally, self.set.contains(&FOUNDER) && !set.contains(&FOUNDER));
        self.jobs.values_mut().for_each(|job| job.sets.push(set.clone()));
        self.set = set;
    }

    fn follow_jobs(
        &mut self,
        tally: &mut LedgerChecks,
        state: &State,
        event: &Event,
    ) -> CheckResult {
        match *event {
            Event::Queued { job, .. } => {
                let open = self.jobs.get_mut(&job).ok_or_else(|| unknown(job))?;
                open.is_on_chain = true;
                if let Some(stored) = self.stored.get_mut(&open.model.root()) {
                    stored.used = state.head().time_ms;
                }
                Ok(())
            }
            Event::Final { job, .. } => self.job_succeeded(tally, state, job),
            Event::Failed { job, code, .. } => {
                self.job_failed(tally, job, &format!("fails ({code:?})"))
            }
            Event::Expired { job, .. }
            | Event::Cancelled { job, .. }
            | Event::Displaced { job, .. } => {
                self.job_failed(tally, job, &format!("ends as {}", event.name()))
            }
            _ => Ok(()),
        }
    }

    /// Whether more than two thirds of each set in the life of a job could run it for all of that time.
    fn was_runnable(&self, job: &AwaitedJob) -> bool {
        let could_run = |firm: &&usize| {
            let has_recovered = |unable_ms: &u64| unable_ms + RECOVERY_MS < job.signed_ms;
            !self.exiting.contains(firm) && self.unable_ms.get(firm).is_none_or(has_recovered)
        };
        job.sets.iter().all(|set| 3 * set.iter().filter(could_run).count() > 2 * set.len())
    }

    fn job_failed(&mut self, tally: &mut LedgerChecks, id: JobId, how: &str) -> CheckResult {
        let job = self.jobs.remove(&id).ok_or_else(|| unknown(id))?;
        Milestone::OtherJobFailed.count(tally);
        ensure(!self.was_runnable(&job), "V1", || {
            format!("job {id} {how}, although more than two thirds could run it: {job:?}")
        })
    }

    /// Invariant J7 checks that its answer is the right one.
    fn job_succeeded(&mut self, tally: &mut LedgerChecks, state: &State, id: JobId) -> CheckResult {
        let job = self.jobs.remove(&id).ok_or_else(|| unknown(id))?;
        let was_runnable = self.was_runnable(&job);
        Milestone::RunnableJobSucceeded.count_if(tally, was_runnable);
        Milestone::OtherJobSucceeded.count_if(tally, !was_runnable);

        let has_grown_to = |size: usize| job.sets.iter().skip(1).any(|set| set.len() == size);
        Milestone::JobWhileSecondJoined.count_if(tally, has_grown_to(2));
        Milestone::JobWhileThirdJoined.count_if(tally, has_grown_to(3));
        Milestone::RunnableJobWhileThirdJoined.count_if(tally, has_grown_to(3) && was_runnable);

        // With one of four or five away, a result needs all the others.
        let head = state.jobs.get(&id).ok_or_else(|| unknown(id))?;
        let has_needed = |among: &BTreeSet<ValidatorId>| {
            self.is_validator_away && head.attesters().any(|seat| among.contains(&seat.validator))
        };
        Milestone::JobNeededOffender.count_if(tally, has_needed(&self.with_held_slash));
        Milestone::JobNeededSlashed.count_if(tally, has_needed(&self.slashed));
        Milestone::JobAfterGrant
            .count_if(tally, job.member == CLIENT && self.has_client_run_out_of_money);

        let previous_ms = self.succeeded_ms.insert(job.model, job.signed_ms);
        let was_forgotten = previous_ms.is_some_and(|ms| ms + FORGOTTEN_MS <= job.signed_ms);
        let is_listed = job.model.usage != ModelPurpose::Private;
        Milestone::JobWithForgottenModel.count_if(tally, was_forgotten && is_listed);
        let was_dropped = self.dropped.contains(&job.model.root());
        Milestone::JobWithModelPushedAgain.count_if(tally, was_dropped);
        Ok(())
    }

    fn follow_models(
        &mut self,
        tally: &mut LedgerChecks,
        applied: &AppliedBlock,
        event: &Event,
    ) -> CheckResult {
        let now = applied.state.head().time_ms;
        match *event {
            Event::ModelRegistered { model, payer, deposit, .. } => {
                self.stored
                    .insert(model, StoredModel { payer, deposit, used: now, is_listed: false });
            }
            Event::ModelListed { model, .. } => {
                self.stored.get_mut(&model).ok_or_else(|| unknown(model))?.is_listed = true;
            }
            Event::ModelDropped { model } => {
                let stored = self.stored.remove(&model).ok_or_else(|| unknown(model))?;
                let is_idle = stored.is_idle(&applied.state);
                ensure(is_idle || self.removed.contains(&model), "V2", || {
                    format!("model {model} is dropped at {now}: {stored:?}")
                })?;
                let refund =
                    Event::DepositReturned { model, to: stored.payer, amount: stored.deposit };
                ensure(applied.events.contains(&refund), "V2", || {
                    format!("model {model} is dropped without {refund:?}")
                })?;
                Milestone::IdleModelDropped.count_if(tally, is_idle);
                Milestone::RemovedModelDropped.count_if(tally, !is_idle);
                self.dropped.insert(model);
            }
            _ => {}
        }
        Ok(())
    }

    fn check_idle_models(&self, state: &State) -> CheckResult {
        self.stored.iter().try_for_each(|(model, stored)| {
            ensure(!stored.is_idle(state), "V2", || format!("model {model} is kept: {stored:?}"))
        })
    }

    fn follow_members(&mut self, tally: &mut LedgerChecks, state: &State, event: &Event) {
        match event {
            Event::Admitted { member, .. } => {
                let index = (0..=CLIENT).find(|index| operator_name(*index) == *member);
                self.treasury =
                    self.treasury.saturating_sub(index.map_or(Amount::ZERO, admission_grant));
            }
            Event::Expelled { .. } => Milestone::Expelled.count(tally),
            // Both kinds of exit end the right to validate, but an expelled member has no rights left to end.
            Event::RightEnded { .. } => Milestone::Left.count(tally),
            Event::Unbonded { .. } => Milestone::BondReturned.count(tally),
            Event::ProposalChanged { proposal, state: ProposalState::Executed } => {
                Milestone::VoteDuringAbsence.count_if(tally, self.is_validator_away);
                let action = state.proposals.get(proposal).map(|row| &row.action);
                if matches!(action, Some(Action::Grant { .. })) {
                    self.treasury = self.treasury.saturating_sub(CLIENT_GRANT);
                    self.has_client_run_out_of_money = true;
                    Milestone::Grant.count(tally);
                }
            }
            Event::SlashHeld { validator, .. } => _ = self.with_held_slash.insert(*validator),
            Event::Slashed { validator, .. } => {
                self.with_held_slash.remove(validator);
                self.slashed.insert(*validator);
                Milestone::Slashed.count(tally);
            }
            _ => {}
        }
    }

    fn check_money(&self, state: &State) -> CheckResult {
        let pools = state.pools();
        ensure(pools.treasury == self.treasury, "V3", || {
            format!("the treasury has {}, and the votes leave {}", pools.treasury, self.treasury)
        })?;
        let amounts = [pools.treasury, pools.reward_pool, pools.burned]
            .into_iter()
            .chain(state.accounts.iter().map(|(_, row)| row.balance))
            .chain(state.validators.iter().map(|(_, row)| row.bond))
            .chain(state.unbonding.iter().map(|(_, row)| row.amount))
            .chain(state.deposits.iter().map(|(_, row)| row.amount))
            .chain(state.jobs.iter().map(|(_, head)| head.amounts.held));
        let total = amounts.fold(Amount::ZERO, Amount::saturating_add);
        ensure(total == self.supply, "V3", || {
            format!("all money is {total}, and that of the genesis was {}", self.supply)
        })
    }
}

/// Checks that the year had all that the story promises (V4). V1 says little if few jobs were runnable.
pub(in crate::ledger_app) fn check_end(tally: &LedgerChecks) -> CheckResult {
    let times =
        |milestone: Milestone| tally.tally.get(milestone.description()).copied().unwrap_or(0);
    for milestone in Milestone::ALL.iter().filter(|it| it.occurrence() == Occurrence::EveryYear) {
        ensure(times(*milestone) > 0, "V4", || {
            format!("the year had no {}", milestone.description())
        })?;
    }
    let runnable = times(Milestone::RunnableJobSucceeded);
    let others = times(Milestone::OtherJobSucceeded) + times(Milestone::OtherJobFailed);
    ensure(runnable > others, "V4", || {
        format!("only {runnable} jobs were runnable, and {others} were not")
    })
}

impl StoredModel {
    fn is_idle(&self, state: &State) -> bool {
        let deadline = self.used.saturating_add(state.params().model_idle_ms);
        !self.is_listed && deadline <= state.head().time_ms
    }
}

fn unknown(key: impl std::fmt::Display) -> Violation {
    Violation::new("V4", format!("{key} is no part of the story"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNED_MS: u64 = 100 * DAY_MS;

    fn job_with_sets(sizes: &[usize]) -> AwaitedJob {
        let sets = sizes.iter().map(|size| (0..*size).collect()).collect();
        let model = MemberModel::daily(FOUNDER);
        AwaitedJob { member: CLIENT, model, signed_ms: SIGNED_MS, is_on_chain: true, sets }
    }

    #[test]
    fn a_job_is_runnable_without_one_of_four_but_not_without_one_of_three() {
        let mut checks = YearChecks::default();
        checks.note_unable(2, SIGNED_MS);
        assert!(checks.was_runnable(&job_with_sets(&[2])));
        assert!(checks.was_runnable(&job_with_sets(&[4, 5])));
        assert!(!checks.was_runnable(&job_with_sets(&[2, 3])));
        checks.note_exit(0);
        assert!(!checks.was_runnable(&job_with_sets(&[4])));
    }

    #[test]
    fn trouble_is_no_excuse_once_the_host_has_had_time_to_recover() {
        let mut checks = YearChecks::default();
        checks.note_unable(1, SIGNED_MS - RECOVERY_MS - 1);
        assert!(checks.was_runnable(&job_with_sets(&[2, 3])));
        checks.note_unable(1, SIGNED_MS - RECOVERY_MS);
        assert!(!checks.was_runnable(&job_with_sets(&[2, 3])));
    }
}
