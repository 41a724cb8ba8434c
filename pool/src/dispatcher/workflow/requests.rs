//! Answers the requests of workers. A retry has no further effect.

use palisade_executor::SeatOutcome;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::{Blame, DeclineReason};

use super::results::Progress;
use super::seat::Claim;
use super::{Dispatch, Intent, RUNS_MAX, Read, WorkerId};
use crate::messages::{
    Ask, FileId, Heartbeat, MODELS_MAX, Refusal, Reply, ResultPart, SLOTS_MAX, Welcome,
};

impl Dispatch {
    pub(super) fn answer(&mut self, worker: &WorkerId, ask: Ask) -> Result<Intent, Refusal> {
        let reply = match ask {
            Ask::Heartbeat(heartbeat) => self.heartbeat(worker, heartbeat)?,
            Ask::Claim(job) => self.claim(worker, job),
            // The node may have restarted, and will know the worker after its next heartbeat.
            _ if !self.roster.workers.contains_key(worker) => Reply::Busy,
            Ask::Read { file, offset, length } => match self.root_of(worker, file)? {
                Some(root) => return Ok(Intent::Read(Read { file, root, offset, length })),
                None if matches!(file, FileId::Input(_) | FileId::InputManifest(_)) => {
                    Reply::Closed
                }
                None => Reply::Missing,
            },
            Ask::Finish(part) => self.finish(worker, part)?,
            Ask::Decline { job, reason } => self.decline(worker, job, reason),
            Ask::GiveBack(job) => self.give_back(worker, job),
        };
        Ok(Intent::Reply(reply))
    }

    fn heartbeat(&mut self, worker: &WorkerId, heartbeat: Heartbeat) -> Result<Reply, Refusal> {
        let Some(required) = self.conformance else { return Ok(Reply::Busy) };
        if heartbeat.conformance != Some(required) {
            self.roster.workers.remove(worker);
            return Err(Refusal::NotConforming { required });
        }
        if heartbeat.slots > SLOTS_MAX || heartbeat.models.as_ref().map_or(0, Vec::len) > MODELS_MAX
        {
            return Err(Refusal::Malformed);
        }
        // A node that has restarted takes over the runs that its workers have continued.
        if !self.roster.workers.contains_key(worker) {
            for &job in &heartbeat.seats {
                if self.seats.get(&job).is_some_and(|seat| seat.claims.is_empty()) {
                    self.add_claim(worker, job);
                }
            }
        }
        let (seats, stop) = heartbeat.seats.iter().partition(|job| self.holds(worker, **job));
        let catalog = self.models.catalog_after(heartbeat.catalog);
        let known = self.roster.heard(worker, Heartbeat { seats, ..heartbeat }, self.now)?;
        let wants_models = !known.has_listed_models();
        let is_paused = known.is_paused;
        Ok(Reply::Welcome(Welcome { stop, wants_models, is_paused, catalog }))
    }

    fn holds(&self, worker: &WorkerId, job: JobId) -> bool {
        let claim = self.seats.get(&job).and_then(|seat| seat.claim_of(worker));
        claim.is_some_and(|claim| !claim.has_failed)
    }

    fn add_claim(&mut self, worker: &WorkerId, job: JobId) {
        let Some(seat) = self.seats.get_mut(&job) else { return };
        self.redeliveries = self.redeliveries.saturating_add((!seat.claims.is_empty()).into());
        let worker = worker.clone();
        let had_time = !seat.is_urgent;
        seat.claims.push(Claim { worker, had_time, has_failed: false });
        self.intents.push(Intent::Started(job));
    }

