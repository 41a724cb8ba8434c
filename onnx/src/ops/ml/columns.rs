//! `ArrayFeatureExtractor`, `FeatureVectorizer` and `ZipMap`.

use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::dtype::{STRING, Types};
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, VARIADIC, attribute, operator};
use crate::ops::ml::{NUMBERS, matrix};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("ArrayFeatureExtractor", select_columns)
        .ml()
        .types(NUMBERS.union(STRING))
        .inputs(2, 2),
    operator("FeatureVectorizer", concat_columns)
        .ml()
        .types(NUMBERS)
        .inputs(1, VARIADIC)
        .attributes(&[attribute("inputdimensions", Kind::Ints)]),
    operator("ZipMap", zip_map)
        .ml()
        .types(Types::of(&[Dtype::F32]))
        .attributes(&[
            attribute("classlabels_int64s", Kind::Ints),
            attribute("classlabels_strings", Kind::Strings),
        ]),
];

/// Price of checking one index, or of the overhead per row of an input.
const STEP_MILLIFUEL: u64 = 1_000;

/// Selects columns: indices of the last axis. A tensor with one axis counts as one row.
fn select_columns(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    call.charge(call.input(1)?.len(), STEP_MILLIFUEL)?;
    let selected = call
        .ints(1)?
        .into_iter()
        .map(to_usize)
        .collect::<Result<Vec<_>>>()?;
    let mut dims = input.dims().to_vec();
    let columns = dims.pop().ok_or_else(|| trap("the input has no axes"))?;
    if let Some(column) = selected.iter().find(|column| **column >= columns) {
        return Err(trap(format!(
            "column {column} is out of range for {columns} columns"
        )));
    }
    if dims.is_empty() {
        dims.push(1);
    }
    dims.push(selected.len());
    let len = call.reserve_copies(&dims, input)?;
    by_type!(input.data(), [F32 F64 I32 I64 String], elements => {
        let mut chosen = Vec::with_capacity(len);
        // No row is visited if no column is selected.
        for row in elements.chunks(columns.max(1)).take(len) {
            chosen.extend(selected.iter().map(|column| Clone::clone(&row[*column])));
        }
        Tensor::new(dims, chosen).map(|chosen| vec![chosen])
    })
}

/// Concatenates the columns of the inputs, each truncated or zero-padded to its width in `inputdimensions`.
fn concat_columns(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let tables = (0..call.inputs.len())
        .map(|at| call.input(at))
        .collect::<Result<Vec<_>>>()?;
    let widths = call.int_list("inputdimensions").unwrap_or_default();
    let rows = matrix(tables[0])?[0];
    if widths.len() != tables.len() {
        return Err(bad_model(format!(
            "{} widths for {} tables",
            widths.len(),
            tables.len()
        )));
    }
    let widths = widths
        .iter()
        .map(|width| to_usize(*width))
        .collect::<Result<Vec<_>>>()?;
    let width = widths.iter().copied().fold(0, usize::saturating_add);
    let len = call.reserve_output(&[rows, width], Dtype::F32)?;
    let mut out = vec![0.0; len];
    let mut start = 0;
    for (table, width_of_table) in tables.iter().zip(widths) {
        let [own_rows, columns] = matrix(table)?;
        if own_rows != rows {
            return Err(trap(format!("tables have {rows} and {own_rows} rows")));
        }
        call.charge(rows.min(len), STEP_MILLIFUEL)?;
        let kept = width_of_table.min(columns);
        by_type!(table.data(), [F32 F64 I32 I64], elements => {
            let lines = out.chunks_mut(width.max(1)).zip(elements.chunks(columns.max(1)));
            for (out, line) in lines {
                for (out, element) in out[start..].iter_mut().zip(&line[..kept]) {
                    *out = f32::from_f64(element.to_f64());
                }
            }
        });
        // If there are no rows, the widths are unbounded and their sum may overflow.
        start = start.saturating_add(width_of_table);
    }
    Ok(vec![Tensor::new([rows, width], out)?])
}

/// The standard's `ZipMap` returns a map from labels to numbers for each row, which is not a tensor. The engine
/// returns the input `[row, label]`, whose columns are in the order of the labels.
fn zip_map(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let numbers = call.int_list("classlabels_int64s").unwrap_or_default();
    let texts = call.text_list("classlabels_strings").unwrap_or_default();
    if numbers.is_empty() == texts.is_empty() {
        return Err(bad_model("one list of class labels is needed"));
    }
    let labels = numbers.len() + texts.len();
    let input = call.take(0)?;
    let dims = matrix(&input)?;
    if dims[1] != labels {
        return Err(trap(format!("{labels} labels for {} columns", dims[1])));
    }
    call.reserve_scratch(input.len(), input.dtype())?;
    Ok(vec![input.reshaped(dims)?])
}
