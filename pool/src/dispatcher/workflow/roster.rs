//! The workers that have been heard recently, and what the node declares to the chain because of them.

use std::collections::{BTreeMap, BTreeSet};

use palisade_executor::{Offer, SLOTS_MIN};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::tx::{HostStatus, UnavailableReason};

use super::models::Models;
use super::seat::Seat;
use super::{WorkerId, count};
use crate::messages::{EXTRA_CLAIMS, Heartbeat, LEASE_MS, Refusal, SLOTS_MAX};
use crate::status::WorkerStatus;

/// A worker that is silent for this long is forgotten.
pub(super) const SILENCE_MS: u64 = 10_000;
pub(super) const WORKERS_MAX: usize = 1_024;
/// Replicas of one certificate cannot lock out all other workers.
const REPLICAS_MAX: usize = WORKERS_MAX / 2;
/// The declared hosts change only after they have been wrong for this long, in which every worker is heard.
const SETTLE_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct Worker {
    heard_at: u64,
    slots: u16,
    memory_bytes: u64,
    /// `None` until it has listed them.
    models: Option<BTreeSet<Digest>>,
    /// Whether its slots count for the declared hosts. It stays so, or a new model would shrink the pool.
    is_warm: bool,
    /// The seats on which it has a living claim.
    seats: BTreeSet<JobId>,
}

impl Worker {
    pub(super) fn can_run(&self, model: &Digest) -> bool {
        self.slots > 0 && self.models.as_ref().is_some_and(|models| models.contains(model))
    }

    pub(super) fn is_idle(&self, now: u64) -> bool {
        self.seats.is_empty() && now.saturating_sub(self.heard_at) < LEASE_MS
    }

    pub(super) const fn has_listed_models(&self) -> bool {
        self.models.is_some()
    }

    /// Counts a seat against the worker's slots. Returns false if they are used up.
    pub(super) fn try_hold(&mut self, job: JobId) -> bool {
        // A draining worker announces no slots and gets no new seats, but keeps all that it has.
        let slots = if self.slots == 0 { SLOTS_MAX } else { self.slots };
        let limit = usize::from(slots.saturating_add(EXTRA_CLAIMS));
        self.seats.contains(&job) || self.seats.len() < limit && self.seats.insert(job)
    }
}

#[derive(Debug, Default)]
pub(super) struct Roster {
    pub(super) workers: BTreeMap<WorkerId, Worker>,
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

impl Roster {
    pub(super) fn new(hosts_max: u16) -> Self {
        Self { hosts_max, ..Self::default() }
    }

    /// Notes the heartbeat of a conforming worker.
    pub(super) fn heard(
        &mut self,
        id: &WorkerId,
        heartbeat: &Heartbeat,
        now: u64,
    ) -> Result<&Worker, Refusal> {
        if !self.workers.contains_key(id) {
            let replicas = self.workers.keys().filter(|other| other.name == id.name).count();
            if self.workers.len() >= WORKERS_MAX || replicas >= REPLICAS_MAX {
                return Err(Refusal::TooManyWorkers);
            }
        }
        let worker = self.workers.entry(id.clone()).or_default();
        self.are_models_outdated |= heartbeat.models.is_some() || heartbeat.slots != worker.slots;
        (worker.heard_at, worker.slots) = (now, heartbeat.slots);
        worker.memory_bytes = heartbeat.memory_bytes;
        if let Some(models) = &heartbeat.models {
            worker.models = Some(models.iter().copied().collect());
        }
        if worker.slots > 0 {
            self.served_at = Some(now);
        }
        Ok(worker)
    }

    pub(super) fn release(&mut self, id: &WorkerId, job: JobId) {
        if let Some(worker) = self.workers.get_mut(id) {
            worker.seats.remove(&job);
        }
    }

    /// The workers that could run a seat and have not failed it.
    pub(super) fn candidates(&self, seat: &Seat) -> impl Iterator<Item = &Worker> {
        let able = self.workers.iter().filter(|(_, worker)| worker.can_run(&seat.model));
        able.filter(|(id, _)| seat.claims.get(id).is_none_or(|claim| !claim.has_failed))
            .map(|(_, worker)| worker)
    }

    fn serving(&self) -> impl Iterator<Item = &Worker> {
        self.workers.values().filter(|worker| worker.slots > 0 && worker.has_listed_models())
    }

    pub(super) fn tick(&mut self, now: u64, models: &Models) {
        self.workers.retain(|_, worker| now.saturating_sub(worker.heard_at) < SILENCE_MS);
        let slots = self.serving().map(|worker| usize::from(worker.slots)).sum();
        if self.are_models_outdated || slots != self.slots {
            self.models =
                self.serving().flat_map(|it| it.models.iter().flatten()).copied().collect();
        }
        (self.slots, self.are_models_outdated) = (slots, false);
        self.warm_up(models);

        let warm = self.serving().filter(|worker| worker.is_warm).map(|worker| worker.slots);
        let hosts = warm.fold(0, u16::saturating_add).checked_div(SLOTS_MIN).unwrap_or(0);
        let hosts = if slots == 0 { 0 } else { hosts.min(self.hosts_max).max(1) };
        if hosts == self.hosts || now.saturating_sub(self.hosts_agreed_at) >= SETTLE_MS {
            (self.hosts, self.hosts_agreed_at) = (hosts, now);
        }
    }

    /// More hosts shorten deadlines, so a worker counts only once it has the models of three quarters of
    /// the recent seats.
    fn warm_up(&mut self, models: &Models) {
        let needed = (models.use_of(&self.models) / 4).saturating_mul(3);
        for worker in self.workers.values_mut().filter(|worker| !worker.is_warm) {
            worker.is_warm = worker.models.as_ref().is_some_and(|held| {
                models.use_of(held) >= needed && (!held.is_empty() || self.models.is_empty())
            });
        }
    }

    pub(super) const fn slots(&self) -> usize {
        self.slots
    }

    pub(super) const fn models(&self) -> &BTreeSet<Digest> {
        &self.models
    }

    pub(super) const fn hosts(&self) -> u16 {
        self.hosts
    }

    /// Whether no worker has been taking seats for a while.
    pub(super) fn is_deserted(&self, now: u64) -> bool {
        now.saturating_sub(self.served_at.unwrap_or(0)) >= SILENCE_MS
    }

    pub(super) fn host_status(&self, now: u64) -> Option<HostStatus> {
        if self.is_deserted(now) {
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

    pub(super) fn statuses(&self) -> Vec<WorkerStatus> {
        let status = |(id, worker): (&WorkerId, &Worker)| WorkerStatus {
            name: id.name.clone(),
            instance: id.instance,
            slots: worker.slots,
            seats_running: count(worker.seats.len()),
            models: count(worker.models.as_ref().map_or(0, BTreeSet::len)),
        };
        self.workers.iter().map(status).collect()
    }
}
