//! Requantisation, the last step of `QLinearMatMul`, `QLinearConv` and `QGemm`: converts the i32
//! sums of an integer product to 8-bit numbers with the output's scale and zero point.

use crate::call::Call;
use crate::convert::{Number, cast};
use crate::dtype::FLOATS;
use crate::error::{Result, trap, unsupported, unsupported_type};
use crate::math::nearest;
use crate::{Dtype, Tensor};

/// Fuel price of converting a scale, zero point or bias, which is done even if the output is empty.
pub(super) const PARAMETER_MILLIFUEL: u64 = 500;

/// Converts a sum to an element of the output:
/// `round((sum + bias) · (row_scale · column_scale / output_scale)) + zero_point`, clamped to the
/// range of the output's type.
///
/// There is either one row scale for all rows or one per row, and likewise for columns. `bias` is
/// the sum of the row's and the column's bias, both optional.
pub(super) struct Requantization {
    row_scales: Vec<f32>,
    column_scales: Vec<f32>,
    output_scale: f32,
    zero_point: i32,
    /// The minimum and maximum of the output's type.
    range: [i32; 2],
    /// Empty if the rows have no bias.
    row_biases: Vec<i32>,
    /// Has the same length as `column_scales`; all 0 if there is no bias.
    column_biases: Vec<i32>,
}

/// Positions of the inputs that a [`Requantization`] reads: the scales of the rows, the columns and
/// the output, and the output's zero point.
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
        let zero_point = call.input(inputs.output_zero_point)?;
        let range = match zero_point.dtype() {
            Dtype::U8 => [0, 255],
            Dtype::I8 => [-128, 127],
            other => return Err(unsupported_type(other)),
        };
        if zero_point.len() != 1 {
            return Err(trap("the output must have a single zero point"));
        }
        let zero_point = cast(zero_point.clone(), Dtype::I32)?.elements::<i32>()?[0];
        let [output_scale] = scales(call, inputs.output, 1)?[..] else {
            return Err(trap("the output must have a single scale"));
        };
        let column_scales = scales(call, inputs.columns, column_count)?;
        // Memory for the `column_biases` below.
        call.reserve_scratch(column_scales.len(), Dtype::I32)?;
        Ok(Self {
            row_scales: scales(call, inputs.rows, row_count)?,
            row_biases: Vec::new(),
            column_biases: vec![0; column_scales.len()],
            column_scales,
            output_scale,
            zero_point,
            range,
        })
    }

    /// Sets the bias of each row; fails unless there are `rows` biases.
    pub(super) fn set_row_biases(&mut self, biases: &[i32], rows: usize) -> Result<()> {
        if biases.len() != rows {
            return Err(trap(format!("expected {rows} biases, got {}", biases.len())));
        }
        self.row_biases = biases.to_vec();
        Ok(())
    }

    /// Sets the bias of each column, and expands a shared column scale to one per column. Another
    /// number of biases is unsupported rather than invalid: `QGemm` may broadcast its bias.
    pub(super) fn set_column_biases(&mut self, biases: &[i32], columns: usize) -> Result<()> {
        if biases.len() != columns {
            return Err(unsupported(format!(
                "a bias with {} elements for {columns} columns",
                biases.len()
            )));
        }
        if self.column_scales.len() < columns {
            self.column_scales = vec![self.column_scales[0]; columns];
        }
        self.column_biases = biases.to_vec();
        Ok(())
    }

    /// Multiplies the row scales by `factor`, and thus every result before it is rounded.
    pub(super) fn scale_by(&mut self, factor: f32) {
        self.row_scales.iter_mut().for_each(|scale| *scale *= factor);
    }

    /// Requantises consecutive sums of a row, starting at `[row, column]`. Call it within
    /// `kernels::vectorised`, so that the loops compile to SIMD instructions.
    #[inline(always)]
    pub(super) fn write<T: Number>(&self, [row, column]: [usize; 2], sums: &[i32], out: &mut [T]) {
        let bias = self.row_biases.get(row).copied().unwrap_or(0);
        let row_scale = self.row_scales[if self.row_scales.len() == 1 { 0 } else { row }];
        let [low, high] = self.range;
        let element = |sum: i32, scale: f32| {
            let rounded = nearest(sum as f32 * scale).wrapping_add(self.zero_point);
            T::from_i64(rounded.max(low).min(high).into())
        };
        // Fast path: all columns share one scale and one bias.
        if let ([column_scale], [column_bias]) = (&self.column_scales[..], &self.column_biases[..])
        {
            let scale = row_scale * column_scale / self.output_scale;
            let bias = bias.wrapping_add(*column_bias);
            for (out, sum) in out.iter_mut().zip(sums) {
                *out = element(sum.wrapping_add(bias), scale);
            }
            return;
        }
        let columns = self.column_scales[column..].iter().zip(&self.column_biases[column..]);
        for ((out, sum), (column_scale, column_bias)) in out.iter_mut().zip(sums).zip(columns) {
            let sum = sum.wrapping_add(bias).wrapping_add(*column_bias);
            *out = element(sum, row_scale * column_scale / self.output_scale);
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
        return Err(trap(format!("expected 1 or {count} scales, got {}", scales.len())));
    }
    cast(scales.clone(), Dtype::F32)?.into_elements()
}

