//! The "crowd out" strategy: the byzantine validators (members) try to deny service to others.
//! Their client submits the maximum number of jobs, and an ordinary client submits one job in the
//! same block. Each validator completes at most one model run per block (see `Preset::fuel`).

use std::collections::BTreeSet;

use ledger::execution::SeatState;
use ledger::jobs::Phase;
use protocol::digest::{JobId, ValidatorId};
use protocol::job::SeatRef;
use protocol::limits::CLIENT_JOBS_MAX;
use protocol::signed::Verified;
use protocol::tx::Tx;

use super::chain::Side;
use super::play::{Batch, JOB_BLOCKS_MAX, JobResult};
use super::strategy::{Action, Client};

impl Batch {
    /// Runs until all jobs have ended and returns the result of the ordinary client's job. Fails if
    /// an honest validator is jailed, or has missed one of its last `MISS_WINDOW_SEATS` seats
    /// (places in a job's committee).
    pub(super) fn crowd_out(&mut self) -> Result<JobResult, String> {
        let mut txs: Vec<_> = (0..u64::from(CLIENT_JOBS_MAX))
            .map(|ahead| self.chain.new_job(Client::Members, ahead, 0))
            .map(|(_, tx)| tx)
            .collect();
        let (job, tx) = self.chain.new_job(Client::Ordinary, 0, 0);
        txs.push(tx);
        self.chain.apply_block(&txs)?;
        for _ in 0..JOB_BLOCKS_MAX {
            let live = self.chain.state.live_jobs();
            if live.is_empty() {
                self.check_no_honest_misses()?;
                return self.result_of(job);
            }
            let mut busy = BTreeSet::new();
            let mut txs = Vec::new();
            for job in live {
                txs.extend(self.messages_of(job, &mut busy)?);
            }
            self.chain.apply_block(&txs)?;
        }
        Err(format!("jobs still run after {JOB_BLOCKS_MAX} blocks"))
    }

    /// Returns the commits or reveals of a job's seats for the next block. `busy` holds the
    /// validators that already run a model in this block: they can reveal, but not commit again.
    fn messages_of(
        &mut self,
        job: JobId,
        busy: &mut BTreeSet<ValidatorId>,
    ) -> Result<Vec<Verified<Tx>>, String> {
        let head = self.chain.state.jobs.get(&job).cloned().ok_or("job not found")?;
        let (Phase::Commit(level) | Phase::Reveal(level)) = head.phase else {
            return Ok(Vec::new());
        };
        let seats = self.chain.state.seats_of(job, &head, level);
        let mut messages = Vec::new();
        for (number, seat) in &seats {
            let must_run = matches!(head.phase, Phase::Commit(_)) && seat.state == SeatState::Open;
            let must_reveal = matches!(head.phase, Phase::Reveal(_))
                && matches!(seat.state, SeatState::Committed(_));
            let is_due = must_reveal || (must_run && busy.insert(seat.validator));
            if !is_due {
                continue;
            }
            let validator = self.chain.validator(&seat.validator);
            let is_member = validator.is_some_and(|validator| validator.side == Side::Byzantine);
            self.runs += u64::from(is_member && must_run);
            let seat_ref = SeatRef { job, attempt: head.attempt, seat: *number };
            messages.extend(self.message(&seats, seat, seat_ref, Action::Run));
        }
        Ok(messages)
    }

    fn check_no_honest_misses(&self) -> Result<(), String> {
        let honest = self.chain.validators.iter().filter(|v| v.side == Side::Honest);
        for validator in honest {
            let row = self.chain.state.validators.get(&validator.id);
            if row.is_none_or(|row| row.misses != 0 || row.jail.is_some()) {
                return Err(format!("{} missed a seat because of the load", validator.id));
            }
        }
        Ok(())
    }
}
