//! `Pad` and `CenterCropPad`: add and remove elements at the ends of axes.

use super::{offset_tables, view};
use crate::call::{Call, to_i64, to_usize};
use crate::convert::Number;
use crate::dtype::{ANY, NUMBERS};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::shape::{StridedSpan, normalize_axis, strides, walk};
use crate::tensor::{Element, by_dtype, by_type};
use crate::{Dtype, Tensor};

const MODE: AttributeSpec = attribute("mode", Kind::String);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Pad", pad).until(10).attributes(&[
        attribute("pads", Kind::Ints),
        attribute("value", Kind::Float),
        MODE,
    ]),
    operator("Pad", pad).since(11).until(12).types(NUMBERS).inputs(2, 3).attributes(&[MODE]),
    operator("Pad", pad).since(13).until(17).types(ANY).inputs(2, 3).attributes(&[MODE]),
    operator("Pad", pad).since(18).types(ANY).inputs(2, 4).attributes(&[MODE]),
    operator("CenterCropPad", center_crop_pad)
        .since(18)
        .types(ANY)
        .inputs(2, 2)
        .attributes(&[attribute("axes", Kind::Ints)]),
];

/// Price of copying a row, besides its elements.
const ROW_MILLIFUEL: u64 = 4_000;

/// Numbers of elements to add before and after an axis, or to remove if negative.
#[derive(Clone, Copy, Default)]
struct Pads {
    before: i64,
    after: i64,
}

impl Pads {
    /// The length of an axis after padding.
    fn padded_length(self, length: usize) -> Result<usize> {
        let sum = i128::from(self.before) + i128::from(self.after) + i128::from(to_i64(length)?);
        usize::try_from(sum)
            .map_err(|_| trap(format!("an axis of size {length} pads to size {sum}")))
    }

    /// The index of the first input element that negative pads do not remove, and the number of
    /// elements that remain.
    fn kept(self, length: usize) -> (usize, usize) {
        let removed = |pad: i64| usize::try_from(pad.saturating_neg()).unwrap_or(0);
        let first = removed(self.before);
        let removed_total = first.saturating_add(removed(self.after));
        (first, length.saturating_sub(removed_total))
    }

    /// Where the kept elements begin in the output.
    fn start(self) -> usize {
        usize::try_from(self.before).unwrap_or(0)
    }
}

/// `Pad`. After the data, the inputs are the pads (1), the constant value (2) and the axes (3). The
/// pads list the amount before each axis, then the amount after each axis.
fn pad(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let pad_list =
        call.ints_of("pads", 1)?.ok_or_else(|| bad_model("the attribute pads is missing"))?;
    let axes = match call.optional(3) {
        Some(_) => call.ints(3)?,
        None => (0..to_i64(input.rank())?).collect(),
    };
    if pad_list.len() != axes.len().saturating_mul(2) {
        let pads = pad_list.len();
        let axes = axes.len();
        return Err(trap(format!("pads has {pads} values for {axes} axes")));
    }
    let mut pads = vec![Pads::default(); input.rank()];
    for (at, (before, after)) in axes.iter().zip(pad_list.iter().zip(&pad_list[axes.len()..])) {
        pads[normalize_axis(*at, input.rank())?] = Pads { before: *before, after: *after };
    }
    let value = match (call.optional(2), call.float("value")) {
        (Some(value), _) => Some(value.clone()),
        (None, Some(value)) => Some(by_dtype!(input.dtype(), numbers, T => {
            Tensor::scalar(<T as Number>::from_f64(value.into()))
        })),
        (None, None) => None,
    };
    let output = match call.text("mode").unwrap_or("constant") {
        "constant" => pad_with_value(call, input, &pads, value.as_ref())?,
        "reflect" => pad_from_input(call, input, &pads, reflected)?,
        "edge" => pad_from_input(call, input, &pads, |at, length| Some(at.clamp(0, length - 1)))?,
        "wrap" if call.opset() >= 19 => {
            pad_from_input(call, input, &pads, |at, length| Some(at.rem_euclid(length)))?
        }
        mode => return Err(unsupported(format!("the mode {mode:?}"))),
    };
    Ok(vec![output])
}

