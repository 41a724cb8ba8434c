//! Logical and bitwise operators, and `Where`.

use std::ops::{BitAnd, BitOr, BitXor, Not};

use super::elementwise::{map_elements, take_input};
use super::pairs::{Pair, charged_rows, combine, row_elements};
use super::view::copy_strided;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{BOOL, SIGNED, Types, UNSIGNED};
use crate::error::{Result, bad_model};
use crate::operator::{Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{Run, Runs, broadcast, broadcast_strides};
use crate::tensor::{Element, by_type};
use crate::{Dtype, Tensor};

const INTEGERS: Types = SIGNED.union(UNSIGNED);

pub(super) const OPERATORS: &[Operator] = &[
    binary("And", BOOL, |call| combine(call, None, and)),
    binary("Or", BOOL, |call| combine(call, None, or)),
    binary("Xor", BOOL, |call| combine(call, None, exclusive_or)),
    operator("Not", not).types(BOOL),
    binary("BitwiseAnd", INTEGERS, |call| combine(call, None, and)).since(18),
    binary("BitwiseOr", INTEGERS, |call| combine(call, None, or)).since(18),
    binary("BitwiseXor", INTEGERS, |call| {
        combine(call, None, exclusive_or)
    })
    .since(18),
    operator("BitwiseNot", not).since(18).types(INTEGERS),
    binary("BitShift", INTEGERS, shift)
        .since(11)
        .attributes(&[attribute("direction", Kind::String)]),
    operator("Where", select)
        .since(9)
        .types(BOOL)
        .inputs(3, 3)
        .millifuel_per_write(700),
];

const fn binary(name: &'static str, types: Types, run: OperatorFn) -> Operator {
    operator(name, run).types(types).inputs(2, 2)
}

/// Applies a binary function elementwise to a `Pair`, dispatching on its element type.
macro_rules! combined {
    ($pair:expr, $f:expr) => {
        by_type!($pair.left.data(), [Bool I8 I16 I32 I64 U8 U16 U32 U64], left => $pair.map_each(left, $f))
    };
}

fn and(pair: Pair) -> Result<Tensor> {
    combined!(pair, BitAnd::bitand)
}

fn or(pair: Pair) -> Result<Tensor> {
    combined!(pair, BitOr::bitor)
}

fn exclusive_or(pair: Pair) -> Result<Tensor> {
    combined!(pair, BitXor::bitxor)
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
            Err(bad_model(format!(
                "direction is {other:?}, not LEFT or RIGHT"
            )))
        }
    }
}

/// The shift amount. A negative one becomes `u32::MAX`, which shifts out all bits.
fn distance<T: Number>(by: T) -> u32 {
    u32::try_from(by.to_i64()).unwrap_or(u32::MAX)
}

/// Shifts as u64 and truncates to the type.
fn shifted_left<T: Number>(x: T, by: T) -> T {
    let bits = x.to_i64().cast_unsigned();
    T::from_u64(bits.checked_shl(distance(by)).unwrap_or(0))
}

/// An arithmetic shift for signed types and a logical shift for unsigned ones.
fn shifted_right<T: Number>(x: T, by: T) -> T {
    if T::DTYPE == Dtype::U64 {
        let bits = x.to_i64().cast_unsigned();
        return T::from_u64(bits.checked_shr(distance(by)).unwrap_or(0));
    }
    T::from_i64(x.to_i64() >> distance(by).min(63))
}

