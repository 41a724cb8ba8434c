//! `Cast`, `CastLike` and `BitCast`: conversions between element types, including strings.

use crate::budget::collect_exact;
use crate::call::Call;
use crate::constant::from_raw;
use crate::convert::{Number, cast};
use crate::dtype::{ANY, BOOL, NUMBERS, SIGNED, UNSIGNED};
use crate::error::{Result, bad_model, trap};
use crate::nan::canonicalize_nans;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::tensor::{TensorData, by_type};
use crate::{Dtype, Tensor};

// These attributes affect only conversions to 8-bit floating-point types, which the engine does not
// support.
const ROUND_MODE: AttributeSpec = attribute("round_mode", Kind::String).since(24);
const SATURATE: AttributeSpec = attribute("saturate", Kind::Int).since(19);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Cast", run_cast).types(ANY).millifuel_per_write(600).attributes(&[
        attribute("to", Kind::Int),
        ROUND_MODE,
        SATURATE,
    ]),
    operator("CastLike", run_cast_like)
        .since(15)
        .types(ANY)
        .inputs(2, 2)
        .millifuel_per_write(600)
        .attributes(&[ROUND_MODE, SATURATE]),
    operator("BitCast", bit_cast)
        .since(26)
        .types(NUMBERS.union(BOOL))
        .millifuel_per_write(10_000)
        .attributes(&[attribute("to", Kind::Int)]),
];

/// Prices of formatting a number, and of parsing a character.
const FORMAT_MILLIFUEL: u64 = 300_000;
const PARSE_MILLIFUEL: u64 = 10_000;
/// Length of the longest formatted number, such as `-2.2250738585072014e-308`.
const FORMATTED_BYTES_MAX: usize = 24;

fn run_cast(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let to = target_type(call)?;
    convert_input(call, to)
}

fn target_type(call: &Call<'_>) -> Result<Dtype> {
    call.dtype("to")?.ok_or_else(|| bad_model("attribute 'to' is missing"))
}

fn run_cast_like(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let to = call.input(1)?.dtype();
    convert_input(call, to)
}

fn convert_input(call: &mut Call<'_>, to: Dtype) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let elements = call.reserve_output(input.dims(), to)?;
    let output = match input.data() {
        _ if input.dtype() == to => input,
        TensorData::String(texts) => {
            let bytes = texts.iter().map(String::len).fold(elements, usize::saturating_add);
            call.charge(bytes, PARSE_MILLIFUEL)?;
            call.reserve_scratch(elements, Dtype::F64)?;
            cast(parse_numbers(input.dims(), texts, to)?, to)?
        }
        _ if to == Dtype::String => {
            call.charge(elements, FORMAT_MILLIFUEL)?;
            call.reserve_scratch(elements.saturating_mul(FORMATTED_BYTES_MAX), Dtype::U8)?;
            Tensor::new(input.dims(), format_numbers(input.data())?)?
        }
        _ => {
            // Reserve the intermediate tensor: 16-bit floats and booleans take two conversions.
            call.reserve_scratch(elements, Dtype::F32)?;
            cast(input, to)?
        }
    };
    Ok(vec![output])
}

/// Reinterprets the bytes of each element as another type of the same width.
fn bit_cast(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let to = target_type(call)?;
    let input = call.take(0)?;
    let from = input.dtype();
    if from.width() != to.width() {
        return Err(trap(format!("{from} and {to} have different bit widths")));
    }
    let elements = call.reserve_output(input.dims(), to)?;
    // Reserve two temporary copies: the canonicalised input and its bytes.
    call.reserve_scratch(elements.saturating_mul(2), to)?;
    // Canonicalise first, because the bits of a NaN depend on the processor that computed it.
    let input = canonicalize_nans(input)?;
    let data = from_raw(&input.to_bytes(), to)?;
    Ok(vec![Tensor::from_data(input.dims(), data)?])
}

/// Parses strings as i64 if `to` is an integer type, and otherwise as f64. A value above `i64::MAX`
/// keeps its bits, so that the following cast to u64 restores it. Text such as `2.5` or `1e3` is
/// accepted for an integer type too: it is truncated, and saturates at the limits of i64.
fn parse_numbers(dims: &[usize], texts: &[String], to: Dtype) -> Result<Tensor> {
    let number =
        |text: &String| text.trim().parse::<f64>().map_err(|_| trap("a string is not a number"));
    if !SIGNED.union(UNSIGNED).contains(to) {
        return Tensor::new(dims, collect_exact(texts.iter().map(number))?);
    }
    let integer = |text: &String| match (text.trim().parse::<i64>(), text.trim().parse::<u64>()) {
        (Ok(value), _) => Ok(value),
        (_, Ok(value)) => Ok(value.cast_signed()),
        _ => number(text).map(i64::from_f64),
    };
    Tensor::new(dims, collect_exact(texts.iter().map(integer))?)
}

