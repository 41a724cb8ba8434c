//! `BatchNormalization` (inference only) and `LRN` (local response normalisation).

use crate::call::{Call, to_usize};
use crate::convert::{Number, narrow, widen};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::kernels::{fold_lines, vectorised};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::{Lines, volume};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("BatchNormalization", batch_normalization)
        .until(13)
        .inputs(5, 5)
        .outputs(5)
        .attributes(&[
            attribute("epsilon", Kind::Float),
            attribute("momentum", Kind::Float),
            attribute("spatial", Kind::Int).until(8),
        ])
        .millifuel_per_write(300),
    operator("BatchNormalization", batch_normalization)
        .since(14)
        .inputs(5, 5)
        .outputs(3)
        .attributes(&[
            attribute("epsilon", Kind::Float),
            attribute("momentum", Kind::Float),
            attribute("training_mode", Kind::Int),
        ])
        .millifuel_per_write(300),
    operator("LRN", |call| call.run_widened(local_response_normalization))
        .attributes(&[
            attribute("alpha", Kind::Float),
            attribute("beta", Kind::Float),
            attribute("bias", Kind::Float),
            attribute("size", Kind::Int),
        ])
        .millifuel_per_write(3_000),
];

/// `(x − mean) · scale / √(variance + epsilon) + bias`; the parameters are inputs with a value for each channel.
fn batch_normalization(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    // Outputs 1 to 4 are statistics that only training produces.
    if call.flag("training_mode", false) || (1..5).any(|output| call.is_output_used(output)) {
        return Err(unsupported("training"));
    }
    let input = call.take(0)?;
    let dims = input.dims().to_vec();
    let dtype = input.dtype();
    let spatial_dims = dims.get(2..).unwrap_or_default();
    let (channels, channel_size) = match call.flag("spatial", true) {
        true => (dims.get(1).copied().unwrap_or(1), volume(spatial_dims)?),
        // With `spatial = 0`, each element of a sample has its own parameters.
        false => (volume(dims.get(1..).unwrap_or_default())?, 1),
    };
    call.reserve_output(&dims, dtype)?;
    // `run_widened` would reject parameters of another type than the input, which are allowed here.
    if matches!(dtype, Dtype::F16 | Dtype::BF16) {
        call.reserve_scratch(input.len(), Dtype::F32)?;
    }
    by_type!(widen(input)?.into_parts().1, [F32 F64], elements => {
        let mut elements = unshared(elements);
        scale_channels(call, &mut elements, channels, channel_size)?;
        Ok(vec![narrow(Tensor::new(dims, elements)?, dtype)?])
    })
}

/// Normalises `elements`, of shape `[batch, channels, channel_size]`, in place.
fn scale_channels<T: Number>(
    call: &Call<'_>,
    elements: &mut [T],
    channels: usize,
    channel_size: usize,
) -> Result<()> {
    let [scale, bias, mean, variance] =
        [1, 2, 3, 4].map(|at| channel_parameters::<T>(call, at, channels));
    let scale = scale?;
    let bias = bias?;
    let mean = mean?;
    let variance = variance?;
    let epsilon = f64::from(call.float("epsilon").unwrap_or(1e-5));
    let slope = |(scale, variance): (&T, &T)| {
        T::from_f64(scale.to_f64() / (variance.to_f64() + epsilon).sqrt())
    };
    call.reserve_scratch(channels, T::DTYPE)?;
    let slopes: Vec<T> = scale.iter().zip(&variance).map(slope).collect();
    vectorised(
        #[inline(always)]
        || {
            for sample in elements.chunks_exact_mut(channels.saturating_mul(channel_size).max(1)) {
                let parameters = mean.iter().zip(&slopes).zip(&bias);
                // With one element per channel, loop over the channels so that the loop vectorises.
                if channel_size == 1 {
                    for (x, ((mean, slope), bias)) in sample.iter_mut().zip(parameters) {
                        *x = x.minus(*mean).times(*slope).plus(*bias);
                    }
                    continue;
                }
                for (channel, ((mean, slope), bias)) in
                    sample.chunks_exact_mut(channel_size).zip(parameters)
                {
                    for x in channel {
                        *x = x.minus(*mean).times(*slope).plus(*bias);
                    }
                }
            }
        },
    );
    Ok(())
}

/// Price of converting one parameter of a channel, including a share of computing `scale / √(variance + epsilon)`.
const PARAMETER_MILLIFUEL: u64 = 500;

/// Reads an input with one number for each channel, converted to the element type.
fn channel_parameters<T: Number>(call: &Call<'_>, at: usize, channels: usize) -> Result<Vec<T>> {
    let input = call.input(at)?;
    if input.len() != channels {
        let length = input.len();
        return Err(trap(format!("input {at} has {length} elements for {channels} channels")));
    }
    call.charge(channels, PARAMETER_MILLIFUEL)?;
    call.reserve_scratch(channels, T::DTYPE)?;
    by_type!(input.data(), [F32 F64 F16 BF16], elements => {
        Ok(elements.iter().map(|element| T::from_f64(element.to_f64())).collect())
    })
}

