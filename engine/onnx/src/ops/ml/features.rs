//! Feature preprocessing: `Scaler`, `Normalizer`, `Imputer` and `Binarizer`. The input has one row
//! per sample and one column per feature.

use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::kernels::sum;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::ml::{NUMBERS, matrix_dims};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

pub(in crate::ops) const OPERATORS: &[Operator] = &[
    operator("Scaler", scale)
        .ml()
        .types(NUMBERS)
        .attributes(&[attribute("offset", Kind::Floats), attribute("scale", Kind::Floats)]),
    operator("Normalizer", normalize)
        .ml()
        .types(NUMBERS)
        .attributes(&[attribute("norm", Kind::String)])
        .millifuel_per_read(1_000)
        .millifuel_per_write(1_000),
    operator("Imputer", impute).ml().types(NUMBERS).attributes(&[
        attribute("imputed_value_floats", Kind::Floats),
        attribute("replaced_value_float", Kind::Float),
        attribute("imputed_value_int64s", Kind::Ints),
        attribute("replaced_value_int64", Kind::Int),
    ]),
    operator("Binarizer", binarize)
        .ml()
        .types(NUMBERS)
        .attributes(&[attribute("threshold", Kind::Float)])
        .millifuel_per_write(1_500),
];

/// Computes `(x - offset) · scale`. Each attribute has one value for all features or one per
/// feature. An f32 input is computed in f32 and other types in f64; the output is always f32.
fn scale(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let columns = matrix_dims(input)?[1];
    let offset = call.float_list("offset");
    let scale = call.float_list("scale");
    let offset = broadcast(offset.unwrap_or(&[0.0]), columns)?;
    let scale = broadcast(scale.unwrap_or(&[1.0]), columns)?;
    call.reserve_output(input.dims(), Dtype::F32)?;
    let pairs = offset.zip(scale);
    let scaled: Vec<f32> = if input.dtype() == Dtype::F32 {
        let numbers = input.elements::<f32>()?.iter().zip(pairs);
        let scaled = numbers.map(|(x, (offset, scale))| (x - offset) * scale);
        scaled.collect()
    } else {
        by_type!(input.data(), [F64 I32 I64], numbers => {
            let scale_in_f64 = |(x, (offset, scale)): (f64, (f32, f32))| {
                f32::from_f64((x - f64::from(offset)) * f64::from(scale))
            };
            numbers.iter().map(|x| x.to_f64()).zip(pairs).map(scale_in_f64).collect()
        })
    };
    Ok(vec![Tensor::new(input.dims(), scaled)?])
}

/// Cycles through an attribute's values, so that they line up with the row-major elements of the
/// input. Fails unless there is one value for all features or one per feature.
fn broadcast<T: Copy>(numbers: &[T], columns: usize) -> Result<impl Iterator<Item = T>> {
    match numbers.len() {
        len if len == 1 || len == columns => Ok(numbers.iter().copied().cycle()),
        len => Err(trap(format!("an attribute has {len} values for {columns} features"))),
    }
}

/// Divides each row by its maximum, L1 norm or L2 norm, unless that is 0.
fn normalize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let columns = matrix_dims(input)?[1];
    call.reserve_output(input.dims(), Dtype::F32)?;
    let mut numbers: Vec<f32> = by_type!(input.data(), [F32 F64 I32 I64], numbers => {
        numbers.iter().map(|x| f32::from_f64(x.to_f64())).collect()
    });
    let norm: fn(&[f32]) -> f32 = match call.text("norm").unwrap_or("MAX") {
        "MAX" => |row| row.iter().copied().fold(f32::NEG_INFINITY, Number::larger),
        "L1" => |row| sum(row.iter().map(|x| x.abs())),
        "L2" => |row| sum(row.iter().map(|x| x * x)).sqrt(),
        other => return Err(unsupported(format!("the norm {other:?}"))),
    };
    for row in numbers.chunks_mut(columns.max(1)) {
        let norm = norm(row);
        if norm != 0.0 {
            row.iter_mut().for_each(|x| *x /= norm);
        }
    }
    Ok(vec![Tensor::new(input.dims(), numbers)?])
}

