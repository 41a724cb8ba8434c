//! Crowding out: the members' client submits as many jobs as a client may have, and an ordinary client
//! submits one in the same block. Each host completes one run in each block.

use std::collections::BTreeSet;

use ledger::execution::SeatState;
use ledger::jobs::Phase;
use protocol::digest::{JobId, ValidatorId};
use protocol::job::SeatRef;
use protocol::limits::CLIENT_JOBS_MAX;
use protocol::signed::Verified;
use protocol::tx::Tx;

use super::chain::Side;
use super::play::{BLOCKS_A_JOB, Batch, JobResult};
use super::strategy::{Action, Client};

impl Batch {
    /// Runs until all jobs have ended and returns what the ordinary client got. Fails if an honest validator
    /// has missed a seat.
    pub(super) fn crowd_out(&mut self) -> Result<JobResult, String> {
        let crowd = (0..u64::from(CLIENT_JOBS_MAX))
            .map(|ahead| self.chain.new_job(Client::Members, ahead, 0).1);
        let mut txs: Vec<_> = crowd.collect();
        let (job, tx) = self.chain.new_job(Client::Ordinary, 0, 0);
        txs.push(tx);
        self.chain.apply_block(&txs)?;
        for _ in 0..BLOCKS_A_JOB {
            let live = self.chain.state.live_jobs();
            if live.is_empty() {
                self.no_honest_misses()?;
                return self.result_of(job);
            }
            let mut busy = BTreeSet::new();
            let mut txs = Vec::new();
            for job in live {
                txs.extend(self.messages_of(job, &mut busy)?);
            }
            self.chain.apply_block(&txs)?;
        }
        Err("a crowd of jobs does not end".to_owned())
    }

    /// The messages of a job's seats for the next block. `busy` holds the validators that already run a job in this
    /// block: they can reveal, but cannot commit to another result.
    fn messages_of(
        &mut self,
        job: JobId,
        busy: &mut BTreeSet<ValidatorId>,
    ) -> Result<Vec<Verified<Tx>>, String> {
        let head = self.chain.state.jobs.get(&job).cloned();
        let head = head.ok_or("the job is gone")?;
        let (Phase::Commit(level) | Phase::Reveal(level)) = head.phase else {
            return Ok(Vec::new());
        };
        let seats = self.chain.state.seats_of(job, &head, level);
        let mut messages = Vec::new();
        for (number, seat) in &seats {
            let runs = matches!(head.phase, Phase::Commit(_)) && seat.state == SeatState::Open;
            let opens = matches!(head.phase, Phase::Reveal(_))
                && matches!(seat.state, SeatState::Committed(_));
            let is_due = opens || (runs && busy.insert(seat.validator));
            if !is_due {
                continue;
            }
            let validator = self.chain.validator(&seat.validator);
            let ours = validator.is_some_and(|validator| validator.side == Side::Byzantine);
            self.runs += u64::from(ours && runs);
            let seat_ref = SeatRef {
                job,
                attempt: head.attempt,
                seat: *number,
            };
            messages.extend(self.message(&seats, seat, seat_ref, Action::Run));
        }
        Ok(messages)
    }

    fn no_honest_misses(&self) -> Result<(), String> {
        let honest = self
            .chain
            .validators
            .iter()
            .filter(|h| h.side == Side::Honest);
        for validator in honest {
            let row = self.chain.state.validators.get(&validator.id);
            if row.is_none_or(|row| row.misses != 0 || row.jail.is_some()) {
                return Err(format!(
                    "{} missed a seat because of the load",
                    validator.id
                ));
            }
        }
        Ok(())
    }
}
