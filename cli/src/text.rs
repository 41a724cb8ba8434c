//! Lists, tables and phrases that several commands print.

use std::io::Write as _;

use palisade_api::governance::Deadline;
use palisade_api::printable;
use palisade_clock::timestamp::rfc3339;
use tabwriter::TabWriter;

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

/// Aligns the cells of all rows. The last column is not padded, so a long text belongs there. The cells
/// must be escaped already, because a tab would begin another.
pub(crate) fn columns<R: AsRef<[String]>>(rows: &[R]) -> String {
    // Only a line feed ends an empty last cell.
    let lines: String = rows.iter().map(|row| row.as_ref().join("\t") + "\n").collect();
    let mut table = TabWriter::new(Vec::new()).minwidth(0).padding(COLUMN_GAP);
    table.write_all(lines.as_bytes()).expect("memory takes every write");
    let aligned = table.into_inner().expect("memory takes every write");
    String::from_utf8_lossy(&aligned).trim_end_matches('\n').to_owned()
}

pub(crate) fn describe_deadline(deadline: &Deadline) -> String {
    format!("height {} and {}", deadline.height, rfc3339(deadline.time_ms.0 / 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_also_with_empty_cells() {
        let rows = [["ID", "D", "CASE"], ["abcd", "", "x y"], ["é", "long", ""]];
        let aligned = columns(&rows.map(|row| row.map(str::to_owned)));
        assert_eq!(aligned, "ID    D     CASE\nabcd        x y\né     long  ");
    }
}
