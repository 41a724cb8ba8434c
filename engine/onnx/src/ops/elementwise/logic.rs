//! Logical and bitwise operators, and `Where`.
//!
//! The binary operators call [`combine`], which broadcasts the two inputs. Its argument `None`
//! gives the output the element type of the inputs.

use std::ops::{BitAnd, BitOr, BitXor, Not};

use super::map::{map_elements, take_input};
use super::pairs::{Pair, charged_rows, combine, row_elements};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{BOOL, SIGNED, Types, UNSIGNED};
use crate::error::{Result, bad_model};
use crate::operator::{Kind, Operator, OperatorFn, attribute, operator};
use crate::ops::layout::view::copy_strided;
use crate::shape::{StridedSpan, StridedSpans, broadcast, broadcast_strides};
use crate::tensor::{Element, by_type};
use crate::{Dtype, Tensor};

const INTEGERS: Types = SIGNED.union(UNSIGNED);

pub(crate) const OPERATORS: &[Operator] = &[
    binary("And", BOOL, |call| combine(call, None, and)),
    binary("Or", BOOL, |call| combine(call, None, or)),
    binary("Xor", BOOL, |call| combine(call, None, exclusive_or)),
    operator("Not", not).types(BOOL),
    binary("BitwiseAnd", INTEGERS, |call| combine(call, None, and)).since(18),
    binary("BitwiseOr", INTEGERS, |call| combine(call, None, or)).since(18),
    binary("BitwiseXor", INTEGERS, |call| combine(call, None, exclusive_or)).since(18),
    operator("BitwiseNot", not).since(18).types(INTEGERS),
    // Only recent operator sets allow signed integers; the engine accepts them in every set.
    binary("BitShift", INTEGERS, shift)
        .since(11)
        .attributes(&[attribute("direction", Kind::String)]),
    operator("Where", select).since(9).types(BOOL).inputs(3, 3).millifuel_per_write(700),
];

const fn binary(name: &'static str, types: Types, run: OperatorFn) -> Operator {
    operator(name, run).types(types).inputs(2, 2)
}

/// Applies a binary function elementwise to a `Pair`, dispatching on its element type.
macro_rules! map_pair {
    ($pair:expr, $f:expr) => {
        by_type!($pair.left.data(), [Bool I8 I16 I32 I64 U8 U16 U32 U64], left => $pair.map_each(left, $f))
    };
}

fn and(pair: Pair) -> Result<Tensor> {
    map_pair!(pair, BitAnd::bitand)
}

fn or(pair: Pair) -> Result<Tensor> {
    map_pair!(pair, BitOr::bitor)
}

fn exclusive_or(pair: Pair) -> Result<Tensor> {
    map_pair!(pair, BitXor::bitxor)
}

fn not(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let (dims, data) = take_input(call)?;
    by_type!(data, [Bool I8 I16 I32 I64 U8 U16 U32 U64], elements => map_elements(dims, elements, &Not::not))
}

fn shift(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    match call.text("direction") {
        Some("LEFT") => combine(call, None, |pair| {
            by_type!(pair.left.data(), [I8 I16 I32 I64 U8 U16 U32 U64], left => {
                pair.map_each(left, shifted_left)
            })
        }),
        Some("RIGHT") => combine(call, None, |pair| {
            by_type!(pair.left.data(), [I8 I16 I32 I64 U8 U16 U32 U64], left => {
                pair.map_each(left, shifted_right)
            })
        }),
        other => {
            let other = other.unwrap_or_default();
            Err(bad_model(format!("direction is {other:?}, not LEFT or RIGHT")))
        }
    }
}

/// Converts a shift amount to u32. An amount that is negative or too large for u32 becomes
/// `u32::MAX`, which shifts out all bits.
fn shift_amount<T: Number>(amount: T) -> u32 {
    u32::try_from(amount.to_i64()).unwrap_or(u32::MAX)
}

/// Shifts as u64 and truncates to the type.
fn shifted_left<T: Number>(x: T, amount: T) -> T {
    let bits = x.to_i64().cast_unsigned();
    T::from_u64(bits.checked_shl(shift_amount(amount)).unwrap_or(0))
}

/// An arithmetic shift for signed types and a logical shift for unsigned ones.
fn shifted_right<T: Number>(x: T, amount: T) -> T {
    if T::DTYPE == Dtype::U64 {
        let bits = x.to_i64().cast_unsigned();
        return T::from_u64(bits.checked_shr(shift_amount(amount)).unwrap_or(0));
    }
    // Narrower unsigned values are non-negative as i64, so the arithmetic shift fills them with 0.
    T::from_i64(x.to_i64() >> shift_amount(amount).min(63))
}