/// `CenterCropPad`: crops or pads both ends of each axis equally, to the length given in input 1.
fn center_crop_pad(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let lengths = call.ints(1)?;
    let axes = match call.short_int_list("axes")? {
        Some(axes) => axes.to_vec(),
        None => (0..to_i64(input.rank())?).collect(),
    };
    if lengths.len() != axes.len() {
        let lengths = lengths.len();
        let axes = axes.len();
        return Err(trap(format!("shape has {lengths} values for {axes} axes")));
    }
    let mut pads = vec![Pads::default(); input.rank()];
    for (at, length) in axes.iter().zip(lengths) {
        let at = normalize_axis(*at, input.rank())?;
        let added = to_i64(to_usize(length)?)? - to_i64(input.dims()[at])?;
        // If the difference is odd, the extra element is added or removed at the end.
        let before = added / 2;
        let after = added - before;
        pads[at] = Pads { before, after };
    }
    Ok(vec![pad_with_value(call, input, &pads, None)?])
}

fn padded_dims(input: &Tensor, pads: &[Pads]) -> Result<Vec<usize>> {
    let axes = input.dims().iter().zip(pads);
    axes.map(|(length, pads)| pads.padded_length(*length)).collect()
}

/// Pads with one value, by default with zeros or empty strings.
fn pad_with_value(
    call: &Call<'_>,
    input: &Tensor,
    pads: &[Pads],
    value: Option<&Tensor>,
) -> Result<Tensor> {
    let dims = padded_dims(input, pads)?;
    let elements = call.reserve_copies(&dims, input)?;
    if let Some(value) = value {
        call.reserve_texts(elements, value)?;
    }
    // The kept elements form a block at the offset `from` in the input and `to` in the output. The
    // offsets can wrap only if the block is empty, and are then unused.
    let mut from = 0_usize;
    let mut to = 0_usize;
    let mut kept = Vec::new();
    let steps = [strides(input.dims()), strides(&dims)];
    for (at, (length, pads)) in input.dims().iter().zip(pads).enumerate() {
        let (first, length) = pads.kept(*length);
        from = from.wrapping_add(first.wrapping_mul(steps[0][at]));
        to = to.wrapping_add(pads.start().wrapping_mul(steps[1][at]));
        kept.push(length);
    }
    let rows = elements / dims.last().copied().unwrap_or(1).max(1);
    call.charge(rows, ROW_MILLIFUEL)?;
    by_type!(input.data(), any, source => {
        let mut out = vec![value_or_default(value)?; elements];
        copy_block(source, from, &mut out, to, &kept, &steps);
        Tensor::new(dims, out)
    })
}

/// Copies a block of the shape `lengths` from offset `from` in `elements` to offset `to` in `out`.
/// `steps` holds the strides of `elements` and of `out`.
fn copy_block<T: Clone>(
    elements: &[T],
    from: usize,
    out: &mut [T],
    to: usize,
    lengths: &[usize],
    steps: &[Vec<usize>; 2],
) {
    walk(lengths, [&steps[0], &steps[1]], |StridedSpan { at, step, len }| {
        let from = from + at[0];
        let to = to + at[1];
        if step == [1, 1] {
            out[to..to + len].clone_from_slice(&elements[from..from + len]);
        } else {
            for nth in 0..len {
                out[to + nth * step[1]] = elements[from + nth * step[0]].clone();
            }
        }
    });
}

fn value_or_default<T: Element>(value: Option<&Tensor>) -> Result<T> {
    match value.map(Tensor::elements::<T>).transpose()? {
        Some([value]) => Ok(value.clone()),
        Some(values) => {
            Err(trap(format!("constant_value must have one element, not {}", values.len())))
        }
        None => Ok(T::default()),
    }
}

