//! Explorer pages for the list of recent jobs, and for one job with its calls, attestations,
//! escrow and events.

use api::events::{EscrowEvent, Event, EventFields, ExecutionEvent, JobEvent, StakingEvent};
use api::jobs::{Answer, Job, JobList, Seat};
use maud::{Markup, html};
use protocol::units::{Amount, Height};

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
            cell("cost", job.cost),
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
            cell("outcome", job.answer.map(|answer| answer.outcome.name())),
            cell("result root", job.answer.map(|answer| Id(answer.result_root))),
            cell("output bytes", job.answer.map(|answer| answer.output_bytes)),
            cell("fuel", job.answer.map(|answer| answer.fuel.0)),
            cell("fuel limit", job.fuel_limit.0),
            cell("inclusion height", job.inclusion_height),
            cell("end height", job.end_height),
        ]))
        h2 { "Seats" }
        p #support { (support(job)) }
        (timeline(job, events))
        div #dispute {
            @if job.contested { h2 { "Dispute" } (answers(job)) }
        }
        h2 { "Escrow" }
        div #escrow {
            (fields(&[
                cell("payer", job.payer),
                cell("locked", job.locked),
                cell("paid", job.paid),
                cell("fee", job.fee),
                cell("burned", job.burned),
                cell("refunded", job.refunded),
                cell("cost", job.cost),
            ]))
        }
        h2 { "Events" }
        (table("events", events.iter().map(event_row), "None."))
    }
}

/// How much stake has attested, and how much is needed.
fn support(job: &Job) -> Markup {
    let answer = if job.answer.is_some() { "final" } else { "leading" };
    let needed = if job.contested { "half, because attestations differ" } else { "a third" };
    html! {
        @if !job.seats.is_empty() {
            "Validators with " (job.attested_stake.format()) " of " (job.total_stake.format())
            " have attested the " (answer) " answer. It needs more than " (needed) "."
        }
    }
}

/// Renders a table with one row per seat. Each row has a bar from the seat's call to its
/// attestation, within the blocks from the job's inclusion to its end.
fn timeline(job: &Job, events: &[Event]) -> Markup {
    let since_inclusion = |height: Height| height.saturating_sub(job.inclusion_height).0;
    let blocks = since_inclusion(job.end_height.unwrap_or(job.height)).max(1);
    let rows = job.seats.iter().map(|seat| {
        let called = since_inclusion(seat.called_height);
        let attested = seat.attested_height.map(since_inclusion);
        let result = match seat.declined {
            Some(reason) => reason.name().format(),
            None => seat.answer.map(|answer| Id(answer.result_root)).format(),
        };
        [
            cell("moniker", &seat.moniker),
            cell("validator", seat.validator),
            cell("stake", seat.stake),
            cell("call", if seat.first_call { "first" } else { "later" }),
            cell("until attested", Lane { called, attested, blocks }),
            cell("called", seat.called_height),
            cell("attested", seat.attested_height),
            cell("deadline", seat.deadline.0),
            cell("state", State(seat_state(seat, events))),
            cell("result", result),
            cell("paid", seat.paid),
        ]
    });
    table("timeline", rows, "No validator was called.")
}

/// A seat whose seal was false stays attested, so only its event tells.
fn seat_state(seat: &Seat, events: &[Event]) -> &'static str {
    let is_miss = |event: &Event| {
        matches!(event.fields, EventFields::Execution(ExecutionEvent::Missed { validator, .. })
            if validator == seat.validator)
    };
    match seat.answer {
        Some(_) if seat.wrong => "wrong",
        Some(_) if events.iter().any(is_miss) => "false_seal",
        _ => seat.state.name(),
    }
}

/// Renders a table with one row for each answer that was attested.
fn answers(job: &Job) -> Markup {
    let mut groups: Vec<(Answer, Vec<&Seat>)> = Vec::new();
    for (answer, seat) in job.seats.iter().filter_map(|seat| Some((seat.answer?, seat))) {
        match groups.iter_mut().find(|(known, _)| *known == answer) {
            Some((_, seats)) => seats.push(seat),
            None => groups.push((answer, vec![seat])),
        }
    }
    let rows = groups.iter().map(|(answer, seats)| {
        let verdict = job.answer.map(|last| State(if last == *answer { "final" } else { "wrong" }));
        let stake = seats.iter().map(|seat| seat.stake).fold(Amount::ZERO, Amount::saturating_add);
        [
            cell("verdict", verdict),
            cell("seats", seats.len()),
            cell("stake", stake),
            cell("outcome", answer.outcome.name()),
            cell("result root", Id(answer.result_root)),
            cell("fuel", answer.fuel.0),
            cell("trace hash", Id(answer.trace_hash)),
        ]
    });
    table("answers", rows, "All attestations were dropped.")
}

