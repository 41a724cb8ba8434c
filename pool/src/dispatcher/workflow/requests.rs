//! Answers the requests of workers. A retry has no further effect.

use palisade_protocol::digest::JobId;
use palisade_protocol::job::{Blame, DeclineReason};

use super::results::Progress;
use super::{Dispatch, Intent, Read, WorkerId, count};
use crate::messages::{
    Ask, FileId, Heartbeat, MODELS_MAX, Refusal, Reply, ResultPart, SLOTS_MAX, Welcome,
};

impl Dispatch {
    pub(super) fn answer(&mut self, worker: &WorkerId, ask: Ask) -> Result<Intent, Refusal> {
        let reply = match ask {
            Ask::Heartbeat(heartbeat) => self.heartbeat(worker, heartbeat)?,
            Ask::Claim(job) => self.claim(worker, job)?,
            // The node may have restarted, and will know the worker after its next heartbeat.
            _ if !self.roster.workers.contains_key(worker) => Reply::Busy,
            Ask::Read { file, offset } => return self.read(worker, file, offset),
            Ask::Finish(part) => {
                let is_small = count(part.output.0.len()) == u64::from(part.answer.output_bytes);
                match self.finish(worker, part)? {
                    Reply::Closed if is_small => return Ok(Intent::Confirm),
                    reply => reply,
                }
            }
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
        let wants_models = !self.roster.heard(worker, &heartbeat, self.now)?.has_listed_models();
        let mut stop = heartbeat.seats;
        stop.retain(|job| !self.renew(worker, *job) && !self.may_reopen(*job));
        let catalog = self.models.catalog_after(heartbeat.catalog);
        Ok(Reply::Welcome(Welcome { stop, wants_models, catalog }))
    }

    /// Whether the jobs actor may yet order this seat, which a worker has from before the node's restart.
    fn may_reopen(&self, job: JobId) -> bool {
        self.is_adopting() && !self.seats.contains_key(&job) && !self.closed.contains(&job)
    }

    /// Extends a worker's claim, or adopts its run after a restart. Returns whether it has a claim.
    fn renew(&mut self, id: &WorkerId, job: JobId) -> bool {
        let (Some(seat), Some(worker)) =
            (self.seats.get_mut(&job), self.roster.workers.get_mut(id))
        else {
            return false;
        };
        let Some(claim) = seat.claims.get_mut(id) else {
            return self.is_adopting() && self.add_claim(id, job) == Ok(true);
        };
        let is_renewed = !claim.has_failed && worker.try_hold(job);
        if is_renewed {
            claim.renewed_at = self.now;
        }
        is_renewed
    }

    /// Returns whether the seat was free for this worker.
    fn add_claim(&mut self, id: &WorkerId, job: JobId) -> Result<bool, Refusal> {
        let (Some(seat), Some(worker)) =
            (self.seats.get_mut(&job), self.roster.workers.get_mut(id))
        else {
            return Ok(false);
        };
        if seat.is_held(self.now) || !seat.has_claims_left() {
            return Ok(false);
        }
        if !worker.try_hold(job) {
            return Err(Refusal::TooManyClaims);
        }
        self.redeliveries = self.redeliveries.saturating_add((!seat.claims.is_empty()).into());
        seat.add_claim(id.clone(), self.now);
        self.withdraw(job);
        self.intents.push(Intent::Started(job));
        Ok(true)
    }

    fn claim(&mut self, worker: &WorkerId, job: JobId) -> Result<Reply, Refusal> {
        let Some(seat) = self.seats.get(&job) else { return Ok(Reply::Closed) };
        let order = seat.order.clone();
        let is_granted = if seat.claims.contains_key(worker) {
            self.renew(worker, job)
        } else {
            self.roster.workers.get(worker).is_some_and(|it| it.can_run(&seat.model))
                && self.add_claim(worker, job)?
        };
        Ok(if is_granted { Reply::Granted { order, input: None } } else { Reply::HandBack })
    }

    fn read(&mut self, worker: &WorkerId, file: FileId, offset: u64) -> Result<Intent, Refusal> {
        let root = match file {
            FileId::Model(root) | FileId::ModelManifest(root) => {
                self.models.is_stored(&root).then_some(root)
            }
            FileId::Input(job) | FileId::InputManifest(job) => {
                if self.may_reopen(job) {
                    return Ok(Intent::Reply(Reply::Busy));
                }
                let root = self.seats.get(&job).map(|seat| seat.order.spec.input_root());
                if root.is_some() && !self.renew(worker, job) {
                    return Err(Refusal::NotHolder);
                }
                root
            }
        };
        Ok(root.map_or(Intent::Reply(Reply::Missing), |root| {
            Intent::Read(Read { file, root, offset })
        }))
    }

    fn finish(&mut self, worker: &WorkerId, part: ResultPart) -> Result<Reply, Refusal> {
        let job = part.job;
        let has_claim = self.renew(worker, job);
        let Some(seat) = self.seats.get(&job) else {
            return Ok(if self.may_reopen(job) { Reply::Busy } else { Reply::Closed });
        };
        if !has_claim {
            return Err(Refusal::NotHolder);
        }
        match self.uploads.add(worker, part, &seat.order.spec, self.now) {
            Progress::Incomplete(reply) => Ok(reply),
            Progress::Complete(result) => {
                self.attribution.note(worker, job, self.now);
                self.end(job, Ok(result));
                Ok(Reply::Closed)
            }
            Progress::Invalid => {
                self.fail(worker, job);
                Err(Refusal::BadResult)
            }
        }
    }

    fn decline(&mut self, worker: &WorkerId, job: JobId, reason: DeclineReason) -> Reply {
        if self.renew(worker, job) {
            // The node has the input, so a worker cannot blame the client for its absence.
            if reason.blame() == Some(Blame::Run) {
                let (worker, subject) = (worker.name.clone(), format!("{job} {}", reason.name()));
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
            seat.claims.retain(|id, claim| id != worker || claim.has_failed);
            self.roster.release(worker, job);
            self.review(job);
        }
        self.fate_of_ticket(job)
    }

    fn fail(&mut self, worker: &WorkerId, job: JobId) {
        if let Some(claim) = self.seats.get_mut(&job).and_then(|seat| seat.claims.get_mut(worker)) {
            claim.has_failed = true;
        }
        self.review(job);
    }

    fn fate_of_ticket(&self, job: JobId) -> Reply {
        if self.seats.contains_key(&job) { Reply::HandBack } else { Reply::Closed }
    }
}
