//! Requantisation: converts the sums of integer products to quantised numbers.

use crate::call::Call;
use crate::convert::{Number, cast};
use crate::dtype::FLOATS;
use crate::error::{Result, trap, unsupported, unsupported_type};
use crate::math::nearest;
use crate::{Dtype, Tensor};

/// Price of converting a scale, zero point or bias, which is done even if the output is empty.
pub(super) const PARAMETER_MILLIFUEL: u64 = 500;

/// Converts a sum to an element of the output:
/// `round((sum + bias) · (row · column / output)) + zero`, clamped to the range of the output's type.
///
/// `row`, `column` and `output` are scales. Rows have either one scale in common or one each, and so do columns. `bias`
/// is the sum of the row's and the column's bias, both optional.
pub(super) struct Requantization {
    rows: Vec<f32>,
    columns: Vec<f32>,
    output: f32,
    zero: i32,
    range: [i32; 2],
    row_biases: Vec<i32>,
    /// Has the same length as `columns`; all 0 if there is no bias.
    column_biases: Vec<i32>,
}

/// Positions of the inputs that a [`Requantization`] reads.
pub(super) struct ScaleInputs {
    pub(super) rows: usize,
    pub(super) columns: usize,
    pub(super) output: usize,
    pub(super) output_zero_point: usize,
}

impl Requantization {
    /// Reads the scales and the zero point for an output of `[row_count, column_count]`.
    pub(super) fn new(
        call: &Call<'_>,
        inputs: ScaleInputs,
        [row_count, column_count]: [usize; 2],
    ) -> Result<Self> {
        let zero = call.input(inputs.output_zero_point)?;
        let range = match zero.dtype() {
            Dtype::U8 => [0, 255],
            Dtype::I8 => [-128, 127],
            other => return Err(unsupported_type(other)),
        };
        if zero.len() != 1 {
            return Err(trap("the output must have a single zero point"));
        }
        let zero = cast(zero.clone(), Dtype::I32)?.elements::<i32>()?[0];
        let [output] = scales(call, inputs.output, 1)?[..] else {
            return Err(trap("the output must have a single scale"));
        };
        let columns = scales(call, inputs.columns, column_count)?;
        // Memory for the `column_biases` below.
        call.reserve_scratch(columns.len(), Dtype::I32)?;
        Ok(Self {
            rows: scales(call, inputs.rows, row_count)?,
            row_biases: Vec::new(),
            column_biases: vec![0; columns.len()],
            columns,
            output,
            zero,
            range,
        })
    }

    /// Sets the bias of each row.
    pub(super) fn add_to_rows(&mut self, biases: &[i32], rows: usize) -> Result<()> {
        if biases.len() != rows {
            return Err(trap(format!("{} biases for {rows} rows", biases.len())));
        }
        self.row_biases = biases.to_vec();
        Ok(())
    }

    /// Sets the bias of each column, and expands a shared column scale to one per column.
    pub(super) fn add_to_columns(&mut self, biases: &[i32], columns: usize) -> Result<()> {
        if biases.len() != columns {
            return Err(unsupported(format!(
                "an addend of {} elements for {columns} columns",
                biases.len()
            )));
        }
        if self.columns.len() < columns {
            self.columns = vec![self.columns[0]; columns];
        }
        self.column_biases = biases.to_vec();
        Ok(())
    }

    /// Multiplies the row scales by `factor`, and thus every result before it is rounded.
    pub(super) fn multiply(&mut self, factor: f32) {
        self.rows.iter_mut().for_each(|scale| *scale *= factor);
    }

    /// Requantises consecutive sums of a row, starting at `[row, column]`. Call it within `vectorised`.
    #[inline(always)]
    pub(super) fn write<T: Number>(&self, [row, column]: [usize; 2], sums: &[i32], out: &mut [T]) {
        let bias = self.row_biases.get(row).copied().unwrap_or(0);
        let of_row = self.rows[if self.rows.len() == 1 { 0 } else { row }];
        let [low, high] = self.range;
        let element = |sum: i32, scale: f32| {
            let whole = nearest(sum as f32 * scale).wrapping_add(self.zero);
            T::from_i64(whole.max(low).min(high).into())
        };
        if let ([of_all], [more]) = (&self.columns[..], &self.column_biases[..]) {
            let (scale, bias) = (of_row * of_all / self.output, bias.wrapping_add(*more));
            for (out, sum) in out.iter_mut().zip(sums) {
                *out = element(sum.wrapping_add(bias), scale);
            }
            return;
        }
        let columns = self.columns[column..]
            .iter()
            .zip(&self.column_biases[column..]);
        for ((out, sum), (of_column, more)) in out.iter_mut().zip(sums).zip(columns) {
            let sum = sum.wrapping_add(bias).wrapping_add(*more);
            *out = element(sum, of_row * of_column / self.output);
        }
    }
}

/// Reads one scale for all rows or columns, or `count` scales.
fn scales(call: &Call<'_>, at: usize, count: usize) -> Result<Vec<f32>> {
    let scales = call.input(at)?;
    if !FLOATS.contains(scales.dtype()) {
        return Err(unsupported_type(scales.dtype()));
    }
    call.charge(scales.len(), PARAMETER_MILLIFUEL)?;
    call.reserve_scratch(scales.len(), Dtype::F32)?;
    if scales.len() != 1 && scales.len() != count {
        return Err(trap(format!(
            "{} scales for {count} rows or columns",
            scales.len()
        )));
    }
    cast(scales.clone(), Dtype::F32)?.into_elements()
}

/// Reads one zero point for all elements, or `count` zero points; 0 if the input is omitted.
pub(super) fn zeros(call: &Call<'_>, at: usize, count: usize, of: Dtype) -> Result<Vec<i16>> {
    let Some(zeros) = call.optional(at) else {
        return Ok(vec![0]);
    };
    call.charge(zeros.len(), PARAMETER_MILLIFUEL)?;
    call.reserve_scratch(zeros.len(), Dtype::I16)?;
    zeros_of(zeros, count, of)
}

pub(super) fn zeros_of(zeros: &Tensor, count: usize, of: Dtype) -> Result<Vec<i16>> {
    if zeros.dtype() != of {
        return Err(unsupported_type(zeros.dtype()));
    }
    if zeros.len() != 1 && zeros.len() != count {
        return Err(trap(format!(
            "{} zero points for {count} rows or columns",
            zeros.len()
        )));
    }
    cast(zeros.clone(), Dtype::I16)?.into_elements()
}

/// The zero point of a row or column.
#[inline(always)]
pub(super) fn zero_at(zeros: &[i16], at: usize) -> i16 {
    zeros[if zeros.len() == 1 { 0 } else { at }]
}