/// Selects elements of the second input where the first is true, else of the third.
pub(super) fn select(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let (condition, chosen, other) = (call.take(0)?, call.take(1)?, call.take(2)?);
    let dims = broadcast(condition.dims(), chosen.dims())?;
    let dims = broadcast(&dims, other.dims())?;
    let other = if other.dims() == dims {
        call.reserve_copies(&dims, &other)?;
        other
    } else {
        let steps = broadcast_strides(other.dims(), &dims);
        copy_strided(call, &other, &dims, 0, &steps)?
    };
    call.reserve_texts(other.len(), &chosen)?;
    let rows = charged_rows(call, &dims, [condition.dims(), chosen.dims()])?;
    by_type!(chosen.data(), any, chosen => {
        let mut out = other.into_elements()?;
        choose(rows, &mut out, condition.elements()?, chosen);
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// Overwrites the elements of `out` where the condition is true.
fn choose<T: Element>(rows: Runs<2>, mut out: &mut [T], condition: &[bool], chosen: &[T]) {
    for Run { at, step, len } in rows {
        let (row, later) = out.split_at_mut(len);
        out = later;
        match (
            row_elements(condition, at[0], step[0], len),
            row_elements(chosen, at[1], step[1], len),
        ) {
            ([false], _) => {}
            ([true], [chosen]) => row.fill(chosen.clone()),
            ([true], chosen) => row.clone_from_slice(chosen),
            (condition, [chosen]) => {
                for (out, condition) in row.iter_mut().zip(condition) {
                    replace(out, *condition, chosen);
                }
            }
            (condition, chosen) => {
                for ((out, condition), chosen) in row.iter_mut().zip(condition).zip(chosen) {
                    replace(out, *condition, chosen);
                }
            }
        }
    }
}

/// Overwrites `out` if the condition is true, without a branch so that loops over numbers vectorise.
#[inline(always)]
fn replace<T: Clone>(out: &mut T, condition: bool, chosen: &T) {
    let kept = if condition { chosen } else { &*out };
    *out = kept.clone();
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn shifts_beyond_the_width_leave_nothing() {
        let (bits, by) = (tensor(&[3], [0x81_u8; 3]), tensor(&[3], [1_u8, 8, 200]));
        let shift = |direction| node("BitShift").text("direction", direction);
        assert_eq!(
            shift("LEFT").output(&[bits.clone(), by.clone()]),
            tensor(&[3], [2_u8, 0, 0])
        );
        assert_eq!(
            shift("RIGHT").output(&[bits.clone(), by.clone()]),
            tensor(&[3], [0x40_u8, 0, 0])
        );
        let refused = shift("UP").run(vec![Some(bits), Some(by)]);
        assert_eq!(refused.unwrap_err().kind, ErrorKind::BadModel);
        // A right shift of a signed integer keeps the sign.
        let signed = [tensor(&[4], [-127_i8; 4]), tensor(&[4], [1_i8, 8, 60, -1])];
        let shifted = shift("LEFT").output(&signed);
        assert_eq!(shifted, tensor(&[4], [2_i8, 0, 0, 0]));
        let shifted = shift("RIGHT").output(&signed);
        assert_eq!(shifted, tensor(&[4], [-64_i8, -1, -1, -1]));
        let least = [tensor(&[1], [i64::MIN]), tensor(&[1], [62_i64])];
        assert_eq!(shift("RIGHT").output(&least), tensor(&[1], [-2_i64]));
    }

    #[test]
    fn all_three_inputs_of_a_selection_are_broadcast() {
        let condition = tensor(&[2, 1], [true, false]);
        let (chosen, other) = (tensor(&[3], [1_i32, 2, 3]), tensor(&[2, 1, 1], [0_i32, 9]));
        let output = node("Where").output(&[condition, chosen, other]);
        assert_eq!(
            output,
            tensor(&[2, 2, 3], [1_i32, 2, 3, 0, 0, 0, 1, 2, 3, 9, 9, 9])
        );
    }

    #[test]
    fn copies_of_texts_are_counted() {
        let text = tensor(&[], ["x".repeat(1 << 20)]);
        let condition = tensor(&[1 << 16], vec![true; 1 << 16]);
        let ended = node("Where").run(vec![Some(condition), Some(text.clone()), Some(text)]);
        assert_eq!(ended.unwrap_err().kind, ErrorKind::MemoryExceeded);
    }
}
