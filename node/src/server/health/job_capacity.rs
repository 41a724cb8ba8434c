//! Whether the validators can still run jobs, now and if this one is drained.
//!
//! The ledger marks a validator as silent only after it has missed a seat. On an idle chain it therefore
//! counts on one that has been off for days. So this module also leaves out those that do not vote.

use std::sync::atomic::Ordering;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Availability;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::tx::UnavailableReason;

use super::shortage::missing_validators;
use super::sync_state::SyncReport;
use crate::server::api_state::ApiState;

/// A validator is away if this node has seen no vote of it for this many of the newest blocks.
const AWAY_BLOCKS: u64 = 4;
/// Number of models that a refusal names.
const MODELS_NAMED_MAX: usize = 3;

impl ApiState {
    /// The other validators of the set that have stopped voting. Only a node that is in sync can tell.
    pub(crate) fn validators_away(&self, snapshot: &ChainSnapshot) -> Vec<ValidatorId> {
        let own = self.validator(snapshot);
        let since = snapshot.state.start_of_last(AWAY_BLOCKS);
        let votes = |id: ValidatorId| {
            // A rotation may have changed its key within these blocks.
            let is_its_key = |key: &PublicKey| snapshot.state.key_holder(key) == Some(id);
            self.node.seen_votes().has_voted_since(since, is_its_key)
        };
        let set = snapshot.next_validator_set();
        let others = set.members().iter().map(|member| member.id).filter(|id| Some(*id) != own);
        others.filter(|id| !votes(*id)).collect()
    }

    /// Fails if draining this node would stop jobs. One that is not in sync runs none, and may always drain.
    pub(crate) fn check_drain(&self) -> Result<(), Problem> {
        let snapshot = self.snapshot();
        match self.validator(&snapshot) {
            Some(own) if SyncReport::new(self, &snapshot).is_synced() => {
                check_jobs_continue(&snapshot.state, own, &self.validators_away(&snapshot))
            }
            _ => Ok(()),
        }
    }

    /// Repeats the check of an unforced drain once its report is in a block, and ends the drain if it fails.
    /// Two validators that begin at the same moment both pass the first check.
    pub(crate) fn confirm_drain(&self) -> Result<(), Problem> {
        let snapshot = self.snapshot();
        let own = self.validator(&snapshot);
        let is_reported = own.is_some_and(|own| is_reported_drained(&snapshot.state, own));
        if is_reported && self.drain_unconfirmed.swap(false, Ordering::Relaxed) {
            self.check_drain().inspect_err(|_| self.set_draining(false))?;
        }
        Ok(())
    }
}

fn is_reported_drained(state: &State, id: ValidatorId) -> bool {
    let drained = Availability::Unavailable(UnavailableReason::Drained);
    state.validators.get(&id).is_some_and(|row| row.availability == drained)
}

/// Fails if jobs that can run without the validators that are `away` cannot run without `own` too. Jobs
/// that have stopped already are no reason to keep a validator from its maintenance, unless its own drain has
/// stopped them.
fn check_jobs_continue(
    state: &State,
    own: ValidatorId,
    away: &[ValidatorId],
) -> Result<(), Problem> {
    let undrained = is_reported_drained(state, own).then(|| state.assuming_available(own));
    let Some(jobs) = jobs_that_need(undrained.as_ref().unwrap_or(state), own, away) else {
        return Ok(());
    };
    let mut detail = format!("{jobs} would stop, because too few other validators can run them");
    let others = state.validators.iter().map(|(id, _)| *id);
    let others = others.filter(|id| *id != own && state.is_member(id));
    let missing = missing_validators(state, others, None, away);
    if missing.is_empty() {
        let hint = "Nothing was changed. No other validator is missing, so these jobs have to wait \
                    while this one is off. To accept that: palisade node drain --force.";
        return Err(Problem::new(ErrorCode::NodeDrainStopsJobs, detail).hint(hint));
    }
    detail += &format!("; {missing}");
    Err(Problem::new(ErrorCode::NodeDrainStopsJobs, detail))
}

