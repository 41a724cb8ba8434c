//! Elementwise arithmetic with broadcasting: `Add`, `Sub`, `Mul`, `Div`, `Mod`, `Sum`, `Mean`,
//! `Max` and `Min`. Integers wrap on overflow, and an integer divided by zero gives 0.

use super::map::map_elements;
use super::pairs::{Pair, combine};
use crate::Tensor;
use crate::call::{Call, to_i64};
use crate::convert::Number;
use crate::dtype::{FLOATS, NUMBERS};
use crate::error::Result;
use crate::operator::{Kind, Operator, OperatorFn, VARIADIC, attribute, operator};
use crate::tensor::{TensorData, by_type};

// With `None` as its output type, `combine` returns the element type of the inputs.
pub(crate) const OPERATORS: &[Operator] = &[
    binary("Add", |call| combine(call, None, add)),
    binary("Sub", |call| combine(call, None, subtract)),
    binary("Mul", |call| combine(call, None, multiply)),
    binary("Div", |call| combine(call, None, divide)).millifuel_per_write(400),
    binary("Mod", modulo)
        .since(10)
        .attributes(&[attribute("fmod", Kind::Int)])
        .millifuel_per_write(10_000),
    variadic("Sum", |call| combine(call, None, add)).types(FLOATS),
    variadic("Mean", mean).types(FLOATS),
    variadic("Max", |call| combine(call, None, largest)),
    variadic("Min", |call| combine(call, None, smallest)),
];

const fn binary(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).types(NUMBERS).inputs(2, 2)
}

const fn variadic(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).types(NUMBERS).inputs(1, VARIADIC)
}

/// Applies a binary function elementwise to a `Pair`, dispatching on its element type. Only f32
/// and i32, the most frequent types, get an inlined, vectorised loop.
macro_rules! combined {
    ($pair:expr, $f:expr) => {{
        let pair = $pair;
        match pair.left.data() {
            TensorData::F32(_) => return pair.map::<f32>($f),
            TensorData::I32(_) => return pair.map::<i32>($f),
            _ => {}
        }
        by_type!(pair.left.data(), [F64 I8 I16 I64 U8 U16 U32 U64], left => pair.map_each(left, $f))
    }};
}

fn add(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::plus)
}

fn subtract(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::minus)
}

pub(crate) fn multiply(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::times)
}

fn divide(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::over)
}

fn largest(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::larger)
}

fn smallest(pair: Pair) -> Result<Tensor> {
    combined!(pair, Number::smaller)
}

fn mean(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let count = to_i64(call.inputs.len())?;
    call.run_widened(|call| {
        let sum = combine(call, None, add)?.swap_remove(0);
        let (dims, data) = sum.into_parts();
        by_type!(data, [F32 F64], sums => {
            map_elements(dims, sums, &|sum| sum.over(Number::from_i64(count)))
        })
    })
}

/// The remainder of floored division or, if `fmod` is set, of truncated division.
///
/// Floating-point inputs are accepted in both modes. Up to operator set 27 the standard requires
/// `fmod` for them, but its own tests omit it.
fn modulo(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if call.flag("fmod", false) {
        return combine(call, None, |pair| {
            by_type!(pair.left.data(), [F32 F64 I8 I16 I32 I64 U8 U16 U32 U64], left => {
                pair.map_each(left, remainder)
            })
        });
    }
    combine(call, None, |pair| {
        by_type!(pair.left.data(), [F32 F64 I8 I16 I32 I64 U8 U16 U32 U64], left => {
            pair.map_each(left, floored_remainder)
        })
    })
}

/// The remainder of a division that truncates towards zero; 0 for an integer divided by zero.
fn remainder<T: Number>(x: T, y: T) -> T {
    if T::IS_FLOAT {
        // The result is exact, so computing it in f64 does not change it.
        return T::from_f64(libm::fmod(x.to_f64(), y.to_f64()));
    }
    if y == T::default() { y } else { x.minus(x.over(y).times(y)) }
}