/// Reads one zero point for all elements, or `count` zero points; 0 if the input is omitted.
pub(super) fn read_zero_points(
    call: &Call<'_>,
    at: usize,
    count: usize,
    dtype: Dtype,
) -> Result<Vec<i16>> {
    let Some(zeros) = call.optional(at) else {
        return Ok(vec![0]);
    };
    call.charge(zeros.len(), PARAMETER_MILLIFUEL)?;
    call.reserve_scratch(zeros.len(), Dtype::I16)?;
    check_zero_points(zeros, count, dtype)
}

/// Checks that `zeros` has the operand's type `dtype` and 1 or `count` elements, and converts the
/// zero points to i16.
pub(super) fn check_zero_points(zeros: &Tensor, count: usize, dtype: Dtype) -> Result<Vec<i16>> {
    if zeros.dtype() != dtype {
        return Err(unsupported_type(zeros.dtype()));
    }
    if zeros.len() != 1 && zeros.len() != count {
        return Err(trap(format!("expected 1 or {count} zero points, got {}", zeros.len())));
    }
    cast(zeros.clone(), Dtype::I16)?.into_elements()
}

/// The zero point of row or column `at`; a single zero point applies to all of them.
#[inline(always)]
pub(super) fn zero_at(zeros: &[i16], at: usize) -> i16 {
    zeros[if zeros.len() == 1 { 0 } else { at }]
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    /// The expected values are those of onnxruntime.
    #[test]
    fn gemm_bias_follows_its_shape() {
        let run = |rows: usize, bias_dims: &[usize]| {
            let one = || Tensor::scalar(1.0_f32);
            let zero = || Tensor::scalar(0_u8);
            let left = tensor(&[rows, 2], vec![1_u8; rows * 2]);
            let right = tensor(&[2, 2], [1_u8, 0, 0, 2]);
            let bias = tensor(bias_dims, [10_i32, 20]);
            let inputs = [left, one(), zero(), right, one(), zero(), bias, one(), zero()];
            let case = node("QGemm").domain("com.microsoft");
            let outputs = case.run(inputs.into_iter().map(Some).collect());
            outputs.map_err(|error| error.kind)
        };
        let square = |elements: [u8; 4]| vec![tensor(&[2, 2], elements)];
        assert_eq!(run(2, &[2, 1]), Ok(square([11, 12, 21, 22])));
        assert_eq!(run(2, &[1, 2]), Ok(square([11, 22, 11, 22])));
        assert_eq!(run(2, &[2]), Ok(square([11, 22, 11, 22])));
        assert_eq!(run(3, &[2, 1]), Err(ErrorKind::Trap));
        assert_eq!(run(2, &[1, 2, 1]), Err(ErrorKind::Trap));
    }
}