/// The jobs that would stop without `own`, in words.
fn jobs_that_need(state: &State, own: ValidatorId, away: &[ValidatorId]) -> Option<String> {
    let absent = [away, &[own]].concat();
    if state.can_run_jobs_without(away) && !state.can_run_jobs_without(&absent) {
        return Some("all jobs".to_owned());
    }
    let stopped = state.models.iter().map(|(root, _)| root).filter(|root| {
        state.is_ready(root)
            && state.can_run_model_without(root, away)
            && !state.can_run_model_without(root, &absent)
    });
    let mut roots: Vec<String> = stopped.map(|root| format!("model {root}")).collect();
    let more = roots.len().saturating_sub(MODELS_NAMED_MAX);
    roots.truncate(MODELS_NAMED_MAX);
    roots.extend((more > 0).then(|| format!("{more} more")));
    (!roots.is_empty()).then(|| format!("the jobs of {}", roots.join(", ")))
}

#[cfg(test)]
mod tests {
    use palisade_protocol::params::Access;
    use palisade_protocol::tx::{HostStatus, Report};

    use super::*;
    use crate::server::test_chain::{genesis, hold, id, model, report};

    fn chain(access: Access, founders: u8) -> State {
        State::genesis(&genesis(access, founders)).unwrap()
    }

    #[test]
    fn a_member_may_not_drain_while_another_is_away_or_drained() {
        let state = chain(Access::Members, 4);
        assert!(check_jobs_continue(&state, id(0), &[]).is_ok());
        let refusal = check_jobs_continue(&state, id(0), &[id(3)]).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::NodeDrainStopsJobs);
        assert!(refusal.detail.starts_with("all jobs would stop"), "{refusal:?}");
        assert!(refusal.detail.ends_with("; firm-3.example is away"), "{refusal:?}");
        assert!(refusal.hint.contains("palisade node drain --force"), "{refusal:?}");

        let availability = Some(HostStatus::Unavailable(UnavailableReason::Drained));
        let state = report(&state, &[2], &Report { availability, ..Report::default() });
        let refusal = check_jobs_continue(&state, id(0), &[]).unwrap_err();
        assert!(refusal.detail.ends_with("firm-2.example is drained"), "{refusal:?}");
        assert!(check_jobs_continue(&state, id(0), &[id(3)]).is_ok(), "jobs have stopped already");
    }

    #[test]
    fn two_members_that_drain_at_once_fail_the_second_check() {
        let availability = Some(HostStatus::Unavailable(UnavailableReason::Drained));
        let drain = Report { availability, ..Report::default() };
        let state = chain(Access::Members, 4);
        assert!(check_jobs_continue(&report(&state, &[0], &drain), id(0), &[]).is_ok());

        let both = report(&state, &[0, 2], &drain);
        let refusal = check_jobs_continue(&both, id(0), &[]).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::NodeDrainStopsJobs);
        assert!(refusal.detail.ends_with("firm-2.example is drained"), "{refusal:?}");
        assert!(check_jobs_continue(&both, id(0), &[id(3)]).is_ok(), "its return would not help");
    }

    #[test]
    fn an_open_chain_can_spare_two_of_four() {
        let state = chain(Access::Open, 4);
        assert!(check_jobs_continue(&state, id(0), &[id(3)]).is_ok());
        assert!(check_jobs_continue(&state, id(0), &[id(2), id(3)]).is_err());
    }

    #[test]
    fn a_validator_that_is_always_needed_is_not_told_to_wait() {
        for (access, founders) in [(Access::Open, 1), (Access::Members, 3)] {
            let refusal = check_jobs_continue(&chain(access, founders), id(0), &[]).unwrap_err();
            assert!(refusal.hint.contains("palisade node drain --force"), "{refusal:?}");
            assert!(!refusal.hint.contains("Wait until"), "{refusal:?}");
        }
    }

    #[test]
    fn a_holder_that_a_ready_model_needs_may_not_drain() {
        let mut genesis = genesis(Access::Members, 4);
        genesis.models = vec![model(1), model(2)];
        let ready = genesis.models[0].model.model_root();
        let pending = genesis.models[1].model.model_root();
        let state = hold(&State::genesis(&genesis).unwrap(), &[0, 1, 2], &[ready]);
        let state = hold(&state, &[0, 3], &[pending]);
        let refusal = check_jobs_continue(&state, id(0), &[]).unwrap_err();
        let expected = format!("the jobs of model {ready} would stop");
        assert!(refusal.detail.starts_with(&expected), "{refusal:?}");
        assert!(check_jobs_continue(&state, id(3), &[]).is_ok());
    }
}
