//! Explorer pages for the list of recent jobs, and for one job with its calls, attestations,
//! escrow and events.

use maud::{Markup, html};
use palisade_api::events::{
    EscrowEvent, Event, EventFields, ExecutionEvent, JobEvent, StakingEvent,
};
use palisade_api::jobs::{Job, JobList, JobStatus, Threshold};
use palisade_api::phases::format_seconds;
use palisade_protocol::units::ByteLen;

use super::chart::Meter;
use super::format::{Date, Elapsed, Format as _, FullId, Id, StateLabel};
use super::names::DisplayNames;
use super::scale::Fraction;
use super::table::{Cell, cell, fields, next_page_link, pruning_note, table, tile, tiles};
use super::timeline::{self, is_final_without_half, seat_state, tally, threshold};

/// Renders one page of the job list, which has only jobs with the status `filter` if there is one.
pub(crate) fn list(list: &JobList, filter: Option<JobStatus>, names: &DisplayNames) -> Markup {
    let rows = list.jobs.iter().map(|job| row(job, names));
    let empty = match (filter, list.after) {
        (None, _) => none_yet(),
        (Some(status), None) => html! { "No " (status) " job." },
        (Some(status), Some(_)) => {
            html! { "No " (status) " job so far. “More” searches older ones." }
        }
    };
    let query = filter.map(|status| format!("&status={status}")).unwrap_or_default();
    let current = |status| (status == filter).then_some("true");
    html! {
        section {
            nav #filter aria-label="Status" {
                a href="/jobs" aria-current=[current(None)] { "all" }
                @for &status in JobStatus::ALL {
                    a href={ "/jobs?status=" (status) } aria-current=[current(Some(status))] { (status) }
                }
            }
            (table("job-rows", rows, empty))
            (next_page_link(list.after.map(|id| format!("{id}{query}"))))
            (pruning_note(list.covers))
        }
    }
}

/// A job in a list.
pub(super) fn row(job: &Job, names: &DisplayNames) -> [Cell; 7] {
    [
        cell("job", job.id),
        cell("status", status(job)),
        cell("model", names.model_of(job)),
        cell("client", names.account(job.client)),
        cell("submitted", job.inclusion_time_ms),
        cell("duration", job.phases.as_ref().map(|phases| Elapsed(phases.total_ms()))),
        cell("cost", job.cost),
    ]
}

/// The status of a job, with the reason if it has failed.
fn status(job: &Job) -> Markup {
    html! {
        (StateLabel(job.status.name()).format())
        @if let Some(reason) = job.reason { " " small title=(reason.meaning()) { (reason) } }
    }
}

/// The message in place of an empty list of jobs.
pub(super) fn none_yet() -> Markup {
    html! {
        "No recent job: "
        code {
            "palisade run examples/digits/digits.onnx examples/digits/samples/digit-00.npy"
        }
        " runs one."
    }
}

/// Renders one job with its events.
pub(crate) fn show(job: &Job, events: &[Event], names: &DisplayNames) -> Markup {
    html! {
        (FullId(job.id).format())
        (summary(job))
        section #subject { (subject(job, names)) }
        section #time { h2 { "Time" } (time(job)) }
        section {
            h2 { "Timeline" }
            p #support { (support(job)) }
            div #timeline {
                @if job.seats.is_empty() {
                    p { "No validator was called." }
                } @else {
                    (timeline::show(job, events, names))
                }
            }
        }
        section { h2 { "Seats" } (seats(job, events, names)) }
        div #dispute {
            @if job.contested { section { h2 { "Dispute" } (disagreement(job, names)) (answers(job)) } }
        }
        div.columns {
            section #result { h2 { "Request and result" } (request_and_result(job)) }
            section #escrow {
                h2 { "Escrow" }
                (fields(&[
                    cell("payment", job.payment.name()),
                    cell("locked", job.locked),
                    cell("of it, priority fee", job.priority_fee),
                    cell("paid", job.paid),
                    cell("fees", job.fee),
                    cell("burned", job.burned),
                    cell("refunded", job.refunded),
                    cell("cost", job.cost),
                ]))
            }
        }
        section #proof { h2 { "Proof" } (proof(job)) }
        section {
            h2 { "Events" }
            (table("events", events.iter().map(|event| event_row(event, names)), "None."))
        }
    }
}