/// Divides each element by `(bias + alpha / size · Σ x²)^beta`. The sum covers `size`
/// neighbouring channels.
fn local_response_normalization(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let dims = input.dims();
    let size =
        to_usize(call.int("size").ok_or_else(|| bad_model("the attribute size is missing"))?)?;
    if size == 0 {
        return Err(trap("size must be positive"));
    }
    let &[_, channels, ..] = dims else {
        return Err(trap("the input has no channel axis"));
    };
    let elements = call.reserve_output(dims, input.dtype())?;
    call.charge(elements.saturating_mul(size.min(channels)), SQUARE_MILLIFUEL)?;
    let inner = Lines::along(dims, 1).inner;
    call.charge(elements / inner.max(1), CHANNEL_MILLIFUEL)?;
    if call.float("beta").is_some_and(|beta| beta != BETA_DEFAULT) {
        call.charge(elements, POWER_MILLIFUEL)?;
    }
    // Reserve the sums of squares for one channel.
    call.reserve_scratch(inner.min(elements), input.dtype())?;
    let neighbours = (size.saturating_sub(1) / 2, size / 2);
    by_type!(input.data(), [F32 F64], elements => {
        let normalised = divide_by_neighbours(call, elements, (channels, inner), neighbours);
        Ok(vec![Tensor::new(dims, normalised)?])
    })
}

/// Price of adding one square to a sum.
const SQUARE_MILLIFUEL: u64 = 200;
/// Price of allocating and combining the sums of one channel.
const CHANNEL_MILLIFUEL: u64 = 40_000;
/// Price of a power with another exponent than [`BETA_DEFAULT`], which `libm` computes.
const POWER_MILLIFUEL: u64 = 30_000;
const BETA_DEFAULT: f32 = 0.75;

/// Computes LRN on `[batch, channels, inner]`. Each sum covers the channel itself, `before`
/// earlier channels and `after` later channels.
fn divide_by_neighbours<T: Number>(
    call: &Call<'_>,
    elements: &[T],
    (channels, inner): (usize, usize),
    (before, after): (usize, usize),
) -> Vec<T> {
    let parameter = |name, default| f64::from(call.float(name).unwrap_or(default));
    let bias = parameter("bias", 1.0);
    let beta = parameter("beta", BETA_DEFAULT);
    let alpha = parameter("alpha", 1e-4) / (before + after + 1) as f64;
    let mut out = Vec::with_capacity(elements.len());
    for sample in elements.chunks_exact(channels.saturating_mul(inner).max(1)) {
        for (at, channel) in sample.chunks_exact(inner).enumerate() {
            let end = channels.min(at.saturating_add(after).saturating_add(1));
            let first = at.saturating_sub(before);
            let lines = Lines { outer: 1, length: end - first, inner };
            let window = &sample[first * inner..end * inner];
            let squares = fold_lines(window, lines, T::default(), |x| x.times(x), T::plus);
            let pairs = channel.iter().zip(&squares);
            let divide = |(x, squares): (&T, &T)| {
                let base = bias + alpha * squares.to_f64();
                T::from_f64(x.to_f64() / power(base, beta))
            };
            vectorised(
                #[inline(always)]
                || out.extend(pairs.map(divide)),
            );
        }
    }
    out
}

/// `base^exponent`, by square roots for the usual exponent 0.75.
#[inline(always)]
fn power(base: f64, exponent: f64) -> f64 {
    if exponent == f64::from(BETA_DEFAULT) {
        let root = base.sqrt();
        return root * root.sqrt();
    }
    libm::pow(base, exponent)
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn statistics_may_have_another_type_than_the_elements() {
        let half = |values: [f32; 2]| tensor(&[2], values.map(half::f16::from_f32));
        let one_two = half([1.0, 2.0]);
        let ones = half([1.0, 1.0]);
        let input = tensor(&[1, 2, 2], [1.0_f32, 2.0, 3.0, 4.0]);
        let inputs = [input, ones.clone(), one_two.clone(), one_two, ones];
        let output = node("BatchNormalization").float("epsilon", 0.0).output(&inputs);
        assert_eq!(output, tensor(&[1, 2, 2], [1.0_f32, 2.0, 3.0, 4.0]));
    }

    #[test]
    fn training_is_refused() {
        let ones = || Some(tensor(&[1], [1.0_f32]));
        let inputs = || vec![ones(), ones(), ones(), ones(), ones()];
        let node = || node("BatchNormalization");
        for case in [node().int("training_mode", 1), node().outputs(2)] {
            let kind = case.run(inputs()).unwrap_err().kind;
            assert_eq!(kind, ErrorKind::UnsupportedOperator);
        }
    }

    #[test]
    fn a_size_beyond_the_channels_covers_them_all() {
        let input = tensor(&[1, 2], [1.0_f32, 2.0]);
        let node = || node("LRN").float("bias", 0.0).float("beta", 1.0).float("alpha", 1.0);
        let output = node().int("size", i64::MAX).output(std::slice::from_ref(&input));
        let elements = output.elements::<f32>().unwrap();
        // The expected value is 1 / ((1² + 2²) / size), with a size of about 2⁶³.
        assert!((elements[0] / 1.844_674_4e18 - 1.0).abs() < 1e-6, "{elements:?}");
        for size in [0, -1] {
            let result = node().int("size", size).run(vec![Some(input.clone())]);
            assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
        }
    }
}
