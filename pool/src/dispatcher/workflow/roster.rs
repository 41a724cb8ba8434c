//! Tracks the workers that have sent a heartbeat recently, and derives from them the capacity that
//! the node declares to the chain.

use std::collections::{BTreeMap, BTreeSet};

use palisade_api::pool::Worker as WorkerStatus;
use palisade_executor::{Offer, SLOTS_MIN};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::tx::{HostStatus, UnavailableReason};

use super::record::RecentOutcomes;
use super::seat::OfferedSeat;
use super::{Intent, WorkerId, count};
use crate::messages::{LEASE_MS, WorkerHeartbeat, WorkerRefusal};

/// A worker that is silent for this long is forgotten.
pub(super) const SILENCE_MS: u64 = 10_000;
pub(super) const WORKERS_MAX: usize = 1_024;
/// Replicas of one certificate cannot lock out all other workers.
const REPLICAS_MAX: usize = WORKERS_MAX / 2;
/// The declared hosts change only after they have been wrong for this long, in which every worker is heard.
const SETTLE_MS: u64 = 2_000;
/// A slow worker gets seats again after this time, so that it can show that it has recovered.
pub(super) const PAUSE_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct KnownWorker {
    heard_at: u64,
    slots: u16,
    memory_bytes: u64,
    /// `None` until it has listed them.
    models: Option<BTreeSet<Digest>>,
    is_warm: bool,
    /// The open seats that it runs.
    seats: BTreeSet<JobId>,
    pub(super) record: RecentOutcomes,
    /// When a backup run has last finished before this worker.
    pub(super) overtaken_at: Option<u64>,
    pub(super) is_paused: bool,
}

impl KnownWorker {
    pub(super) const fn has_listed_models(&self) -> bool {
        self.models.is_some()
    }

    const fn is_responsive(&self, now: u64) -> bool {
        now.saturating_sub(self.heard_at) < LEASE_MS
    }

    fn is_slow(&self, now: u64) -> bool {
        self.overtaken_at.is_some_and(|at| now.saturating_sub(at) < PAUSE_MS)
            && self.record.summary(now).failing
    }

    fn can_replace(&self, other: &Self, now: u64) -> bool {
        let models = self.models.as_ref().zip(other.models.as_ref());
        self.slots > 0
            && self.is_responsive(now)
            && !self.is_slow(now)
            && models.is_some_and(|(own, theirs)| own.is_superset(theirs))
    }
}

#[derive(Debug, Default)]
pub(super) struct WorkerRoster {
    pub(super) workers: BTreeMap<WorkerId, KnownWorker>,
    hosts_max: u16,
    /// When a worker that takes seats was last heard.
    served_at: Option<u64>,
    /// The slots and the models of the workers that take seats, as of the last tick.
    slots: usize,
    models: BTreeSet<Digest>,
    are_models_outdated: bool,
    hosts: u16,
    /// When `hosts` last agreed with the workers.
    hosts_agreed_at: u64,
}

impl WorkerRoster {
    pub(super) fn new(hosts_max: u16) -> Self {
        Self { hosts_max, ..Self::default() }
    }

    /// Notes the heartbeat of a conforming worker.
    pub(super) fn record_heartbeat(
        &mut self,
        id: &WorkerId,
        heartbeat: WorkerHeartbeat,
        now: u64,
    ) -> Result<&KnownWorker, WorkerRefusal> {
        if !self.workers.contains_key(id) {
            let replicas = self.workers.keys().filter(|other| other.name == id.name).count();
            if self.workers.len() >= WORKERS_MAX || replicas >= REPLICAS_MAX {
                return Err(WorkerRefusal::TooManyWorkers);
            }
        }
        let worker = self.workers.entry(id.clone()).or_default();
        self.are_models_outdated |= heartbeat.models.is_some() || heartbeat.slots != worker.slots;
        worker.heard_at = now;
        worker.slots = heartbeat.slots;
        worker.memory_bytes = heartbeat.memory_bytes;
        worker.is_warm = heartbeat.is_warm;
        worker.seats = heartbeat.seats.into_iter().collect();
        if let Some(models) = &heartbeat.models {
            worker.models = Some(models.iter().copied().collect());
        }
        if worker.slots > 0 {
            self.served_at = Some(now);
        }
        Ok(worker)
    }

    pub(super) fn hold(&mut self, id: &WorkerId, job: JobId) {
        if let Some(worker) = self.workers.get_mut(id) {
            worker.seats.insert(job);
        }
    }

    pub(super) fn release(&mut self, id: &WorkerId, job: JobId) {
        if let Some(worker) = self.workers.get_mut(id) {
            worker.seats.remove(&job);
        }
    }

