//! Quantises a matrix to 8 or 4 bits, in the layout of onnxruntime's `MatMulNBits`.
//!
//! Each row is cut into blocks, the last of which is padded with zeros. A weight is
//! `(number − 2^(bits − 1)) · scale`. As in GGUF's `Q4_0`, the weight of largest magnitude in a block gets
//! the number 0, so that no number is wasted. The arithmetic is IEEE 754's, and equal on all hosts.

use std::cell::RefCell;
use std::rc::Rc;

use crate::import::checkpoint::StoredTensor;
use crate::import::graph::{AttributeProto, Builder, F32, U8, int};

/// The number of weights that share a scale.
const BLOCK: usize = 32;

/// A matrix `[rows, columns]` among the initializers of a graph.
pub(super) struct Quantized {
    /// u8 `[rows, blocks, bytes]`, lowest bits first.
    numbers: String,
    /// f32 `[rows, blocks]`.
    scales: String,
    rows: usize,
    columns: usize,
    bits: u8,
}

impl Quantized {
    /// The matrix is read only when the model is written, a few rows at a time.
    pub(super) fn new(builder: &mut Builder, matrix: StoredTensor, bits: u8) -> Self {
        let rows = matrix.shape()[0];
        let columns = matrix.shape()[1];
        let blocks = columns.div_ceil(BLOCK);
        // The scales follow the numbers in the file. Keeping them saves a second pass.
        let kept = Rc::new(RefCell::new(Vec::new()));
        let scales = Rc::clone(&kept);
        let dims = [rows, blocks, BLOCK * usize::from(bits) / 8];
        let numbers = builder.weight(U8, &dims, move |sink| {
            let mut scales = scales.borrow_mut();
            let mut bytes = Vec::new();
            scales.reserve_exact(rows * blocks * size_of::<f32>());
            matrix.for_each_rows(|weights| {
                bytes.clear();
                for block in weights.chunks(columns).flat_map(|row| row.chunks(BLOCK)) {
                    scales.extend(quantize(block, bits, &mut bytes).to_le_bytes());
                }
                sink.bytes(&bytes)
            })
        });
        let scales = builder.weight(F32, &[rows, blocks], move |sink| sink.bytes(&kept.take()));
        Self { numbers, scales, rows, columns, bits }
    }

    fn layout(&self) -> [AttributeProto; 2] {
        [int("bits", self.bits), int("block_size", BLOCK as i64)]
    }

    /// `input · matrixᵀ`: from `[.., columns]` to `[.., rows]`.
    pub(super) fn multiply(&self, builder: &mut Builder, input: &str) -> String {
        let shape = [int("K", self.columns as i64), int("N", self.rows as i64)];
        let inputs = [input, &self.numbers, &self.scales];
        builder.apply_with("com.microsoft.MatMulNBits", &inputs, &[shape, self.layout()].concat())
    }

    /// The rows with the indices `[batch, tokens]`: f32 `[batch, tokens, columns]`.
    pub(super) fn gather(&self, builder: &mut Builder, indices: &str) -> String {
        // The engine reshapes a constant when it loads the model, without a copy.
        let table = builder.reshape(&self.numbers, &[self.rows as i64, -1]);
        let operator = "com.microsoft.GatherBlockQuantized";
        let padded = builder.apply_with(operator, &[&table, indices, &self.scales], &self.layout());
        let [start, end, axis] = [0, self.columns as i64, 2].map(|value| builder.ints(&[value]));
        builder.apply("Slice", &[&padded, &start, &end, &axis])
    }
}

/// Appends the numbers of up to [`BLOCK`] finite weights to `bytes`, and returns their scale.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "rounds and saturates")]
fn quantize(block: &[f32], bits: u8, bytes: &mut Vec<u8>) -> f32 {
    let mut least = 0.0;
    let mut most = 0.0;
    for &weight in block {
        least = if weight < least { weight } else { least };
        most = if weight > most { weight } else { most };
    }
    let zero = 1_u8 << (bits - 1);
    let scale = if most > -least { most } else { least } / -f32::from(zero);
    let mut numbers = [zero; BLOCK];
    if scale != 0.0 {
        let offset = f32::from(zero) + 0.5;
        for (number, weight) in numbers.iter_mut().zip(block) {
            *number = (weight / scale + offset) as u8;
        }
    }
    match bits {
        4 => bytes.extend(
            numbers.as_chunks().0.iter().map(|&[low, high]| low.min(15) | high.min(15) << 4),
        ),
        _ => bytes.extend_from_slice(&numbers),
    }
    scale
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_are_rounded_clamped_and_padded() {
        for (bits, block, scale, start, padding) in [
            (4, [-4.0, 0.74, 0.76, 4.0], 0.5, &[0x90, 0xfa][..], 0x88),
            (4, [8.0, -1.0, 1.0, 0.0], -1.0, &[0x90, 0x87], 0x88),
            (8, [-128.0, 128.0, -0.6, 0.4], 1.0, &[0, 255, 127, 128], 128),
            (8, [f32::MAX, 1.0, 0.0, 0.0], f32::MIN / 128.0, &[0], 128),
            (8, [0.0, -0.0, 1e-45, 0.0], 0.0, &[], 128),
        ] {
            let mut bytes = Vec::new();
            let mut expected = start.to_vec();
            expected.resize(4 * usize::from(bits), padding);
            assert_eq!((quantize(&block, bits, &mut bytes), bytes), (scale, expected), "{block:?}");
        }
    }
}
