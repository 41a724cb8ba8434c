//! Explorer pages for the list of recent jobs, and for one job with its seats, escrow and events.

use api::events::{EscrowEvent, Event, EventFields, ExecutionEvent, JobEvent, StakingEvent};
use api::jobs::{Job, JobList};
use maud::{Markup, html};
use protocol::units::Height;

use super::chart::Lane;
use super::format::{Format as _, Id, Link, State};
use super::table::{Cell, cell, fields, next_page_link, table};

/// Renders one page of the job list.
pub(crate) fn list(list: &JobList) -> Markup {
    let rows = list.jobs.iter().map(|job| {
        [
            cell("job", job.id),
            cell("state", State(job.state.name())),
            cell("client", job.client),
            cell("paid", job.paid),
            cell("inclusion height", job.inclusion_height),
            cell("end height", job.end_height),
        ]
    });
    let empty = html! {
        "No recent job: "
        code {
            "palisade job submit --model examples/digits/digits.onnx "
            "--input examples/digits/samples/digit-00.npy"
        }
        " runs one."
    };
    html! { (table("job-rows", rows, empty)) (next_page_link(list.after)) }
}

/// Renders one job with its events.
pub(crate) fn show(job: &Job, events: &[Event]) -> Markup {
    html! {
        (fields(&[
            cell("id", Id(job.id)),
            cell("state", State(job.state.name())),
            cell("reason", &job.reason),
            cell("client", job.client),
            cell("model", Link("/models/", job.model_root)),
            cell("input", Id(job.input)),
            cell("outcome", job.outcome.map(|outcome| outcome.name())),
            cell("result root", job.result_root.map(Id)),
            cell("fuel", job.fuel.map(|fuel| fuel.0)),
            cell("fuel limit", job.fuel_limit.0),
            cell("inclusion height", job.inclusion_height),
            cell("end height", job.end_height),
        ]))
        h2 { "Seats" }
        p { (agreement(job)) }
        (timeline(job))
        h2 { "Escrow" }
        div #escrow {
            (fields(&[
                cell("payer", job.payer),
                cell("locked", job.locked),
                cell("paid", job.paid),
                cell("fee", job.fee),
                cell("burned", job.burned),
                cell("refunded", job.refunded),
                cell("paid from slashes", job.paid_from_slashes),
                cell("compensated", job.compensated),
            ]))
        }
        h2 { "Events" }
        (table("events", events.iter().map(event_row), "None."))
    }
}

/// The number of seats that revealed the accepted result.
fn agreement(job: &Job) -> String {
    if job.result_root.is_none() {
        return "The job has no accepted result.".to_owned();
    }
    let agree = job.seats.iter().filter(|seat| seat.result_root == job.result_root);
    format!("{} of {} seats agree on the result.", agree.count(), job.seats.len())
}

/// Renders a table with one row per seat. Each row has a bar that spans the blocks from the job's
/// inclusion to its end.
fn timeline(job: &Job) -> Markup {
    let since_inclusion = |height: Height| height.saturating_sub(job.inclusion_height).0;
    // `height` is the chain's current height. Once a job has ended, `deadline` is the height at
    // which it ended.
    let blocks = since_inclusion(job.height.min(job.deadline)).max(1);
    // The bar of a seat that has not committed or revealed runs to the end.
    let until = |height: Option<Height>| height.map_or(blocks, since_inclusion).min(blocks);
    let rows = job.seats.iter().map(|seat| {
        let (commit, reveal) = (until(seat.commit_height), until(seat.reveal_height));
        let result = match seat.declined {
            Some(failure) => failure.name().format(),
            None => seat.result_root.map(Id).format(),
        };
        [
            cell("moniker", &seat.moniker),
            cell("validator", seat.validator),
            cell("until commit, until reveal", Lane { commit, reveal, blocks }),
            cell("commit", seat.commit_height),
            cell("reveal", seat.reveal_height),
            cell("result", result),
            cell("paid", seat.paid),
        ]
    });
    table("timeline", rows, "The job has no committee yet.")
}

fn event_row(event: &Event) -> [Cell; 6] {
    let (seat, validator, amount, tx) = match event.fields {
        EventFields::Staking(StakingEvent::Slashed { validator, amount, .. }) => {
            (None, Some(validator), Some(amount), None)
        }
        EventFields::Escrow(
            EscrowEvent::Locked { amount, .. } | EscrowEvent::Refunded { amount, .. },
        ) => (None, None, Some(amount), None),
        EventFields::Escrow(EscrowEvent::Released { seat, amount, .. }) => {
            (Some(seat), None, Some(amount), None)
        }
        EventFields::Escrow(EscrowEvent::Burned { amount, tx, .. }) => {
            (None, None, Some(amount), tx)
        }
        EventFields::Jobs(JobEvent::Queued { tx, .. }) => (None, None, None, Some(tx)),
        EventFields::Execution(
            ExecutionEvent::Committed { seat, validator, tx, .. }
            | ExecutionEvent::Revealed { seat, validator, tx, .. },
        ) => (Some(seat), Some(validator), None, Some(tx)),
        EventFields::Execution(ExecutionEvent::Declined { seat, validator, .. }) => {
            (Some(seat), Some(validator), None, None)
        }
        _ => (None, None, None, None),
    };
    [
        cell("height", event.height),
        cell("name", event.fields.name()),
        cell("seat", seat),
        cell("validator", validator),
        cell("amount", amount),
        cell("transaction", tx),
    ]
}

#[cfg(test)]
mod tests {
    use api::jobs::{JobListSchema, Level, Seat, SeatFailure};
    use protocol::digest::Digest;
    use protocol::units::Amount;

    use super::*;
    use crate::pages::samples;

    /// The chain deletes the records of old jobs, so the page must not claim that no job ever ran.
    #[test]
    fn an_empty_list_has_no_recent_job() {
        let page = list(&JobList { schema: JobListSchema, jobs: Vec::new(), after: None });
        assert!(page.0.contains("No recent job"), "{page:?}");
    }

    #[test]
    fn seats_have_lanes_from_inclusion_to_end() {
        let absent = Seat {
            seat: 1,
            level: Level::Committee,
            validator: samples::validator_id(1),
            moniker: None,
            commit_height: None,
            reveal_height: None,
            result_root: None,
            declined: Some(SeatFailure::NoShow),
            paid: Amount::ZERO,
        };
        let paid = Seat {
            moniker: Some("<b>".to_owned()),
            commit_height: Some(Height(14)),
            reveal_height: Some(Height(17)),
            result_root: Some(Digest::ZERO),
            declined: None,
            paid: Amount(10_000),
            ..absent
        };
        let job = Job {
            inclusion_height: Height(10),
            height: Height(90),
            deadline: Height(20),
            result_root: paid.result_root,
            seats: vec![paid, absent],
            ..samples::job()
        };
        let page = show(&job, &[]).into_string();
        for part in [
            "1 of 2 seats agree",
            "<svg viewBox=\"0 0 10 1\"",
            "class=\"runs\" width=\"4\"",
            "class=\"waits\" x=\"4\" width=\"3\"",
            "class=\"runs\" width=\"10\"",
            "no_show",
            "0.01 PAL",
            "&lt;b&gt;",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }
}
