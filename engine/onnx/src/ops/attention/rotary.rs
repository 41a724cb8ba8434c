//! `RotaryEmbedding`: rotates pairs of elements of each head by angles that grow with the position.
//!
//! This is the rotary position embedding of transformer attention heads. The model supplies
//! the cosines and sines as inputs. The standard operator and onnxruntime's differ in input order.

use half::slice::HalfFloatSliceExt;

use super::heads::{Heads, count};
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor, TensorData};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);
const INTERLEAVED: AttributeSpec = attribute("interleaved", Kind::Int);
const HEADS: AttributeSpec = attribute("num_heads", Kind::Int);
/// Number of rotated elements in each head. Unless absent or 0, it must be twice the last
/// dimension of the cosines.
const ROTARY_DIM: AttributeSpec = attribute("rotary_embedding_dim", Kind::Int);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("RotaryEmbedding", |call| run(call, [1, 2], 3))
        .since(23)
        .types(FLOATS)
        .inputs(3, 4)
        .attributes(&[INTERLEAVED, HEADS, ROTARY_DIM]),
    operator("RotaryEmbedding", |call| run(call, [2, 3], 1))
        .microsoft()
        .types(FLOATS)
        .inputs(4, 4)
        .attributes(&[
            INTERLEAVED,
            HEADS,
            ROTARY_DIM,
            attribute("is_packed_batching", Kind::Int),
            attribute("scale", Kind::Float),
        ]),
];

/// Price of rotating one element.
const ROTATE_MILLIFUEL: u64 = 700;
/// Fixed price of rotating one head of one token.
const HEAD_MILLIFUEL: u64 = 20_000;
/// Price of reading a position ID, charged for unused ones too.
const POSITION_MILLIFUEL: u64 = 1_000;

/// Cosines and sines: a row for each position, with a number for each pair of elements. Tables
/// of 16 bits are widened row by row, because a step of a decoder reads one row of thousands.
pub(crate) struct Angles<'a> {
    pub(crate) cosines: &'a Tensor,
    pub(crate) sines: &'a Tensor,
    /// Whether pair `i` consists of elements `2i` and `2i + 1`, rather than `i` and `i + pairs`.
    pub(crate) interleaved: bool,
}

/// Runs either variant of the operator. The `_at` arguments are the indices of the inputs that hold
/// the cosines, the sines and the position IDs.
fn run(
    call: &mut Call<'_>,
    [cosines_at, sines_at]: [usize; 2],
    positions_at: usize,
) -> Result<Vec<Tensor>> {
    let cosines = call.take(cosines_at)?;
    let sines = call.take(sines_at)?;
    let interleaved = call.flag("interleaved", false);
    let angles = Angles { cosines: &cosines, sines: &sines, interleaved };
    call.run_widened(|call| embedding(call, &angles, positions_at))
}

fn embedding(call: &mut Call<'_>, angles: &Angles<'_>, positions_at: usize) -> Result<Vec<Tensor>> {
    if call.flag("is_packed_batching", false) || call.float("scale").is_some_and(|x| x != 1.0) {
        return Err(unsupported("is_packed_batching or a scale other than 1"));
    }
    let positions = match call.optional(positions_at) {
        Some(ids) => {
            call.charge(ids.len(), POSITION_MILLIFUEL)?;
            Some(call.ints(positions_at)?)
        }
        None => None,
    };
    let input = call.take(0)?;
    // Saturates, because the last axis of empty cosines may have any length.
    let rotary_dim = angles.pairs().saturating_mul(2);
    if count(call, "rotary_embedding_dim")?.is_some_and(|declared| declared != rotary_dim) {
        return Err(trap(format!("rotary_embedding_dim must be {rotary_dim}")));
    }
    // Without `num_heads`, whole heads are assumed to be rotated: the head size is `rotary_dim`.
    let width = input.dims().get(2).copied().unwrap_or(0);
    let heads = count(call, "num_heads")?.or(width.checked_div(rotary_dim));
    let length = Heads::new(&input, heads)?.dims[2];
    let angle_row = |batch: usize, token: usize| -> Result<usize> {
        match positions.as_deref() {
            // Without position IDs, the angles have a row for each batch entry and token.
            None => Ok(batch * length + token),
            // A single ID is the position of the first token; the others follow consecutively.
            Some([first]) => Ok(to_usize(*first)?.saturating_add(token)),
            Some(positions) => {
                let position = positions.get(batch * length + token);
                to_usize(*position.ok_or_else(|| trap("position_ids is too short"))?)
            }
        }
    };
    Ok(vec![angles.rotated(call, input, heads, angle_row)?])
}

