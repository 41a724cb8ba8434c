//! The grinding strategy: byzantine validators (members) bias the draw of a job's committee.
//!
//! The draw depends on the VRF outputs of the block proposers, and the members know only their own
//! outputs. A member lets its round time out if a later round has a better `Outlook`, even if that
//! round's proposer is honest. If members propose every block up to the draw, their client can also
//! choose a job id that gives them the whole committee (`Batch::submission`).

use ledger::{AppliedBlock, BuilderKeys, State};
use protocol::block::Body;
use protocol::digest::JobId;
use protocol::events::Event;
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::{Round, TimeMs};

use super::chain::{Chain, Side};

/// What the members can predict about a job's committee if the block of a given round is decided.
/// The variants are ordered from worst to best for the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outlook {
    /// The committee includes a validator that is not a member.
    Missed,
    /// The committee is unknown, because it depends on the VRF output of a non-member.
    Unknown,
    /// The committee consists of members only.
    Captured,
}

impl Chain {
    /// Builds the block of the proposer of `round` and applies it to a copy of `state`. Also
    /// returns the proposer's side.
    pub(super) fn build_block(
        &self,
        state: &State,
        round: Round,
        txs: &[Verified<Tx>],
    ) -> Result<(Side, AppliedBlock), String> {
        let next = state.height().next();
        let roster = state.roster(next).ok_or("no validator set")?;
        let proposer = roster.proposer(round).ok_or("empty validator set")?;
        let validator = self.validator(&proposer.id).ok_or("unknown proposer")?;
        let builder =
            BuilderKeys { id: validator.id, session: &validator.session, vrf: &validator.vrf };
        let body = Body(txs.iter().map(|tx| tx.to_bytes()).collect());
        let time = TimeMs(state.head().time_ms.0 + state.params().block_interval_ms.0);
        let header = state.header_for(&body, (builder, round), time);
        let applied = state.apply(&header, txs);
        Ok((validator.side, applied.map_err(|error| error.to_string())?))
    }

    /// Returns the best outlook for `job` that the members can reach at the next height, and the
    /// round that gives it. They can skip only their own rounds, so the search ends at the first
    /// proposer that is not a member.
    pub(super) fn best_round(
        &self,
        state: &State,
        job: JobId,
        txs: &[Verified<Tx>],
    ) -> Result<(Outlook, Round), String> {
        let (mut best_outlook, mut best_round) = (Outlook::Missed, Round::ZERO);
        let set = state.validator_set(state.height().next());
        let rounds = u32::try_from(set.map_or(0, |set| set.len())).unwrap_or(0);
        for round in (0..rounds).map(Round) {
            let (side, applied) = self.build_block(state, round, txs)?;
            let outlook = match side {
                Side::Byzantine => self.outlook(&applied, job)?,
                Side::Dissenter | Side::Honest => Outlook::Unknown,
            };
            if outlook > best_outlook {
                (best_outlook, best_round) = (outlook, round);
            }
            if side != Side::Byzantine || outlook == Outlook::Captured {
                break;
            }
        }
        Ok((best_outlook, best_round))
    }

    /// The outlook after a member's block. If that block does not draw the committee, the search
    /// continues at the next height.
    fn outlook(&self, applied: &AppliedBlock, job: JobId) -> Result<Outlook, String> {
        let is_member = |id| self.validator(id).is_some_and(|v| v.side == Side::Byzantine);
        let drawn = applied.events.iter().find_map(|event| match event {
            Event::Assigned { job: id, seats, .. } if *id == job => Some(seats),
            _ => None,
        });
        match drawn {
            Some(seats) if seats.iter().all(is_member) => Ok(Outlook::Captured),
            Some(_) => Ok(Outlook::Missed),
            None => Ok(self.best_round(&applied.state, job, &[])?.0),
        }
    }
}
