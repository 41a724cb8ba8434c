//! Quantised weights of recurrent layers.

use super::sequence::Cell;
use super::weights::{Inputs, PackedMatrix, W, Weights};
use crate::Dtype;
use crate::convert::{Number, cast};
use crate::error::{Result, trap, unsupported_type};
use crate::kernels::{BytePanels, ByteProduct, ByteRow, ByteStrips, Matrix, byte_rows, pack_bytes};
use crate::math::nearest;
use crate::operator::Claim;
use crate::ops::integer::stored_zeros;
use crate::ops::quantize::scale_for_range;
use crate::tensor::by_type;

/// A quantised weight matrix. The left operand is quantised as by `DynamicQuantizeLinear`; the integer sums are
/// multiplied by the product of both scales.
struct Quantized {
    rows: Vec<ByteRow>,
    /// One zero point and scale for all columns, or one for each.
    zeros: Vec<i32>,
    scales: Vec<f32>,
}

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
            let own = |at: usize| match self.scales[..] {
                [own] => own,
                _ => self.scales[column + at],
            };
            for (at, (out, sum)) in out.iter_mut().zip(sums).enumerate() {
                *out = *sum as f32 * (scale * own(at));
            }
        };
        product.write(out, threads, convert_sums);
    }
}

/// Position of the scale of `W`. Its zero point follows, then scale and zero point of `R`.
const W_SCALE: usize = 8;

/// Packs weights of the shape `[directions, steps, gates]`, where `steps` is the inner dimension (input or hidden
/// size). There is one scale and zero point for each direction, or for each direction and column.
pub(super) fn quantized(
    at: usize,
    _: Cell,
    inputs: Inputs<'_, '_>,
    claim: Claim<'_>,
) -> Result<Weights<f32>> {
    let scale_at = if at == W { W_SCALE } else { W_SCALE + 2 };
    let (weights, scales, zeros) = (inputs(at)?, inputs(scale_at)?, inputs(scale_at + 1)?);
    let &[directions @ 0..=2, steps, gates] = weights.dims() else {
        return Err(trap(format!(
            "weights must have 3 axes and at most 2 directions, not the shape {:?}",
            weights.dims()
        )));
    };
    if zeros.dtype() != weights.dtype() {
        return Err(unsupported_type(zeros.dtype()));
    }
    for of_all in [scales, zeros] {
        if of_all.len() != directions && of_all.len() != directions.saturating_mul(gates) {
            return Err(trap(format!(
                "scales or zero points of {:?} do not fit weights of {:?}",
                of_all.dims(),
                weights.dims()
            )));
        }
    }
    let (dims, mut matrices) = ([directions, gates, steps], Vec::new());
    if weights.is_empty() {
        return Ok(Weights { dims, matrices });
    }
    // The zero points as i16, and the copies of them and of the scales that the matrices keep.
    claim(zeros.len(), Dtype::I16)?;
    claim(zeros.len() + scales.len(), Dtype::I32)?;
    let (scales, zeros) = (scales.elements::<f32>()?, cast(zeros.clone(), Dtype::I16)?);
    let scales = scales.chunks_exact(scales.len() / directions);
    let zeros = zeros.elements::<i16>()?;
    let steps_of = scales.zip(zeros.chunks_exact(zeros.len() / directions));
    let rows = byte_rows(steps, gates);
    let bytes = rows.saturating_mul(size_of::<ByteRow>());
    claim(bytes.saturating_mul(directions), Dtype::U8)?;
    by_type!(weights.data(), [I8 U8], elements => {
        for (from, (scales, zeros)) in elements.chunks_exact(gates * steps).zip(steps_of) {
            let mut rows = vec![ByteRow::default(); rows];
            pack_bytes(Matrix::new(from, steps, gates), &mut rows);
            let (zeros, scales) = (stored_zeros(from, zeros), scales.to_vec());
            let matrix = Quantized { rows, zeros, scales };
            matrices.push(Box::new(matrix) as Box<dyn PackedMatrix<f32>>);
        }
    });
    Ok(Weights { dims, matrices })
}
