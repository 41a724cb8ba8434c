//! The explorer's start page: block production, validators, jobs, and this node's failed checks.

use std::collections::BTreeMap;

use serde_json::Value;

use super::chart::bars;
use super::markup::{Html, html};
use super::member::{duration, member};
use super::table::{fields, rows, table};
use crate::pages::{number, text};

/// The JSON documents of the API that the page shows.
#[derive(Debug)]
pub(crate) struct Overview<'a> {
    pub(crate) status: &'a Value,
    /// The last blocks, newest first.
    pub(crate) blocks: &'a Value,
    pub(crate) validators: &'a Value,
    /// The last jobs, newest first.
    pub(crate) jobs: &'a Value,
    pub(crate) slashes: &'a Value,
}

impl Overview<'_> {
    /// Renders the page body. The tile "Finality" shows the median time between recent blocks,
    /// because a block is final as soon as it is committed.
    pub(crate) fn show(&self) -> Html {
        let mut blocks = rows(self.blocks, "blocks");
        blocks.reverse();
        let intervals = intervals_ms(&blocks);
        let jobs = rows(self.jobs, "jobs");
        let last_jobs = match jobs.len() {
            0 => "none recently".to_owned(),
            count => format!("{} (last {count})", count_states(&jobs)),
        };
        html!(
            r#"<div id="slash-banner" role="status">{}</div>
            <dl class="tiles">
            <div><dt>Finality<dd id="finality">{}</div>
            <div><dt>Validators<dd id="validators">{}</div>
            <div><dt>Jobs<dd id="jobs">{}</div>
            </dl>
            <div id="charts">{}{}{}</div>
            <h2>This node</h2>{}{}"#,
            self.last_slash(),
            median(&intervals).map_or_else(|| "no block yet".to_owned(), duration),
            count_states(&rows(self.validators, "validators")),
            last_jobs,
            bars("Time between the last blocks", &intervals),
            bars("Transactions per block", &lengths(&blocks, "txs")),
            bars("Signatures per block", &lengths(&blocks, "signers")),
            fields(self.status, "moniker validator peer_id version"),
            self.failed_checks()
        )
    }

    fn last_slash(&self) -> Html {
        let slashes = rows(self.slashes, "slashes");
        let Some(slash) = slashes.last() else {
            return html!("No validator was slashed.");
        };
        html!(
            "<strong>Slashed:</strong> {} lost {} for {} at height {}.",
            member(slash, "validator"),
            member(slash, "amount"),
            member(slash, "offence"),
            member(slash, "height")
        )
    }

    fn failed_checks(&self) -> Html {
        let mut checks = rows(self.status, "checks");
        checks.retain(|check| check["ok"] == false);
        let all_pass = html!("All checks pass: this node votes and joins job committees.");
        table("checks", "check detail fix", &checks, &all_pass)
    }
}

/// The times between blocks, in milliseconds.
fn intervals_ms(blocks: &[&Value]) -> Vec<u64> {
    let time = |block: &Value| number(block, "time_ms");
    let pairs = blocks.windows(2);
    pairs.map(|pair| time(pair[1]).saturating_sub(time(pair[0]))).collect()
}

fn median(values: &[u64]) -> Option<u64> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// For each block, the length of its list `key`.
fn lengths(blocks: &[&Value], key: &str) -> Vec<u64> {
    let length = |block: &&Value| block[key].as_array().map_or(0, Vec::len);
    let lengths = blocks.iter().map(length);
    lengths.map(|length| u64::try_from(length).unwrap_or(u64::MAX)).collect()
}

/// The number of rows in each state, such as `3 active, 1 jailed`.
fn count_states(rows: &[&Value]) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for row in rows {
        *counts.entry(text(row, "state")).or_default() += 1;
    }
    let counts = counts.iter().map(|(state, count)| format!("{count} {state}"));
    counts.collect::<Vec<String>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn overview_summarises_its_documents() {
        let block = |time_ms: u64| json!({"time_ms": time_ms, "txs": [], "signers": ["a"]});
        let slash = |height: u64| json!({"amount": "50000000", "offence": "x", "height": height});
        let show = |blocks: Value, jobs: Value, slashes: Value| {
            let overview = Overview {
                status: &json!({"moniker": "<b>", "checks": [
                    {"ok": true, "check": "keys"}, {"ok": false, "check": "peers"},
                ]}),
                blocks: &json!({"blocks": blocks}),
                validators: &json!({"validators": [
                    {"state": "jailed"}, {"state": "active"}, {"state": "active"},
                ]}),
                jobs: &json!({"jobs": jobs}),
                slashes: &json!({"slashes": slashes}),
            };
            overview.show().into_string()
        };
        let page = show(
            json!([block(2_500), block(1_500), block(1_000)]),
            json!([{"state": "settled"}]),
            json!([slash(3), slash(7)]),
        );
        for part in [
            "id=\"finality\">1.0 s<",
            "id=\"validators\">2 active, 1 jailed<",
            "id=\"jobs\">1 settled (last 1)<",
            "lost 50 PAL for x at height <a href=\"/blocks/7\">",
            "&lt;b&gt;",
            ">peers<",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
        assert!(!page.contains(">keys<"), "{page}");
        let empty = show(json!([]), json!([]), json!([]));
        assert!(empty.contains("no block yet") && empty.contains("No validator was slashed."));
        assert!(empty.contains("id=\"jobs\">none recently<"), "{empty}");
    }
}
