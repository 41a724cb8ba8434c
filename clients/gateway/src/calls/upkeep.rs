//! What the payer does without being asked, and whether it is ready.
//!
//! Each duty has a thread, so that the database is not neglected while the nodes hang.

use std::sync::Arc;
use std::time::Duration;

use palisade_api::amount::format_pal;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_records::ExpiryCounts;

use super::Payer;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::metrics::OVERDUE_KINDS;
use crate::shared::mode::Mode;

/// Short enough that the SDK finds its trusted header recent, and so asks nothing more before it pays.
const CHAIN_INTERVAL: Duration = Duration::from_secs(20);
const DATABASE_INTERVAL: Duration = Duration::from_secs(5);
const RECOVERY_INTERVAL: Duration = Duration::from_secs(2);
/// A younger job most likely has a sender that is waiting for it. Recovering it would be harmless, but wasted.
const ABANDONED_AGE: Duration = Duration::from_secs(10);

/// A duty of which only the first of several failures in a row is logged.
struct Duty {
    name: &'static str,
    interval: Duration,
    run: fn(&Payer) -> Result<(), Problem>,
}

const DUTIES: [Duty; 3] = [
    Duty { name: "follow the chain", interval: CHAIN_INTERVAL, run: Payer::follow_chain },
    Duty { name: "finish open jobs", interval: RECOVERY_INTERVAL, run: Payer::recover_jobs },
    Duty { name: "tend the database", interval: DATABASE_INTERVAL, run: Payer::maintain_database },
];

impl Duty {
    fn run_for_ever(&self, payer: &Payer) {
        let mut is_failing = false;
        loop {
            let result = (self.run)(payer);
            if let Some(problem) = result.as_ref().err().filter(|_| !is_failing) {
                tracing::warn!(next = %problem.hint, "cannot {}: {problem}", self.name);
            }
            is_failing = result.is_err();
            std::thread::sleep(self.interval);
        }
    }
}

impl Payer {
    /// Starts the payer's tasks and threads. It must be called once, within the runtime.
    pub(crate) fn start(payer: &Arc<Payer>) -> Result<(), Problem> {
        payer.metrics.daily_limit.set(gauge(payer.limits.daily.0));
        let calls = payer.calls.clone();
        let cases = payer.case_lookups.clone();
        tokio::spawn(async move {
            tokio::join!(
                calls.look_up_for_ever(),
                calls.write_ends_for_ever(),
                cases.look_up_for_ever()
            );
        });
        for duty in DUTIES {
            let payer = payer.clone();
            blocking::spawn("upkeep", move || duty.run_for_ever(&payer))?;
        }
        Ok(())
    }

    /// Writes what is only in memory, before the process ends.
    pub(crate) async fn stop(&self) {
        if let Err(refusal) = self.calls.write_ends().await {
            tracing::warn!("cannot record that calls have ended: {}", refusal.message);
        }
    }

    /// Checks that a request could succeed. This blocks. Anybody may see the error, so it names no host or file.
    pub(crate) fn check_ready(&self) -> Result<()> {
        let not_ready = |why: String| HttpRefusal::new(RefusalCode::NotReady, why);
        let of_database = |problem: Problem| {
            not_ready(format!("the database takes no writes: {}", problem.code.as_str()))
        };
        self.check_database().map_err(of_database)?;
        let genesis = self.client.genesis();
        if !genesis.is_local() && self.database.retention().map_err(of_database)?.is_none() {
            let why = "the database has no retention period; palisade database retention sets one";
            return Err(not_ready(why.to_owned()));
        }
        let mut why = "no node of this chain is in sync".to_owned();
        for node in self.client.transport().each_node() {
            let status = node.check_ready().ok().filter(|it| it.chain_id == genesis.chain_id);
            let Some(status) = status else { continue };
            let Ok(account) = node.account(&self.account()) else { continue };
            match obstacle(&status, account.balance, &genesis.params) {
                Some(obstacle) => why = obstacle,
                None => return Ok(()),
            }
        }
        Err(not_ready(why))
    }

