//! Small charts for the explorer's pages, as inline SVG. They are hidden from screen readers,
//! because the explorer's tables show the same data as text.

use maud::{Markup, Render, html};

use super::format::Format;

/// A drawing that is stretched to the size of its element.
fn svg(width: impl Render, height: u64, shapes: &Markup) -> Markup {
    html! {
        svg viewBox={ "0 0 " (width) " " (height) } preserveAspectRatio="none" aria-hidden="true" {
            (shapes)
        }
    }
}

/// Draws a bar chart with one bar per value, scaled so that the largest value has the full height.
pub(super) fn bars(label: &str, values: &[u64]) -> Markup {
    let largest = values.iter().copied().max().unwrap_or_default().max(1);
    let bars = html! {
        @for (x, value) in values.iter().enumerate() {
            @let height = value.saturating_mul(100) / largest;
            rect x=(x) y=(100 - height) width="0.8" height=(height) {}
        }
    };
    html! { figure { figcaption { (label) } (svg(values.len().max(1), 100, &bars)) } }
}

/// Draws one mark per expected signature. Missing signatures have a different colour.
pub(super) fn signatures(is_signed: &[bool]) -> Markup {
    let marks = html! {
        @for (x, is_signed) in is_signed.iter().enumerate() {
            rect class=(if *is_signed { "signed" } else { "missing" }) x=(x) width="0.8" height="1" {}
        }
    };
    svg(is_signed.len().max(1), 1, &marks)
}

/// The timeline of one seat of a job, in blocks since the job's inclusion.
pub(super) struct Lane {
    pub(super) called: u64,
    /// When the seat attested; `None` if it has not, and its bar runs to the end.
    pub(super) attested: Option<u64>,
    /// Length of the whole timeline.
    pub(super) blocks: u64,
}

impl Format for Lane {
    const CLASS: Option<&'static str> = Some("lane");

    fn format(&self) -> Markup {
        let class = if self.attested.is_some() { "runs" } else { "waits" };
        let width = self.attested.unwrap_or(self.blocks).saturating_sub(self.called);
        let bar = html! { rect class=(class) x=(self.called) width=(width) height="1" {} };
        svg(self.blocks, 1, &bar)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_relative_to_the_largest() {
        let chart = |values: &[u64]| bars("x", values).into_string();
        assert!(chart(&[1, 4]).contains("y=\"75\" width=\"0.8\" height=\"25\""));
        assert!(chart(&[0, 0]).contains("y=\"100\" width=\"0.8\" height=\"0\""));
        // Above `u64::MAX / 100` the scaling saturates: the bar is too short, but nothing panics.
        assert!(chart(&[u64::MAX]).contains("height=\"1\""));
        assert!(chart(&[]).contains("viewBox=\"0 0 1 100\""));
    }
}