/// Formats numbers as Python does.
fn format_numbers(data: &TensorData) -> Result<Vec<String>> {
    Ok(match data {
        TensorData::F32(numbers) => {
            numbers.iter().map(|x| python_notation(&format!("{x:?}"))).collect()
        }
        TensorData::F64(numbers) => {
            numbers.iter().map(|x| python_notation(&format!("{x:?}"))).collect()
        }
        TensorData::F16(numbers) => numbers
            .iter()
            .map(|x| python_notation(&format!("{:?}", shortest_decimal(*x))))
            .collect(),
        TensorData::BF16(numbers) => numbers
            .iter()
            .map(|x| python_notation(&format!("{:?}", shortest_decimal(*x))))
            .collect(),
        TensorData::Bool(bools) => {
            bools.iter().map(|x| if *x { "True" } else { "False" }.to_owned()).collect()
        }
        other => {
            by_type!(other, [I8 I16 I32 I64 U8 U16 U32 U64], numbers => numbers.iter().map(ToString::to_string).collect())
        }
    })
}

/// The decimal number with the fewest significant digits that converts back to `x`, a 16-bit float.
fn shortest_decimal<T: Number>(x: T) -> f64 {
    let rounded = (0..8).filter_map(|digits| format!("{:.digits$e}", x.to_f64()).parse().ok());
    rounded.into_iter().find(|short| T::from_f64(*short) == x).unwrap_or(x.to_f64())
}

/// Converts Rust's number format to Python's: exponents get a sign and at least two digits, `NaN` becomes `nan`.
fn python_notation(text: &str) -> String {
    match text.split_once('e') {
        Some((digits, exponent)) => {
            let exponent: i32 = exponent.parse().unwrap_or_default();
            format!("{digits}e{exponent:+03}")
        }
        None => text.to_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};
    use crate::{Dtype, Tensor, f16};

    fn cast(input: Tensor, to: Dtype) -> Tensor {
        node("Cast").int("to", to.code()).output(&[input])
    }

    #[test]
    fn numbers_are_formatted_as_in_python() {
        let written = |input| cast(input, Dtype::String).elements::<String>().unwrap().to_vec();
        let numbers = [1.0_f32, 1e-5, -2.5e20, f32::NAN, f32::NEG_INFINITY, 0.1];
        let texts = ["1.0", "1e-05", "-2.5e+20", "nan", "-inf", "0.1"];
        assert_eq!(written(tensor(&[6], numbers)), texts);
        assert_eq!(written(tensor(&[1], [f16::from_f32(0.1)])), ["0.1"]);
        assert_eq!(written(tensor(&[1], [true])), ["True"]);
        assert_eq!(written(tensor(&[1], [u64::MAX])), ["18446744073709551615"]);
    }

    #[test]
    fn strings_are_parsed_exactly() {
        let texts = |texts: &[&str]| {
            tensor(&[texts.len()], texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>())
        };
        let read = cast(texts(&["18446744073709551615", "1e3"]), Dtype::U64);
        assert_eq!(read, tensor(&[2], [u64::MAX, 1_000]));
        let read = cast(texts(&["+INF", "-inf", " 2.5"]), Dtype::F32);
        assert_eq!(read, tensor(&[3], [f32::INFINITY, f32::NEG_INFINITY, 2.5]));
        let result = node("Cast").int("to", Dtype::F32.code()).run(vec![Some(texts(&["one"]))]);
        assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
    }

    #[test]
    fn bit_cast_keeps_bits_but_canonicalises_nan() {
        let bits = |input: Tensor, to: Dtype| {
            let case = node("BitCast").int("to", to.code());
            case.run(vec![Some(input)]).map_err(|error| error.kind)
        };
        let numbers = tensor(&[3], [1.0, -0.0, f32::from_bits(0xffc0_0001)]);
        let integers = tensor(&[3], [0x3f80_0000, i32::MIN, 0x7fc0_0000]);
        assert_eq!(bits(numbers, Dtype::I32), Ok(vec![integers]));
        let bools = bits(tensor(&[2], [true, false]), Dtype::U8);
        assert_eq!(bools, Ok(vec![tensor(&[2], [1_u8, 0])]));
        assert_eq!(bits(tensor(&[1], [1_u8]), Dtype::I16), Err(ErrorKind::Trap));
    }

    #[test]
    fn bf16_exists_since_operator_set_13() {
        let one = tensor(&[1], [1.0_f32]);
        let one_bf16 = tensor(&[1], [crate::bf16::ONE]);
        let run = |opset, input: &Tensor, to: Dtype| {
            let cast = node("Cast").opset(opset).int("to", to.code());
            cast.run(vec![Some(input.clone())]).map_err(|error| error.kind)
        };
        for (from, to) in [(&one, &one_bf16), (&one_bf16, &one)] {
            assert_eq!(run(13, from, to.dtype()), Ok(vec![to.clone()]));
            let refused = run(12, from, to.dtype());
            assert_eq!(refused, Err(ErrorKind::UnsupportedType));
        }
    }

    #[test]
    fn unknown_types_are_refused() {
        let refused = |to| node("Cast").int("to", to).run(vec![Some(tensor(&[1], [1_u8]))]);
        // 17 is the ONNX code of FLOAT8E4M3FN.
        assert_eq!(refused(17).unwrap_err().kind, ErrorKind::UnsupportedType);
        let missing = node("Cast").run(vec![Some(tensor(&[1], [1_u8]))]);
        assert_eq!(missing.unwrap_err().kind, ErrorKind::BadModel);
    }
}
