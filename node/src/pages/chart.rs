//! Small charts for the explorer's pages, as inline SVG. They are hidden from screen readers,
//! because the explorer's tables show the same data as text.

use super::markup::{Html, html};

/// Draws a bar chart with one bar per value, scaled so that the largest value has the full height.
pub(super) fn bars(label: &str, values: &[u64]) -> Html {
    let largest = values.iter().copied().max().unwrap_or_default().max(1);
    let bar = |(x, value): (usize, &u64)| {
        let height = value.saturating_mul(100) / largest;
        let top = 100 - height;
        html!(r#"<rect x="{}" y="{}" width="0.8" height="{}"/>"#, x, top, height)
    };
    let bars: Vec<Html> = values.iter().enumerate().map(bar).collect();
    html!(
        r#"<figure><figcaption>{}</figcaption><svg viewBox="0 0 {} 100" preserveAspectRatio="none" aria-hidden="true">{}</svg></figure>"#,
        label,
        values.len().max(1),
        bars.as_slice()
    )
}

/// Draws one mark per expected signature. Missing signatures have a different colour.
pub(super) fn signatures(is_signed: &[bool]) -> Html {
    let mark = |(x, is_signed): (usize, &bool)| {
        let class = if *is_signed { "signed" } else { "missing" };
        html!(r#"<rect class="{}" x="{}" width="0.8" height="1"/>"#, class, x)
    };
    let marks: Vec<Html> = is_signed.iter().enumerate().map(mark).collect();
    html!(
        r#"<svg viewBox="0 0 {} 1" preserveAspectRatio="none" aria-hidden="true">{}</svg>"#,
        is_signed.len().max(1),
        marks.as_slice()
    )
}

/// Draws the timeline of one committee member of a job. The first segment ends when the member
/// commits to its result, and the second when it reveals the result. `commit` and `reveal` count
/// blocks since the job's inclusion; `blocks` is the length of the whole timeline.
pub(super) fn lane(commit: u64, reveal: u64, blocks: u64) -> Html {
    html!(
        r#"<svg viewBox="0 0 {} 1" preserveAspectRatio="none" aria-hidden="true"><rect class="runs" width="{}" height="1"/><rect class="waits" x="{}" width="{}" height="1"/></svg>"#,
        blocks,
        commit,
        commit,
        reveal.saturating_sub(commit)
    )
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
