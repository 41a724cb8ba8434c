//! Tells the events of a job as sentences, for `palisade job show`.

use palisade_api::amount::format_pal;
use palisade_api::events::{
    EscrowEvent, Event, EventFields, ExecutionEvent, JobEvent, StakingEvent,
};
use palisade_api::evidence::Offence;
use palisade_api::jobs::{Answer, FailureReason, Job, JobStatus, Threshold};
use palisade_api::phases::{Phases, format_seconds};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::job::Outcome;

use crate::jobs::text::{describe_sides, name_of, names_of};

/// One line for each event, with its height.
pub(super) fn narrate(job: &Job, events: &[Event]) -> String {
    let mut narrator =
        EventNarrator { job, open: Vec::new(), has_started: false, needs_more: false };
    let line =
        |event: &Event| format!("{:>8}  {}", event.height.0, narrator.sentence(&event.fields));
    events.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The closing paragraph, which says where the time went.
pub(super) fn time(phases: Phases) -> String {
    format!("\n\nIt took {}: {phases}", format_seconds(phases.total_ms()))
}

/// What the events so far have shown. The ledger emits nothing when a seat becomes late, so that is
/// concluded from a call that has no other reason.
struct EventNarrator<'a> {
    job: &'a Job,
    open: Vec<ValidatorId>,
    has_started: bool,
    /// Whether, since the last call, a seat has given up or the threshold has risen.
    needs_more: bool,
}

impl EventNarrator<'_> {
    fn sentence(&mut self, event: &EventFields) -> String {
        match event {
            EventFields::Jobs(event) => self.about_job(event),
            EventFields::Execution(event) => self.about_seat(event),
            EventFields::Escrow(event) => self.about_money(event),
            EventFields::Staking(StakingEvent::SlashHeld {
                validator,
                offence,
                amount,
                until,
                ..
            }) => {
                let attested = match offence {
                    Offence::FalseSeal => "a copied result, as its false seal shows",
                    _ => "a wrong result",
                };
                format!(
                    "{} attested {attested}: a slash of {} is held until height {until} at least",
                    name_of(self.job, validator),
                    format_pal(amount.0)
                )
            }
            EventFields::Staking(StakingEvent::SlashCancelled { validator, .. }) => {
                format!("a proposal has cancelled the slash of {}", name_of(self.job, validator))
            }
            EventFields::Staking(StakingEvent::Slashed { validator, amount, burned, .. }) => {
                // The events of these payments name no job: one slash can pay for several disputes.
                let rest = match amount.0.saturating_sub(burned.0) {
                    0 => String::new(),
                    paid => format!(
                        "; the other {} paid what the correct later seats of its disputes lacked of \
                         their rewards",
                        format_pal(paid)
                    ),
                };
                format!(
                    "the hold has ended: {} lost {}, of which {} was burned{rest}",
                    name_of(self.job, validator),
                    format_pal(amount.0),
                    format_pal(burned.0)
                )
            }
            other => other.name().to_owned(),
        }
    }

    fn about_job(&mut self, event: &JobEvent) -> String {
        match event {
            JobEvent::Queued { client, .. } => format!("submitted by {client}"),
            JobEvent::Called { validators, .. } => self.call(validators),
            JobEvent::Contested { .. } => {
                self.needs_more = true;
                // The job's threshold is the present one, which may have fallen back to a third.
                let needed = match self.job.threshold {
                    Threshold::TwoThirds => Threshold::TwoThirds.in_words(),
                    Threshold::Third | Threshold::Half => Threshold::Half.in_words(),
                };
                format!(
                    "dispute: answers differ, and one needs more than {needed} of the voting power"
                )
            }
            JobEvent::Disagreed { sides, .. } => {
                let sides = describe_sides(self.job, sides.iter().cloned()).unwrap_or_default();
                format!("no answer has enough voting power, so nobody is slashed: {sides}")
            }
            JobEvent::Final { answer, .. } => JobStatus::describe(answer.outcome.name()),
            JobEvent::Settled { .. } => "the payment is settled".to_owned(),
            JobEvent::Failed { code, .. } => JobStatus::describe(code.name()),
            JobEvent::Displaced { .. } => JobStatus::describe(FailureReason::Displaced.name()),
            JobEvent::ModelRegistered { .. }
            | JobEvent::ModelHeld { .. }
            | JobEvent::ModelLost { .. }
            | JobEvent::DepositConfirmed { .. }
            | JobEvent::DepositRemoved { .. }
            | JobEvent::DepositReturned { .. }
            | JobEvent::ModelDropped { .. } => "the registry of models changed".to_owned(),
            JobEvent::Cancelled { .. } => JobStatus::describe(FailureReason::Cancelled.name()),
            JobEvent::Expired { .. } => JobStatus::describe(FailureReason::Expired.name()),
        }
    }

    fn call(&mut self, validators: &[ValidatorId]) -> String {
        let called = names_of(self.job, validators.iter().copied());
        let sentence = match (self.has_started, self.needs_more, &self.open[..]) {
            (false, ..) => format!("started: called {called}"),
            (true, true, _) | (true, _, []) => format!("called {called} as well"),
            (true, false, open) => {
                let late = names_of(self.job, open.iter().copied());
                format!("called {called} as well, as there is no answer from {late} yet")
            }
        };
        self.has_started = true;
        self.needs_more = false;
        self.open.extend(validators);
        sentence
    }

    fn about_seat(&mut self, event: &ExecutionEvent) -> String {
        let (validator, action) = match event {
            ExecutionEvent::Attested { validator, answer, .. } => {
                (validator, format!("attested {}", describe(answer)))
            }
            ExecutionEvent::Declined { validator, reason, .. } => {
                (validator, format!("declined: {}", reason.name()))
            }
            ExecutionEvent::Missed { validator, .. } if self.open.contains(validator) => {
                (validator, "missed its seat: it stayed silent".to_owned())
            }
            ExecutionEvent::Missed { validator, .. } => {
                (validator, "missed its seat: its seal does not show a run of its own".to_owned())
            }
            ExecutionEvent::Dropped { validator, .. } => {
                (validator, "no longer counts, as it was removed from the members".to_owned())
            }
            ExecutionEvent::TraceRevealed { validator, .. } => {
                (validator, "revealed the trace, with which the seals are checked".to_owned())
            }
        };
        self.needs_more |= !matches!(event, ExecutionEvent::Attested { .. });
        self.open.retain(|open| open != validator);
        format!("{} {action}", name_of(self.job, validator))
    }

    fn about_money(&self, event: &EscrowEvent) -> String {
        match event {
            EscrowEvent::Locked { payer, amount, .. } => {
                format!("locked {} of {payer}", format_pal(amount.0))
            }
            EscrowEvent::Released { validator, amount, .. } => {
                format!("paid {} to {}", format_pal(amount.0), name_of(self.job, validator))
            }
            EscrowEvent::Refunded { to, amount, .. } => {
                format!("refunded {} to {to}", format_pal(amount.0))
            }
            EscrowEvent::Burned { amount, .. } => {
                format!("burned {} of the payer's money", format_pal(amount.0))
            }
        }
    }
}

