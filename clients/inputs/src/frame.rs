//! [`Frame`]: rows that arrive column by column, as a data frame has them.

use serde_json::value::RawValue;

use crate::record::Kind;
use crate::{Cause, NamedValues, json, numbers};

/// The cells of one column.
#[derive(Debug)]
pub enum FrameColumn<'a> {
    /// Little-endian `f64`. NaN is a missing value.
    Numbers(&'a [[u8; 8]]),
    Json(Vec<&'a RawValue>),
}

/// Gives each row in the form that [`Reader::row`](crate::Reader::row) checks.
#[derive(Debug)]
pub struct Frame<'a> {
    columns: Vec<FrameColumn<'a>>,
    /// Its names are written once, and each row reuses the memory of its values.
    row: NamedValues,
}

impl<'a> Frame<'a> {
    /// `None` unless each column has a cell for each of the rows.
    #[must_use]
    pub fn new(rows: usize, columns: Vec<(&str, FrameColumn<'a>)>) -> Option<Self> {
        let mut frame = Self { columns: Vec::new(), row: NamedValues::default() };
        for (name, column) in columns {
            let cells = match &column {
                FrameColumn::Numbers(cells) => cells.len(),
                FrameColumn::Json(cells) => cells.len(),
            };
            if cells != rows {
                return None;
            }
            frame.row.names.push(Kind::Text, name);
            frame.columns.push(column);
        }
        Some(frame)
    }

    /// # Errors
    /// For a string of JSON that is no text.
    ///
    /// # Panics
    /// If the frame has no such row.
    pub fn row(&mut self, at: usize) -> Result<&NamedValues, Cause> {
        let values = &mut self.row.values;
        values.clear();
        for column in &self.columns {
            match column {
                FrameColumn::Json(cells) => json::push_value(values, cells[at])?,
                FrameColumn::Numbers(cells) => {
                    let float = f64::from_le_bytes(cells[at]);
                    match numbers::of_float(float) {
                        Some(number) => values.push_number(&number),
                        None if float.is_nan() => values.push(Kind::Null, ""),
                        None => values.push(Kind::NoValue, "infinity"),
                    }
                }
            }
        }
        Ok(&self.row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_of_columns_has_the_cells_of_its_object() {
        let numbers = [52_000.0, -0.0, 0.1, f64::NAN].map(f64::to_le_bytes);
        let others = r#"["a\n", null, true, 20270000000000000000001]"#;
        let columns = || {
            let others = FrameColumn::Json(serde_json::from_str(others).unwrap());
            vec![("x", FrameColumn::Numbers(&numbers)), ("y", others)]
        };
        assert!(Frame::new(3, columns()).is_none());
        let mut frame = Frame::new(4, columns()).unwrap();
        let objects = [
            r#"{"x": 52000, "y": "a\n"}"#,
            r#"{"x": 0, "y": null}"#,
            r#"{"x": 0.1, "y": true}"#,
            r#"{"x": null, "y": 20270000000000000000001}"#,
        ];
        for (at, object) in objects.into_iter().enumerate() {
            let expected = NamedValues::parse(object).unwrap();
            let row = frame.row(at).unwrap();
            assert_eq!((&row.names, &row.values), (&expected.names, &expected.values));
        }
    }
}