    /// The broker has decided who gets the ticket, so an earlier claim is no reason to refuse.
    fn claim(&mut self, worker: &WorkerId, job: JobId) -> Reply {
        let Some(seat) = self.seats.get(&job) else { return Reply::Closed };
        let order = seat.order.clone();
        if !self.holds(worker, job) {
            let is_free = seat.has_claims_left() && self.roster.runs_of(seat, self.now) < RUNS_MAX;
            if !is_free || !self.roster.can_run(worker, seat) {
                return Reply::HandBack;
            }
            self.add_claim(worker, job);
        }
        self.roster.hold(worker, job);
        Reply::Granted { order, input: None }
    }

    /// The root of a file, if the node has it.
    fn root_of(&self, worker: &WorkerId, file: FileId) -> Result<Option<Digest>, Refusal> {
        match file {
            FileId::Model(root) | FileId::ModelManifest(root) => {
                Ok(self.models.is_stored(&root).then_some(root))
            }
            FileId::Input(job) | FileId::InputManifest(job) => match self.seats.get(&job) {
                Some(_) if !self.holds(worker, job) => Err(Refusal::NotHolder),
                seat => Ok(seat.map(|seat| seat.order.spec.input_root())),
            },
        }
    }

    fn finish(&mut self, worker: &WorkerId, part: ResultPart) -> Result<Reply, Refusal> {
        let job = part.job;
        let Some(seat) = self.seats.get(&job) else { return Ok(Reply::Closed) };
        if !self.holds(worker, job) {
            return Err(Refusal::NotHolder);
        }
        match self.uploads.add(worker, part, &seat.order.spec, self.now) {
            Progress::Incomplete(reply) => Ok(reply),
            Progress::Complete(result) => {
                self.attribution.note(worker, job, self.now);
                self.overtake(worker, job);
                self.end(job, Ok(result));
                Ok(Reply::Closed)
            }
            Progress::Invalid => {
                self.fail(worker, job);
                Err(Refusal::BadResult)
            }
        }
    }

    /// Records a miss for those who got the seat before its winner. The result shows that the job was not
    /// at fault.
    fn overtake(&mut self, winner: &WorkerId, job: JobId) {
        let Some(seat) = self.seats.get_mut(&job) else { return };
        for claim in seat.claims.iter_mut().take_while(|claim| claim.worker != *winner) {
            let was_slow = seat.is_urgent && claim.had_time && !claim.has_failed;
            if let Some(worker) = self.roster.workers.get_mut(&claim.worker)
                && (was_slow || claim.has_failed)
            {
                worker.record.add(SeatOutcome::Missed, self.now);
                worker.overtaken_at = was_slow.then_some(self.now).or(worker.overtaken_at);
            }
            claim.has_failed = true;
        }
    }

    fn decline(&mut self, worker: &WorkerId, job: JobId, reason: DeclineReason) -> Reply {
        if self.holds(worker, job) {
            // The node has the input, so a worker cannot blame the client for its absence.
            if reason.blame() == Some(Blame::Run) {
                let worker = worker.name.clone();
                let subject = format!("{job} {}", reason.name());
                self.intents.push(Intent::Audit { worker, action: "sandbox_outcome", subject });
                self.end(job, Err(reason));
            } else {
                self.fail(worker, job);
            }
        }
        self.fate_of_ticket(job)
    }

    fn give_back(&mut self, worker: &WorkerId, job: JobId) -> Reply {
        if let Some(seat) = self.seats.get_mut(&job) {
            self.trials.failed(&seat.order);
            seat.claims.retain(|claim| claim.worker != *worker || claim.has_failed);
            self.roster.release(worker, job);
            self.review(job);
        }
        self.fate_of_ticket(job)
    }

    fn fail(&mut self, worker: &WorkerId, job: JobId) {
        let claims = self.seats.get_mut(&job).into_iter().flat_map(|seat| &mut seat.claims);
        claims.filter(|claim| claim.worker == *worker).for_each(|claim| claim.has_failed = true);
        self.roster.release(worker, job);
        self.review(job);
    }

    fn fate_of_ticket(&self, job: JobId) -> Reply {
        if self.seats.contains_key(&job) { Reply::HandBack } else { Reply::Closed }
    }
}
