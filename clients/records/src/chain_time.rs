//! The proven time of each chain, without which nothing expires.
//!
//! The host's clock can be wrong, and so can those of the validators. A period has ended only if both say so.

use palisade_protocol::digest::ChainId;
use palisade_protocol::units::TimeMs;

use crate::sql::{Sql, SqlRow};
use crate::{Database, Result};

/// How far the host's clock and the proven time of a running chain may differ. An idle chain makes a block
/// at least each minute, and a gateway asks for the newest one more often.
pub(crate) const TOLERANCE: TimeMs = TimeMs(10 * 60_000);
/// The condition that a row of `jobs` or `calls` belongs to the chain in its placeholder.
pub(crate) const OF_CHAIN: &str = "account IN (SELECT id FROM accounts WHERE chain = ?)";

/// Two independent readings of the present.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clocks {
    pub(crate) host: TimeMs,
    /// The time of the newest block that was verified, if any was.
    pub(crate) proven: Option<TimeMs>,
}

impl Clocks {
    pub(crate) fn of_chain(sql: &mut Sql, chain: ChainId, host: TimeMs) -> Result<Self> {
        let text = "SELECT proven_ms FROM chains WHERE chain = ?";
        Self::from_row(sql.query_one(text, &[chain.into()])?, host)
    }

    pub(crate) fn of_account(sql: &mut Sql, account: u64, host: TimeMs) -> Result<Self> {
        let text = "SELECT proven_ms FROM chains JOIN accounts ON accounts.chain = chains.chain
                    WHERE accounts.id = ?";
        Self::from_row(sql.query_one(text, &[account.into()])?, host)
    }

    /// For what belongs to no chain.
    pub(crate) fn of_any_chain(sql: &mut Sql, host: TimeMs) -> Result<Self> {
        Self::from_row(sql.query_one("SELECT MAX(proven_ms) AS proven_ms FROM chains", &[])?, host)
    }

    /// For each chain that has an account.
    pub(crate) fn of_each_chain(sql: &mut Sql, host: TimeMs) -> Result<Vec<(ChainId, Self)>> {
        let text = "SELECT DISTINCT accounts.chain, proven_ms
                    FROM accounts LEFT JOIN chains ON chains.chain = accounts.chain
                    ORDER BY accounts.chain";
        let read =
            |row: &SqlRow| Ok((row.get("chain")?, Self { host, proven: row.get("proven_ms")? }));
        sql.query(text, &[])?.iter().map(read).collect()
    }

    fn from_row(row: Option<SqlRow>, host: TimeMs) -> Result<Self> {
        Ok(Self { host, proven: row.map_or(Ok(None), |row| row.get("proven_ms"))? })
    }

    /// The time that has certainly come. Periods end by this.
    pub(crate) fn earlier(self) -> TimeMs {
        self.host.min(self.proven.unwrap_or(TimeMs::ZERO))
    }

    /// The time that may have come. Periods begin by this, so that a slow clock shortens none.
    pub(crate) fn later(self) -> TimeMs {
        self.host.max(self.proven.unwrap_or(TimeMs::ZERO))
    }

    /// No clock that was right has written a later time than this.
    pub(crate) fn latest_credible(self) -> TimeMs {
        self.later().saturating_add(TOLERANCE)
    }

    /// Whether the chain has stopped, nobody follows it, or the host's clock is ahead.
    pub(crate) fn is_chain_silent(self) -> bool {
        self.earlier().saturating_add(TOLERANCE) < self.host
    }
}

impl Database {
    /// Notes the time of a block that the caller has **verified**, as by
    /// [`Client::catch_up`](palisade_sdk::Client::catch_up). An earlier time than the known one changes
    /// nothing. Each job that ends does the same.
    pub fn advance_chain_time(&self, chain: &ChainId, time: TimeMs) -> Result<()> {
        if self.read(|sql| Clocks::of_chain(sql, *chain, time))?.proven >= Some(time) {
            return Ok(());
        }
        // On a full disk, expiry may make room.
        self.write_with_reserve(|sql| advance(sql, *chain, time))
    }
}

/// `time` must be that of a verified block.
pub(crate) fn advance(sql: &mut Sql, chain: ChainId, time: TimeMs) -> Result<()> {
    let text = "INSERT INTO chains (chain, proven_ms) VALUES (?, ?)
                ON CONFLICT (chain) DO UPDATE SET proven_ms = excluded.proven_ms
                WHERE chains.proven_ms < excluded.proven_ms";
    sql.execute(text, &[chain.into(), time.into()]).map(drop)
}