impl Angles<'_> {
    /// How many pairs of elements are rotated in each head.
    fn pairs(&self) -> usize {
        self.cosines.dims().last().copied().unwrap_or(0)
    }

    /// Rotates all heads. `angle_row(batch, token)` selects the row of the cosines and sines.
    pub(crate) fn rotated(
        &self,
        call: &Call<'_>,
        input: Tensor,
        heads: Option<usize>,
        angle_row: impl Fn(usize, usize) -> Result<usize>,
    ) -> Result<Tensor> {
        let pairs = self.pairs();
        let layout = Heads::new(&input, heads)?;
        let [batches, heads, length, size] = layout.dims;
        let strides = layout.steps;
        // `layout` holds a reference to the elements, which would force a copy instead of an update in place.
        drop(layout);
        if self.sines.dims() != self.cosines.dims() || pairs > size / 2 {
            let cosines = self.cosines.dims();
            let sines = self.sines.dims();
            return Err(trap(format!(
                "cos and sin shapes {cosines:?} and {sines:?} are invalid for head size {size}"
            )));
        }
        call.reserve_output(input.dims(), input.dtype())?;
        call.charge(input.len(), ROTATE_MILLIFUEL)?;
        if input.is_empty() {
            return Ok(input);
        }
        call.charge(input.len() / size, HEAD_MILLIFUEL)?;
        let dims = input.dims().to_vec();
        let mut elements = input.into_elements::<f32>()?;
        call.reserve_scratch(2 * pairs, Dtype::F32)?;
        let mut cosines = vec![0.0; pairs];
        let mut sines = vec![0.0; pairs];
        for at in 0..batches * length {
            let batch = at / length;
            let token = at % length;
            let row = angle_row(batch, token)?;
            read_row(self.cosines, row, &mut cosines)?;
            read_row(self.sines, row, &mut sines)?;
            for head in 0..heads {
                let first = batch * strides[0] + head * strides[1] + token * strides[2];
                rotate(&mut elements[first..][..2 * pairs], &cosines, &sines, self.interleaved);
            }
        }
        Tensor::new(dims, elements)
    }
}

fn read_row(table: &Tensor, row: usize, to: &mut [f32]) -> Result<()> {
    let from = row.saturating_mul(to.len());
    let row = from..from.saturating_add(to.len());
    if row.end > table.len() {
        return Err(trap("a position is out of range for cos_cache"));
    }
    match table.data() {
        TensorData::F16(table) => table[row].convert_to_f32_slice(to),
        TensorData::BF16(table) => table[row].convert_to_f32_slice(to),
        _ => to.copy_from_slice(&table.elements()?[row]),
    }
    Ok(())
}

/// Rotates the pairs of a head.
fn rotate<T: Number>(head: &mut [T], cosines: &[T], sines: &[T], interleaved: bool) {
    let rotated = |x: T, y: T, cosine: T, sine: T| {
        (cosine.times(x).minus(sine.times(y)), sine.times(x).plus(cosine.times(y)))
    };
    let angles = cosines.iter().zip(sines);
    if interleaved {
        for (pair, (cosine, sine)) in head.chunks_exact_mut(2).zip(angles) {
            (pair[0], pair[1]) = rotated(pair[0], pair[1], *cosine, *sine);
        }
        return;
    }
    let (left, right) = head.split_at_mut(cosines.len());
    vectorised(
        #[inline(always)]
        || {
            for ((x, y), (cosine, sine)) in left.iter_mut().zip(right).zip(angles) {
                (*x, *y) = rotated(*x, *y, *cosine, *sine);
            }
        },
    );
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn empty_angles_with_a_huge_axis_trap() {
        let angles = Some(tensor(&[0, 1 << 63], Vec::<f32>::new()));
        let head = Some(tensor(&[1, 1, 1, 2], [1.0_f32; 2]));
        let refused = node("RotaryEmbedding").run(vec![head, angles.clone(), angles]);
        assert_eq!(refused.unwrap_err().kind, ErrorKind::Trap);
    }

    #[test]
    fn unused_position_ids_cost_fuel() {
        let angles = Some(tensor(&[1, 1], [1.0_f32]));
        let head = Some(tensor(&[1, 1, 1, 2], [1.0_f32; 2]));
        let positions = Some(tensor(&[1, 1 << 20], vec![0_i64; 1 << 20]));
        let inputs = vec![head, angles.clone(), angles, positions];
        assert!(node("RotaryEmbedding").fuel(inputs) > 1 << 20);
    }
}