/// How long the job took, and in which phases.
fn time(job: &Job) -> Markup {
    let Some(phases) = job.phases else {
        return html! { p { "The phases are shown when the job has ended." } };
    };
    let rows = phases.each().into_iter().map(|(name, ms)| {
        let share = Meter { value: Fraction::of(ms, phases.total_ms()), threshold: None };
        [cell("phase", name), cell("time", format_seconds(ms)), cell("share", share)]
    });
    html! {
        p {
            "The job took " (format_seconds(phases.total_ms())) " from its inclusion to its end. "
            "By its validators' figures, the longest phase was " b #longest { (phases.longest()) } "."
        }
        (table("phases", rows, "None."))
    }
}

/// How to get and check the job's proof.
fn proof(job: &Job) -> Markup {
    html! {
        @if job.status.is_finished() {
            p {
                "This page is only the word of this node. Anybody can fetch a proof of how the job "
                "ended. Requests and responses are not on the chain, so ask the client for their proofs."
            }
            pre { "palisade job watch " (job.id) " --proof ." }
            p {
                a href="/verify" { "Verify the file in your browser" } ", or with a "
                a href="/#checkpoint" { "checkpoint" } " from a node that you trust:"
            }
            pre { "palisade verify proof.json --checkpoint URL --model MODEL" }
        } @else {
            p { "The job has a proof one block after it ends." }
        }
    }
}

fn summary(job: &Job) -> Markup {
    let progress = html! {
        @if let Some(reason) = job.reason { (reason.meaning()) "; " }
        @if let Some(text) = &job.waiting_for { (text) "; " }
        "included at " (job.inclusion_height.format())
        @if let Some(end) = job.end_height { ", ended at " (end.format()) }
    };
    let share = (!job.seats.is_empty())
        .then(|| Fraction::of(job.attested_stake.0, job.total_stake.0).text());
    let needed = html! { "threshold " (threshold(job).text()) };
    tiles(&[
        tile("status", "Status", status(job), progress),
        tile("submitted", "Submitted", Date(job.inclusion_time_ms), job.inclusion_time_ms.format()),
        tile("attested", "Attested stake", share, needed),
        tile("cost", "Cost", job.cost, html! { "of " (job.locked.format()) " locked" }),
    ])
}

/// Who has asked which model.
fn subject(job: &Job, names: &DisplayNames) -> Markup {
    let listing = match &job.listing {
        Some(name) => name.format(),
        None => html! { "none: the job has named the model by its root" },
    };
    let model = html! {
        (names.model(job.model_root)) " " small { "a name is its uploader's claim" }
    };
    fields(&[
        cell("client", names.account(job.client)),
        cell("listing", listing),
        cell("model", model),
    ])
}

fn request_and_result(job: &Job) -> Markup {
    fields(&[
        cell("input", Id(job.input)),
        cell("result root", job.answer.map(|answer| Id(answer.result_root))),
        cell("output", job.answer.map(|answer| ByteLen(answer.output_bytes.into()))),
        cell("fuel", job.answer.map(|answer| answer.fuel)),
        cell("fuel limit", job.fuel_limit),
        cell("fuel to load the model", job.load_fuel),
        cell("lane", job.lane.name()),
    ])
}