fn event_row(event: &Event) -> [Cell; 5] {
    let (validator, amount, tx) = match event.fields {
        EventFields::Staking(
            StakingEvent::SlashHeld { validator, amount, .. }
            | StakingEvent::SlashCancelled { validator, amount, .. }
            | StakingEvent::Slashed { validator, amount, .. },
        )
        | EventFields::Escrow(EscrowEvent::Released { validator, amount, .. }) => {
            (Some(validator), Some(amount), None)
        }
        EventFields::Escrow(
            EscrowEvent::Locked { amount, .. } | EscrowEvent::Refunded { amount, .. },
        ) => (None, Some(amount), None),
        EventFields::Escrow(EscrowEvent::Burned { amount, tx, .. }) => (None, Some(amount), tx),
        EventFields::Jobs(JobEvent::Queued { tx, .. }) => (None, None, Some(tx)),
        EventFields::Execution(
            ExecutionEvent::Attested { validator, tx, .. }
            | ExecutionEvent::TraceRevealed { validator, tx, .. },
        ) => (Some(validator), None, Some(tx)),
        EventFields::Execution(
            ExecutionEvent::Declined { validator, .. }
            | ExecutionEvent::Missed { validator, .. }
            | ExecutionEvent::Dropped { validator, .. },
        ) => (Some(validator), None, None),
        _ => (None, None, None),
    };
    [
        cell("height", event.height),
        cell("name", event.fields.name()),
        cell("validator", validator),
        cell("amount", amount),
        cell("transaction", tx),
    ]
}

#[cfg(test)]
mod tests {
    use api::jobs::{JobListSchema, SeatState};
    use protocol::job::DeclineReason;

    use super::*;
    use crate::pages::samples;

    /// Nodes delete the blocks of old jobs, so the page must not claim that no job ever ran.
    #[test]
    fn an_empty_list_has_no_recent_job() {
        let page = list(&JobList { schema: JobListSchema, jobs: Vec::new(), after: None });
        assert!(page.0.contains("No recent job"), "{page:?}");
    }

    fn attested(validator: u8, answer: u8) -> Seat {
        Seat {
            state: SeatState::Attested,
            attested_height: Some(Height(14)),
            answer: Some(samples::answer(answer)),
            ..samples::seat(validator)
        }
    }

    fn assert_shows(job: &Job, parts: &[&str]) {
        let page = show(job, &[]).into_string();
        for part in parts {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn seats_have_lanes_from_call_to_attestation() {
        let paid = Seat { moniker: Some("<b>".to_owned()), paid: Amount(10_000), ..attested(1, 1) };
        let declined = Seat {
            first_call: false,
            called_height: Height(13),
            state: SeatState::Declined,
            declined: Some(DeclineReason::FileMissing),
            ..samples::seat(2)
        };
        let job = Job {
            inclusion_height: Height(10),
            height: Height(90),
            end_height: Some(Height(20)),
            answer: paid.answer,
            attested_stake: Amount::pal(2),
            total_stake: Amount::pal(4),
            seats: vec![paid, declined],
            ..samples::job()
        };
        let parts = [
            "2 PAL of 4 PAL have attested the final answer. It needs more than a third.",
            "<svg viewBox=\"0 0 10 1\"",
            "class=\"runs\" x=\"0\" width=\"4\"",
            "class=\"waits\" x=\"3\" width=\"7\"",
            ">later<",
            "file_missing",
            "0.01 PAL",
            "&lt;b&gt;",
            "<div id=\"dispute\"></div>",
        ];
        assert_shows(&job, &parts);
    }

    #[test]
    fn a_dispute_lists_each_answer_with_its_stake() {
        let job = Job {
            contested: true,
            answer: Some(samples::answer(1)),
            seats: vec![attested(1, 1), Seat { wrong: true, ..attested(2, 9) }, attested(3, 1)],
            ..samples::job()
        };
        let parts = [
            "more than half",
            ">final</b></td><td class=\"n\">2</td><td class=\"n\">2 PAL<",
            ">wrong</b></td><td class=\"n\">1</td><td class=\"n\">1 PAL<",
            ">wrong</b></td><td><code>0909",
        ];
        assert_shows(&job, &parts);
    }
}
