//! Invariants of the registry of models:
//!
//! - K1: a registration fits the registry, has an allowed length of time, and pays its rent.
//! - K2: a lease stays until its end, and after that exactly as long as its model has undecided jobs. One
//!   that has never been ready ends after the time for its upload.
//! - K3: holders change only by their own reports, and a job is accepted only for a ready model.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::money::{Compartment, Reason};
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::{LEASE_BYTES_MIN, LEASE_MS_MAX};
use palisade_protocol::units::TimeMs;

use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;

#[derive(Debug, Default, PartialEq, Eq)]
struct Lease {
    until: TimeMs,
    ready_by: Option<TimeMs>,
    holders: BTreeSet<ValidatorId>,
}

impl Lease {
    fn is_held(&self, view: &BlockView<'_>) -> bool {
        let set = view.before.set_at(view.height()).unwrap_or_default();
        let held: u64 = self.holders.iter().filter_map(|id| set.get(id)).map(|it| it.power).sum();
        2 * held > set.total_power()
    }
}

/// Every simulated model counts with [`LEASE_BYTES_MIN`].
#[derive(Debug, Default)]
pub(super) struct Registry {
    leases: BTreeMap<Digest, Lease>,
}

impl Registry {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        let mut rents = Vec::new();
        for event in &view.applied.events {
            match *event {
                Event::ModelRegistered { model, payer, until, .. } => {
                    let rent = self.register(view, model, until)?;
                    rents.push((Compartment::Balance(payer), Compartment::RewardPool, rent));
                }
                Event::ModelHeld { model, validator } => {
                    let mut reports = view.reports().filter(|(id, _)| *id == validator);
                    let holders = &mut self.leases.entry(model).or_default().holders;
                    if reports.any(|(_, report)| report.models_held.contains(&model)) {
                        holders.insert(validator);
                    }
                    holders.retain(|id| view.before.is_member(id));
                }
                Event::ModelLost { model, validator } => {
                    let mut reports = view.reports().filter(|(id, _)| *id == validator);
                    if reports.any(|(_, report)| report.model_lost == Some(model)) {
                        self.leases.entry(model).or_default().holders.remove(&validator);
                    }
                }
                Event::Queued { job, .. } => self.check_ready(view, &job)?,
                _ => {}
            }
        }
        rents.retain(|(.., rent)| *rent > 0);
        let moves = view.applied.moves.iter().filter(|it| it.reason == Reason::Rent);
        let paid: Vec<_> = moves.map(|it| (it.from, it.to, it.amount.0)).collect();
        ensure(paid == rents, "K1", || format!("rents of {paid:?}, the rules say {rents:?}"))?;

        let state = view.after();
        let undecided = state.jobs.iter().filter(|(_, head)| !head.phase.is_decided());
        let needed: BTreeSet<_> = undecided.map(|(_, head)| head.model_root).collect();
        let now = view.block.header.time_ms;
        self.leases.retain(|model, lease| {
            lease.ready_by =
                lease.ready_by.filter(|_| !lease.is_held(view) && !needed.contains(model));
            now < lease.until && lease.ready_by.is_none_or(|time| now < time)
                || needed.contains(model)
        });
        ensure(state.leases.iter().map(|(model, _)| model).eq(self.leases.keys()), "K2", || {
            format!("{} leases, the rules say {:?}", state.leases.len(), self.leases.keys())
        })?;
        state.leases.iter().try_for_each(|(model, row)| {
            let lease = Lease {
                until: row.until,
                ready_by: row.ready_by,
                holders: row.holders.iter().copied().collect(),
            };
            ensure(lease == self.leases[model], "K3", || {
                format!("model {model} has {lease:?}, the rules say {:?}", self.leases[model])
            })
        })
    }

    /// Returns the rent in upal.
    fn register(
        &mut self,
        view: &BlockView<'_>,
        model: Digest,
        until: TimeMs,
    ) -> Result<u64, Violation> {
        let (params, now) = (view.before.params(), view.block.header.time_ms.0);
        // An hour, and a millisecond for the model's one byte.
        let new = Lease { ready_by: Some(TimeMs(now + 3_600_001)), ..Lease::default() };
        let old = std::mem::replace(&mut self.leases.entry(model).or_insert(new).until, until).0;
        let earliest = if now < old { old + 1 } else { now + params.lease_ms_min.0 };
        let used = self.leases.len() as u64 * LEASE_BYTES_MIN;
        let is_allowed =
            used < params.registry_bytes_max && (earliest..=now + LEASE_MS_MAX).contains(&until.0);
        ensure(is_allowed, "K1", || format!("a lease from {now} to {until:?} uses byte {used}"))?;

        let [bytes, used, total, span_ms, price] = [
            LEASE_BYTES_MIN,
            used,
            params.registry_bytes_max,
            until.0 - old.max(now),
            params.rent_per_gib_day.0,
        ]
        .map(u128::from);
        let weighted =
            ((bytes * total).div_ceil(total - used + bytes) * total).div_ceil(total - used);
        let rent = (weighted * span_ms * price).div_ceil(86_400_000 << 30);
        Ok(u64::try_from(rent).unwrap_or(u64::MAX))
    }

    fn check_ready(&self, view: &BlockView<'_>, job: &JobId) -> CheckResult {
        let lease = self.leases.get(&view.spec(job)?.model_root());
        let is_ready =
            lease.is_some_and(|it| view.block.header.time_ms < it.until && it.is_held(view));
        ensure(is_ready, "K3", || format!("job {job} is accepted with {lease:?}"))
    }
}
