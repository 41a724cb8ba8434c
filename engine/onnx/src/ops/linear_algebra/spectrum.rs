//! The Fourier transforms `DFT` and `STFT`, and the Hann, Hamming and Blackman windows.
//!
//! There is no FFT: both transforms build the DFT matrix and multiply the signal by it. A complex
//! number is stored as two `parts`, real and imaginary, along the last axis. A `bin` is one output
//! position of a transform.

use std::f64::consts::TAU;

use super::contraction::{View, product};
use super::product_cost::reserve_products;
use crate::call::{Call, to_usize};
use crate::convert::{Number, cast};
use crate::dtype::{NUMBERS, Types};
use crate::error::{Result, bad_model, trap, unsupported, unsupported_type};
use crate::kernels::{Matrix, multiply};
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{normalize_axis, volume};
use crate::tensor::{by_dtype, by_type};
use crate::{Dtype, Tensor, TensorData};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("STFT", |call| call.run_widened(stft))
        .since(17)
        .inputs(2, 4)
        .attributes(&[attribute("onesided", Kind::Int)]),
    operator("DFT", |call| call.run_widened(dft)).since(17).inputs(1, 3).attributes(&[
        // From operator set 20 on, `axis` is an input.
        attribute("axis", Kind::Int).until(19),
        attribute("inverse", Kind::Int),
        attribute("onesided", Kind::Int),
    ]),
    window("HannWindow", |call| cosine_window(call, [0.5, -0.5, 0.0])),
    window("HammingWindow", hamming).attributes(&[
        attribute("alpha", Kind::Float).since(29),
        attribute("beta", Kind::Float).since(29),
        OUTPUT_DATATYPE,
        PERIODIC,
    ]),
    window("BlackmanWindow", |call| cosine_window(call, [0.42, -0.5, 0.08])),
];

const OUTPUT_DATATYPE: AttributeSpec = attribute("output_datatype", Kind::Int);
const PERIODIC: AttributeSpec = attribute("periodic", Kind::Int);
const WINDOW_ATTRIBUTES: &[AttributeSpec] = &[OUTPUT_DATATYPE, PERIODIC];

const fn window(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run)
        .since(17)
        .types(Types::of(&[Dtype::I32, Dtype::I64]))
        .millifuel_per_write(40_000)
        .attributes(WINDOW_ATTRIBUTES)
}

/// Price of computing one element of the DFT matrix.
const FACTOR_MILLIFUEL: u64 = 2_000;
/// Price of the cosine and sine of an angle. Only `DFT` charges it. `STFT` computes one angle per
/// sample of a frame, once per call, and is undercharged by that much.
const ANGLE_MILLIFUEL: u64 = 40_000;

