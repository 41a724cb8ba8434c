//! Checks of `palisade node check` for a node with workers. They replace those of the sandbox.

use palisade_api::pool::WorkerPool;
use palisade_api::printable;
use palisade_api::status::Status;
use palisade_home::Home;
use palisade_pool::access::{PoolAuthority, PoolMember, probe, x509};

use super::{CheckRow, DoctorVerdict};
use crate::config::WorkersSection;

/// For how many days before a certificate expires the operator is warned.
const RENEWAL_DAYS: u64 = 14;

/// Logs in to the broker as the node would. `status` is what the node reports, if it runs.
pub fn rows(home: &Home, config: &WorkersSection, status: Option<&Status>) -> Vec<CheckRow> {
    let pool = status.and_then(|status| status.pool.as_ref());
    let credentials = home.root().join(&config.credentials);
    let login = probe(&config.broker, &credentials, &PoolMember::Node);
    let problem = login.problem.map(|problem| problem.to_string());
    let (verdict, found) = match problem.or_else(|| pool?.broker_problem.clone()) {
        Some(problem) => (DoctorVerdict::Fail, printable(&problem)),
        None => (DoctorVerdict::Pass, format!("{} accepts this node's certificate", config.broker)),
    };
    let needed = "a connection to the broker, or the node takes no seats";
    let remedy = "as above; docs/operations/workers.md";
    let mut rows = vec![CheckRow::new("broker", verdict, found, (needed, remedy))];
    rows.extend(login.expiry.map(|expiry| certificates(expiry, palisade_clock::unix_seconds())));
    rows.extend(pool.map(workers));
    // An operator may keep the authority on another machine.
    let authority = credentials.parent().and_then(|dir| PoolAuthority::open(dir).ok());
    rows.extend(pool.zip(authority).map(|(pool, authority)| revocations(pool, &authority)));
    rows.extend(status.and_then(memory));
    rows
}

/// A revoked worker keeps its access until somebody reloads the broker.
fn revocations(pool: &WorkerPool, authority: &PoolAuthority) -> CheckRow {
    let is_listed = |name: &str| authority.workers().any(|(listed, _)| listed.as_str() == name);
    let revoked = pool.workers.iter().find(|worker| !is_listed(&worker.name));
    let found = revoked.map_or_else(
        || "all connected workers are listed".to_owned(),
        |worker| printable(&format!("worker {} is revoked, but still connected", worker.name)),
    );
    let needed = "no connected worker that is revoked";
    let remedy = "give the broker the new nats.conf, reload it, and wait ten seconds";
    CheckRow::new("revocations", DoctorVerdict::of(revoked.is_none()), found, (needed, remedy))
}

/// Repeats the node's own check, because only the node knows the memory of its workers.
fn memory(status: &Status) -> Option<CheckRow> {
    let check = status.checks.iter().find(|check| check.check == "memory")?;
    let needed = "memory for models on every worker";
    let remedy = "stop that worker or give it more; each logs its memory in worker_started";
    let found = printable(&check.detail);
    Some(CheckRow::new("memory", DoctorVerdict::of(check.ok), found, (needed, remedy)))
}

/// Checks the time that is left until the first certificate expires.
pub fn certificates(expiry_seconds: u64, now_seconds: u64) -> CheckRow {
    let verdict = match expiry_seconds.checked_sub(now_seconds) {
        None => DoctorVerdict::Fail,
        Some(left) if left < RENEWAL_DAYS * 86_400 => DoctorVerdict::Degraded,
        Some(_) => DoctorVerdict::Pass,
    };
    let verb = if verdict == DoctorVerdict::Fail { "expired" } else { "expires" };
    let found =
        format!("the certificate of node or broker {verb} on {}", x509::date(expiry_seconds));
    let needed = format!("another {RENEWAL_DAYS} days");
    let remedy = "palisade node pool --renew, then copy each new file to its host";
    CheckRow::new("pool certificates", verdict, found, (&needed, remedy))
}

/// Describes the workers and their backlog in one line.
pub fn summary(pool: &WorkerPool) -> String {
    let WorkerPool { workers, hosts, seats_running, seats_waiting, redeliveries, .. } = pool;
    let slots: u64 = workers.iter().map(|worker| u64::from(worker.slots)).sum();
    let wait = match seats_waiting {
        0 => String::new(),
        _ => format!(" (for up to {} ms)", pool.longest_wait_ms),
    };
    format!(
        "workers {}  slots {slots}  hosts {hosts}  running {seats_running}  \
         waiting {seats_waiting}{wait}  redeliveries {redeliveries}",
        workers.len()
    )
}

fn workers(pool: &WorkerPool) -> CheckRow {
    let has_slots = pool.workers.iter().any(|worker| worker.slots > 0);
    let refused =
        pool.refused.first().map(|it| format!("worker {} is refused: {}", it.name, it.message));
    let failing = pool.workers.iter().find(|worker| worker.recent_seats.failing);
    let problem = refused.or(failing.map(|it| {
        format!("worker {} {}; check its CPU limit, memory and link", it.name, it.recent_seats)
    }));
    let verdict = if has_slots && problem.is_some() {
        DoctorVerdict::Degraded
    } else {
        DoctorVerdict::of(has_slots)
    };
    let start = "start palisade node worker; if one runs, its log says what is wrong";
    let remedy = printable(problem.as_deref().unwrap_or(start));
    let needed = "at least one worker, and none that is refused or misses its seats";
    CheckRow::new("workers", verdict, summary(pool), (needed, &remedy))
}

#[cfg(test)]
mod tests {
    use palisade_api::pool::{RefusedWorker, Worker};

    use super::*;

    #[test]
    fn the_operator_is_warned_two_weeks_before_a_certificate_expires() {
        let verdict_on = |day: u64| certificates(100 * 86_400, day * 86_400).verdict;
        assert_eq!(
            [86, 87, 101].map(verdict_on),
            [DoctorVerdict::Pass, DoctorVerdict::Degraded, DoctorVerdict::Fail]
        );
    }

    #[test]
    fn a_pool_needs_a_worker_with_slots_and_reports_refused_ones() {
        let worker = |slots| Worker { slots, ..Worker::default() };
        let mut pool = WorkerPool { workers: vec![worker(0)], ..WorkerPool::default() };
        assert_eq!(workers(&pool).verdict, DoctorVerdict::Fail);
        pool.workers.push(worker(2));
        assert_eq!(workers(&pool).verdict, DoctorVerdict::Pass);
        pool.refused.push(RefusedWorker { name: "b".to_owned(), message: "upgrade it".to_owned() });
        let row = workers(&pool);
        assert_eq!(row.verdict, DoctorVerdict::Degraded);
        assert_eq!(row.remedy, "worker b is refused: upgrade it");
    }
}