    fn check_database(&self) -> Result<(), Problem> {
        let checked = self.database.check_writable();
        self.metrics.database_up.set(checked.is_ok().into());
        checked
    }

    /// By all replicas, including what open jobs have locked.
    pub(super) fn spent_today(&self) -> Result<Amount, Problem> {
        self.database.spent_today(&self.client.genesis().chain_id, &self.account())
    }

    /// If this fails, so does [`Self::maintain_database`], which logs it.
    pub(super) fn measure_spending(&self) {
        if let Ok(spent) = self.spent_today() {
            self.metrics.spent.set(gauge(spent.0));
        }
    }

    /// Follows the validator set even without requests. Otherwise an idle gateway would trust keys that were
    /// retired meanwhile, and would need a checkpoint once its header is older than the unbonding period.
    /// Nothing in its database would expire either.
    #[expect(clippy::cast_precision_loss, reason = "metrics are floats")]
    fn follow_chain(&self) -> Result<(), Problem> {
        let chain = self.client.genesis().chain_id;
        // The balance is measured also while the database is down.
        let advanced = self.database.advance_chain_time(&chain, self.client.catch_up()?.time_ms());
        if self.mode == Mode::Private {
            return advanced;
        }
        let account = self.account();
        self.metrics.balance.set(self.client.transport().account(&account)?.balance.0 as f64);
        // The nonce is proven, so that a lying node cannot raise the alarm.
        let next_nonce = self.client.proven_nonce(&account)?;
        let foreign = gauge(self.database.foreign_nonces(&chain, &account, next_nonce)?);
        if foreign > self.metrics.foreign_nonces.get() {
            tracing::warn!(
                count = foreign,
                "the wallet has sent transactions that this database does not know, so their \
                 decisions are not recorded here"
            );
        }
        self.metrics.foreign_nonces.set(foreign);
        advanced
    }

    fn recover_jobs(&self) -> Result<(), Problem> {
        // A recovery would hold all copies of a large input a second time, outside the memory budget.
        let is_skipped = |job| self.running.has_large_job(job);
        self.database
            .recover_jobs_except(&self.client, &self.wallet, ABANDONED_AGE, is_skipped)
            .map(drop)
    }

    fn maintain_database(&self) -> Result<(), Problem> {
        let forgotten = self.forget_unstored();
        self.measure_spending();
        let writable = self.check_database();
        // These work on a full disk too, where expiry may make room.
        let status = self.database.status()?;
        self.metrics.database_bytes.set(gauge(status.bytes));
        self.metrics.open_jobs.set(gauge(status.open_jobs));
        let now = palisade_clock::wall();
        let expired = self.database.expire(now);
        self.measure_overdue(now)?;
        expired.and(forgotten).and(writable)
    }

    fn measure_overdue(&self, now: TimeMs) -> Result<(), Problem> {
        let ExpiryCounts { records, calls, addresses } = self.database.overdue(now)?.counts;
        for (kind, count) in OVERDUE_KINDS.into_iter().zip([records, calls, addresses]) {
            let overdue = self.metrics.overdue.with_label_values(&[kind]);
            if count > 0 && overdue.get() == 0 {
                tracing::warn!(
                    count,
                    next = "palisade database status",
                    "{kind} have expired by this host's clock but not by their chain's, so they stay"
                );
            }
            overdue.set(gauge(count));
        }
        Ok(())
    }
}

/// Why no job of a wallet with this balance would run, according to a node that is in sync.
fn obstacle(status: &Status, balance: Amount, params: &Params) -> Option<String> {
    // No job costs less.
    let price_min = params.seat_base;
    if balance < price_min {
        Some(format!("the wallet has less than {}", format_pal(price_min.0)))
    } else if status.checks.iter().any(|check| check.code == Some(ErrorCode::CheckJobs)) {
        Some("too few validators can run jobs; palisade status names the missing ones".to_owned())
    } else if status.governance.paused_until.is_some() {
        Some("new jobs are paused; palisade gov show prints until when".to_owned())
    } else {
        None
    }
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
