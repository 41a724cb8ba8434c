//! `RotaryEmbedding`: rotates pairs of elements of each head by angles that grow with the position.

use super::heads::{Heads, count};
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);
const INTERLEAVED: AttributeSpec = attribute("interleaved", Kind::Int);
const HEADS: AttributeSpec = attribute("num_heads", Kind::Int);
/// Number of rotated elements in each head. If given, it must be twice the last dimension of the cosines.
const SIZE: AttributeSpec = attribute("rotary_embedding_dim", Kind::Int);

pub(super) const OPERATORS: &[Operator] = &[
    operator("RotaryEmbedding", |call| {
        call.run_widened(|call| embedding(call, [1, 2], 3))
    })
    .since(23)
    .types(FLOATS)
    .inputs(3, 4)
    .attributes(&[INTERLEAVED, HEADS, SIZE]),
    operator("RotaryEmbedding", |call| {
        call.run_widened(|call| embedding(call, [2, 3], 1))
    })
    .microsoft()
    .types(FLOATS)
    .inputs(4, 4)
    .attributes(&[
        INTERLEAVED,
        HEADS,
        SIZE,
        attribute("is_packed_batching", Kind::Int),
        attribute("scale", Kind::Float),
    ]),
];

/// Price of rotating an element, and of starting a head.
const ROTATE_MILLIFUEL: u64 = 700;
const HEAD_MILLIFUEL: u64 = 20_000;
/// Price of reading a position ID, charged for unused ones too.
const POSITION_MILLIFUEL: u64 = 1_000;

/// Cosines and sines: a row for each position, with a number for each pair of elements.
pub(super) struct Angles<'a> {
    pub(super) cosines: &'a Tensor,
    pub(super) sines: &'a Tensor,
    /// Whether pair `i` consists of elements `2i` and `2i + 1`, rather than `i` and `i + pairs`.
    pub(super) interleaved: bool,
}

/// `angles` holds the input indices of the cosines and sines; `positions` is the input index of the position IDs.
fn embedding(call: &mut Call<'_>, angles: [usize; 2], positions: usize) -> Result<Vec<Tensor>> {
    if call.flag("is_packed_batching", false) || call.float("scale").is_some_and(|x| x != 1.0) {
        return Err(unsupported("a scale or packed batches"));
    }
    let positions = match call.optional(positions) {
        Some(given) => {
            call.charge(given.len(), POSITION_MILLIFUEL)?;
            Some(call.ints(positions)?)
        }
        None => None,
    };
    let input = call.take(0)?;
    let angles = Angles {
        cosines: call.input(angles[0])?,
        sines: call.input(angles[1])?,
        interleaved: call.flag("interleaved", false),
    };
    // An empty tensor may have an axis of any length.
    let size = angles.pairs().saturating_mul(2);
    if count(call, "rotary_embedding_dim")?.is_some_and(|given| given != size) {
        return Err(trap(format!("the angles are for {size} elements")));
    }
    // Without `num_heads`, whole heads are assumed to be rotated, so the head size is `size`.
    let width = input.dims().get(2).copied().unwrap_or(0);
    let heads = count(call, "num_heads")?.or(width.checked_div(size));
    let length = Heads::new(&input, heads)?.dims[2];
    let row = |batch: usize, at: usize| -> Result<usize> {
        match positions.as_deref() {
            // There are angles for each batch and position.
            None => Ok(batch * length + at),
            Some([first]) => Ok(to_usize(*first)?.saturating_add(at)),
            Some(positions) => {
                let position = positions.get(batch * length + at);
                to_usize(*position.ok_or_else(|| trap("there are too few positions"))?)
            }
        }
    };
    Ok(vec![angles.rotated(call, input, heads, row)?])
}

impl Angles<'_> {
    /// How many pairs of elements are rotated in each head.
    fn pairs(&self) -> usize {
        self.cosines.dims().last().copied().unwrap_or(0)
    }

    /// Rotates all heads. `row(batch, position)` returns the row of the cosines and sines to use.
    pub(super) fn rotated(
        &self,
        call: &Call<'_>,
        input: Tensor,
        heads: Option<usize>,
        row: impl Fn(usize, usize) -> Result<usize>,
    ) -> Result<Tensor> {
        let (pairs, layout) = (self.pairs(), Heads::new(&input, heads)?);
        let ([batches, heads, length, size], steps) = (layout.dims, layout.steps);
        // `layout` holds a reference to the elements, which would force a copy instead of an update in place.
        drop(layout);
        if self.sines.dims() != self.cosines.dims() || pairs > size / 2 {
            let (cosines, sines) = (self.cosines.dims(), self.sines.dims());
            return Err(trap(format!(
                "angles of {cosines:?} and {sines:?} do not fit heads of {size} elements"
            )));
        }
        call.reserve_output(input.dims(), input.dtype())?;
        call.charge(input.len(), ROTATE_MILLIFUEL)?;
        if input.is_empty() {
            return Ok(input);
        }
        call.charge(input.len() / size, HEAD_MILLIFUEL)?;
        let (dims, data) = input.into_parts();
        by_type!(data, [F32 F64], elements => {
            let mut elements = unshared(elements);
            let (cosines, sines) = (self.cosines.elements()?, self.sines.elements()?);
            for at in 0..batches * length {
                let (batch, position) = (at / length, at % length);
                let from = row(batch, position)?.saturating_mul(pairs);
                let row = from..from.saturating_add(pairs);
                let (Some(cosines), Some(sines)) = (cosines.get(row.clone()), sines.get(row)) else {
                    return Err(trap("a position has no angles"));
                };
                for head in 0..heads {
                    let first = batch * steps[0] + head * steps[1] + position * steps[2];
                    rotate(&mut elements[first..][..2 * pairs], cosines, sines, self.interleaved);
                }
            }
            Tensor::new(dims, elements)
        })
    }
}

/// Rotates the pairs of a head.
fn rotate<T: Number>(head: &mut [T], cosines: &[T], sines: &[T], interleaved: bool) {
    let rotated = |x: T, y: T, cosine: T, sine: T| {
        (
            cosine.times(x).minus(sine.times(y)),
            sine.times(x).plus(cosine.times(y)),
        )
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
    fn angles_of_any_length_end_the_run() {
        let angles = Some(tensor(&[0, 1 << 63], Vec::<f32>::new()));
        let head = Some(tensor(&[1, 1, 1, 2], [1.0_f32; 2]));
        let refused = node("RotaryEmbedding").run(vec![head, angles.clone(), angles]);
        assert_eq!(refused.unwrap_err().kind, ErrorKind::Trap);
    }

    #[test]
    fn positions_that_are_not_needed_are_paid_for() {
        let angles = Some(tensor(&[1, 1], [1.0_f32]));
        let head = Some(tensor(&[1, 1, 1, 2], [1.0_f32; 2]));
        let positions = Some(tensor(&[1, 1 << 20], vec![0_i64; 1 << 20]));
        let inputs = vec![head, angles.clone(), angles, positions];
        assert!(node("RotaryEmbedding").fuel(inputs) > 1 << 20);
    }
}