/// `STFT`: transforms frames of `frame` samples that start every `step` samples of a real signal.
/// The inputs are `signal`, `frame_step`, and the optional `window` and `frame_length`.
fn stft(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let signal = call.input(0)?;
    let (batch, length) = match *signal.dims() {
        [batch, length] | [batch, length, 1] => (batch, length),
        [_, _, 2] => return Err(unsupported("a complex signal")),
        ref dims => {
            return Err(trap(format!(
                "the signal must have shape [batch, length] or [batch, length, 1], got {dims:?}"
            )));
        }
    };
    let step = size(call, 1)?;
    let window = call.optional(2);
    let frame = match (call.optional(3), window) {
        (Some(_), _) => size(call, 3)?,
        (None, Some(window)) => window.len(),
        (None, None) => return Err(bad_model("window or frame_length is required")),
    };
    let fits = window.is_none_or(|window| window.len() == frame);
    if !fits || !(1..=length).contains(&frame) || step == 0 {
        return Err(trap(format!(
            "frame_length {frame} or frame_step {step} does not fit the window or {length} samples"
        )));
    }
    let frames = (length - frame) / step + 1;
    let bins = match call.flag("onesided", true) {
        true => frame / 2 + 1,
        false => frame,
    };
    let dims = [batch, frames, bins, 2];
    let elements = call.reserve_output(&dims, signal.dtype())?;
    if elements == 0 {
        return Ok(vec![Tensor::from_data(dims, TensorData::zeros(signal.dtype(), 0))?]);
    }
    let matrix_len = frame.saturating_mul(2 * bins);
    call.reserve_scratch(matrix_len, signal.dtype())?;
    // A cosine and a sine for each element of a frame.
    call.reserve_scratch(2 * frame, Dtype::F64)?;
    call.charge(matrix_len, FACTOR_MILLIFUEL)?;
    reserve_products(call, signal.dtype(), batch, [frames, frame, 2 * bins])?;
    by_type!(signal.data(), [F32 F64], data => {
        let window = window.map(Tensor::elements).transpose()?;
        let matrix = stft_matrix(window, frame, bins);
        let mut out = vec![Default::default(); elements];
        let spectra = out.chunks_exact_mut(frames * 2 * bins);
        for (signal, out) in data.chunks_exact(length).zip(spectra) {
            // Each frame is one row; rows overlap in the signal, so no frame is copied.
            let overlapping = Matrix {
                row_stride: step,
                ..Matrix::new(signal, frames, frame)
            };
            let factors = Matrix::new(&matrix, frame, 2 * bins);
            multiply(overlapping, factors, out, call.budget().threads());
        }
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// The only element of an input, as a size.
fn size(call: &Call<'_>, at: usize) -> Result<usize> {
    match call.ints(at)?[..] {
        [size] => to_usize(size),
        _ => Err(trap(format!("input {at} must have one element"))),
    }
}

/// The twiddle factors `[cos(t), -sin(t)]` for `t = 2πk / length` and `k` in `0..length`.
fn twiddles(length: usize) -> Vec<[f64; 2]> {
    let angle = |at: usize| TAU * at as f64 / length as f64;
    (0..length).map(|at| [libm::cos(angle(at)), -libm::sin(angle(at))]).collect()
}

/// The DFT matrix times the window, with the shape `[frame, bins, 2]`; the last axis is the real and imaginary part.
fn stft_matrix<T: Number>(window: Option<&[T]>, frame: usize, bins: usize) -> Vec<T> {
    let twiddles = twiddles(frame);
    let mut matrix = Vec::with_capacity(2 * frame * bins);
    for at in 0..frame {
        let weight = window.map_or(1.0, |window| window[at].to_f64());
        let factors = (0..bins).flat_map(|bin| twiddles[at * bin % frame]);
        matrix.extend(factors.map(|factor| T::from_f64(weight * factor)));
    }
    matrix
}

/// `DFT`. The inputs are the signal, and the optional `dft_length` and `axis`. The last axis of the
/// signal has length 1 if it is real and 2 if it is complex.
fn dft(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let signal = call.input(0)?;
    let axis = match call.optional(2) {
        Some(_) => call.scalar(2)?,
        None if call.opset() < 20 => call.int("axis").unwrap_or(1),
        None => -2,
    };
    let axis = normalize_axis(axis, signal.rank())?;
    let last = signal.rank() - 1;
    let input_length = signal.dims()[axis];
    let inverse = call.flag("inverse", false);
    let onesided = call.flag("onesided", false);
    // The inverse of a one-sided spectrum is a real signal.
    let to_real = inverse && onesided;
    let length = match call.optional(1) {
        Some(_) => size(call, 1)?,
        None if to_real => input_length.saturating_sub(1).saturating_mul(2),
        None => input_length,
    };
    let parts = signal.dims()[last];
    if axis == last || length == 0 || !(1..=2).contains(&parts) {
        let dims = signal.dims();
        return Err(trap(format!(
            "shape {dims:?} is invalid for a DFT of length {length} along axis {axis}"
        )));
    }
    let half = length / 2 + 1;
    let samples = input_length.min(if to_real { half } else { length });
    let bins = if onesided && !inverse { half } else { length };
    let dims = [samples, parts, bins, if to_real { 1 } else { 2 }];
    let matrix_len = volume(&dims)?;
    call.reserve_scratch(matrix_len, signal.dtype())?;
    call.reserve_scratch(length.saturating_mul(2), Dtype::F64)?;
    call.charge(matrix_len, FACTOR_MILLIFUEL)?;
    call.charge(length, ANGLE_MILLIFUEL)?;
    let factors = by_dtype!(signal.dtype(), numbers, T => {
        Tensor::new(dims, dft_matrix::<T>(dims, length, inverse))?
    });
    let mut signal = View::new(signal.clone(), 0..=last);
    // Truncates a longer signal. A shorter one needs no zero padding, as zeros add nothing to the sums.
    signal.axes[axis].length = samples;
    // As in `Einsum`, axes have labels: those of the signal are its axis indices, and `bin` and
    // `part` label the two new axes. The product sums over `axis` and `last`, and the new axes then
    // take their positions.
    let bin = last + 1;
    let part = last + 2;
    let factors = View::new(factors, [axis, last, bin, part].into_iter());
    let keep = |label: usize| label != axis && label != last;
    let spectrum = product(call, signal, factors, keep)?;
    let order = (0..last).map(|label| if label == axis { bin } else { label });
    let order: Vec<usize> = order.chain([part]).collect();
    Ok(vec![spectrum.in_order(call, &order)?.tensor])
}

/// The matrix of a DFT of `length` points, with the shape `[samples, parts, bins, out_parts]`.
/// `parts` and `out_parts` are 1 if the input or output is real, and 2 if it is complex.
fn dft_matrix<T: Number>(
    [samples, parts, bins, out_parts]: [usize; 4],
    length: usize,
    inverse: bool,
) -> Vec<T> {
    let twiddles = twiddles(length);
    let scale = if inverse { 1.0 / length as f64 } else { 1.0 };
    let mut factors = Vec::with_capacity(samples * parts * bins * out_parts);
    for sample in 0..samples {
        // A one-sided spectrum omits the conjugate bins, so all bins except 0 and the Nyquist bin count twice.
        let is_double = out_parts == 1 && sample > 0 && 2 * sample < length;
        let scale = if is_double { 2.0 * scale } else { scale };
        for part in 0..parts {
            for bin in 0..bins {
                let [cosine, sine] = twiddles[sample * bin % length].map(|x| x * scale);
                let sine = if inverse { -sine } else { sine };
                // An imaginary input contributes the twiddle factor multiplied by i.
                let factor = match part {
                    0 => [cosine, sine],
                    _ => [-sine, cosine],
                };
                factors.extend(factor.into_iter().take(out_parts).map(T::from_f64));
            }
        }
    }
    factors
}

/// `HammingWindow`. Before operator set 29 the coefficients are 25/46 and 21/46. From then on they
/// are the attributes `alpha` and `beta`, which default to 0.54 and 0.46.
fn hamming(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let factor = |name: &str, exact: f64, rounded: f32| match call.opset() {
        29.. => f64::from(call.float(name).unwrap_or(rounded)),
        _ => exact,
    };
    let alpha = factor("alpha", 25.0 / 46.0, 0.54);
    let beta = factor("beta", 21.0 / 46.0, 0.46);
    cosine_window(call, [alpha, -beta, 0.0])
}

/// The cosine-sum window `a0 + a1 * cos(t) + a2 * cos(2 * t)`, where `factors` is `[a0, a1, a2]` and `t = 2πn / N`.
fn cosine_window(call: &Call<'_>, factors: [f64; 3]) -> Result<Vec<Tensor>> {
    let size = size(call, 0)?;
    let to = call.dtype("output_datatype")?.unwrap_or(Dtype::F32);
    if !NUMBERS.contains(to) {
        return Err(unsupported_type(to));
    }
    let elements = call.reserve_output(&[size], to)?;
    call.reserve_scratch(elements, Dtype::F64)?;
    // N is `size` for a periodic window and `size - 1` for a symmetric one.
    let period = size as f64 - f64::from(!call.flag("periodic", true));
    let weight = |at: usize| {
        let angle = TAU * at as f64 / period;
        factors[0] + factors[1] * libm::cos(angle) + factors[2] * libm::cos(2.0 * angle)
    };
    let window: Vec<f64> = (0..size).map(weight).collect();
    Ok(vec![cast(Tensor::new([size], window)?, to)?])
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn assert_near(found: &Tensor, dims: &[usize], expected: &[f32]) {
        assert_eq!(found.dims(), dims);
        let found = found.elements::<f32>().unwrap();
        let near = |(x, y): (&f32, &f32)| (x - y).abs() < 1e-5;
        let near = found.iter().zip(expected).all(near);
        assert!(near, "{found:?}, not {expected:?}");
    }

    #[test]
    fn dft_transforms_real_and_complex_signals() {
        let real = tensor(&[1, 3, 1], [1.0_f32, 2.0, 4.0]);
        let root = 3.0_f32.sqrt();
        let spectrum = [7.0, 0.0, -2.0, root, -2.0, -root];
        assert_near(&node("DFT").output(&[real]), &[1, 3, 2], &spectrum);
        // The same signal, multiplied by the imaginary unit.
        let complex = tensor(&[1, 3, 2], [0.0_f32, 1.0, 0.0, 2.0, 0.0, 4.0]);
        let rotated = [0.0, 7.0, -root, -2.0, root, -2.0];
        assert_near(&node("DFT").output(&[complex]), &[1, 3, 2], &rotated);
    }

    #[test]
    fn inverse_transform_restores_the_signal() {
        let signal = || tensor(&[1, 3, 2, 1], [1.0_f32, 2.0, 4.0, -3.0, 0.5, 5.0]);
        let run = |case: TestNode, input: Tensor, length: i64| {
            let inputs = [input, Tensor::scalar(length), Tensor::scalar(1_i64)];
            case.output(&inputs)
        };
        let padded = [1.0, 2.0, 4.0, -3.0, 0.5, 5.0, 0.0, 0.0, 0.0, 0.0];
        for length in [4, 5] {
            let half = run(node("DFT").int("onesided", 1), signal(), length);
            assert_eq!(half.dims(), [1, 3, 2, 2]);
            let back = node("DFT").int("onesided", 1).int("inverse", 1);
            let back = run(back, half, length);
            let length = usize::try_from(length).unwrap();
            assert_near(&back, &[1, length, 2, 1], &padded[..2 * length]);
        }
        let old = || node("DFT").opset(17).int("axis", 1);
        let back = old().int("inverse", 1).output(&[old().output(&[signal()])]);
        let complex = [1.0, 0.0, 2.0, 0.0, 4.0, 0.0, -3.0, 0.0, 0.5, 0.0, 5.0, 0.0];
        assert_near(&back, &[1, 3, 2, 2], &complex);
    }

    #[test]
    fn invalid_axes_and_shapes_trap() {
        for (dims, axis) in [([1, 1, 2], -1_i64), ([1, 1, 2], 3), ([1, 2, 3], 1), ([1, 0, 1], 1)] {
            let signal = tensor(&dims, vec![0.0_f32; dims.iter().product()]);
            let inputs = vec![Some(signal), None, Some(Tensor::scalar(axis))];
            let error = node("DFT").run(inputs).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{dims:?} {axis}");
        }
    }

    #[test]
    fn windows_are_periodic_or_symmetric() {
        let window = |operator: &str, opset: i64, size: i64, periodic: i64| {
            let case = node(operator).opset(opset).int("periodic", periodic);
            case.output(&[Tensor::scalar(size)])
        };
        let hann = window("HannWindow", 17, 4, 1);
        assert_near(&hann, &[4], &[0.0, 0.5, 1.0, 0.5]);
        for (opset, end) in [(17, 2.0 / 23.0), (29, 0.08)] {
            let hamming = window("HammingWindow", opset, 3, 0);
            assert_near(&hamming, &[3], &[end, 1.0, end]);
        }
        let blackman = window("BlackmanWindow", 17, 5, 0);
        assert_near(&blackman, &[5], &[0.0, 0.34, 1.0, 0.34, 0.0]);
    }
}
