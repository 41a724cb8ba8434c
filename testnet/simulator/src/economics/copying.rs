//! What a validator has left if it repeats the answers of others instead of running its jobs. Earning less than
//! an honest one is not enough here: an idle machine costs nothing, so the copier must lose money.

use palisade_protocol::params::Access;
use serde::Serialize;

use super::chain::TxSigner;
use super::play_batches;
use super::stats::Observations;
use super::strategy::{SeatTactic, Strategy, ValidatorGroup};

#[derive(Debug, Clone, Copy)]
pub(super) struct CopyingCase {
    access: Access,
    validators: usize,
    group: ValidatorGroup,
}

/// Members have equal power, so `ValidatorGroup::Third` is five of sixteen there.
pub(super) const CASES: [CopyingCase; 6] = [
    CopyingCase { access: Access::Open, validators: 4, group: ValidatorGroup::One },
    CopyingCase { access: Access::Open, validators: 16, group: ValidatorGroup::One },
    CopyingCase { access: Access::Open, validators: 16, group: ValidatorGroup::Third },
    CopyingCase { access: Access::Members, validators: 4, group: ValidatorGroup::One },
    CopyingCase { access: Access::Members, validators: 16, group: ValidatorGroup::One },
    CopyingCase { access: Access::Members, validators: 16, group: ValidatorGroup::Third },
];

/// Amounts are in upal per job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct CopyingRow {
    pub(super) access: &'static str,
    pub(super) validators: usize,
    pub(super) members: &'static str,
    /// The profit of the same validators when they work honestly.
    pub(super) honest: i64,
    pub(super) profit: Observations,
}

impl CopyingCase {
    /// Plays batches of `jobs` jobs.
    pub(super) fn play(self, jobs: u64, seed: u64) -> Result<CopyingRow, String> {
        let Self { access, validators, group } = self;
        let profit = |strategy: &Strategy| -> Result<Observations, String> {
            let batches = play_batches(strategy, access, validators, jobs, seed)
                .map_err(|error| format!("{}, {self:?}: {error}", strategy.name))?;
            Ok(Observations::of(batches.iter().map(|batch| batch.profit / jobs.cast_signed())))
        };
        let copy = Strategy::new("copy", SeatTactic::Copy, group, TxSigner::Ordinary);
        Ok(CopyingRow {
            access: access.name(),
            validators,
            members: group.name(),
            honest: profit(&copy.honest_baseline())?.mean,
            profit: profit(&copy)?,
        })
    }
}

impl CopyingRow {
    pub(super) fn violation(&self) -> Option<String> {
        let Self { access, validators, members, .. } = self;
        (!self.profit.is_negative()).then(|| {
            format!("{access}, {validators} validators, {members}: copying does not lose money")
        })
    }
}
