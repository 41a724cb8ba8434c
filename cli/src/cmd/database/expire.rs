//! `palisade database expire`, and what `status` says about overdue data.

use anyhow::Result;
use palisade_api::printable;
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::units::TimeMs;
use palisade_records::{Database, ExpiryCounts, Overdue};
use palisade_terminal::while_busy;
use serde::Serialize;

use crate::client::user::actor;
use crate::context::Context;

#[derive(Serialize)]
struct ExpiredDocument {
    schema: &'static str,
    database: String,
    #[serde(flatten)]
    expired: Counts,
}

/// What has expired by this host's clock alone.
#[derive(Serialize)]
pub(super) struct OverdueDocument {
    clock: String,
    #[serde(flatten)]
    counts: Counts,
    chains: Vec<SilentChainDocument>,
}

#[derive(Serialize)]
struct SilentChainDocument {
    chain: String,
    proven_time: Option<String>,
    records: u64,
    calls: u64,
}

#[derive(Serialize)]
struct Counts {
    records: u64,
    calls: u64,
    addresses: u64,
}

pub(super) fn run(context: &Context, database: &Database, yes: bool) -> Result<()> {
    database.require_existing()?;
    // The clock is read once, so that the time which counts is the one that was shown.
    let now = palisade_clock::wall();
    let overdue = database.overdue(now)?;
    let expired = if overdue.counts.is_zero() {
        while_busy("expiring", || database.expire(now))?
    } else {
        if !yes {
            context.output.notice(&format!(
                "In {}, only this host's clock says that these have expired:\n{}\n\
                 Check that clock. This removes them, and cannot be undone.",
                printable(&database.location().to_string()),
                OverdueDocument::new(&overdue, now).details().join("\n"),
            ));
        }
        context.confirm(yes)?;
        while_busy("expiring", || database.expire_overdue(now, &actor()))?
    };
    let document = ExpiredDocument {
        schema: "palisade.database-expire/1",
        database: database.location().to_string(),
        expired: expired.into(),
    };
    context.output.document(&document, || match document.expired.to_text() {
        Some(counts) => format!("expired {counts}"),
        None => "nothing is due".to_owned(),
    });
    Ok(())
}

impl OverdueDocument {
    pub(super) fn read(database: &Database) -> Result<Self> {
        let now = palisade_clock::wall();
        Ok(Self::new(&database.overdue(now)?, now))
    }

    fn new(overdue: &Overdue, now: TimeMs) -> Self {
        let timestamp = |time: TimeMs| rfc3339(time.0 / 1_000);
        let chains = overdue.chains.iter().map(|silent| SilentChainDocument {
            chain: silent.chain.to_string(),
            proven_time: silent.proven.map(timestamp),
            records: silent.records,
            calls: silent.calls,
        });
        Self { clock: timestamp(now), counts: overdue.counts.into(), chains: chains.collect() }
    }

    /// The lines of `status`.
    pub(super) fn to_text(&self) -> String {
        if self.counts.to_text().is_none() {
            return "overdue    nothing".to_owned();
        }
        let details = self.details().join("\n           ");
        format!("overdue    {details}\nnext: check the clock, then palisade database expire")
    }

    fn details(&self) -> Vec<String> {
        let counts = self.counts.to_text().unwrap_or_default();
        let mut lines = vec![format!("{counts}, by this host's clock of {}", self.clock)];
        lines.extend(self.chains.iter().map(|silent| match &silent.proven_time {
            Some(time) => format!("chain {} was last proven at {time}", silent.chain),
            None => format!("chain {} has no proven time", silent.chain),
        }));
        lines
    }
}

impl From<ExpiryCounts> for Counts {
    fn from(ExpiryCounts { records, calls, addresses }: ExpiryCounts) -> Self {
        Self { records, calls, addresses }
    }
}

impl Counts {
    /// `None` if all are zero.
    fn to_text(&self) -> Option<String> {
        let kinds = [
            (self.records, "record", "records"),
            (self.calls, "call kept for retries", "calls kept for retries"),
            (self.addresses, "address in the access log", "addresses in the access log"),
        ];
        let parts: Vec<String> = (kinds.into_iter().filter(|(count, ..)| *count > 0))
            .map(|(count, one, many)| format!("{count} {}", if count == 1 { one } else { many }))
            .collect();
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}
