//! Renders the API's JSON documents as HTML tables and definition lists for the explorer.

use serde_json::Value;

use super::markup::{Html, html};
use super::member::{class, heading, member};

/// Maximum size of the rows of a table, so that a page with three of them stays below 100 kB.
const ROWS_BYTES_MAX: usize = 30 << 10;

/// Returns the elements of the array `document[key]`, or nothing if there is no such array.
pub(super) fn rows<'a>(document: &'a Value, key: &str) -> Vec<&'a Value> {
    document[key].as_array().into_iter().flatten().collect()
}

/// Renders a table with the HTML id `id`, or the message `empty` if there are no rows. `columns`
/// lists JSON members, separated by spaces, which [`member`] formats. The column `job=id` shows the
/// member `id` with the heading and format of `job`.
pub(super) fn table(id: &'static str, columns: &str, rows: &[&Value], empty: &Html) -> Html {
    let first = rows.first().copied().unwrap_or(&Value::Null);
    let head = |column| html!(r#"<th class="{}">{}"#, class(first, column), heading(column));
    let head: Vec<Html> = columns.split(' ').map(head).collect();
    let row = |row: &Value| {
        let cell = |column| html!(r#"<td class="{}">{}"#, class(row, column), member(row, column));
        let cells: Vec<Html> = columns.split(' ').map(cell).collect();
        html!("<tr>{}", cells.as_slice())
    };
    table_of(id, &html!("{}", head.as_slice()), rows, row, empty)
}

/// Renders one page of a paginated list, with a link to the next page. `id` is the table's HTML id,
/// and `key` is the member of `document` that holds the rows. The next page starts after the last
/// row of `document`, so rows that [`table_of`] leaves out appear only in the JSON document.
pub(super) fn paginated_table(
    (id, key): (&'static str, &str),
    columns: &str,
    document: &Value,
    empty: &Html,
) -> Html {
    let table = table(id, columns, &rows(document, key), empty);
    html!("{}{}", table, next_page_link(&document["after"]))
}

/// Renders a table with the header cells `head`, and calls `row` for each row. Rows beyond
/// [`ROWS_BYTES_MAX`] are replaced by their count. A table that is wider than the page scrolls
/// horizontally.
pub(super) fn table_of(
    id: &'static str,
    head: &Html,
    rows: &[&Value],
    row: impl Fn(&Value) -> Html,
    empty: &Html,
) -> Html {
    if rows.is_empty() {
        return html!(r#"<div id="{}"><p>{}</p></div>"#, id, empty);
    }
    let (mut shown, mut bytes) = (Vec::new(), 0);
    for document in rows {
        let row = row(document);
        bytes += row.byte_len();
        if bytes > ROWS_BYTES_MAX {
            break;
        }
        shown.push(row);
    }
    let more = match rows.len() - shown.len() {
        0 => Html::default(),
        hidden => html!("<p>{} more are in the JSON document.</p>", hidden),
    };
    html!(
        r#"<div id="{}" class="scroll" tabindex="0"><table><thead><tr>{}<tbody>{}</table>{}</div>"#,
        id,
        head,
        shown.as_slice(),
        more
    )
}

/// Renders members of one document as a definition list. `columns` is as in `table`.
pub(super) fn fields(document: &Value, columns: &str) -> Html {
    let field = |column| html!("<dt>{}<dd>{}", heading(column), member(document, column));
    let fields: Vec<Html> = columns.split(' ').map(field).collect();
    html!("<dl>{}</dl>", fields.as_slice())
}

/// A link to the next page of a list. `after` is the pagination cursor; null on the last page.
pub(super) fn next_page_link(after: &Value) -> Html {
    if after.is_null() {
        return Html::default();
    }
    html!(r#"<p><a href="?after={}">More</a></p>"#, after)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Goal: the size of a table is bounded, however many rows it has.
    #[test]
    fn long_tables_are_cut() {
        let row = json!({"moniker": "<".repeat(32)});
        let render = |count| {
            let rows = vec![&row; count];
            table("rows", "moniker", &rows, &html!("None")).into_string()
        };
        assert_eq!(render(0), "<div id=\"rows\"><p>None</p></div>");
        assert!(!render(10).contains("more are"));
        let long = render(1_000);
        assert!(long.len() < 32_000, "{}", long.len());
        let shown = long.matches("<td").count();
        let more = format!("<p>{} more are", 1_000 - shown);
        assert!(shown > 100 && long.contains(&more), "{shown}");
    }
}