/// Replaces each element that equals the missing-value marker by the imputed value of its feature.
fn impute(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let columns = matrix_dims(&input)?[1];
    call.reserve_output(input.dims(), input.dtype())?;
    let (dims, data) = input.into_parts();
    by_type!(data, [F32 F64 I32 I64], elements => {
        let type_witness = elements.first().copied().unwrap_or_default();
        let (replaced_value, fill) = read_imputation(call, type_witness)?;
        let fill = broadcast(&fill, columns)?;
        let mut elements = unshared(elements);
        for (element, fill) in elements.iter_mut().zip(fill) {
            if *element == replaced_value || element.is_nan() && replaced_value.is_nan() {
                *element = fill;
            }
        }
        Ok(vec![Tensor::new(dims, elements)?])
    })
}

/// Returns the missing-value marker, which may be NaN, and the imputed values. The last argument
/// only lets the compiler infer `T`, the element type of the input.
fn read_imputation<T: Number>(call: &Call<'_>, _: T) -> Result<(T, Vec<T>)> {
    let no_values = || bad_model("the imputed values are missing");
    // The imputed values are charged separately, because they may outnumber the input's elements.
    let reserve = |count: usize| {
        call.reserve_scratch(count, T::DTYPE)?;
        call.charge(count, call.node.operator.millifuel_per_write)
    };
    Ok(if T::IS_FLOAT {
        let fill = call.float_list("imputed_value_floats").ok_or_else(no_values)?;
        reserve(fill.len())?;
        let fill = fill.iter().map(|fill| T::from_f64((*fill).into()));
        let replaced_value = call.float("replaced_value_float").unwrap_or(0.0);
        (T::from_f64(replaced_value.into()), fill.collect())
    } else {
        let fill = call.int_list("imputed_value_int64s").ok_or_else(no_values)?;
        reserve(fill.len())?;
        let replaced_value = call.int("replaced_value_int64").unwrap_or(0);
        (T::from_i64(replaced_value), fill.iter().map(|fill| T::from_i64(*fill)).collect())
    })
}

/// Maps elements above the threshold to 1 and all others to 0, in the type of the input.
fn binarize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let threshold = f64::from(call.float("threshold").unwrap_or(0.0));
    call.reserve_output(input.dims(), input.dtype())?;
    by_type!(input.data(), [F32 F64 I32 I64], elements => {
        let bits = elements.iter().map(|x| Number::from_i64(i64::from(x.to_f64() > threshold))).collect::<Vec<_>>();
        Ok(vec![tensor_like(elements, input.dims(), bits)?])
    })
}

/// Builds a tensor; the first argument only lets the compiler infer the element type.
fn tensor_like<T: Number>(_: &[T], dims: &[usize], elements: Vec<T>) -> Result<Tensor> {
    Tensor::new(dims, elements)
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn missing_values_are_imputed_per_column() {
        let impute = node("Imputer")
            .ml()
            .floats("imputed_value_floats", &[7.0, 8.0])
            .float("replaced_value_float", f32::NAN);
        let output = impute.output(&[tensor(&[2, 2], [f32::NAN, 1.0, 0.0, f32::NAN])]);
        assert_eq!(output, tensor(&[2, 2], [7.0_f32, 1.0, 0.0, 8.0]));
    }

    #[test]
    fn rows_of_zeros_are_not_divided() {
        let rows = || tensor(&[2, 2], [3.0_f32, -4.0, 0.0, 0.0]);
        let norm = |norm| node("Normalizer").ml().text("norm", norm).output(&[rows()]);
        assert_eq!(norm("L2"), tensor(&[2, 2], [0.6_f32, -0.8, 0.0, 0.0]));
        assert_eq!(norm("MAX"), tensor(&[2, 2], [1.0_f32, -4.0 / 3.0, 0.0, 0.0]));
    }

    #[test]
    fn scaler_needs_one_scale_or_one_per_column() {
        let scale = |scale: &[f32]| {
            let row = tensor(&[3], [1.0_f64, 2.0, 3.0]);
            let output = node("Scaler").ml().floats("scale", scale).run(vec![Some(row)]);
            output.map(|outputs| outputs[0].clone()).map_err(|error| error.kind)
        };
        assert_eq!(scale(&[2.0]), Ok(tensor(&[3], [2.0_f32, 4.0, 6.0])));
        assert_eq!(scale(&[2.0, 1.0]), Err(ErrorKind::Trap));
        assert_eq!(scale(&[]), Err(ErrorKind::Trap));
    }
}
