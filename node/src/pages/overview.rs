//! The explorer's start page: block production, validators, jobs, and this node's failed checks.

use std::collections::BTreeMap;

use api::blocks::Block;
use api::evidence::Slash;
use api::jobs::Job;
use api::status::Status;
use api::validators::Validator;
use maud::{Markup, html};

use super::chart::bars;
use super::format::{Format as _, Id, duration};
use super::table::{cell, fields, table};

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
}

impl Overview<'_> {
    /// Renders the page body. The tile "Finality" shows the median time between recent blocks,
    /// because a block is final as soon as it is committed.
    pub(crate) fn show(&self) -> Markup {
        let Self { status, blocks, validators, jobs, .. } = *self;
        let intervals = intervals_ms(blocks);
        let finality = median(&intervals).map_or_else(|| "no block yet".to_owned(), duration);
        let validators = count_states(validators.iter().map(|row| row.state.name()));
        let last_jobs = match jobs.len() {
            0 => "none recently".to_owned(),
            count => {
                format!("{} (last {count})", count_states(jobs.iter().map(|job| job.state.name())))
            }
        };
        html! {
            div #slash-banner role="status" { (self.last_slash()) }
            dl.tiles {
                div { dt { "Finality" } dd #finality { (finality) } }
                div { dt { "Validators" } dd #validators { (validators) } }
                div { dt { "Jobs" } dd #jobs { (last_jobs) } }
            }
            div #charts {
                (bars("Time between the last blocks", &intervals))
                (bars("Transactions per block", &counts(blocks, |block| block.txs.len())))
                (bars("Signatures per block", &counts(blocks, |block| block.signers.len())))
            }
            h2 { "This node" }
            (fields(&[
                cell("moniker", &status.moniker),
                cell("validator", status.validator),
                cell("peer id", Id(&status.peer_id)),
                cell("version", &status.version),
            ]))
            (self.failed_checks())
        }
    }

    fn last_slash(&self) -> Markup {
        let held =
            self.validators.iter().flat_map(|row| row.held_slashes.iter().map(|it| (row.id, it)));
        if let Some((validator, held)) = held.max_by_key(|(_, held)| held.until) {
            return html! {
                strong { "Slash held:" } " " (validator.format()) " is to lose " (held.amount.format())
                " for " (held.offence) ", at height " (held.until.0) " at the earliest."
            };
        }
        let Some(slash) = self.slashes.last() else {
            return html! { "No validator was slashed." };
        };
        html! {
            strong { "Slashed:" } " " (slash.validator.format()) " lost " (slash.amount.format())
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

/// The times between blocks in milliseconds, oldest first.
fn intervals_ms(blocks: &[Block]) -> Vec<u64> {
    blocks.windows(2).rev().map(|pair| pair[0].time_ms.saturating_sub(pair[1].time_ms).0).collect()
}

fn median(values: &[u64]) -> Option<u64> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// A count for each block, oldest first.
fn counts(blocks: &[Block], count: fn(&Block) -> usize) -> Vec<u64> {
    blocks.iter().rev().map(|block| u64::try_from(count(block)).unwrap_or(u64::MAX)).collect()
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
    use api::evidence::Offence;
    use api::validators::ValidatorState::{Active, Jailed};
    use protocol::units::{Amount, Height, TimeMs};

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
        let overview = Overview {
            status: &samples::status("<b>", &[("keys", true), ("peers", false)]),
            blocks: &[2_500, 1_500, 1_000].map(block),
            validators: &[Jailed, Active, Active]
                .map(|state| Validator { state, ..samples::validator(1) }),
            jobs: &[samples::job()],
            slashes: &[3, 7].map(slash),
        };
        let page = overview.show().into_string();
        for part in [
            "id=\"finality\">1.0 s<",
            "id=\"validators\">2 active, 1 jailed<",
            "id=\"jobs\">1 settled (last 1)<",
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