/// `Where`: selects the element of the second input where the first input is true, and that of the
/// third input elsewhere. The output starts as the broadcast third input and is then overwritten.
pub(crate) fn select(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let condition = call.take(0)?;
    let if_true = call.take(1)?;
    let if_false = call.take(2)?;
    let dims = broadcast(condition.dims(), if_true.dims())?;
    let dims = broadcast(&dims, if_false.dims())?;
    let if_false = if if_false.dims() == dims {
        call.reserve_copies(&dims, &if_false)?;
        if_false
    } else {
        let steps = broadcast_strides(if_false.dims(), &dims);
        copy_strided(call, &if_false, &dims, 0, &steps)?
    };
    call.reserve_texts(if_false.len(), &if_true)?;
    let rows = charged_rows(call, &dims, [condition.dims(), if_true.dims()])?;
    by_type!(if_true.data(), any, if_true => {
        let mut out = if_false.into_elements()?;
        choose(rows, &mut out, condition.elements()?, if_true);
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// Copies the elements of `if_true` to `out` where the condition is true. `rows` are the runs of
/// the innermost loop over `out`; within a run, a slice of one element is broadcast.
fn choose<T: Element>(rows: StridedSpans<2>, mut out: &mut [T], condition: &[bool], if_true: &[T]) {
    for StridedSpan { at, step, len } in rows {
        let (row, rest) = out.split_at_mut(len);
        out = rest;
        match (
            row_elements(condition, at[0], step[0], len),
            row_elements(if_true, at[1], step[1], len),
        ) {
            ([false], _) => {}
            ([true], [if_true]) => row.fill(if_true.clone()),
            ([true], if_true) => row.clone_from_slice(if_true),
            (condition, [if_true]) => {
                for (out, condition) in row.iter_mut().zip(condition) {
                    replace(out, *condition, if_true);
                }
            }
            (condition, if_true) => {
                for ((out, condition), if_true) in row.iter_mut().zip(condition).zip(if_true) {
                    replace(out, *condition, if_true);
                }
            }
        }
    }
}

/// Overwrites `out` if the condition is true, without a branch so that loops over numbers vectorise.
#[inline(always)]
fn replace<T: Clone>(out: &mut T, condition: bool, if_true: &T) {
    let selected = if condition { if_true } else { &*out };
    *out = selected.clone();
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn shifts_beyond_the_width_shift_out_all_bits() {
        let bits = tensor(&[3], [0x81_u8; 3]);
        let amount = tensor(&[3], [1_u8, 8, 200]);
        let shift = |direction| node("BitShift").text("direction", direction);
        assert_eq!(
            shift("LEFT").output(&[bits.clone(), amount.clone()]),
            tensor(&[3], [2_u8, 0, 0])
        );
        assert_eq!(
            shift("RIGHT").output(&[bits.clone(), amount.clone()]),
            tensor(&[3], [0x40_u8, 0, 0])
        );
        let refused = shift("UP").run(vec![Some(bits), Some(amount)]);
        assert_eq!(refused.unwrap_err().kind, ErrorKind::BadModel);
        // A right shift of a signed integer keeps the sign.
        let signed = [tensor(&[4], [-127_i8; 4]), tensor(&[4], [1_i8, 8, 60, -1])];
        let shifted = shift("LEFT").output(&signed);
        assert_eq!(shifted, tensor(&[4], [2_i8, 0, 0, 0]));
        let shifted = shift("RIGHT").output(&signed);
        assert_eq!(shifted, tensor(&[4], [-64_i8, -1, -1, -1]));
        let minimum = [tensor(&[1], [i64::MIN]), tensor(&[1], [62_i64])];
        assert_eq!(shift("RIGHT").output(&minimum), tensor(&[1], [-2_i64]));
    }

    #[test]
    fn all_three_inputs_of_a_selection_are_broadcast() {
        let condition = tensor(&[2, 1], [true, false]);
        let if_true = tensor(&[3], [1_i32, 2, 3]);
        let if_false = tensor(&[2, 1, 1], [0_i32, 9]);
        let output = node("Where").output(&[condition, if_true, if_false]);
        assert_eq!(output, tensor(&[2, 2, 3], [1_i32, 2, 3, 0, 0, 0, 1, 2, 3, 9, 9, 9]));
    }

    #[test]
    fn copies_of_texts_are_counted() {
        let text = tensor(&[], ["x".repeat(1 << 20)]);
        let condition = tensor(&[1 << 16], vec![true; 1 << 16]);
        let result = node("Where").run(vec![Some(condition), Some(text.clone()), Some(text)]);
        assert_eq!(result.unwrap_err().kind, ErrorKind::MemoryExceeded);
    }
}
