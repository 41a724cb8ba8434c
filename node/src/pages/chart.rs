//! Charts of the explorer's pages, as inline SVG.
//!
//! The content security policy forbids `style` attributes, so all geometry is in SVG attributes.
//! Positions are percentages, which lets a chart fill any width while its labels keep their size.
//! Drawings are hidden from screen readers, because the explorer shows the same data as text.

use maud::{Markup, html};

use super::format::Format;
use super::scale::{Fraction, Scale};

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

/// One row of a chart with horizontal bars: its subject and its value as text, above its shapes.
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
