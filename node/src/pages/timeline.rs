//! The timeline of a job: the attested stake against the threshold, above one lane for each seat.
//!
//! ```text
//!  50 % |            +--------     stake that has attested the final or leading answer
//!       | - - - - - -|- - - - -    threshold
//!   0 % |______+-----+
//! alice  ======o                   from the call of a seat to its attestation
//!   bob  ============o
//!        0     1     2     3       blocks since the job's inclusion
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;

use maud::{Markup, html};
use palisade_api::events::{Event, EventFields, ExecutionEvent};
use palisade_api::jobs::{Answer, Job, Seat, Threshold};
use palisade_protocol::attestation::Support;
use palisade_protocol::units::{Amount, Height};

use super::chart::{bar, lane, lane_axis, legend, value_axis};
use super::format::{Format as _, StateLabel};
use super::names::DisplayNames;
use super::scale::{Fraction, Scale};

/// Maximum number of seats that get a lane, which bounds the size of the page.
const LANES_MAX: usize = 16;

/// Whether the job was contested, and became final without half of the stake because no validator was left.
pub(super) fn is_final_without_half(job: &Job) -> bool {
    job.threshold == Threshold::Half
        && job.answer.is_some()
        && job.attested_stake <= job.total_stake.share(1, 2)
}

/// The share of the stake that an answer must exceed.
pub(super) fn threshold(job: &Job) -> Fraction {
    match job.threshold {
        Threshold::TwoThirds => Fraction::of(2, 3),
        Threshold::Half if !is_final_without_half(job) => Fraction::of(1, 2),
        Threshold::Half | Threshold::Third => Fraction::of(1, 3),
    }
}

/// Each attested answer with the validators behind it, in the order of their seats.
pub(super) fn tally(job: &Job) -> Vec<(Answer, Support)> {
    let mut groups: Vec<(Answer, Support)> = Vec::new();
    for (answer, seat) in job.seats.iter().filter_map(|seat| Some((seat.answer?, seat))) {
        match groups.iter_mut().find(|(known, _)| *known == answer) {
            Some((_, support)) => *support = support.with(seat.stake),
            None => groups.push((answer, Support::of([seat.stake]))),
        }
    }
    groups
}

/// The state of a seat. One whose seal was false stays attested, so only its event tells.
pub(super) fn seat_state(seat: &Seat, events: &[Event]) -> &'static str {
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

/// Draws the timeline of a job that has seats.
pub(super) fn show(job: &Job, events: &[Event], names: &DisplayNames) -> Markup {
    let timeline = Timeline::new(job, events);
    let main = if job.answer.is_some() { "final" } else { "leading" };
    let main_label = format!("stake behind the {main} answer");
    let mut entries = vec![("agreeing", main_label.as_str())];
    entries.extend(job.contested.then_some(("differing", "stake behind other answers")));
    html! {
        figure {
            (legend(&entries))
            div.lanes {
                (lane_axis(timeline.scale, |blocks| blocks.to_string()))
                (timeline.stake())
                @for seat in job.seats.iter().take(LANES_MAX) { (timeline.seat(seat, names)) }
            }
            p.axis-title {
                "blocks since the job's inclusion at height " (job.inclusion_height.0)
                @if job.seats.len() > LANES_MAX {
                    ", first " (LANES_MAX) " of " (job.seats.len()) " seats"
                }
            }
        }
    }
}

struct Timeline<'a> {
    job: &'a Job,
    events: &'a [Event],
    /// In blocks since the job's inclusion.
    scale: Scale,
}

impl<'a> Timeline<'a> {
    fn new(job: &'a Job, events: &'a [Event]) -> Self {
        // A seat can attest after its job has become final.
        let ends = job.seats.iter().map(|seat| seat_end(job, seat, events));
        let last = ends.fold(job.end_height.unwrap_or(job.height), Height::max);
        // One more block leaves space for the last step of the stake.
        let scale = Scale::covering(last.next().saturating_sub(job.inclusion_height).0);
        Self { job, events, scale }
    }

    fn x(&self, height: Height) -> Fraction {
        self.scale.at(height.saturating_sub(self.job.inclusion_height).0)
    }

    fn stake(&self) -> Markup {
        let job = self.job;
        let leading = tally(job).into_iter().max_by_key(|(_, support)| *support);
        let main = job.answer.or(leading.map(|(answer, _)| answer));
        let (agreeing, differing): (Vec<&Seat>, Vec<&Seat>) =
            job.seats.iter().partition(|seat| seat.answer == main);
        let needed = threshold(job);
        let side = Fraction::WHOLE.0;
        html! {
            svg.stake aria-hidden="true" {
                (value_axis(Scale::covering(100), |percent| format!("{percent} %")))
                svg viewBox={ "0 0 " (side) " " (side) } preserveAspectRatio="none" {
                    @let steps = self.steps(&agreeing);
                    path.area d={ (steps) "V" (side) } {}
                    path.agreeing d=(steps) {}
                    @if job.contested { path.differing d=(self.steps(&differing)) {} }
                }
                line.threshold x2="100%" y1=(needed.flipped()) y2=(needed.flipped()) {}
                text.mark x="6" y=(needed.flipped()) dy="-6" { "threshold " (needed.text()) }
                @if let Some(x) = job.end_height.map(|height| self.x(height)) {
                    line.end x1=(x) x2=(x) y2="100%" {}
                    text.mark.x x=(x) y="-7" {
                        (job.status)
                    }
                }
            }
        }
    }