fn describe(answer: &Answer) -> String {
    match answer.outcome {
        Outcome::Ok => {
            format!("result {:.12}…, {} fuel", answer.result_root.to_string(), answer.fuel)
        }
        outcome => format!("{}, {} fuel", outcome.name(), answer.fuel),
    }
}

#[cfg(test)]
mod tests {
    use palisade_api::events::EventSchema;
    use palisade_protocol::digest::{JobId, TxId};
    use palisade_protocol::job::DeclineReason;
    use palisade_protocol::units::Height;

    use super::*;
    use crate::jobs::text::tests::{ANSWER, running_job};

    #[test]
    fn a_disagreement_names_both_sides() {
        let described = running_job();
        let [alice, bob, carol] = [0, 1, 2].map(|seat| described.seats[seat].validator);
        let sides = vec![vec![alice, carol], vec![bob]];
        let fields = EventFields::Jobs(JobEvent::Disagreed { job: described.id, sides });
        let event = Event { schema: EventSchema, height: Height(5), index: 0, fields };
        let narration = narrate(&described, &[event]).replace("\\u{1b}", "");
        assert!(
            narration.ends_with("nobody is slashed: alice and carol against bob"),
            "{narration}"
        );
    }

    #[test]
    fn late_and_declined_seats_and_false_seals_are_told_apart() {
        let described = running_job();
        let job = JobId::ZERO;
        let tx = TxId::ZERO;
        let [alice, bob, carol] = [0, 1, 2].map(|seat| described.seats[seat].validator);
        let call = |id| EventFields::Jobs(JobEvent::Called { job, validators: vec![id] });
        let reason = DeclineReason::MemoryLimit;
        let seat = EventFields::Execution;
        let events = [
            call(alice),
            call(bob),
            seat(ExecutionEvent::Declined { job, validator: bob, reason }),
            call(carol),
            seat(ExecutionEvent::Attested { job, validator: carol, answer: ANSWER, tx }),
            seat(ExecutionEvent::Missed { job, validator: carol }),
            seat(ExecutionEvent::Missed { job, validator: alice }),
        ]
        .map(|fields| Event { schema: EventSchema, height: Height(5), index: 0, fields });
        let narration = narrate(&described, &events).replace("\\u{1b}", "");
        assert_eq!(
            narration.lines().map(|line| line.trim_start_matches([' ', '5'])).collect::<Vec<_>>(),
            [
                "started: called alice",
                "called bob as well, as there is no answer from alice yet",
                "bob declined: memory_limit",
                "called carol as well",
                "carol attested result 000000000000…, 7 fuel",
                "carol missed its seat: its seal does not show a run of its own",
                "alice missed its seat: it stayed silent",
            ]
        );
    }
}