/// Pads with elements of the input, for the modes `reflect`, `edge` and `wrap`.
///
/// `source_index(index, length)` maps an index, which may lie outside of `0..length`, to the index
/// of the element to copy. It returns `None` if the axis is too short.
fn pad_from_input(
    call: &Call<'_>,
    input: &Tensor,
    pads: &[Pads],
    source_index: impl Fn(i64, i64) -> Option<i64>,
) -> Result<Tensor> {
    let dims = padded_dims(input, pads)?;
    if dims.contains(&0) {
        return view::empty(call, input, &dims);
    }
    // Offsets along the other axes of an empty tensor could overflow.
    if input.is_empty() {
        return Err(trap("only constant mode can pad an empty tensor"));
    }
    let mut tables = Vec::new();
    for (at, stride) in strides(input.dims()).into_iter().enumerate() {
        let (first, length) = pads[at].kept(input.dims()[at]);
        let kept = to_i64(length)?;
        let start = to_i64(pads[at].start())?;
        call.reserve_scratch(dims[at], Dtype::I64)?;
        let mut table = Vec::with_capacity(dims[at]);
        for position in 0..to_i64(dims[at])? {
            let index = if kept == 0 { None } else { source_index(position - start, kept) };
            let index =
                index.ok_or_else(|| trap(format!("axis size {length} is too small to pad")))?;
            table.push((first + to_usize(index)?) * stride);
        }
        tables.push(table);
    }
    offset_tables::copy_blocks(call, input, &dims, &tables, 1)
}

/// Reflects an index at the first or last element; `None` if one reflection leaves it out of range.
fn reflected(at: i64, length: i64) -> Option<i64> {
    let index = if at < length { at.abs() } else { 2 * (length - 1) - at };
    (0..length).contains(&index).then_some(index)
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn run(case: TestNode, input: &[u8], pads: [i64; 2]) -> Result<Vec<u8>, ErrorKind> {
        let inputs = vec![Some(tensor(&[input.len()], input)), Some(tensor(&[2], pads))];
        let outputs = case.run(inputs).map_err(|error| error.kind)?;
        Ok(outputs[0].elements().unwrap().to_vec())
    }

    #[test]
    fn pads_add_and_remove() {
        // An empty expected result means that the run traps.
        let cases: [(&str, [i64; 2], &[u8]); 11] = [
            ("constant", [-1, 2], &[2, 3, 0, 0]),
            ("constant", [-4, 2], &[0]),
            ("constant", [-4, 0], &[]),
            ("constant", [i64::MIN + 1, i64::MAX], &[0, 0, 0]),
            ("reflect", [2, 2], &[3, 2, 1, 2, 3, 2, 1]),
            ("reflect", [3, 0], &[]),
            ("reflect", [0, 3], &[]),
            ("reflect", [-1, 1], &[2, 3, 2]),
            ("edge", [-2, 2], &[3, 3, 3]),
            ("edge", [-3, 1], &[]),
            ("wrap", [1, 4], &[3, 1, 2, 3, 1, 2, 3, 1]),
        ];
        for (mode, pads, expected) in cases {
            let found = run(node("Pad").text("mode", mode), &[1, 2, 3], pads);
            match expected {
                [] => assert_eq!(found, Err(ErrorKind::Trap), "{mode} {pads:?}"),
                _ => assert_eq!(found, Ok(expected.to_vec()), "{mode} {pads:?}"),
            }
        }
    }

    #[test]
    fn nothing_is_allocated_beyond_the_budget() {
        for mode in ["constant", "edge", "wrap"] {
            let case = || node("Pad").text("mode", mode);
            assert_eq!(run(case(), &[1], [1 << 40, 0]), Err(ErrorKind::MemoryExceeded));
            let max_pads = [i64::MAX; 2];
            assert_eq!(run(case(), &[1], max_pads), Err(ErrorKind::MemoryExceeded));
        }
    }

    #[test]
    fn older_operator_sets_have_attributes() {
        let input = Some(tensor(&[1], [crate::f16::ONE]));
        let case = node("Pad").opset(10).ints("pads", &[0, 1]).float("value", 2.5);
        let output = case.run(vec![input]).unwrap().swap_remove(0);
        let expected = [1.0, 2.5].map(crate::f16::from_f32);
        assert_eq!(output, tensor(&[2], expected));
        let wrap = node("Pad").opset(18).text("mode", "wrap");
        assert_eq!(run(wrap, &[1], [1, 0]), Err(ErrorKind::UnsupportedOperator));
    }

    #[test]
    fn texts_are_padded_with_empty_strings() {
        let inputs = [tensor(&[1], ["a".to_owned()]), tensor(&[2], [0_i64, 1])];
        let output: Tensor = node("Pad").output(&inputs);
        assert_eq!(output, tensor(&[2], ["a".to_owned(), String::new()]));
    }
}