/// The remainder of floored division. It has the sign of `y`, even if it is 0.
fn floored_remainder<T: Number>(x: T, y: T) -> T {
    let truncated = remainder(x, y);
    let zero = T::default();
    if truncated == zero {
        return T::from_f64(0.0_f64.copysign(y.to_f64()));
    }
    if (truncated < zero) == (y < zero) { truncated } else { truncated.plus(y) }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn sums_are_broadcast_and_wrap_around() {
        let left = tensor(&[2, 1], [250_u8, 1]);
        let right = tensor(&[2], [5_u8, 10]);
        let sum = node("Add").output(&[left, right]);
        assert_eq!(sum, tensor(&[2, 2], [255_u8, 4, 6, 11]));
    }

    /// Covers every broadcasting pattern of the two operands, with and without reuse of an input's buffer.
    /// The i64 result is the reference for the vectorised f32 and i32 loops.
    #[test]
    fn differences_are_right_for_all_shapes() {
        let shapes: [&[usize]; 8] =
            [&[], &[4], &[3, 1], &[3, 4], &[2, 1, 1], &[2, 1, 4], &[2, 3, 1], &[2, 3, 4]];
        let numbers = |dims: &[usize], factor: i64| {
            let count = i64::try_from(dims.iter().product::<usize>()).unwrap();
            (1..=count).map(|x| x * factor).collect::<Vec<_>>()
        };
        for left in shapes {
            for right in shapes {
                let a = numbers(left, 1);
                let b = numbers(right, 100);
                let to_f32 =
                    |numbers: &[i64]| numbers.iter().map(|x| *x as f32).collect::<Vec<_>>();
                let exact =
                    node("Sub").output(&[tensor(left, a.clone()), tensor(right, b.clone())]);
                let inputs = [tensor(left, to_f32(&a)), tensor(right, to_f32(&b))];
                let difference = node("Sub").output(&inputs);
                assert_eq!(difference.dims(), exact.dims());
                let to_i32 = |numbers: &[i64]| {
                    let numbers = numbers.iter().map(|x| i32::try_from(*x).unwrap());
                    numbers.collect::<Vec<_>>()
                };
                let inputs = [tensor(left, to_i32(&a)), tensor(right, to_i32(&b))];
                let difference_i32 = node("Sub").output(&inputs);
                assert_eq!(
                    difference_i32.elements::<i32>().unwrap(),
                    to_i32(exact.elements().unwrap())
                );
                let exact = to_f32(exact.elements().unwrap());
                assert_eq!(difference.elements::<f32>().unwrap(), exact, "{left:?} {right:?}");
            }
        }
    }

    #[test]
    fn integer_division_never_fails() {
        let left = tensor(&[3], [i32::MIN, 5, -7]);
        let right = tensor(&[3], [-1, 0, 2]);
        let quotient = node("Div").output(&[left.clone(), right.clone()]);
        assert_eq!(quotient, tensor(&[3], [i32::MIN, 0, -3]));
        let remainder = node("Mod").output(&[left.clone(), right.clone()]);
        assert_eq!(remainder, tensor(&[3], [0, 0, 1]));
        let remainder = node("Mod").int("fmod", 1).output(&[left, right]);
        assert_eq!(remainder, tensor(&[3], [0, 0, -1]));
    }

    #[test]
    fn remainders_have_the_sign_of_the_divisor() {
        let left = tensor(&[5], [6.0_f32, -6.0, 5.0, -5.0, 5.0]);
        let infinity = f32::INFINITY;
        let right = tensor(&[5], [-3.0, 3.0, infinity, infinity, -infinity]);
        let remainder = node("Mod").output(&[left, right]);
        let remainder = remainder.elements::<f32>().unwrap();
        assert_eq!(remainder, [-0.0, 0.0, 5.0, infinity, -infinity]);
        assert!(remainder[0].is_sign_negative() && remainder[1].is_sign_positive());
    }

    #[test]
    fn max_broadcasts_three_inputs_and_propagates_nan() {
        let row = tensor(&[2], [1.0_f32, f32::NAN]);
        let column = tensor(&[2, 1], [0.0_f32, 3.0]);
        let largest = node("Max").output(&[tensor(&[], [2.0_f32]), row, column]);
        let elements = largest.elements::<f32>().unwrap();
        assert_eq!((largest.dims(), elements[0], elements[2]), (&[2, 2][..], 2.0, 3.0));
        assert!(elements[1].is_nan() && elements[3].is_nan());
    }

    #[test]
    fn mismatched_or_oversized_operands_are_rejected() {
        let run = |operator, left, right| {
            node(operator).run(vec![Some(left), Some(right)]).unwrap_err().kind
        };
        let two = tensor(&[2], [0.0_f32; 2]);
        let three = tensor(&[3], [0.0_f32; 3]);
        assert_eq!(run("Add", two.clone(), three), ErrorKind::Trap);
        assert_eq!(run("Add", two.clone(), tensor(&[2], [0_i64; 2])), ErrorKind::UnsupportedType);
        let halves = tensor(&[2], [crate::f16::ONE; 2]);
        for other in [two.clone(), tensor(&[2], [crate::bf16::ONE; 2])] {
            assert_eq!(run("Add", halves.clone(), other), ErrorKind::UnsupportedType);
        }
        let row = tensor(&[1, 1 << 20], vec![0_u8; 1 << 20]);
        let column = tensor(&[1 << 20, 1], vec![0_u8; 1 << 20]);
        assert_eq!(run("Add", row, column), ErrorKind::MemoryExceeded);
    }

    #[test]
    fn huge_axes_of_empty_tensors_cost_nothing() {
        let empty = tensor::<f32>(&[1 << 40, 1 << 40, 0], []);
        let sum = node("Add").output(&[empty.clone(), tensor(&[1], [1.0_f32])]);
        assert_eq!(sum, empty);
    }
}
