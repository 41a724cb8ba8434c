//! Lets clients of the inference protocol use a model for tables: tensors become rows, and back.

use palisade_inputs::NamedValues;
use palisade_protocol::tensor::{Dtype, Tensor};
use palisade_requests::{Column, ColumnKind, Json, Policy, REASONS_MAX, Response, Table};
use palisade_sdk::npy::Array;

use super::elements::Elements;
use crate::apis::tables::check_count;
use crate::calls::CallAnswer;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};

/// What a value of a row takes in memory besides its text, while it is converted.
const VALUE_BYTES: usize = 256;

/// The values of a call, with the name of each column.
pub(super) struct InputColumns {
    pub(super) rows: usize,
    columns: Vec<(String, Vec<Json>)>,
}

impl InputColumns {
    /// Makes each row only when it is checked, because it has a copy of every name.
    pub(super) fn into_rows(self) -> impl ExactSizeIterator<Item = NamedValues> {
        (0..self.rows).map(move |at| {
            self.columns.iter().map(|(name, values)| (name.as_str(), &values[at])).collect()
        })
    }
}

/// `inputs` are one tensor for each column, or a single matrix with all columns.
pub(super) async fn columns(
    http: &HttpRequest,
    table: &Table,
    inputs: Vec<(Option<String>, Array)>,
) -> Result<InputColumns> {
    let count = inputs.first().and_then(|(_, array)| array.dims.first()).map_or(0, |it| *it);
    let length = usize::try_from(count).unwrap_or(usize::MAX);
    check_count("inputs", length)?;
    let width = table.columns.len();
    let name_bytes: usize = inputs.iter().flat_map(|(name, _)| name).map(String::len).sum();
    http.reserve(length * (width.max(inputs.len()) * VALUE_BYTES + name_bytes)).await?;
    if let [(_, matrix)] = &inputs[..]
        && matrix.dims == [count, width as u64]
    {
        let empty = |column: &Column| (column.name.clone(), Vec::with_capacity(length));
        let mut columns = Vec::from_iter(table.columns.iter().map(empty));
        for (at, value) in (0..width).cycle().zip(values(matrix)) {
            columns[at].1.push(cell((&table.columns[at], value)));
        }
        let rows = columns.last().map_or(0, |(_, values)| values.len());
        return Ok(InputColumns { rows, columns });
    }
    let mut columns = Vec::new();
    for (at, (name, array)) in inputs.iter().enumerate() {
        let values = values(array);
        if !(array.dims == [count] || array.dims == [count, 1]) || values.len() != length {
            let why = format!(
                "each column needs one input of the shape [{count}], or all {width} need one matrix"
            );
            return Err(HttpRefusal::invalid(&format!("inputs[{at}]"), why));
        }
        let name = name.as_deref().unwrap_or_default();
        let is_float = matches!(array.dtype, Dtype::F16 | Dtype::Bf16 | Dtype::F32 | Dtype::F64);
        let values = match table.columns.iter().find(|column| column.name == name) {
            Some(column) => std::iter::repeat(column).zip(values).map(cell).collect(),
            None if is_float && name.trim().eq_ignore_ascii_case("reference") => {
                let why = "a float may have lost digits of a reference; send BYTES or integers";
                return Err(HttpRefusal::invalid(&format!("inputs[{at}]"), why));
            }
            None => values,
        };
        columns.push((name.to_owned(), values));
    }
    Ok(InputColumns { rows: length, columns })
}