/// How much stake has attested, and how much is needed.
fn support(job: &Job) -> Markup {
    let answer = if job.answer.is_some() { "final" } else { "leading" };
    let needed = if is_final_without_half(job) {
        "a third, because no validator was left to call"
    } else if job.threshold == Threshold::Half {
        "half, because attestations differ"
    } else {
        job.threshold.in_words()
    };
    let leading = tally(job).into_iter().map(|(_, support)| support).max();
    html! {
        @if !job.seats.is_empty() {
            "Validators with " (job.attested_stake.format()) " of " (job.total_stake.format())
            " have attested the " (answer) " answer. It needs more than " (needed) "."
            @if job.threshold != Threshold::TwoThirds && leading.is_some_and(|support| support.validators == 1) {
                " One validator alone needs more than two thirds."
            }
        }
    }
}

fn seats(job: &Job, events: &[Event], names: &DisplayNames) -> Markup {
    let rows = job.seats.iter().map(|seat| {
        let result = match seat.declined {
            Some(reason) => reason.name().format(),
            None => seat.answer.map(|answer| Id(answer.result_root)).format(),
        };
        [
            cell("validator", names.validator(seat.validator)),
            cell("stake", seat.stake),
            cell("call", if seat.first_call { "first" } else { "later" }),
            cell("called", seat.called_height),
            cell("attested", seat.attested_height),
            cell("deadline", seat.deadline.0),
            cell("state", StateLabel(seat_state(seat, events))),
            cell("result", result),
            cell("paid", seat.paid),
        ]
    });
    table("seat-rows", rows, "None.")
}

/// Names the sides of a job that has ended in a disagreement.
fn disagreement(job: &Job, names: &DisplayNames) -> Markup {
    let sides = job.disagreement();
    html! {
        @if !sides.is_empty() {
            div #disagreement {
                p {
                    "No answer got enough attestations, so the job was refunded and nobody was slashed. "
                    "The chain cannot tell which side is right:"
                }
                ul {
                    @for side in &sides {
                        li { @for seat in side { (names.validator(seat.validator)) " " } }
                    }
                }
            }
        }
    }
}

/// Renders a table with one row for each answer that was attested.
fn answers(job: &Job) -> Markup {
    let rows = tally(job).into_iter().map(|(answer, support)| {
        let verdict =
            job.answer.map(|last| StateLabel(if last == answer { "final" } else { "wrong" }));
        [
            cell("verdict", verdict),
            cell("seats", support.validators),
            cell("stake", support.stake),
            cell("outcome", answer.outcome.name()),
            cell("result root", Id(answer.result_root)),
            cell("fuel", answer.fuel),
            cell("trace hash", Id(answer.trace_hash)),
        ]
    });
    table("answers", rows, "All attestations were dropped.")
}

fn event_row(event: &Event, names: &DisplayNames) -> [Cell; 5] {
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
        cell("validator", validator.map(|id| names.validator(id))),
        cell("amount", amount),
        cell("transaction", tx),
    ]
}

#[cfg(test)]
mod tests {
    use palisade_api::jobs::{FailureReason, JobListSchema, Seat, SeatState};
    use palisade_api::validators::Validator;
    use palisade_protocol::job::DeclineReason;
    use palisade_protocol::units::{Amount, Height, TimeMs};

    use super::*;
    use crate::pages::samples::{self, attested};

    /// Nodes delete the blocks of old jobs, so the page must not claim that no job ever ran.
    #[test]
    fn an_empty_list_has_no_recent_job() {
        let jobs = JobList {
            schema: JobListSchema,
            jobs: Vec::new(),
            after: None,
            covers: samples::COVERS,
        };
        let page = list(&jobs, None, &DisplayNames::default());
        assert!(page.0.contains("No recent job"), "{page:?}");
    }

