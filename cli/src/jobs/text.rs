//! Describes a job as text: its status, its seats and its cost.

use palisade_api::amount::format_pal;
use palisade_api::duration::format_duration;
use palisade_api::events::{Event, EventFields, ExecutionEvent};
use palisade_api::jobs::{Job, JobStatus, PaymentState, Seat, SeatState, Threshold};
use palisade_api::phases::format_seconds;
use palisade_api::printable;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::statement::{Attester, Statement};
use palisade_protocol::units::Amount;
use serde::Serialize;

/// The names of members in a proven statement, for documents.
#[derive(Serialize)]
pub(crate) struct MemberNames {
    client_name: Option<String>,
    listing: Option<String>,
    /// In the order of the statement; null for a validator that no member runs.
    attester_names: Vec<Option<String>>,
}

impl MemberNames {
    pub(crate) fn of(proven: &Statement) -> Self {
        let name = |attester: &Attester| attester.name.as_ref().map(ToString::to_string);
        Self {
            client_name: proven.client_name.as_ref().map(ToString::to_string),
            listing: proven.listing.as_ref().map(|listed| listed.name.to_string()),
            attester_names: proven.attesters.iter().map(name).collect(),
        }
    }
}

/// Who has asked which listed model, if the statement names either.
pub(crate) fn asked_line(proven: &Statement) -> Option<String> {
    match (&proven.client_name, &proven.listing) {
        (Some(client), Some(listed)) => Some(format!("{client} asked {}", listed.name)),
        (Some(client), None) => Some(format!("asked by {client}")),
        (None, listed) => listed.as_ref().map(|listed| format!("answered by {}", listed.name)),
    }
}

/// The moniker that the node gives for the holder of a seat, or else the start of its id.
pub(crate) fn name_of(job: &Job, validator: &ValidatorId) -> String {
    let seat = job.seats.iter().find(|seat| seat.validator == *validator);
    let moniker = seat.and_then(|seat| seat.moniker.as_deref());
    moniker.map_or_else(|| format!("{:.16}…", validator.to_text()), printable)
}

/// Joins the names of validators as in a sentence.
pub(crate) fn names_of(job: &Job, validators: impl IntoIterator<Item = ValidatorId>) -> String {
    join(&validators.into_iter().map(|id| name_of(job, &id)).collect::<Vec<_>>())
}

/// Sets the validators that have attested one answer against those of the others; `None` without any.
pub(crate) fn describe_sides(
    job: &Job,
    sides: impl Iterator<Item = impl IntoIterator<Item = ValidatorId>>,
) -> Option<String> {
    sides
        .map(|side| names_of(job, side))
        .reduce(|earlier, side| format!("{earlier} against {side}"))
}