    /// The SVG path of the stake that `seats` have attested until each height.
    fn steps(&self, seats: &[&Seat]) -> String {
        let mut added = BTreeMap::<Height, Amount>::new();
        for (height, seat) in seats.iter().filter_map(|seat| Some((seat.attested_height?, seat))) {
            let stake = added.entry(height).or_default();
            *stake = stake.saturating_add(seat.stake);
        }
        let mut path = format!("M0 {}", Fraction::WHOLE.0);
        let mut stake = Amount::ZERO;
        for (height, more) in added {
            stake = stake.saturating_add(more);
            let y = Fraction::of(stake.0, self.job.total_stake.0).flipped();
            write!(path, "H{}V{}", self.x(height).0, y.0).expect("a string accepts any text");
        }
        let end = if self.job.end_height.is_some() { Height::MAX } else { self.job.height.next() };
        format!("{path}H{}", self.x(end).0)
    }

    fn seat(&self, seat: &Seat, names: &DisplayNames) -> Markup {
        let state = seat_state(seat, self.events);
        let from = self.x(seat.called_height);
        let to = self.x(seat_end(self.job, seat, self.events));
        let shapes = html! {
            g class=(state) {
                @if seat.attested_height.is_some() {
                    (bar("runs", from, to))
                    circle cx=(to) cy="50%" r="7" {}
                } @else {
                    (bar("waits", from, to))
                }
            }
        };
        lane(&names.validator(seat.validator), &shapes, &StateLabel(state).format())
    }
}

/// The height at which a seat attested or gave up, else that of the job's end or of the present.
fn seat_end(job: &Job, seat: &Seat, events: &[Event]) -> Height {
    let gave_up = events.iter().find(|event| {
        matches!(event.fields, EventFields::Execution(
            ExecutionEvent::Declined { validator, .. }
            | ExecutionEvent::Missed { validator, .. }
            | ExecutionEvent::Dropped { validator, .. }
        ) if validator == seat.validator)
    });
    let end = seat.attested_height.or(gave_up.map(|event| event.height));
    end.or(job.end_height).unwrap_or(job.height)
}

#[cfg(test)]
mod tests {
    use palisade_api::jobs::{JobStatus, SeatState};

    use super::*;
    use crate::pages::samples;

    fn attested(validator: u8, answer: u8, height: u64) -> Seat {
        Seat { attested_height: Some(Height(height)), ..samples::attested(validator, answer) }
    }

    /// A job of five validators with 1 PAL each, which was final nine blocks after its inclusion.
    fn job(seats: Vec<Seat>) -> Job {
        Job {
            inclusion_height: Height(10),
            height: Height(90),
            end_height: Some(Height(19)),
            answer: Some(samples::answer(1)),
            total_stake: Amount::pal(5),
            seats,
            ..samples::job()
        }
    }

    fn assert_shows(job: &Job, parts: &[&str]) {
        let chart = show(job, &[], &DisplayNames::default()).into_string();
        for part in parts {
            assert!(chart.contains(part), "{part}: {chart}");
        }
    }

    #[test]
    fn stake_rises_with_each_attestation_and_seats_have_lanes() {
        let released =
            Seat { called_height: Height(13), state: SeatState::Released, ..samples::seat(3) };
        let parts = [
            "class=\"agreeing\" d=\"M0 10000H4000V8000H9000V6000H10000\"",
            "class=\"threshold\" x2=\"100%\" y1=\"66.67%\"",
            "threshold 33.3 %",
            "class=\"end\" x1=\"90%\"",
            "class=\"runs\" x=\"0%\" width=\"40%\"",
            "class=\"waits\" x=\"30%\" width=\"60%\"",
            "inclusion at height 10<",
        ];
        assert_shows(&job(vec![attested(1, 1, 19), attested(2, 1, 14), released]), &parts);
    }

    #[test]
    fn a_running_dispute_shows_the_leading_answer_against_half() {
        let seats = vec![attested(1, 9, 11), attested(2, 1, 12), attested(3, 1, 12)];
        let job = Job {
            status: JobStatus::Running,
            height: Height(14),
            end_height: None,
            answer: None,
            contested: true,
            threshold: Threshold::Half,
            ..job(seats)
        };
        let parts = [
            "leading answer",
            "class=\"agreeing\" d=\"M0 10000H4000V6000H10000\"",
            "class=\"differing\" d=\"M0 10000H2000V8000H10000\"",
            "threshold 50 %",
        ];
        assert_shows(&job, &parts);
    }

    #[test]
    fn the_axis_reaches_an_attestation_after_the_end() {
        assert_shows(&job(vec![attested(1, 1, 29)]), &["cx=\"95%\"", "class=\"end\" x1=\"45%\""]);
    }

    #[test]
    fn seats_without_a_lane_still_count() {
        let seats = (1..=40).map(|validator| attested(validator, 1, 19)).collect();
        let job = Job { total_stake: Amount::pal(100), ..job(seats) };
        assert_shows(&job, &["H9000V6000", "first 16 of 40 seats"]);
        assert_eq!(
            show(&job, &[], &DisplayNames::default()).0.matches("class=\"lane\"").count(),
            LANES_MAX
        );
    }
}