    /// Whether a worker takes seats, has the model of this one, and has not failed it.
    pub(super) fn can_run(&self, id: &WorkerId, seat: &OfferedSeat) -> bool {
        let worker = self.workers.get(id).filter(|worker| worker.slots > 0 && !worker.is_paused);
        worker.and_then(|it| it.models.as_ref()).is_some_and(|it| it.contains(&seat.model))
            && seat.claim_of(id).is_none_or(|claim| !claim.has_failed)
    }

    /// The number of workers that are running a seat.
    pub(super) fn runs_of(&self, seat: &OfferedSeat, now: u64) -> usize {
        let workers = seat.claims.iter().filter_map(|claim| self.workers.get(&claim.worker));
        workers.filter(|it| it.is_responsive(now) && it.seats.contains(&seat.order.job)).count()
    }

    /// Each worker without a seat, once for each of its slots.
    pub(super) fn idle_slots(&self, now: u64) -> impl Iterator<Item = &WorkerId> {
        let idle =
            self.workers.iter().filter(move |(_, it)| it.seats.is_empty() && it.is_responsive(now));
        idle.flat_map(|(id, worker)| std::iter::repeat_n(id, worker.slots.into()))
    }

    /// A slow worker is better than none, so it is paused only while another has all its models.
    pub(super) fn pause_slow_workers(&mut self, now: u64) -> Vec<Intent> {
        let is_replaced = |slow| self.workers.values().any(|other| other.can_replace(slow, now));
        let pauses =
            Vec::from_iter(self.workers.values().map(|it| it.is_slow(now) && is_replaced(it)));
        let mut logs = Vec::new();
        for ((id, worker), is_paused) in self.workers.iter_mut().zip(pauses) {
            if is_paused && !worker.is_paused {
                logs.push(Intent::LogPause(id.clone(), worker.record.summary(now)));
            }
            worker.is_paused = is_paused;
        }
        logs
    }

    fn serving(&self) -> impl Iterator<Item = &KnownWorker> {
        self.workers.values().filter(|worker| worker.slots > 0 && worker.has_listed_models())
    }

    pub(super) fn tick(&mut self, now: u64) {
        self.workers.retain(|_, worker| now.saturating_sub(worker.heard_at) < SILENCE_MS);
        let slots = self.serving().map(|worker| usize::from(worker.slots)).sum();
        if self.are_models_outdated || slots != self.slots {
            self.models =
                self.serving().flat_map(|it| it.models.iter().flatten()).copied().collect();
        }
        self.slots = slots;
        self.are_models_outdated = false;

        // More hosts shorten deadlines, so only workers that can meet them count.
        let has_models = |it: &KnownWorker| {
            it.models.as_ref().is_some_and(|it| !it.is_empty()) || self.models.is_empty()
        };
        let warm = self.serving().filter(|it| it.is_warm && !it.is_paused && has_models(it));
        let hosts = warm.map(|it| it.slots).fold(0, u16::saturating_add) / SLOTS_MIN;
        let hosts = if slots == 0 { 0 } else { hosts.min(self.hosts_max).max(1) };
        if hosts == self.hosts || now.saturating_sub(self.hosts_agreed_at) >= SETTLE_MS {
            self.hosts = hosts;
            self.hosts_agreed_at = now;
        }
    }

    pub(super) const fn hosts(&self) -> u16 {
        self.hosts
    }

    /// Whether no worker has been taking seats for a while.
    pub(super) fn lacks_workers(&self, now: u64) -> bool {
        now.saturating_sub(self.served_at.unwrap_or(0)) >= SILENCE_MS
    }

    pub(super) fn host_status(&self, now: u64) -> Option<HostStatus> {
        if self.lacks_workers(now) {
            return Some(HostStatus::Unavailable(UnavailableReason::NoWorkers));
        }
        self.served_at.map(|_| HostStatus::Available)
    }

    pub(super) fn offer(&self) -> Option<Offer> {
        let memory_bytes = self.serving().map(|worker| worker.memory_bytes).min()?;
        (self.hosts > 0).then(|| Offer {
            hosts: self.hosts,
            memory_bytes,
            models: self.models.clone(),
        })
    }

    pub(super) fn statuses(&self, now: u64) -> Vec<WorkerStatus> {
        let status = |(id, worker): (&WorkerId, &KnownWorker)| WorkerStatus {
            name: id.name.clone(),
            instance: format!("{:016x}", id.instance),
            slots: worker.slots,
            seats_running: count(worker.seats.len()),
            models: count(worker.models.as_ref().map_or(0, BTreeSet::len)),
            recent_seats: worker.record.summary(now),
            warm: worker.is_warm,
            paused: worker.is_paused,
        };
        self.workers.iter().map(status).collect()
    }
}
