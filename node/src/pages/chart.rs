//! Charts of the explorer's pages, as inline SVG.
//!
//! The content security policy forbids `style` attributes, so all geometry is in SVG attributes.
//! Positions are percentages, which lets a chart fill any width while its labels keep their size.
//! Drawings are hidden from screen readers, because the explorer shows the same data as text.

use maud::{Markup, html};
use palisade_protocol::units::Height;

use super::format::{Format, grouped};
use super::scale::{Fraction, Scale};

/// Draws one column per block. `values` are in `unit`, oldest first.
pub(super) fn per_block(title: &str, unit: &str, values: &[(Height, u64)]) -> Markup {
    let scale = Scale::covering(values.iter().map(|(_, value)| *value).max().unwrap_or(0));
    let count = u64::try_from(values.len()).unwrap_or(u64::MAX);
    // Each block has ten units of the width, of which its column takes the middle eight.
    let x = |units: u64| Fraction::of(units, count.saturating_mul(10));
    let label_step = count.div_ceil(4);
    html! {
        figure {
            figcaption { (title) " " small { (unit) } }
            svg.per-block aria-hidden="true" {
                (value_axis(scale, grouped))
                @for (index, (height, value)) in (0_u64..).zip(values) {
                    @let top = scale.at(*value);
                    rect x=(x(index * 10 + 1)) y=(top.flipped()) width=(x(8)) height=(top) {
                        title { "Block " (height.0) ": " (grouped(*value)) }
                    }
                    @if height.0.is_multiple_of(label_step) {
                        text.x x=(x(index * 10 + 5)) y="100%" dy="16" { (height.0) }
                    }
                }
            }
            p.axis-title { "block height" }
        }
    }
}

/// A vertical axis: a horizontal line and a label for each tick.
pub(super) fn value_axis(scale: Scale, label: impl Fn(u64) -> String) -> Markup {
    html! {
        @for tick in scale.ticks() {
            @let y = scale.at(tick).flipped();
            line x2="100%" y1=(y) y2=(y) {}
            text.y x="-8" y=(y) dy="4" { (label(tick)) }
        }
    }
}

/// A horizontal axis that lies behind all [`lane`]s of its parent element.
pub(super) fn lane_axis(scale: Scale, label: impl Fn(u64) -> String) -> Markup {
    html! {
        svg.behind aria-hidden="true" {
            @for tick in scale.ticks() {
                @let x = scale.at(tick);
                line x1=(x) x2=(x) y2="100%" {}
                text.x x=(x) y="100%" dy="16" { (label(tick)) }
            }
        }
    }
}

/// One row of a chart with horizontal bars: its subject, its shapes, and its value as text.
pub(super) fn lane(subject: &Markup, shapes: &Markup, value: &Markup) -> Markup {
    html! { div.lane { (subject) span { (value) } svg aria-hidden="true" { (shapes) } } }
}

/// A bar of a [`lane`].
pub(super) fn bar(class: &str, from: Fraction, to: Fraction) -> Markup {
    html! { rect class=(class) x=(from) width=(to.minus(from)) height="100%" {} }
}

/// Explains colours. Each entry is a CSS class with its meaning.
pub(super) fn legend(entries: &[(&str, &str)]) -> Markup {
    html! { ul.legend { @for (class, meaning) in entries { li class=(class) { (meaning) } } } }
}

/// A percentage with a small bar, for a cell of a table.
pub(super) struct Meter {
    pub(super) value: Fraction,
    /// Where the bar has a mark.
    pub(super) threshold: Option<Fraction>,
}

impl Format for Meter {
    fn format(&self) -> Markup {
        html! {
            svg.meter aria-hidden="true" {
                rect width=(self.value) height="100%" {}
                @if let Some(x) = self.threshold { line x1=(x) x2=(x) y1="-3" y2="9" {} }
            }
            (self.value.text())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_measured_against_labelled_axes() {
        let chart = per_block("Interval", "ms", &[(Height(7), 300), (Height(8), 1_200)]);
        for part in [
            "<small>ms</small>",
            "y=\"0%\" dy=\"4\">1,500</text>",
            "y=\"100%\" dy=\"4\">0</text>",
            "<rect x=\"5%\" y=\"80%\" width=\"40%\" height=\"20%\">",
            "<rect x=\"55%\" y=\"20%\" width=\"40%\" height=\"80%\"><title>Block 8: 1,200<",
            "x=\"75%\" y=\"100%\" dy=\"16\">8</text>",
        ] {
            assert!(chart.0.contains(part), "{part}: {chart:?}");
        }
    }

    #[test]
    fn extreme_values_stay_within_the_chart() {
        let chart = |value| per_block("", "", &[(Height(1), value)]).into_string();
        assert!(chart(0).contains("y=\"100%\" width=\"80%\" height=\"0%\""));
        assert!(chart(u64::MAX).contains("y=\"0%\" width=\"80%\" height=\"100%\""));
        assert!(!per_block("", "", &[]).0.contains("<rect"));
    }
}
