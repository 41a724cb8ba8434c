//! [`Overdue`]: what has expired by the host's clock, and stays because its chain does not say so too.

use std::collections::BTreeMap;

use palisade_protocol::digest::{ChainId, JobId};
use palisade_protocol::units::TimeMs;
use palisade_sdk::Client;

use crate::access_log::{self, AccessAction, Principal};
use crate::chain_time::{Clocks, OF_CHAIN};
use crate::sql::Sql;
use crate::{
    Database, ExpiryCounts, Result, addresses, call_expiry, expiry, retention, unanswered,
};

/// The result of [`Database::overdue`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overdue {
    pub counts: ExpiryCounts,
    /// Those that have overdue records or calls.
    pub chains: Vec<SilentChain>,
}

/// A chain that has stopped, was replaced or is not followed, unless the host's clock is ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilentChain {
    pub chain: ChainId,
    /// The time of its newest block that was verified, if any was.
    pub proven: Option<TimeMs>,
    /// These include the requests of open jobs.
    pub records: u64,
    pub calls: u64,
}

impl Database {
    /// What has expired by `host` on the chains whose proven time is more than ten minutes earlier.
    pub fn overdue(&self, host: TimeMs) -> Result<Overdue> {
        self.read(|sql| {
            let mut overdue = Overdue::default();
            for (chain, clocks) in Clocks::of_each_chain(sql, host)? {
                if !clocks.is_chain_silent() {
                    continue;
                }
                let open: u64 = due_open_jobs(sql, chain, host)?.values().sum();
                let records = open + expiry::count_due(sql, chain, host)?;
                let calls = call_expiry::count_due(sql, chain, host)?;
                if records > 0 || calls > 0 {
                    overdue.counts.records += records;
                    overdue.counts.calls += calls;
                    overdue.chains.push(SilentChain {
                        chain,
                        proven: clocks.proven,
                        records,
                        calls,
                    });
                }
            }
            if Clocks::of_any_chain(sql, host)?.is_chain_silent() {
                overdue.counts.addresses = addresses::count_due(sql, host)?;
            }
            Ok(overdue)
        })
    }

    /// As [`Self::expire`], and also removes what is [overdue](Self::overdue). A wrong `host` destroys
    /// records, so `by` must have confirmed it. It does not count as proven afterwards.
    pub fn expire_overdue(&self, host: TimeMs, by: &Principal) -> Result<ExpiryCounts> {
        self.write_with_reserve(|sql| access_log::append(sql, by, AccessAction::ConfirmTime, &[]))?;
        for (chain, clocks) in self.read(|sql| Clocks::of_each_chain(sql, host))? {
            if clocks.is_chain_silent() {
                for job in self.read(|sql| due_open_jobs(sql, chain, host))?.into_keys() {
                    self.write_with_reserve(|sql| unanswered::close(sql, job, None))?;
                }
            }
        }
        let present =
            |clocks: Clocks| if clocks.is_chain_silent() { clocks.host } else { clocks.earlier() };
        let expired = self.expire_by(host, present, by)?;
        // An earlier attempt may have failed here.
        self.remove_old_pages()?;
        Ok(expired)
    }

    /// Learns the time of the client's chain, if something waits for that to expire. It is for programs that
    /// do not follow the chain. If no node answers, nothing changes.
    pub fn catch_up_if_due(&self, client: &Client) -> Result<()> {
        let chain = client.genesis().chain_id;
        if !self.read(|sql| is_awaited(sql, chain, palisade_clock::wall()))? {
            return Ok(());
        }
        match client.catch_up() {
            Ok(header) => self.advance_chain_time(&chain, header.time_ms()),
            Err(problem) => {
                tracing::debug!("cannot learn the time of the chain: {problem}");
                Ok(())
            }
        }
    }
}

/// The open jobs whose records would have expired by `host`, with the number of their stored requests. Nobody can
/// finish a job of a chain that is gone, so they would stay for ever.
fn due_open_jobs(sql: &mut Sql, chain: ChainId, host: TimeMs) -> Result<BTreeMap<JobId, u64>> {
    let mut due = BTreeMap::new();
    let Some(period) = retention::read(sql)? else { return Ok(due) };
    let text = format!(
        "SELECT job, opened_ms,
            CAST(LENGTH(positions) / 8 - COALESCE(LENGTH(erased), 0) / 4 AS BIGINT) AS requests
         FROM jobs WHERE cost IS NULL AND is_stored = 1 AND {OF_CHAIN}"
    );
    for row in sql.query(&text, &[chain.into()])? {
        if period.end(row.get("opened_ms")?).is_some_and(|end| end <= host) {
            due.insert(row.get("job")?, row.get("requests")?);
        }
    }
    Ok(due)
}

/// Whether more would expire if the chain's time were that of the host.
fn is_awaited(sql: &mut Sql, chain: ChainId, host: TimeMs) -> Result<bool> {
    let proven = Clocks::of_chain(sql, chain, host)?.earlier();
    let mut due = |now| -> Result<u64> {
        Ok(expiry::count_due(sql, chain, now)?
            + call_expiry::count_due(sql, chain, now)?
            + addresses::count_due(sql, now)?)
    };
    let by_host = due(host)?;
    Ok(by_host > 0 && by_host > due(proven)?)
}
