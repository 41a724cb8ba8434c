//! `Softmax`, `LogSoftmax` and `Hardmax`. Each transforms the lines of its input independently. A
//! line is the elements whose indices differ only along `axis` (see [`Lines`]).

use crate::call::Call;
use crate::error::{Result, unsupported_type};
use crate::kernels::{change_lines, fold, sum_of, vectorised};
use crate::math::Real;
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{Lines, normalize_axis};
use crate::tensor::{TensorData, unshared};
use crate::{Dtype, Tensor};

use super::top_k::arg_max;

pub(crate) const OPERATORS: &[Operator] = &[
    along_axis("Softmax", |call| {
        call.run_widened(|call| change_lines_of_input(call, softmax, softmax))
    }),
    along_axis("LogSoftmax", |call| {
        call.run_widened(|call| change_lines_of_input(call, log_softmax, log_softmax))
    }),
    along_axis("Hardmax", |call| {
        call.run_widened(|call| change_lines_of_input(call, hardmax, hardmax))
    }),
];

/// Fixed price of normalising or reducing one line, in thousandths of a unit of fuel.
pub(crate) const LINE_MILLIFUEL: u64 = 40_000;

/// Further price of an exponential in f64, which is not vectorised.
const F64_EXP_MILLIFUEL: u64 = 5_000;

/// Charges for calling [`exponentiate_and_sum`] on `count` elements, beyond the price in f32.
pub(crate) fn charge_exponentials(call: &Call<'_>, dtype: Dtype, count: usize) -> Result<()> {
    call.charge(count, if dtype == Dtype::F64 { F64_EXP_MILLIFUEL } else { 0 })
}

const fn along_axis(name: &'static str, run: OperatorFn) -> Operator {
    const ATTRIBUTES: &[AttributeSpec] = &[attribute("axis", Kind::Int)];
    operator(name, run).attributes(ATTRIBUTES).millifuel_per_write(1_500)
}

/// Runs `Softmax` as defined by the given operator set of the default domain. `QLinearSoftmax`
/// needs this, because it names the operator set in an attribute.
pub(crate) fn softmax_of_opset(call: &mut Call<'_>, opset: i64) -> Result<Vec<Tensor>> {
    change_lines_of_opset(call, opset, softmax, softmax)
}

/// Applies `on_f32` or `on_f64`, depending on the element type, to each line of the input in place.
fn change_lines_of_input(
    call: &mut Call<'_>,
    on_f32: fn(&mut [f32]),
    on_f64: fn(&mut [f64]),
) -> Result<Vec<Tensor>> {
    change_lines_of_opset(call, call.opset(), on_f32, on_f64)
}

fn change_lines_of_opset(
    call: &mut Call<'_>,
    opset: i64,
    on_f32: fn(&mut [f32]),
    on_f64: fn(&mut [f64]),
) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let lines = lines(call, opset, input.dims())?;
    call.reserve_output(input.dims(), input.dtype())?;
    call.charge(lines.count(), LINE_MILLIFUEL)?;
    charge_exponentials(call, input.dtype(), input.len())?;
    // The extra `lines.length` elements are for the copy of a line that `log_softmax` makes.
    call.reserve_scratch(lines.scratch_elements().saturating_add(lines.length), input.dtype())?;
    let (dims, data) = input.into_parts();
    match data {
        TensorData::F32(elements) => {
            let mut elements = unshared(elements);
            change_lines(&mut elements, lines, on_f32);
            Ok(vec![Tensor::new(dims, elements)?])
        }
        TensorData::F64(elements) => {
            let mut elements = unshared(elements);
            change_lines(&mut elements, lines, on_f64);
            Ok(vec![Tensor::new(dims, elements)?])
        }
        other => Err(unsupported_type(other.dtype())),
    }
}

/// The lines to normalise. From operator set 13 on they run along `axis`; before that, `axis` and all later axes are
/// flattened into one.
fn lines(call: &Call<'_>, opset: i64, dims: &[usize]) -> Result<Lines> {
    let since_13 = opset >= 13;
    let default = if since_13 { -1 } else { 1 };
    let axis = normalize_axis(call.int("axis").unwrap_or(default), dims.len())?;
    let lines = Lines::along(dims, axis);
    Ok(match since_13 {
        true => lines,
        false => Lines { length: lines.length.saturating_mul(lines.inner), inner: 1, ..lines },
    })
}

/// Softmax of a line: each `e^(x − largest)` divided by their sum.
pub(crate) fn softmax<T: Real>(line: &mut [T]) {
    let sum = exponentiate_and_sum(line, largest(line));
    vectorised(
        #[inline(always)]
        || {
            for x in line {
                *x = *x / sum;
            }
        },
    );
}

/// The logarithm of [`softmax`]: `x − largest − log(1 + rest)`, where `rest` is the sum of
/// `e^(x − largest)` over all elements but the largest. This form stays accurate for probabilities
/// close to 1.
fn log_softmax<T: Real>(line: &mut [T]) {
    let index = arg_max(line);
    let largest = line[index];
    let mut others = line.to_vec();
    others[index] = T::from_f64(f64::NEG_INFINITY);
    let rest = exponentiate_and_sum(&mut others, largest);
    let logarithm = T::from_f64(libm::log1p(rest.to_f64()));
    vectorised(
        #[inline(always)]
        || {
            for x in line {
                *x = *x - largest - logarithm;
            }
        },
    );
}

/// Sets the first of the largest elements to 1 and all others to 0. A NaN counts as the largest.
fn hardmax<T: Real>(line: &mut [T]) {
    let index = arg_max(line);
    line.fill(T::default());
    line[index] = T::from_i64(1);
}

/// The largest element, -∞ if there is none.
pub(crate) fn largest<T: Real>(line: &[T]) -> T {
    vectorised(
        #[inline(always)]
        || fold(line, T::from_f64(f64::NEG_INFINITY), |x| x, T::larger),
    )
}

/// Replaces each element by `e^(x − shift)`, and returns the sum.
pub(crate) fn exponentiate_and_sum<T: Real>(line: &mut [T], shift: T) -> T {
    vectorised(
        #[inline(always)]
        || {
            for x in &mut *line {
                *x = T::exp(*x - shift);
            }
            sum_of(line, |x| x)
        },
    )
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn later_axes_are_flattened_only_before_operator_set_13() {
        let input = tensor(&[1, 2, 20], vec![3.0_f32; 40]);
        for (opset, expected) in [(13, 0.5_f32), (12, 0.025)] {
            let output =
                node("Softmax").int("axis", 1).opset(opset).output(std::slice::from_ref(&input));
            assert_eq!(output, tensor(&[1, 2, 20], vec![expected; 40]));
        }
    }

    #[test]
    fn hardmax_selects_the_first_maximum() {
        let input = tensor(&[2, 3], [1.0, 2.0, 2.0, f32::NEG_INFINITY, f32::NAN, 9.0]);
        let output = node("Hardmax").output(&[input]);
        assert_eq!(output, tensor(&[2, 3], [0.0_f32, 1.0, 0.0, 0.0, 1.0, 0.0]));
    }
}