    fn assert_shows(job: &Job, parts: &[&str]) {
        let validator = Validator { moniker: "<b>".to_owned(), ..samples::validator(1) };
        let names = DisplayNames::new(&[validator], &[samples::model(0, "<i>")]);
        let page = show(job, &[], &names).into_string();
        for part in parts {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn seats_have_lanes_from_call_to_attestation() {
        let paid = Seat { paid: Amount(10_000), ..attested(1, 1) };
        let declined = Seat {
            first_call: false,
            called_height: Height(13),
            state: SeatState::Declined,
            declined: Some(DeclineReason::InputMissing),
            ..samples::seat(2)
        };
        let job = Job {
            inclusion_height: Height(10),
            height: Height(90),
            end_height: Some(Height(19)),
            answer: paid.answer,
            attested_stake: Amount::pal(2),
            total_stake: Amount::pal(4),
            seats: vec![paid, declined],
            ..samples::job()
        };
        let parts = [
            "2 PAL of 4 PAL have attested the final answer. It needs more than a third.",
            "One validator alone needs more than two thirds.",
            "id=\"attested\">50 %<",
            "<bdi>&lt;i&gt;</bdi> <code>00000000…<",
            "class=\"runs\" x=\"0%\" width=\"40%\"",
            "class=\"waits\" x=\"30%\" width=\"60%\"",
            ">later<",
            "input_missing",
            "0.01 PAL",
            "&lt;b&gt;",
            "<div id=\"dispute\"></div>",
        ];
        assert_shows(&job, &parts);
    }

    #[test]
    fn a_job_shows_its_date_and_how_it_has_named_its_model() {
        let job = Job { inclusion_time_ms: TimeMs(1_790_000_000_000), ..samples::job() };
        assert_shows(&job, &[">2026-09-21 <span>14:13:20 UTC<", "named the model by its root"]);
        let job = Job { listing: "audit.example/credit".parse().ok(), ..job };
        assert_shows(&job, &[">audit.example/credit</bdi></dd>", "<bdi>&lt;i&gt;</bdi>"]);
    }

    #[test]
    fn a_displaced_job_shows_its_priority_fee_and_reason() {
        let job = Job {
            status: JobStatus::Failed,
            reason: Some(FailureReason::Displaced),
            priority_fee: Amount::pal(7),
            ..samples::job()
        };
        assert_shows(&job, &[">displaced<", "priority fee</dt><dd>7 PAL<", "took its place"]);
    }

    #[test]
    fn a_dispute_lists_each_answer_with_its_stake() {
        let job = Job {
            contested: true,
            threshold: Threshold::Half,
            attested_stake: Amount::pal(2),
            total_stake: Amount::pal(3),
            answer: Some(samples::answer(1)),
            seats: vec![attested(1, 1), Seat { wrong: true, ..attested(2, 9) }, attested(3, 1)],
            ..samples::job()
        };
        let parts = [
            "more than half",
            ">final</b></td><td class=\"n\" data-heading=\"seats\">2</td>",
            "data-heading=\"stake\">2 PAL<",
            ">wrong</b></td><td class=\"n\" data-heading=\"seats\">1</td>",
            ">wrong</b></td><td data-heading=\"result\"><code class=\"id\" title=\"0909",
        ];
        assert_shows(&job, &parts);
        let job = Job { total_stake: Amount::pal(4), ..job };
        assert_shows(&job, &["more than a third, because no validator was left", "threshold 33"]);
    }

    #[test]
    fn a_disagreement_of_members_shows_two_thirds_and_both_sides() {
        let job = Job {
            status: JobStatus::Failed,
            reason: Some(FailureReason::NotAttested),
            contested: true,
            threshold: Threshold::TwoThirds,
            attested_stake: Amount::pal(2),
            total_stake: Amount::pal(4),
            seats: vec![attested(1, 1), attested(2, 9), attested(3, 1), attested(4, 9)],
            ..samples::job()
        };
        let link =
            |number| DisplayNames::default().validator(samples::validator_id(number)).into_string();
        let sides = format!("<li>{} {} </li><li>{} {} </li>", link(1), link(3), link(2), link(4));
        let page = show(&job, &[], &DisplayNames::default()).into_string();
        for part in ["It needs more than two thirds.", "threshold 66.7 %", &sides] {
            assert!(page.contains(part), "{part}: {page}");
        }
        let running = Job { status: JobStatus::Running, reason: None, ..job };
        assert!(!show(&running, &[], &DisplayNames::default()).0.contains("id=\"disagreement\""));
    }
}
