//! The turns to propose that validators have missed although they were voting.
//!
//! The ledger counts every miss, also those of a node that was off. By that count, a small validator would be
//! unhealthy for hours after a restart, until its next turns.

use std::collections::BTreeMap;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::Round;

/// Number of a validator's newest turns that are remembered.
pub(crate) const TURNS_KEPT: u32 = 20;

/// A validator's last turns since this node started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProposerTurns {
    /// A bit for each turn, with the newest in the lowest. A set bit is a miss.
    missed: u32,
    /// At most [`TURNS_KEPT`].
    pub(crate) count: u32,
}

impl ProposerTurns {
    pub(crate) fn with_turn(self, is_miss: bool) -> Self {
        Self {
            missed: (self.missed << 1) | u32::from(is_miss),
            count: (self.count + 1).min(TURNS_KEPT),
        }
    }

    pub(crate) fn missed_of_last(self, turns: u32) -> u32 {
        (self.missed & ((1 << turns.min(TURNS_KEPT)) - 1)).count_ones()
    }
}

/// Adds the turns of a snapshot's block. Leaving out some blocks only makes the sample smaller.
pub(super) fn record(turns: &mut BTreeMap<ValidatorId, ProposerTurns>, snapshot: &ChainSnapshot) {
    let (Some(before), Some(header), Some(certificate)) =
        (&snapshot.previous_state, &snapshot.header, &snapshot.certificate)
    else {
        return;
    };
    let mut add = |id, is_miss| {
        let known = turns.entry(id).or_default();
        *known = known.with_turn(is_miss);
    };
    add(header.builder, false);
    if header.build_round == Round::ZERO {
        return;
    }
    let Some(roster) = before.roster(header.height) else {
        return;
    };
    // The size of the set bounds the work, however many rounds the height has taken.
    let rounds = (0..header.build_round.0).take(roster.set().len());
    let earlier: Vec<_> = rounds.filter_map(|it| Some(roster.proposer(Round(it))?.id)).collect();
    // The proposers of earlier rounds have missed their turn. Only those that signed the commit are
    // known to have been running.
    for voter in certificate.signatures.iter().filter_map(|it| before.key_holder(&it.signer)) {
        if voter != header.builder && earlier.contains(&voter) {
            add(voter, true);
        }
    }
}
