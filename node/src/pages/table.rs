//! Tables, definition lists and tiles of the explorer.

use std::fmt::Display;

use maud::{Markup, Render, html};
use palisade_api::txs::Heights;
use palisade_protocol::limits::MEMBERS_MAX;

use super::format::Format;

/// Maximum number of rows of a table. All members and all validators fit, and so does any page of a
/// list of the API.
const ROWS_MAX: usize = MEMBERS_MAX;
/// The most columns that fit side by side on a phone.
const NARROW_COLUMNS_MAX: usize = 3;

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
/// [`ROWS_MAX`] are replaced by their count. On a narrow screen, the style sheet shows each row of
/// a wide table as a card, in which every value has its heading.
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
    let is_wide = COLUMNS > NARROW_COLUMNS_MAX;
    html! {
        div.scroll id=(id) tabindex="0" {
            table class=[is_wide.then_some("wide")] {
                thead { (head) }
                tbody {
                    @for cells in rows.by_ref().take(ROWS_MAX) {
                        tr {
                            @for cell in cells {
                                @let heading = is_wide.then_some(cell.heading);
                                td class=[cell.class] data-heading=[heading] { (cell.html) }
                            }
                        }
                    }
                }
            }
            @let hidden = rows.count();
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

/// A link to the next page of a list, unless this is the last.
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
            let rows = (0..count).map(|index: usize| [cell("index", index)]);
            table("rows", rows, "None").into_string()
        };
        assert_eq!(render(0), "<div id=\"rows\"><p>None</p></div>");
        assert!(!render(ROWS_MAX).contains("more are"));
        let long = render(ROWS_MAX + 7);
        assert_eq!(long.matches("<td").count(), ROWS_MAX);
        assert!(long.contains("<p>7 more are"), "{long}");
    }
}
