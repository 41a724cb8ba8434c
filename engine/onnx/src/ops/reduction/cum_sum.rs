//! `CumSum`, `CumProd` and `LogCumSumExp`: cumulative sums and products along an axis. A line is the sequence of
//! elements along that axis, with all other indices fixed.

use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{FLOATS, Types};
use crate::error::{Result, trap};
use crate::kernels::change_lines;
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{Lines, normalize_axis};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

const TYPES: Types = FLOATS.union(Types::of(&[Dtype::I32, Dtype::I64, Dtype::U32, Dtype::U64]));

pub(crate) const OPERATORS: &[Operator] = &[
    cumulative("CumSum", |call| call.run_widened(|call| accumulate_lines(call, Operation::Sum)))
        .since(11),
    cumulative("CumProd", |call| {
        call.run_widened(|call| accumulate_lines(call, Operation::Product))
    })
    .since(26),
    operator("LogCumSumExp", |call| call.run_widened_to(Dtype::F64, log_cum_sum_exp))
        .since(29)
        .attributes(&[attribute("axis", Kind::Int)])
        .millifuel_per_write(40_000),
];

const fn cumulative(name: &'static str, run: OperatorFn) -> Operator {
    const ATTRIBUTES: &[AttributeSpec] =
        &[attribute("exclusive", Kind::Int), attribute("reverse", Kind::Int)];
    operator(name, run).types(TYPES).inputs(2, 2).attributes(ATTRIBUTES).millifuel_per_write(1_500)
}

/// The operation that is accumulated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Sum,
    Product,
}

fn accumulate_lines(call: &mut Call<'_>, operation: Operation) -> Result<Vec<Tensor>> {
    let [axis] = call.ints(1)?[..] else {
        return Err(trap("axis must have one element"));
    };
    let exclusive = call.flag("exclusive", false);
    let reverse = call.flag("reverse", false);
    let (input, lines) = take_lines(call, axis)?;
    let (dims, data) = input.into_parts();
    by_type!(data, [F32 F64 I32 I64 U32 U64], elements => {
        let mut elements = unshared(elements);
        change_lines(&mut elements, lines, |line| match reverse {
            true => accumulate(line.iter_mut().rev(), operation, exclusive),
            false => accumulate(line.iter_mut(), operation, exclusive),
        });
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

/// Takes the first input and returns it with the layout of its lines along `axis`. Reserves an
/// output of the same dimensions and type.
fn take_lines(call: &mut Call<'_>, axis: i64) -> Result<(Tensor, Lines)> {
    let input = call.take(0)?;
    let lines = Lines::along(input.dims(), normalize_axis(axis, input.rank())?);
    call.reserve_output(input.dims(), input.dtype())?;
    call.reserve_scratch(lines.scratch_elements(), input.dtype())?;
    Ok((input, lines))
}

/// Replaces each element by the sum or product of all elements up to it. With `exclusive`, the
/// element itself is left out.
fn accumulate<'a, T: Number>(
    elements: impl Iterator<Item = &'a mut T>,
    operation: Operation,
    exclusive: bool,
) {
    // Start from the identity: 1 for a product, 0 for a sum.
    let mut running = T::from_i64(i64::from(operation == Operation::Product));
    for element in elements {
        let previous = running;
        running = match operation {
            Operation::Sum => previous.plus(*element),
            Operation::Product => previous.times(*element),
        };
        *element = if exclusive { previous } else { running };
    }
}

/// `log(Σ e^x)` over each prefix of a line. The running sum is kept as its logarithm, in f64.
fn log_cum_sum_exp(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let axis = call.int("axis").unwrap_or(0);
    let (input, lines) = take_lines(call, axis)?;
    let (dims, data) = input.into_parts();
    by_type!(data, [F32 F64], elements => {
        let mut elements = unshared(elements);
        change_lines(&mut elements, lines, |line| {
            let mut sum = f64::NEG_INFINITY;
            for element in line {
                sum = log_of_sum(sum, element.to_f64());
                *element = Number::from_f64(sum);
            }
        });
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

/// `log(e^x + e^y)`.
fn log_of_sum(x: f64, y: f64) -> f64 {
    let larger = x.larger(y);
    // The difference of infinities would be a NaN.
    if larger.is_infinite() {
        return larger;
    }
    larger + libm::log1p(libm::exp(-(x - y).abs()))
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn cum_prod_honours_exclusive_and_reverse() {
        let inputs = [tensor(&[3], [2_i32, 3, 4]), tensor(&[], [-1_i64])];
        for (exclusive, reverse, expected) in
            [(0, 0, [2, 6, 24]), (1, 0, [1, 2, 6]), (0, 1, [24, 12, 4]), (1, 1, [12, 4, 1])]
        {
            let case = node("CumProd").int("exclusive", exclusive);
            let output = case.int("reverse", reverse).output(&inputs);
            assert_eq!(output, tensor(&[3], expected));
        }
    }

    #[test]
    fn logarithms_of_sums_overflow_only_with_an_infinity() {
        let inf = f32::INFINITY;
        let ln_2 = std::f32::consts::LN_2;
        let input = [-inf, 0.0, -inf, 0.0, 1e3, -1e3, 1e3, inf];
        let output = node("LogCumSumExp").output(&[tensor(&[4, 2], input)]);
        let sums = [-inf, 0.0, -inf, ln_2, 1e3, ln_2, 1e3 + ln_2, inf];
        assert_eq!(output, tensor(&[4, 2], sums));
        let input = tensor(&[2], [f64::NAN, f64::INFINITY]);
        let output = node("LogCumSumExp").output(&[input]);
        let sums = output.elements::<f64>().unwrap();
        assert!(sums.iter().all(|sum| sum.is_nan()));
    }
}
