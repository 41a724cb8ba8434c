//! Lists, tables and phrases that several commands print.

use palisade_api::governance::Deadline;
use palisade_api::printable;
use palisade_clock::timestamp::rfc3339;

/// Formats a list as text, a line for each item; `none` if it is empty.
pub(crate) fn list_lines<T>(items: &[T], line: impl Fn(&T) -> String) -> String {
    if items.is_empty() {
        return "none".to_owned();
    }
    items.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Formats lines of `label value`, with control characters escaped.
pub(crate) fn labelled_lines(lines: &[(&str, String)]) -> String {
    list_lines(lines, |(label, value)| format!("{label:<16} {}", printable(value)))
}

/// Spaces between the columns of a table.
const COLUMN_GAP: usize = 2;

/// Aligns the cells of all rows. The last column is not padded, so a long text belongs there.
pub(crate) fn columns<R: AsRef<[String]>>(rows: &[R]) -> String {
    let count = rows.first().map_or(0, |row| row.as_ref().len());
    let width = |column: usize| rows.iter().map(|row| row.as_ref()[column].chars().count()).max();
    let widths = Vec::from_iter((0..count).map(|column| width(column).unwrap_or(0)));
    let line = |row: &R| {
        let mut line = String::new();
        for (column, cell) in row.as_ref().iter().enumerate() {
            line += cell;
            if column + 1 < count {
                line += &" ".repeat(widths[column] - cell.chars().count() + COLUMN_GAP);
            }
        }
        line
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

pub(crate) fn describe_deadline(deadline: &Deadline) -> String {
    format!("height {} and {}", deadline.height, rfc3339(deadline.time_ms.0 / 1_000))
}
