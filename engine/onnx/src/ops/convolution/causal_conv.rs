//! `CausalConvWithState`: a causal depthwise 1-D convolution. The state carries the last input elements of each channel
//! over to the next run. A tap is one position of the kernel.

use crate::call::{Call, to_usize};
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::operator::{Kind, Operator, attribute, only_default, operator};
use crate::ops::elementwise::activation::swish;
use crate::{Dtype, Tensor};

const TYPES: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);

pub(crate) const OPERATORS: &[Operator] = &[
    BASE_OPERATOR.since(27).attributes(&[
        attribute("activation", Kind::String),
        attribute("dilation", Kind::Int).since(29),
    ]),
    // The earlier `com.microsoft` version. It defines up to three spatial axes (`ndim`); only one is supported.
    BASE_OPERATOR.microsoft().attributes(&[
        attribute("activation", Kind::String),
        attribute("dilation", Kind::Int),
        only_default("channels_last", 0),
        only_default("input_channel_offset", 0),
        only_default("input_channels", 0),
        only_default("ndim", 1),
        only_default("state_channels_last", -1),
        only_default("state_length", 0),
        only_default("state_update_capacity", 0),
        only_default("state_window", 0),
    ]),
];

const BASE_OPERATOR: Operator = operator("CausalConvWithState", |call| call.run_widened(convolve))
    .types(TYPES)
    .inputs(2, 4)
    .outputs(2);

/// Fixed prices per channel of a batch entry, and per tap of such a channel.
const CHANNEL_MILLIFUEL: u64 = 40_000;
const TAP_MILLIFUEL: u64 = 5_000;
/// Prices per multiply-add, and per element that passes through the activation.
const PRODUCT_MILLIFUEL: u64 = 200;
const ACTIVATION_MILLIFUEL: u64 = 1_000;

/// The sizes of a convolution.
struct Sizes {
    batch: usize,
    channels: usize,
    length: usize,
    taps: usize,
    dilation: usize,
    /// Length of the state per channel: `(taps - 1) · dilation`.
    history: usize,
}

impl Sizes {
    fn new(call: &Call<'_>) -> Result<Self> {
        let dilation = to_usize(call.int("dilation").unwrap_or(1))?;
        let input = call.input(0)?.dims();
        let weights = call.input(1)?.dims();
        let misfit = || trap(format!("invalid shapes: input {input:?}, weights {weights:?}"));
        let (&[batch, channels, length], &[filters, 1, taps]) = (input, weights) else {
            return Err(misfit());
        };
        let history = taps.saturating_sub(1).saturating_mul(dilation);
        let absent_or_has_dims =
            |at: usize, dims: &[usize]| call.optional(at).is_none_or(|input| input.dims() == dims);
        let fits = absent_or_has_dims(2, &[channels])
            && absent_or_has_dims(3, &[batch, channels, history]);
        if !fits || filters != channels || taps == 0 || dilation == 0 {
            return Err(misfit());
        }
        Ok(Self { batch, channels, length, taps, dilation, history })
    }
}

