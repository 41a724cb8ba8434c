//! The explorer's start page: the latest jobs, earnings, the newest checkpoint, and this node's failed checks.

use std::collections::BTreeMap;

use maud::{Markup, html};
use palisade_api::blocks::Block;
use palisade_api::duration::format_duration;
use palisade_api::evidence::Slash;
use palisade_api::jobs::Job;
use palisade_api::status::Status;
use palisade_api::validators::Validator;
use palisade_protocol::units::Amount;

use super::format::{Format as _, Id};
use super::names::DisplayNames;
use super::table::{cell, fields, table, tile, tiles};
use super::{checkpoint, earnings, jobs};

/// Number of rows in the table of jobs and in the chart of earnings.
const ROWS_MAX: usize = 6;

/// What the page shows.
#[derive(Debug)]
pub(crate) struct Overview<'a> {
    pub(crate) status: &'a Status,
    /// The last blocks, newest first.
    pub(crate) blocks: &'a [Block],
    pub(crate) validators: &'a [Validator],
    /// The last jobs, newest first.
    pub(crate) jobs: &'a [Job],
    /// Oldest first.
    pub(crate) slashes: &'a [Slash],
    pub(crate) names: &'a DisplayNames,
}

impl Overview<'_> {
    /// Renders the page body.
    pub(crate) fn show(&self) -> Markup {
        let Self { status, validators, names, .. } = *self;
        html! {
            div #slash-banner role="status" { (self.last_slash()) }
            (self.summary())
            section { h2 { a href="/jobs" { "Latest jobs" } } (self.latest_jobs()) }
            div.columns {
                section {
                    h2 { a href="/validators" { "Earnings per validator" } }
                    (earnings::chart(validators, ROWS_MAX))
                }
                (checkpoint::section("Newest checkpoint", status.checkpoint))
            }
            section.this-node {
                h2 { "This node" }
                (fields(&[
                    cell("moniker", &status.moniker),
                    cell("validator", status.validator.map(|id| names.validator(id))),
                    cell("peer id", Id(&status.peer_id)),
                    cell("version", &status.version),
                ]))
                (self.failed_checks())
            }
        }
    }

    fn summary(&self) -> Markup {
        let Self { validators, jobs, .. } = *self;
        let interval = median_interval_ms(self.blocks)
            .map_or_else(|| "no block yet".to_owned(), format_duration);
        let states = count_states(validators.iter().map(|row| row.state.name()));
        let sum = |stake: fn(&Validator) -> Amount| {
            validators.iter().map(stake).fold(Amount::ZERO, Amount::saturating_add)
        };
        let bonded = html! { (sum(|row| row.stake).format()) " are bonded" };
        let (job_states, job_note) = match jobs.len() {
            0 => ("none recently".to_owned(), String::new()),
            count => (
                count_states(jobs.iter().map(|job| job.status.name())),
                format!("of the last {count}"),
            ),
        };
        let missing = self.status.checks.iter().find(|it| it.check == "validators" && !it.ok);
        let validators_note = match missing {
            Some(check) => check.detail.clone(),
            None => format!("of {} registered", validators.len()),
        };
        tiles(&[
            tile("block-interval", "Time between blocks", interval, "median of recent blocks"),
            tile("jobs", "Jobs", job_states, job_note),
            tile("validators", "Validators", states, validators_note),
            tile("stake", "Voting power", sum(|row| row.power), bonded),
        ])
    }

    fn latest_jobs(&self) -> Markup {
        let rows = self.jobs.iter().take(ROWS_MAX).map(|job| jobs::row(job, self.names));
        table("job-rows", rows, jobs::none_yet())
    }

    fn last_slash(&self) -> Markup {
        let held =
            self.validators.iter().flat_map(|row| row.held_slashes.iter().map(|it| (row.id, it)));
        if let Some((validator, held)) = held.max_by_key(|(_, held)| held.until) {
            return html! {
                strong { "Slash held:" } " " (self.names.validator(validator))
                " is to lose " (held.amount.format())
                " for " (held.offence) ", at height " (held.until.0) " at the earliest."
            };
        }
        let Some(slash) = self.slashes.last() else {
            return html! { "No validator was slashed." };
        };
        html! {
            strong { "Slashed:" } " " (self.names.validator(slash.validator))
            " lost " (slash.amount.format())
            " for " (slash.offence) " at height " (slash.height.format()) "."
        }
    }

    fn failed_checks(&self) -> Markup {
        let rows = self.status.checks.iter().filter(|check| !check.ok).map(|check| {
            [cell("check", &check.check), cell("detail", &check.detail), cell("fix", &check.fix)]
        });
        table("checks", rows, "All checks pass: this node votes and takes seats in jobs.")
    }
}

/// The median time between consecutive `blocks`, which are ordered newest first.
fn median_interval_ms(blocks: &[Block]) -> Option<u64> {
    let interval = |pair: &[Block]| pair[0].time_ms.saturating_sub(pair[1].time_ms).0;
    let mut sorted: Vec<u64> = blocks.windows(2).map(interval).collect();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// How often each state occurs, such as `3 active, 1 jailed`.
fn count_states(states: impl Iterator<Item = &'static str>) -> String {
    let mut counts = BTreeMap::<&str, usize>::new();
    for state in states {
        *counts.entry(state).or_default() += 1;
    }
    let counts = counts.iter().map(|(state, count)| format!("{count} {state}"));
    counts.collect::<Vec<String>>().join(", ")
}

#[cfg(test)]
mod tests {
    use palisade_api::evidence::Offence;
    use palisade_api::validators::ValidatorState::{Active, Jailed};
    use palisade_protocol::units::{Height, TimeMs};

    use super::*;
    use crate::pages::samples;

    #[test]
    fn overview_summarises_its_documents() {
        let block = |ms| Block { time_ms: TimeMs(ms), ..samples::block(1) };
        let slash = |height| Slash {
            validator: samples::validator_id(1),
            offence: Offence::DoubleVote,
            amount: Amount::pal(50),
            burned: Amount::ZERO,
            height: Height(height),
            job: None,
        };
        let slashed = Validator { moniker: "mallory".to_owned(), ..samples::validator(1) };
        let overview = Overview {
            status: &samples::status("<b>", &[("keys", true), ("peers", false)]),
            blocks: &[2_500, 1_500, 1_000].map(block),
            validators: &[Jailed, Active, Active]
                .map(|state| Validator { state, ..samples::validator(1) }),
            jobs: &[samples::job()],
            slashes: &[3, 7].map(slash),
            names: &DisplayNames::new(&[slashed], &[samples::model(0, "digits")]),
        };
        let page = overview.show().into_string();
        for part in [
            "Time between blocks</dt><dd id=\"block-interval\">1.0 s<",
            "id=\"validators\">2 active, 1 jailed<",
            "id=\"jobs\">1 succeeded</dd><dd class=\"note\">of the last 1<",
            "<bdi>mallory</bdi>",
            "<bdi>digits</bdi> <code>00000000…<",
            "lost 50 PAL for double_vote at height <a href=\"/blocks/7\">",
            "&lt;b&gt;",
            ">peers<",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
        assert!(!page.contains(">keys<"), "{page}");
        let empty = Overview { blocks: &[], jobs: &[], slashes: &[], ..overview };
        let empty = empty.show().into_string();
        assert!(empty.contains("no block yet") && empty.contains("No validator was slashed."));
        assert!(empty.contains("id=\"jobs\">none recently<"), "{empty}");
    }
}