fn join(names: &[String]) -> String {
    match names {
        [] => "nobody".to_owned(),
        [only] => only.clone(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

fn holders(job: &Job, is_chosen: impl Fn(&Seat) -> bool) -> String {
    names_of(job, job.seats.iter().filter(|seat| is_chosen(seat)).map(|seat| seat.validator))
}

/// The share of the voting power that has attested the final or leading answer.
fn attested_share(job: &Job) -> String {
    stake_share(job.attested_stake, job.total_stake)
}

/// A share of the voting power in percent, rounded down to a tenth.
pub(crate) fn stake_share(part: Amount, total: Amount) -> String {
    let tenths = u128::from(part.0) * 1_000 / u128::from(total.0.max(1));
    match (tenths / 10, tenths % 10) {
        (whole, 0) => format!("{whole} % of the voting power"),
        (whole, tenth) => format!("{whole}.{tenth} % of the voting power"),
    }
}

/// What the job waits for, or how it has ended.
pub(crate) fn status_line(job: &Job) -> String {
    match (job.status, job.reason, &job.waiting_for) {
        (JobStatus::Running, ..) => {
            let open = holders(job, |seat| seat.state == SeatState::Open);
            let cause = if job.contested && job.threshold == Threshold::Half {
                ", as answers differ"
            } else {
                ""
            };
            let needed = format!("{}{cause}", job.threshold.in_words());
            match job.attested_stake.0 {
                0 => format!("running on {open}"),
                _ => format!(
                    "running on {open}; {} has attested, and it takes at least two validators with more than {needed}",
                    attested_share(job)
                ),
            }
        }
        (JobStatus::Queued, _, Some(text)) => format!("queued: {}", printable(text)),
        (JobStatus::Failed, Some(reason), _) => {
            let sides = job.disagreement();
            let sides = sides.iter().map(|side| side.iter().map(|seat| seat.validator));
            match describe_sides(job, sides) {
                Some(sides) => {
                    format!("{}; answers differ: {sides}", JobStatus::describe(reason.name()))
                }
                None => JobStatus::describe(reason.name()),
            }
        }
        (status, ..) => status.to_string(),
    }
}

/// One line for each job, with its status, age, duration and cost.
pub(crate) fn format_list(jobs: &[Job]) -> String {
    let now = palisade_clock::wall();
    let line = |job: &Job| {
        let reason = job.reason.map_or("", |reason| reason.name());
        let age = format_duration(now.saturating_sub(job.inclusion_time_ms).0);
        let took = job.phases.as_ref().map(|it| format!("took {}", format_seconds(it.total_ms())));
        let cost = job.cost.map(|cost| format_pal(cost.0)).unwrap_or_default();
        let id = job.id;
        let status = job.status;
        let took = took.unwrap_or_default();
        format!("{id}  {status:<9} {reason:<15} {age:>8} ago  {took:<12} {cost}")
            .trim_end()
            .to_owned()
    };
    if jobs.is_empty() {
        "none".to_owned()
    } else {
        Vec::from_iter(jobs.iter().map(line)).join("\n")
    }
}

/// Anybody can choose a moniker that looks like a member's name, so a moniker is marked as such.
pub(crate) fn attester_names(job: &Job, attesters: &[Attester]) -> String {
    let name = |attester: &Attester| match &attester.name {
        Some(name) => name.to_string(),
        None => format!("{:?} (not a member)", name_of(job, &attester.validator)),
    };
    join(&attesters.iter().map(name).collect::<Vec<_>>())
}

/// Who stands behind the final answer, and who has contradicted it. `proven` are the attesters of the job's
/// statement.
pub(crate) fn attesters_line(job: &Job, proven: Option<&[Attester]>) -> Option<String> {
    let answer = job.answer?;
    let attesters = match proven {
        Some(attesters) => attester_names(job, attesters),
        None => holders(job, |seat| seat.answer == Some(answer)),
    };
    let mut line = format!("attested by {attesters}, with {}", attested_share(job));
    if job.seats.iter().any(|seat| seat.wrong) {
        line.push_str(&format!("; {} attested a wrong result", holders(job, |seat| seat.wrong)));
    }
    Some(line)
}

/// What the job costs, and why if it has no result.
pub(crate) fn cost_line(job: &Job) -> String {
    let locked = format_pal(job.locked.0);
    match (job.cost.map(|cost| cost.0), job.answer) {
        (None, _) => format!("at most {locked}, which is locked"),
        (Some(0), _) => format!("nothing but the transaction's fee; {locked} was refunded"),
        (Some(cost), Some(_)) => format_pal(cost),
        (Some(cost), None) => match (cost.saturating_sub(job.priority_fee.0), job.priority_fee.0) {
            (0, _) => format!("{}, the priority fee; the rest was refunded", format_pal(cost)),
            (_, 0) => format!("{}, burned because the job is to blame", format_pal(cost)),
            (burned, fee) => format!(
                "{}, burned because the job is to blame, and the priority fee of {}",
                format_pal(burned),
                format_pal(fee)
            ),
        },
    }
}

/// The validators whose seals were false. Such a seat stays attested, so only its event tells.
pub(crate) fn false_seals(job: &Job, events: &[Event]) -> Vec<ValidatorId> {
    let missed = events.iter().filter_map(|event| match event.fields {
        EventFields::Execution(ExecutionEvent::Missed { validator, .. }) => Some(validator),
        _ => None,
    });
    let has_attested = |id: &ValidatorId| {
        job.seats.iter().any(|seat| seat.validator == *id && seat.state == SeatState::Attested)
    };
    missed.filter(has_attested).collect()
}

/// Formats a job as lines of `key value`, followed by a line for each seat.
pub(crate) fn format_job(
    job: &Job,
    proven: Option<&Statement>,
    false_seals: &[ValidatorId],
) -> String {
    let fuel = match job.answer {
        Some(answer) => format!(
            "{} of at most {}; a tenth of the unused fuel is charged",
            answer.fuel, job.fuel_limit
        ),
        None => format!("at most {}", job.fuel_limit),
    };
    let heights = match (job.end_height, job.status) {
        (Some(end), _) => format!("submitted at {}, decided at {end}", job.inclusion_height),
        (None, JobStatus::Queued) if job.height < job.expiry => {
            format!(
                "submitted at {}, expires after {} unless it is next",
                job.inclusion_height, job.expiry
            )
        }
        (None, _) => format!("submitted at {}, now {}", job.inclusion_height, job.height),
    };
    let load = job.load_fuel;
    let fee = job.priority_fee.0;
    let members = [
        ("job", Some(job.id.to_string())),
        ("status", Some(status_line(job))),
        ("client", Some(job.client.to_string())),
        ("member", proven.and_then(|it| it.client_name.as_ref()).map(ToString::to_string)),
        ("model", Some(job.model_root.to_string())),
        ("listing", proven.and_then(|it| it.listing.as_ref()).map(|it| it.name.to_string())),
        ("input", Some(job.input.to_string())),
        ("result", job.answer.map(|answer| answer.result_root.to_string())),
        ("", attesters_line(job, proven.map(|it| &it.attesters[..]))),
        ("fuel", Some(fuel)),
        ("load", (load.0 > 0).then(|| format!("{load} fuel, as the model had no recent job"))),
        ("lane", Some(job.lane.name().to_owned())),
        ("priority", (fee > 0).then(|| format!("{}, refunded only if displaced", format_pal(fee)))),
        ("cost", Some(cost_line(job))),
        ("payment", Some(job.payment.to_string())),
        ("heights", Some(heights)),
    ];
    let members = members.into_iter().filter_map(|(key, value)| Some((key, value?)));
    let seats = job.seats.iter().map(|seat| {
        let name = name_of(job, &seat.validator);
        let status = seat_status(job, seat, false_seals.contains(&seat.validator));
        let call = if seat.first_call { "first call" } else { "later call" };
        ("seat", format!("{name:<12} {call}, {status}"))
    });
    let lines = members.chain(seats).map(|(key, value)| format!("{key:<8} {value}"));
    lines.collect::<Vec<_>>().join("\n")
}

fn seat_status(job: &Job, seat: &Seat, has_false_seal: bool) -> String {
    match seat.state {
        SeatState::Open => format!("open until height {}", seat.deadline),
        SeatState::Attested if seat.wrong => "attested a wrong result".to_owned(),
        SeatState::Attested if has_false_seal => {
            "attested with a false seal, which shows no run of its own: not paid, and slashed"
                .to_owned()
        }
        SeatState::Attested if seat.paid.0 > 0 => {
            format!("attested, paid {}", format_pal(seat.paid.0))
        }
        SeatState::Attested if job.payment == PaymentState::Settled => {
            "attested, not paid".to_owned()
        }
        SeatState::Attested => "attested".to_owned(),
        SeatState::Declined => {
            format!("declined: {}", seat.declined.map_or("no reason", |reason| reason.name()))
        }
        SeatState::Missed => "missed".to_owned(),
        SeatState::Dropped => "dropped, as its holder was removed from the members".to_owned(),
        SeatState::Overdue => "late, and silent so far".to_owned(),
        SeatState::Released => "not needed".to_owned(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use palisade_api::events::EventSchema;
    use palisade_api::jobs::{Answer, FailureReason, JobSchema};
    use palisade_protocol::digest::{Address, Digest, JobId};
    use palisade_protocol::job::Outcome;
    use palisade_protocol::units::{Fuel, Height};

    use super::*;

    pub(crate) const ANSWER: Answer = Answer {
        outcome: Outcome::Ok,
        result_root: Digest::ZERO,
        output_bytes: 40,
        fuel: Fuel(7),
        trace_hash: Digest::ZERO,
    };

    /// A job that has just started on alice, bob and carol, of a set of six equal validators.
    pub(crate) fn running_job() -> Job {
        let seat = |(number, name): (u8, &str)| Seat {
            validator: ValidatorId(Digest([number; 32])),
            moniker: Some(name.to_owned()),
            stake: Amount(1),
            first_call: true,
            called_height: Height(5),
            deadline: Height(50),
            state: SeatState::Open,
            attested_height: None,
            answer: None,
            wrong: false,
            declined: None,
            paid: Amount::ZERO,
        };
        Job {
            schema: JobSchema,
            id: JobId::ZERO,
            height: Height(5),
            client: Address([7; 20]),
            status: JobStatus::Running,
            waiting_for: None,
            payment: PaymentState::Locked,
            reason: None,
            answer: None,
            threshold: Threshold::Third,
            contested: false,
            attested_stake: Amount::ZERO,
            total_stake: Amount(6),
            engine: 2,
            model_root: Digest::ZERO,
            listing: None,
            input: Digest::ZERO,
            fuel_limit: Fuel(9),
            lane: palisade_protocol::params::Lane::Short,
            load_fuel: Fuel(0),
            priority_fee: Amount::ZERO,
            cost: None,
            locked: Amount(30_000),
            paid: Amount::ZERO,
            refunded: Amount::ZERO,
            fee: Amount::ZERO,
            burned: Amount::ZERO,
            inclusion_height: Height(5),
            inclusion_time_ms: palisade_protocol::units::TimeMs::ZERO,
            phases: None,
            expiry: Height(500),
            end_height: None,
            seats: (0..).zip(["alice", "bob", "\x1bcarol"]).map(seat).collect(),
        }
    }

    #[test]
    fn a_running_job_says_whom_it_waits_for() {
        let mut job = running_job();
        assert_eq!(status_line(&job), "running on alice, bob and \\u{1b}carol");
        job.seats[2].state = SeatState::Attested;
        job.attested_stake = Amount(1);
        assert_eq!(
            status_line(&job),
            "running on alice and bob; 16.6 % of the voting power has attested, and it takes at least two validators with more than a third"
        );
        let among_members = Job { threshold: Threshold::TwoThirds, ..job.clone() };
        assert!(status_line(&among_members).ends_with("with more than two thirds"));
        assert_eq!(cost_line(&job), "at most 0.03 PAL, which is locked");
        assert!(!format_job(&job, None, &[]).contains("null"));
    }

    #[test]
    fn a_final_job_names_its_attesters_and_those_who_were_wrong() {
        let mut job = Job { status: JobStatus::Succeeded, answer: Some(ANSWER), ..running_job() };
        job.attested_stake = Amount(3);
        job.seats[0].answer = Some(ANSWER);
        job.seats[1].wrong = true;
        assert_eq!(
            attesters_line(&job, None).unwrap(),
            "attested by alice, with 50 % of the voting power; bob attested a wrong result"
        );
        assert_eq!(status_line(&job), "succeeded");
    }

    #[test]
    fn a_moniker_cannot_pose_as_the_name_of_a_member() {
        let mut job = Job { answer: Some(ANSWER), attested_stake: Amount(3), ..running_job() };
        job.seats[1].moniker = Some("audit.example".to_owned());
        let attesters = [(0, "bank.example".parse().ok()), (1, None)]
            .map(|(seat, name)| Attester { validator: job.seats[seat].validator, name, power: 1 });
        assert_eq!(
            attesters_line(&job, Some(&attesters)).unwrap(),
            "attested by bank.example and \"audit.example\" (not a member), with 50 % of the voting power"
        );
    }

    #[test]
    fn a_false_seal_is_told_from_an_unpaid_seat_and_from_silence() {
        let mut job = Job { payment: PaymentState::Settled, answer: Some(ANSWER), ..running_job() };
        let states = [SeatState::Attested, SeatState::Attested, SeatState::Missed];
        job.seats.iter_mut().zip(states).for_each(|(seat, state)| seat.state = state);
        let events = [1, 2].map(|seat| {
            let missed =
                ExecutionEvent::Missed { job: job.id, validator: job.seats[seat].validator };
            let fields = EventFields::Execution(missed);
            Event { schema: EventSchema, height: Height(6), index: 0, fields }
        });
        let false_seals = false_seals(&job, &events);
        assert_eq!(false_seals, [job.seats[1].validator]);
        let text = format_job(&job, None, &false_seals);
        assert!(text.contains("alice        first call, attested, not paid"), "{text}");
        assert!(text.contains("bob          first call, attested with a false seal"), "{text}");
    }

    #[test]
    fn a_job_that_ends_in_a_disagreement_names_both_sides() {
        let reason = Some(FailureReason::NotAttested);
        let mut job = Job { status: JobStatus::Failed, reason, contested: true, ..running_job() };
        job.seats[0].answer = Some(ANSWER);
        job.seats[1].answer = Some(Answer { fuel: Fuel(8), ..ANSWER });
        assert!(status_line(&job).ends_with("; answers differ: alice against bob"));
    }

    #[test]
    fn a_failed_job_says_why_and_who_paid() {
        let failed = |code: &str, cost| Job {
            status: JobStatus::Failed,
            reason: FailureReason::from_name(code),
            cost: Some(Amount(cost)),
            ..running_job()
        };
        let blamed = failed("input_missing", 20_000);
        let blameless = failed("not_attested", 0);
        assert!(status_line(&blamed).ends_with("the input (input_missing)"));
        assert_eq!(cost_line(&blamed), "0.02 PAL, burned because the job is to blame");
        assert!(cost_line(&blameless).starts_with("nothing but"));
        assert_eq!(attesters_line(&blamed, None), None);
        let with_fee = |cost| cost_line(&Job { priority_fee: Amount(700), ..failed("", cost) });
        assert_eq!(with_fee(700), "0.0007 PAL, the priority fee; the rest was refunded");
        assert!(with_fee(20_700).starts_with("0.02 PAL, burned"));
    }
}