/// Inputs: 0 data, 1 weights, 2 bias, 3 past state. Outputs: 0 result, 1 new state.
///
/// Sums in the same order as `Conv`: fused multiply-adds from 0 over the taps, then the bias.
fn convolve(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let sizes = Sizes::new(call)?;
    let length = sizes.length;
    let taps = sizes.taps;
    let history = sizes.history;
    let activated = match call.text("activation").unwrap_or("none") {
        "none" => false,
        "silu" | "swish" => true,
        other => return Err(unsupported(format!("the activation {other:?}"))),
    };
    let dims = [sizes.batch, sizes.channels, length];
    let state_dims = [sizes.batch, sizes.channels, history];
    let elements = call.reserve_output(&dims, Dtype::F32)?;
    let state_elements = call.reserve_output(&state_dims, Dtype::F32)?;
    let line_length = history.saturating_add(length);
    call.reserve_scratch(line_length, Dtype::F32)?;
    // One line per channel of each batch entry, or none if both outputs are empty.
    let lines = (elements + state_elements) / line_length.max(1);
    call.charge(lines, CHANNEL_MILLIFUEL)?;
    call.charge(lines.saturating_mul(taps), TAP_MILLIFUEL)?;
    call.charge(elements.saturating_mul(taps), PRODUCT_MILLIFUEL)?;
    call.charge(if activated { elements } else { 0 }, ACTIVATION_MILLIFUEL)?;
    let input: &[f32] = call.elements(0)?;
    let weights: &[f32] = call.elements(1)?;
    let bias = call.optional(2).map(Tensor::elements::<f32>).transpose()?;
    let past = call.optional(3).map(Tensor::elements::<f32>).transpose()?;
    let mut out = vec![0.0; elements];
    let mut state = Vec::with_capacity(state_elements);
    // One channel: its past state (zeros if there is none), followed by its input.
    let mut line = vec![0.0; line_length];
    for at in 0..lines {
        if let Some(past) = past {
            line[..history].copy_from_slice(&past[at * history..][..history]);
        }
        line[history..].copy_from_slice(&input[at * length..][..length]);
        state.extend_from_slice(&line[length..]);
        let channel = at % sizes.channels;
        let weights = &weights[channel * taps..][..taps];
        let sums = &mut out[at * length..][..length];
        let bias = bias.map_or(0.0, |bias| bias[channel]);
        vectorised(
            #[inline(always)]
            || {
                for (tap, weight) in weights.iter().enumerate() {
                    add_scaled(sums, &line[tap * sizes.dilation..], *weight);
                }
                sums.iter_mut().for_each(|sum| *sum += bias);
                if activated {
                    // SiLU is `swish` with alpha = 1; it ignores the second parameter.
                    sums.iter_mut().for_each(|x| *x = swish(*x, [1.0; 2]));
                }
            },
        );
    }
    Ok(vec![Tensor::new(dims, out)?, Tensor::new(state_dims, state)?])
}

/// `sums[i] += factor · elements[i]`, as a fused multiply-add.
#[inline(always)]
pub(crate) fn add_scaled(sums: &mut [f32], elements: &[f32], factor: f32) {
    for (sum, x) in sums.iter_mut().zip(elements) {
        *sum = factor.mul_add(*x, *sum);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn convolution() -> TestNode {
        node("CausalConvWithState").int("dilation", 2).outputs(2)
    }

    #[test]
    fn two_runs_with_state_equal_one_run() {
        let input = |elements: &[f32]| Some(tensor(&[1, 2, elements.len() / 2], elements));
        let weights = Some(tensor(&[2, 1, 2], [10.0_f32, 1.0, -1.0, 2.0]));
        let bias = Some(tensor(&[2], [0.0_f32, 0.5]));
        let run = |elements: &[f32], state| {
            let inputs = vec![input(elements), weights.clone(), bias.clone(), state];
            let outputs = convolution().run(inputs).unwrap();
            <[Tensor; 2]>::try_from(outputs).unwrap()
        };
        let [whole, last] = run(&[1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, 8.0], None);
        let sums = [1.0_f32, 2.0, 13.0, 24.0, 10.5, 12.5, 9.5, 10.5];
        assert_eq!(whole, tensor(&[1, 2, 4], sums));
        assert_eq!(last, tensor(&[1, 2, 2], [3.0_f32, 4.0, 7.0, 8.0]));
        let [first, state] = run(&[1.0, 5.0], None);
        assert_eq!(first, tensor(&[1, 2, 1], [1.0_f32, 10.5]));
        let [rest, state] = run(&[2.0, 3.0, 4.0, 6.0, 7.0, 8.0], Some(state));
        let sums = [2.0_f32, 13.0, 24.0, 12.5, 9.5, 10.5];
        assert_eq!((rest, state), (tensor(&[1, 2, 3], sums), last));
    }

    #[test]
    fn sizes_must_fit() {
        let ones = |dims: &[usize]| Some(tensor(dims, vec![1.0_f32; dims.iter().product()]));
        for (weights, bias, past) in [
            (&[3, 1, 2][..], &[2][..], &[1, 2, 2][..]),
            (&[2, 1, 0], &[2], &[1, 2, 0]),
            (&[2, 1, 2], &[1], &[1, 2, 2]),
            (&[2, 1, 2], &[2], &[1, 2, 1]),
        ] {
            let inputs = vec![ones(&[1, 2, 3]), ones(weights), ones(bias), ones(past)];
            let error = convolution().run(inputs).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{weights:?} {bias:?} {past:?}");
        }
    }
}
