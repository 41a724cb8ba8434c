//! [`FrameHeader`]: the rows of a table as the Python package sends them, column by column. Neither side then
//! makes an object for each row, and Python formats no number.

use palisade_inputs::{Frame, FrameColumn};
use palisade_requests::{Json, Request};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::apis::cases::CaseChecker;
use crate::apis::refused::RefusedItem;
use crate::apis::tables::{check_count, table_of};
use crate::calls::request::HttpRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::TEXT_COPIES;

/// The longest number in JSON, with the marks around its name.
const CELL_TEXT_BYTES: usize = 28;

/// Rows of a table by columns. The numbers follow the line of JSON.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct FrameHeader<'a> {
    /// One for each row, or null for a row without any.
    references: Vec<Option<String>>,
    #[serde(borrow)]
    columns: Vec<ColumnHeader<'a>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ColumnHeader<'a> {
    name: String,
    /// Without these, the column is the next after the line of JSON: a little-endian float64 for each row,
    /// and NaN for a missing value.
    #[serde(borrow)]
    #[schema(value_type = Option<Vec<Value>>)]
    values: Option<Vec<&'a RawValue>>,
}

impl FrameHeader<'_> {
    /// Checks each row, of which the first has the position `offset`.
    pub(super) async fn read(
        self,
        http: &HttpRequest,
        served: &ServedModel,
        checker: &mut CaseChecker<'_>,
        offset: usize,
        numbers: &[u8],
    ) -> Result<Vec<Result<Request, RefusedItem>>> {
        let Self { references, mut columns } = self;
        let rows = references.len();
        table_of(served)?;
        check_count("frame.references", rows)?;
        // A name is here only once, but is in the request of each row.
        let cell_bytes = |column: &ColumnHeader<'_>| {
            size_of::<Json>() + TEXT_COPIES * (column.name.len() + CELL_TEXT_BYTES)
        };
        http.reserve(rows.saturating_mul(columns.iter().map(cell_bytes).sum())).await?;

        let wrong = || HttpRefusal::invalid("frame", "must have a cell in each row and column");
        let (mut numbers, rest) = numbers.as_chunks::<8>();
        let mut named = Vec::new();
        for ColumnHeader { name, values } in &mut columns {
            let cells = match values.take() {
                Some(values) => FrameColumn::Json(values),
                None => FrameColumn::Numbers(numbers.split_off(..rows).ok_or_else(wrong)?),
            };
            named.push((name.as_str(), cells));
        }
        let is_all_read = numbers.is_empty() && rest.is_empty();
        let mut frame = Frame::new(rows, named).filter(|_| is_all_read).ok_or_else(wrong)?;
        let check = |(at, given): (usize, &Option<String>)| match frame.row(at) {
            Ok(row) => checker.row(offset + at, row, given.as_deref()),
            Err(cause) => Err(RefusedItem::new(offset + at, given.as_deref(), cause.to_string())),
        };
        Ok(references.iter().enumerate().map(check).collect())
    }
}
