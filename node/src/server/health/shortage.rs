//! Whether too few validators can run jobs, and which ones are missing.
//!
//! Blocks go on while validators are drained or short of disk space, so the chain looks healthy. A job would
//! wait in the queue until it expires, and pay its transaction's fee for that. Nodes therefore refuse it.

use std::time::Duration;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::validators::{Availability, AvailabilityState};
use palisade_ledger::State;
use palisade_protocol::digest::{Digest, ValidatorId};

use super::presence::validator_name;
use super::sync_state::SyncReport;
use crate::server::api_state::ApiState;

/// Number of validators that one sentence names.
const NAMES_MAX: usize = 10;

impl ApiState {
    /// Names the validators for lack of which no job can run, or none of `model` if that is ready. `None` if
    /// there are enough, or if this node is not in sync and so cannot tell.
    pub(crate) fn validator_shortage(
        &self,
        snapshot: &ChainSnapshot,
        sync: &SyncReport,
        model: Option<&Digest>,
    ) -> Option<String> {
        if !sync.is_synced() {
            return None;
        }
        shortage(&snapshot.state, model, &self.stopped_validators(snapshot, sync))
    }

    /// A few missing votes do not show that a validator has stopped, because this node may have just started,
    /// or be slow itself. So the chain must have seen a miss too, or the vote must be long overdue.
    fn stopped_validators(&self, snapshot: &ChainSnapshot, sync: &SyncReport) -> Vec<ValidatorId> {
        let set = snapshot.next_validator_set();
        let interval = Duration::from_millis(sync.block_ms);
        let overdue =
            self.node.seen_votes().silent_keys(&set, snapshot.height.next(), None, interval);
        let is_overdue = |id| set.get(id).is_some_and(|it| overdue.contains(&it.consensus_key));
        let away = self.validators_away(snapshot);
        let stopped = away.iter().filter(|id| is_silent(&snapshot.state, id) || is_overdue(*id));
        stopped.copied().collect()
    }
}

fn is_silent(state: &State, id: &ValidatorId) -> bool {
    availability(state, id) == Some(AvailabilityState::Silent)
}

fn availability(state: &State, id: &ValidatorId) -> Option<AvailabilityState> {
    state.validators.get(id).map(|row| Availability::from(row.availability).state)
}

fn shortage(state: &State, model: Option<&Digest>, stopped: &[ValidatorId]) -> Option<String> {
    let model = model.filter(|root| state.is_ready(root));
    let members = state.validator_set(state.height().next())?.members();
    // The ledger calls a validator that has missed something if it has to, and a running one then answers.
    let silent = members.iter().filter(|member| is_silent(state, &member.id));
    let state = silent.fold(state.clone(), |state, member| state.assuming_available(member.id));
    let can_run = match model {
        Some(root) => state.can_run_model_without(root, stopped),
        None => state.can_run_jobs_without(stopped),
    };
    (!can_run).then(|| missing_validators(&state, members.iter().map(|it| it.id), model, stopped))
}

/// For example "carol.example is drained, dave.example is away". Empty if all of `validators` can run jobs.
pub(super) fn missing_validators(
    state: &State,
    validators: impl Iterator<Item = ValidatorId>,
    model: Option<&Digest>,
    away: &[ValidatorId],
) -> String {
    let phrase = |id| {
        let cause = if away.contains(&id) { "away" } else { obstacle(state, &id, model)? };
        Some(format!("{} is {cause}", validator_name(state, &id)))
    };
    let mut phrases: Vec<String> = validators.filter_map(phrase).collect();
    phrases.sort();
    let more = phrases.len().saturating_sub(NAMES_MAX);
    phrases.truncate(NAMES_MAX);
    phrases.extend((more > 0).then(|| format!("and {more} more")));
    phrases.join(", ")
}

/// Why a member of the set is not called first for a job, or for one of `model`; `None` if it can be.
pub(crate) fn obstacle(
    state: &State,
    id: &ValidatorId,
    model: Option<&Digest>,
) -> Option<&'static str> {
    Some(match availability(state, id)? {
        AvailabilityState::Drained => "drained",
        AvailabilityState::SandboxFailed => "without a working sandbox",
        AvailabilityState::NotConforming => "failing the check of its engine's results or speed",
        AvailabilityState::DiskShort => "short of disk space",
        AvailabilityState::NoWorkers => "without workers",
        AvailabilityState::Silent => "silent since a missed seat or turn",
        AvailabilityState::Available if !state.validators.get(id)?.is_active() => "leaving the set",
        AvailabilityState::Available => match state.models.get(model?)? {
            row if !state.has_memory_for(id, row.model.file_bytes) => {
                "without the memory for the model"
            }
            row if !row.is_held_by(id) => "without the model",
            _ => return None,
        },
    })
}

#[cfg(test)]
mod tests {
    use palisade_protocol::params::Access;
    use palisade_protocol::tx::UnavailableReason::{DiskShort, Drained};
    use palisade_protocol::tx::{HostStatus, Report, UnavailableReason};

    use super::*;
    use crate::server::test_chain::{genesis, hold, id, model, report};

    fn with_unavailable(state: State, validators: &[(u8, UnavailableReason)]) -> State {
        validators.iter().fold(state, |state, &(number, reason)| {
            let availability = Some(HostStatus::Unavailable(reason));
            report(&state, &[number], &Report { availability, ..Report::default() })
        })
    }

    #[test]
    fn the_missing_firms_are_named_once_too_few_are_left() {
        let one = [(1, Drained)];
        let two = [(1, Drained), (3, DiskShort)];
        let names = "firm-1.example is drained, firm-3.example is short of disk space";
        let with_stopped = "firm-1.example is drained, firm-2.example is away";
        for (access, unavailable, stopped, expected) in [
            (Access::Members, &one[..], None, None),
            (Access::Members, &two, None, Some(names)),
            (Access::Members, &one, Some(id(2)), Some(with_stopped)),
            (Access::Members, &one, Some(id(1)), None),
            (Access::Open, &two, None, None),
        ] {
            let state = with_unavailable(State::genesis(&genesis(access, 4)).unwrap(), unavailable);
            let found = shortage(&state, None, stopped.as_slice());
            assert_eq!(found.as_deref(), expected, "{access:?} {unavailable:?} {stopped:?}");
        }
    }

    #[test]
    fn a_ready_model_can_lack_validators_while_other_jobs_run() {
        let mut genesis = genesis(Access::Members, 4);
        genesis.models = vec![model(1), model(2)];
        let ready = genesis.models[0].model.model_root();
        let pending = genesis.models[1].model.model_root();
        let state = hold(&State::genesis(&genesis).unwrap(), &[0, 1, 2], &[ready]);
        assert_eq!(shortage(&state, Some(&ready), &[]), None);

        let state = with_unavailable(state, &[(0, Drained)]);
        let names = "firm-0.example is drained, firm-3.example is without the model";
        assert_eq!(shortage(&state, Some(&ready), &[]).as_deref(), Some(names));
        assert_eq!(shortage(&state, None, &[]), None);
        assert_eq!(shortage(&state, Some(&pending), &[]), None, "its holders are yet to come");
    }
}
