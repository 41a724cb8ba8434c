//! Grinding: biasing the draw of a committee. Byzantine validators (members) that propose in successive rounds stay
//! silent until a round gives them a better committee, and their client chooses its job id if they build every block
//! up to the draw. They know the VRF outputs of members only.

use ledger::{AppliedBlock, BuilderKeys, State};
use protocol::block::Body;
use protocol::digest::JobId;
use protocol::events::Event;
use protocol::signed::Verified;
use protocol::tx::Tx;
use protocol::units::{Round, TimeMs};

use super::chain::{Chain, Side};

/// What members expect of the committee if a round's block is decided, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outlook {
    /// A committee with other validators.
    Missed,
    /// Unknown: another validator's VRF output matters.
    Open,
    /// A committee of members only.
    Captured,
}

impl Chain {
    /// Builds and applies the block that the proposer of a round would make of these transactions.
    pub(super) fn build_block(
        &self,
        state: &State,
        round: Round,
        txs: &[Verified<Tx>],
    ) -> Result<(Side, AppliedBlock), String> {
        let next = state.height().next();
        let roster = state.roster(next).ok_or("no set")?;
        let turn = roster.proposer(round).ok_or("an empty set")?;
        let validator = self
            .validator(&turn.id)
            .ok_or("an unknown validator proposes")?;
        let builder = BuilderKeys {
            id: validator.id,
            session: &validator.session,
            vrf: &validator.vrf,
        };
        let body = Body(txs.iter().map(|tx| tx.to_bytes()).collect());
        let time = TimeMs(state.head().time_ms.0 + state.params().block_interval_ms.0);
        let header = state.header_for(&body, (builder, round), time);
        let applied = state.apply(&header, txs);
        Ok((validator.side, applied.map_err(|error| error.to_string())?))
    }

    /// The best round in which members can let a block be decided, and what they then expect.
    pub(super) fn best_round(
        &self,
        state: &State,
        job: JobId,
        txs: &[Verified<Tx>],
    ) -> Result<(Outlook, Round), String> {
        let mut best = (Outlook::Missed, Round::ZERO);
        let rounds = state.validator_set(state.height().next());
        let rounds = u32::try_from(rounds.map_or(0, |set| set.len())).unwrap_or(0);
        for round in (0..rounds).map(Round) {
            let (side, applied) = self.build_block(state, round, txs)?;
            let outlook = match side {
                Side::Byzantine => self.outlook(&applied, job)?,
                Side::Dissenter | Side::Honest => Outlook::Open,
            };
            if outlook > best.0 {
                best = (outlook, round);
            }
            if side != Side::Byzantine || outlook == Outlook::Captured {
                break;
            }
        }
        Ok(best)
    }

    fn outlook(&self, applied: &AppliedBlock, job: JobId) -> Result<Outlook, String> {
        let ours = |id| {
            self.validator(id)
                .is_some_and(|h| h.side == Side::Byzantine)
        };
        let drawn = applied.events.iter().find_map(|event| match event {
            Event::Assigned { job: of, seats, .. } if *of == job => Some(seats),
            _ => None,
        });
        match drawn {
            Some(seats) if seats.iter().all(ours) => Ok(Outlook::Captured),
            Some(_) => Ok(Outlook::Missed),
            None => Ok(self.best_round(&applied.state, job, &[])?.0),
        }
    }
}
