//! Chart of what validators have earned, by source.

use std::cmp::Reverse;

use maud::{Markup, html};
use palisade_api::amount::format_pal;
use palisade_api::validators::{Earnings, Validator};
use palisade_protocol::units::Amount;

use super::chart::{bar, lane, lane_axis, legend};
use super::format::Format as _;
use super::names::validator_link;
use super::scale::Scale;

/// CSS class and meaning of each part of a bar, from left to right.
const SOURCES: [(&str, &str); 2] = [("seats", "seats in jobs"), ("blocks", "block rewards")];

/// All that a validator has earned.
pub(super) const fn total(earnings: &Earnings) -> Amount {
    earnings.seats.saturating_add(earnings.blocks)
}

/// Draws a stacked bar for each of the `rows_max` validators that have earned most.
pub(super) fn chart(validators: &[Validator], rows_max: usize) -> Markup {
    let mut sorted: Vec<&Validator> = validators.iter().collect();
    sorted.sort_by_key(|validator| Reverse(total(&validator.earnings)));
    sorted.truncate(rows_max);
    let scale = Scale::covering(sorted.first().map_or(0, |first| total(&first.earnings).0));
    html! {
        figure #earnings {
            (legend(&SOURCES))
            div.lanes {
                (lane_axis(scale, |upal| format_pal(upal).replace(" PAL", "")))
                @for validator in &sorted { (row(validator, scale)) }
            }
            p.axis-title {
                "PAL earned so far"
                @if sorted.len() < validators.len() {
                    ", top " (sorted.len()) " of " (validators.len()) " validators"
                }
            }
        }
    }
}

fn row(validator: &Validator, scale: Scale) -> Markup {
    let earned = &validator.earnings;
    let edges = [Amount::ZERO, earned.seats, total(earned)].map(|at| scale.at(at.0));
    let bars = html! {
        @for ((class, _), ends) in SOURCES.iter().zip(edges.windows(2)) {
            (bar(class, ends[0], ends[1]))
        }
    };
    let name = validator_link(validator);
    lane(&name, &bars, &total(earned).format())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::samples;

    #[test]
    fn the_highest_earnings_are_stacked_by_source() {
        let validator = |(id, seats)| Validator {
            earnings: Earnings { seats: Amount::pal(seats), blocks: Amount::pal(3) },
            ..samples::validator(id)
        };
        let chart = chart(&[(1, 2), (2, 0), (3, 6)].map(validator), 2).into_string();
        for part in [
            "class=\"seats\" x=\"0%\" width=\"60%\"",
            "class=\"blocks\" x=\"60%\" width=\"30%\"",
            "x=\"100%\" y=\"100%\" dy=\"16\">10</text>",
            "PAL earned so far, top 2 of 3 validators",
        ] {
            assert!(chart.contains(part), "{part}: {chart}");
        }
        assert!(chart.find(">9 PAL<").unwrap() < chart.find(">5 PAL<").unwrap(), "{chart}");
        assert!(!chart.contains(">3 PAL<"), "{chart}");
    }
}