/// A missing number is NaN, and an `f32` has the digits that its sender wrote.
fn values(array: &Array) -> Vec<Json> {
    // The usual column needs no way through text.
    if array.dtype == Dtype::F64 {
        let numbers = array.elements.as_chunks().0.iter().map(|bytes| f64::from_le_bytes(*bytes));
        let value = |float: f64| match serde_json::Number::from_f64(float) {
            Some(number) => Json::Number(number),
            None if float.is_nan() => Json::Null,
            None => Json::String(if float > 0.0 { "Infinity" } else { "-Infinity" }.to_owned()),
        };
        return numbers.map(value).collect();
    }
    let json = if array.dtype == Dtype::F32 {
        let numbers = array.elements.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
        let show = |number: f32| {
            if number.is_finite() { number.to_string() } else { format!("\"{number}\"") }
        };
        format!("[{}]", Vec::from_iter(numbers.map(show)).join(","))
    } else {
        serde_json::to_string(&Elements(array.dtype, &array.elements)).unwrap_or_default()
    };
    let mut values: Vec<Json> = serde_json::from_str(&json).unwrap_or_default();
    if array.dtype != Dtype::String {
        values.iter_mut().filter(|it| it.as_str() == Some("NaN")).for_each(|it| *it = Json::Null);
    }
    values
}

/// A tensor has no `null`, and a matrix of numbers has no booleans.
fn cell((column, value): (&Column, Json)) -> Json {
    match (&column.kind, value.as_f64()) {
        (ColumnKind::Boolean, Some(0.0)) => Json::Bool(false),
        (ColumnKind::Boolean, Some(1.0)) => Json::Bool(true),
        _ if value.as_str() == Some("") && !column.categories().contains(&value) => Json::Null,
        _ => value,
    }
}

pub(super) fn dtype_of(column: &Column) -> Dtype {
    match &column.kind {
        ColumnKind::Boolean => Dtype::Bool,
        _ if column.categories().iter().any(|one| one.as_str().is_some()) => Dtype::String,
        _ => Dtype::F64,
    }
}

/// The name, type and shape of each output. `scores` has the classes in the order of the model's card.
///
/// With a policy, `decision` replaces `label`, because the most likely class may contradict it.
pub(super) fn outputs(table: &Table, policy: Option<&Policy>, rows: u64) -> Vec<Tensor> {
    let empty = |name: &str, dtype, dims| Tensor {
        name: name.to_owned(),
        dtype,
        dims,
        elements: Vec::new(),
    };
    let mut outputs = Vec::new();
    if policy.is_some() {
        outputs.push(empty("decision", Dtype::String, vec![rows]));
    } else if !table.labels.is_empty() {
        outputs.push(empty("label", Dtype::String, vec![rows]));
    }
    if table.baseline.is_some() {
        outputs.push(empty("reasons", Dtype::String, vec![rows, REASONS_MAX as u64]));
    }
    outputs.push(match table.labels.len() as u64 {
        0 => empty("value", Dtype::F32, vec![rows]),
        classes => empty("scores", Dtype::F32, vec![rows, classes]),
    });
    outputs.push(empty("id", Dtype::String, vec![rows]));
    outputs
}

/// Adds the elements of one row to an output.
pub(super) fn append(output: &mut Tensor, table: &Table, answer: &CallAnswer) -> Result<()> {
    let Response::Table { decision, reasons, labels, value } = &answer.response else {
        return Err(HttpRefusal::unexpected(answer.id));
    };
    let string = |text: &str| {
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        [&length.to_le_bytes(), text.as_bytes()].concat()
    };
    let score = |name: &String| labels.iter().find(|one| one.label == *name).map(|one| one.score);
    output.elements.extend(match output.name.as_str() {
        "id" => string(&answer.id.to_string()),
        "decision" => string(decision.as_ref().map_or("", |decision| &decision.band)),
        "reasons" => {
            let columns = reasons.iter().flatten().map(|reason| reason.column.as_str());
            columns.chain(std::iter::repeat("")).take(REASONS_MAX).flat_map(string).collect()
        }
        "label" => string(labels.first().map_or("", |best| &best.label)),
        "scores" => table.labels.iter().filter_map(score).flat_map(f32::to_le_bytes).collect(),
        _ => value.iter().flat_map(|value| value.to_le_bytes()).collect(),
    });
    Ok(())
}
