//! Which of the chain's models this node's validator still lacks, as it does after a recovery.

use palisade_ledger::State;
use palisade_protocol::digest::{Digest, ValidatorId};

/// Counts of the models that a validator could run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ModelFiles {
    pub(super) held: usize,
    pub(super) missing: usize,
}

impl ModelFiles {
    /// A model counts once more than a third of the voting power holds it. Then an honest validator has the
    /// file, so nobody can make the others look unhealthy with one that does not exist. Counting only ready
    /// models would hide those that wait for this very validator.
    pub(super) fn of(
        state: &State,
        own: &ValidatorId,
        is_stored: impl Fn(&Digest) -> bool,
    ) -> Self {
        let third = state.starting_power().share(1, 3);
        let wanted = state.models.iter().filter(|(root, row)| {
            state.held_power(row) > third
                && state.has_memory_for(own, row.model.file_bytes)
                && !state.is_being_removed(root)
        });
        let mut counts = Self::default();
        for (root, row) in wanted {
            // The chain may still list a lost host as a holder, and lists a pool only once a worker has the file.
            let is_held = is_stored(root) && (row.is_held_by(own) || !state.may_hold_models(own));
            *(if is_held { &mut counts.held } else { &mut counts.missing }) += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::params::Access;

    use super::*;
    use crate::server::test_chain::{genesis, hold, id, model};

    #[test]
    fn a_model_is_missing_if_others_hold_it_and_this_validator_cannot_run_it() {
        let mut genesis = genesis(Access::Members, 4);
        genesis.models = vec![model(1)];
        let root = genesis.models[0].model.model_root();
        for (holders, is_stored, held, missing) in [
            (&[1][..], false, 0, 0),
            (&[1, 2], false, 0, 1),
            (&[1, 2, 3], true, 0, 1),
            (&[0, 1, 2, 3], false, 0, 1),
            (&[0, 1, 2, 3], true, 1, 0),
        ] {
            let state = hold(&State::genesis(&genesis).unwrap(), holders, &[root]);
            let found = ModelFiles::of(&state, &id(0), |_| is_stored);
            assert_eq!(found, ModelFiles { held, missing }, "{holders:?} {is_stored}");
        }
    }
}
