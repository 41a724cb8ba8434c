//! The 8-bit weights of onnxruntime's `DynamicQuantizeLSTM`. They implement `PackedMatrix`, so the
//! rest of the layer runs as for an f32 `LSTM`.

use super::sequence::Cell;
use super::weights::{Inputs, PackedForF32, PackedMatrix, W, Weights};
use crate::convert::{Number, cast};
use crate::error::{Result, trap, unsupported_type};
use crate::image::stored;
use crate::kernels::{BytePanels, ByteProduct, ByteRow, ByteStrips, Matrix, byte_rows, pack_bytes};
use crate::math::nearest;
use crate::operator::ReserveFn;
use crate::ops::quantized::integer::stored_zeros;
use crate::ops::quantized::quantize::scale_for_range;
use crate::tensor::by_type;
use crate::{Buffer, Dtype};

/// A quantised weight matrix. `multiply` quantises its left operand as `DynamicQuantizeLinear`
/// does, and multiplies the integer sums by the product of both scales. All rows of the operand
/// share one scale, so a sequence's result depends on the rest of the batch, including padding.
pub(super) struct Quantized {
    /// The weights, packed for the 8-bit kernel.
    rows: Buffer<ByteRow>,
    /// One zero point and scale for all columns, or one for each.
    zeros: Buffer<i32>,
    scales: Buffer<f32>,
}

stored!(Quantized { rows, zeros, scales });

impl PackedMatrix<f32> for Quantized {
    fn multiply(&self, left: Matrix<'_, f32>, out: &mut [f32], threads: usize) {
        let (scale, zero) = scale_for_range(&left.data[..left.rows * left.columns]);
        let strips = ByteStrips::new(left.rows, left.columns, |row, to| {
            let from = &left.data[row * left.columns..][..left.columns];
            // The quantised number, which lies in 0..=255, minus its zero point.
            for (to, from) in to.iter_mut().zip(from) {
                *to = i16::from_i64(nearest(from / scale).max(-zero).min(255 - zero).into());
            }
        });
        let product = ByteProduct {
            left: &strips,
            right: &BytePanels::new(&self.rows, left.columns),
            zeros: &self.zeros,
        };
        let convert_sums = |[_, column]: [usize; 2], sums: &[i32], out: &mut [f32]| {
            let weight_scale = |at: usize| match self.scales[..] {
                [only] => only,
                _ => self.scales[column + at],
            };
            for (at, (out, sum)) in out.iter_mut().zip(sums).enumerate() {
                *out = *sum as f32 * (scale * weight_scale(at));
            }
        };
        product.write(out, threads, convert_sums);
    }
}

/// Input position of `W`'s scale. Its zero point follows, then the scale and zero point of `R`.
const W_SCALE: usize = 8;

/// Packs the weights at input position `at`, which is `W` or `R`. Their shape is
/// `[directions, depth, gates]`, the transpose of an f32 `LSTM`'s: `depth` is the inner dimension
/// (input or hidden size), and `gates` the number of columns, four for each hidden unit. There is
/// one scale and zero point for each direction, or for each direction and column.
pub(super) fn pack_quantized(
    at: usize,
    _: Cell,
    inputs: Inputs<'_, '_>,
    claim: ReserveFn<'_>,
) -> Result<Weights<f32>> {
    let scale_at = if at == W { W_SCALE } else { W_SCALE + 2 };
    let weights = inputs(at)?;
    let scales = inputs(scale_at)?;
    let zeros = inputs(scale_at + 1)?;
    let &[directions @ 0..=2, depth, gates] = weights.dims() else {
        return Err(trap(format!(
            "weights must have rank 3 and at most 2 directions, got shape {:?}",
            weights.dims()
        )));
    };
    if zeros.dtype() != weights.dtype() {
        return Err(unsupported_type(zeros.dtype()));
    }
    for parameter in [scales, zeros] {
        if parameter.len() != directions && parameter.len() != directions.saturating_mul(gates) {
            return Err(trap(format!(
                "scale or zero point shape {:?} does not match weight shape {:?}",
                parameter.dims(),
                weights.dims()
            )));
        }
    }
    let dims = [directions, gates, depth];
    let mut matrices = Vec::new();
    if weights.is_empty() {
        return Ok(Weights { dims, matrices });
    }
    // Reserves memory for the zero points cast to i16, then for the `zeros` and `scales` fields.
    claim(zeros.len(), Dtype::I16)?;
    claim(zeros.len() + scales.len(), Dtype::I32)?;
    let scales = scales.elements::<f32>()?;
    let zeros = cast(zeros.clone(), Dtype::I16)?;
    let scales = scales.chunks_exact(scales.len() / directions);
    let zeros = zeros.elements::<i16>()?;
    let parameters = scales.zip(zeros.chunks_exact(zeros.len() / directions));
    let row_count = byte_rows(depth, gates);
    let bytes = row_count.saturating_mul(size_of::<ByteRow>());
    claim(bytes.saturating_mul(directions), Dtype::U8)?;
    by_type!(weights.data(), [I8 U8], elements => {
        for (from, (scales, zeros)) in elements.chunks_exact(gates * depth).zip(parameters) {
            let mut rows = vec![ByteRow::default(); row_count];
            pack_bytes(Matrix::new(from, depth, gates), &mut rows);
            let zeros = stored_zeros(from, zeros).into();
            let scales = scales.to_vec().into();
            matrices.push(PackedForF32::Bytes(Quantized { rows: rows.into(), zeros, scales }));
        }
    });
    Ok(Weights { dims, matrices })
}
