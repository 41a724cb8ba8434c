//! Tables, definition lists and tiles of the explorer.

use std::fmt::Display;

use maud::{Markup, Render, html};
use palisade_api::txs::Heights;

use super::format::Format;

/// Maximum size of the rows of a table, so that a page with three of them stays below 100 kB.
const ROWS_BYTES_MAX: usize = 30 << 10;

/// A formatted value with the heading of its column or field.
pub(super) struct Cell {
    heading: &'static str,
    class: Option<&'static str>,
    html: Markup,
}

/// Formats `value` for the column or field `heading`.
pub(super) fn cell<T: Format>(heading: &'static str, value: T) -> Cell {
    Cell { heading, class: T::CLASS, html: value.format() }
}

/// Renders a table with the HTML id `id`, or the message `empty` if there are no rows. Rows beyond
/// [`ROWS_BYTES_MAX`] are replaced by their count. A table that is wider than the page scrolls
/// horizontally.
pub(super) fn table<const COLUMNS: usize>(
    id: &'static str,
    rows: impl Iterator<Item = [Cell; COLUMNS]>,
    empty: impl Render,
) -> Markup {
    let mut rows = rows.peekable();
    let Some(first) = rows.peek() else {
        return html! { div id=(id) { p { (empty) } } };
    };
    let head = html! { tr { @for cell in first { th class=[cell.class] { (cell.heading) } } } };
    let (mut shown, mut bytes, mut hidden) = (Vec::new(), 0, 0);
    while let Some(cells) = rows.next() {
        let row = html! { tr { @for cell in cells { td class=[cell.class] { (cell.html) } } } };
        bytes += row.0.len();
        if bytes > ROWS_BYTES_MAX {
            hidden = 1 + rows.count();
            break;
        }
        shown.push(row);
    }
    html! {
        div.scroll id=(id) tabindex="0" {
            table { thead { (head) } tbody { @for row in shown { (row) } } }
            @if hidden > 0 { p { (hidden) " more are in the JSON document." } }
        }
    }
}

/// Renders a definition list.
pub(super) fn fields(cells: &[Cell]) -> Markup {
    html! { dl { @for cell in cells { dt { (cell.heading) } dd { (cell.html) } } } }
}

/// Renders the row of [`tile`]s at the top of a page.
pub(super) fn tiles(tiles: &[Markup]) -> Markup {
    html! { dl.tiles #summary { @for tile in tiles { (tile) } } }
}

/// Renders a key figure, whose element has the HTML id `id`, above a note that explains it.
pub(super) fn tile(id: &str, heading: &str, value: impl Format, note: impl Render) -> Markup {
    html! { div { dt { (heading) } dd id=(id) { (value.format()) } dd.note { (note) } } }
}

/// A link to the next page of a list, unless this is the last. That page starts after the last row
/// of the JSON document, so rows that [`table`] leaves out appear only there.
pub(super) fn next_page_link(after: Option<impl Display>) -> Markup {
    html! { @if let Some(after) = after { p.more { a href={ "?after=" (after) } { "More" } } } }
}

/// Says which heights a list covers, unless it begins with the chain's first block.
pub(super) fn pruning_note(covers: Heights) -> Markup {
    html! { @if covers.from.0 > 1 { p { "This node covers only " (covers) "." } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_aligned_with_their_heading() {
        let rows = [[cell("name", "a"), cell("size", None::<u64>)]];
        let page = table("rows", rows.into_iter(), "None").into_string();
        assert!(page.contains("<tr><th>name</th><th class=\"n\">size</th></tr>"), "{page}");
        assert!(page.contains("<tr><td>a</td><td class=\"n\">–</td></tr>"), "{page}");
    }

    /// Goal: the size of a table is bounded, however many rows it has.
    #[test]
    fn long_tables_are_cut() {
        let render = |count| {
            let rows = (0..count).map(|_| [cell("moniker", "<\x1b".repeat(16))]);
            table("rows", rows, "None").into_string()
        };
        assert_eq!(render(0), "<div id=\"rows\"><p>None</p></div>");
        assert!(!render(10).contains("more are"));
        let long = palisade_api::printable(&render(1_000));
        assert!(long.len() < 32_000, "{}", long.len());
        let shown = long.matches("<td").count();
        let more = format!("<p>{} more are", 1_000 - shown);
        assert!(shown > 100 && long.contains(&more), "{shown}");
    }
}
