//! Answers the requests of workers. A retry has no further effect.

use palisade_executor::SeatOutcome;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::{Blame, DeclineReason};

use super::results::UploadProgress;
use super::seat::SeatClaim;
use super::{Dispatch, Intent, PermittedRead, RUNS_MAX, WorkerId};
use crate::messages::{
    Ask, FileId, MODELS_MAX, NodeReply, ResultPart, SLOTS_MAX, Welcome, WorkerHeartbeat,
    WorkerRefusal,
};

impl Dispatch {
    pub(super) fn answer(&mut self, worker: &WorkerId, ask: Ask) -> Result<Intent, WorkerRefusal> {
        let reply = match ask {
            Ask::Heartbeat(heartbeat) => self.heartbeat(worker, heartbeat)?,
            Ask::Claim(job) => self.claim(worker, job),
            // The node may have restarted, and will know the worker after its next heartbeat.
            _ if !self.roster.workers.contains_key(worker) => NodeReply::Busy,
            Ask::Read { file, offset, length } => match self.root_of(worker, file)? {
                Some(root) => {
                    return Ok(Intent::Read(PermittedRead { file, root, offset, length }));
                }
                None if matches!(file, FileId::Input(_) | FileId::InputManifest(_)) => {
                    NodeReply::Closed
                }
                None => NodeReply::Missing,
            },
            Ask::Finish(part) => self.finish(worker, part)?,
            Ask::Decline { job, reason } => self.decline(worker, job, reason),
            Ask::GiveBack(job) => self.give_back(worker, job),
        };
        Ok(Intent::Reply(reply))
    }

    fn heartbeat(
        &mut self,
        worker: &WorkerId,
        heartbeat: WorkerHeartbeat,
    ) -> Result<NodeReply, WorkerRefusal> {
        let Some(required) = self.conformance else { return Ok(NodeReply::Busy) };
        // An engine that computes other bits would have this validator attest wrong answers, and be
        // slashed.
        if heartbeat.conformance != Some(required) {
            self.roster.workers.remove(worker);
            return Err(WorkerRefusal::NotConforming { required });
        }
        if heartbeat.slots > SLOTS_MAX || heartbeat.models.as_ref().map_or(0, Vec::len) > MODELS_MAX
        {
            return Err(WorkerRefusal::Malformed);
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
        let known = self.roster.record_heartbeat(
            worker,
            WorkerHeartbeat { seats, ..heartbeat },
            self.now,
        )?;
        let wants_models = !known.has_listed_models();
        let is_paused = known.is_paused;
        Ok(NodeReply::Welcome(Welcome { stop, wants_models, is_paused, catalog }))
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
        seat.claims.push(SeatClaim { worker, had_time, has_failed: false });
        self.intents.push(Intent::Started(job));
    }

    /// The broker has decided who gets the ticket, so an earlier claim is no reason to refuse.
    fn claim(&mut self, worker: &WorkerId, job: JobId) -> NodeReply {
        let Some(seat) = self.seats.get(&job) else { return NodeReply::Closed };
        let order = seat.order.clone();
        if !self.holds(worker, job) {
            let is_free = seat.has_claims_left() && self.roster.runs_of(seat, self.now) < RUNS_MAX;
            if !is_free || !self.roster.can_run(worker, seat) {
                return NodeReply::HandBack;
            }
            self.add_claim(worker, job);
        }
        self.roster.hold(worker, job);
        NodeReply::Granted { order, input: None }
    }

    /// The root of a file, if the node has it.
    fn root_of(&self, worker: &WorkerId, file: FileId) -> Result<Option<Digest>, WorkerRefusal> {
        match file {
            FileId::Model(root) | FileId::ModelManifest(root) => {
                Ok(self.models.is_stored(&root).then_some(root))
            }
            FileId::Input(job) | FileId::InputManifest(job) => match self.seats.get(&job) {
                // Inputs are private, so a worker gets only those of its own seats.
                Some(_) if !self.holds(worker, job) => Err(WorkerRefusal::NotHolder),
                seat => Ok(seat.map(|seat| seat.order.spec.input_root())),
            },
        }
    }

    fn finish(&mut self, worker: &WorkerId, part: ResultPart) -> Result<NodeReply, WorkerRefusal> {
        let job = part.job;
        let Some(seat) = self.seats.get(&job) else { return Ok(NodeReply::Closed) };
        if !self.holds(worker, job) {
            return Err(WorkerRefusal::NotHolder);
        }
        match self.uploads.add(worker, part, &seat.order.spec, self.now) {
            UploadProgress::Incomplete(reply) => Ok(reply),
            UploadProgress::Complete(result) => {
                self.attribution.note(worker, job, self.now);
                self.record_overtaken(worker, job);
                self.end(job, Ok(result));
                Ok(NodeReply::Closed)
            }
            UploadProgress::Invalid => {
                self.fail(worker, job);
                Err(WorkerRefusal::BadResult)
            }
        }
    }

    /// Records a miss for those who got the seat before its winner. The result shows that the job was not
    /// at fault.
    fn record_overtaken(&mut self, winner: &WorkerId, job: JobId) {
        let Some(seat) = self.seats.get_mut(&job) else { return };
        for claim in seat.claims.iter_mut().take_while(|claim| claim.worker != *winner) {
            let was_slow = seat.is_urgent && claim.had_time && !claim.has_failed;
            if let Some(worker) = self.roster.workers.get_mut(&claim.worker)
                && (was_slow || claim.has_failed)
            {
                worker.record.add(SeatOutcome::Missed, self.now);
                if was_slow {
                    worker.overtaken_at = Some(self.now);
                }
            }
            claim.has_failed = true;
        }
    }

    fn decline(&mut self, worker: &WorkerId, job: JobId, reason: DeclineReason) -> NodeReply {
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
        self.reply_for_ticket(job)
    }

    fn give_back(&mut self, worker: &WorkerId, job: JobId) -> NodeReply {
        if let Some(seat) = self.seats.get_mut(&job) {
            self.trials.failed(&seat.order);
            seat.claims.retain(|claim| claim.worker != *worker || claim.has_failed);
            self.roster.release(worker, job);
            self.offer_or_decline(job);
        }
        self.reply_for_ticket(job)
    }

    fn fail(&mut self, worker: &WorkerId, job: JobId) {
        let claims = self.seats.get_mut(&job).into_iter().flat_map(|seat| &mut seat.claims);
        for claim in claims.filter(|claim| claim.worker == *worker) {
            claim.has_failed = true;
        }
        self.roster.release(worker, job);
        self.offer_or_decline(job);
    }

    fn reply_for_ticket(&self, job: JobId) -> NodeReply {
        if self.seats.contains_key(&job) { NodeReply::HandBack } else { NodeReply::Closed }
    }
}
