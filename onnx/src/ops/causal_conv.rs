//! `CausalConvWithState`: a causal depthwise 1-D convolution. The state carries the last input elements of each channel
//! over to the next run. A tap is one position of the kernel.

use super::activation::swish;
use crate::call::{Call, to_usize};
use crate::dtype::Types;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);

pub(super) const OPERATORS: &[Operator] = &[
    CONVOLUTION.since(27).attributes(&[
        attribute("activation", Kind::String),
        attribute("dilation", Kind::Int).since(29),
    ]),
    // The earlier `com.microsoft` version. It defines up to three spatial axes (`ndim`); only one is supported.
    CONVOLUTION.microsoft().attributes(&[
        attribute("activation", Kind::String),
        attribute("dilation", Kind::Int),
        attribute("ndim", Kind::Int),
    ]),
];

const CONVOLUTION: Operator = operator("CausalConvWithState", |call| call.run_widened(convolve))
    .types(FLOATS)
    .inputs(2, 4)
    .outputs(2);

/// Prices per channel of a batch entry, per tap of such a channel, per multiply-add, and per activated element.
const CHANNEL_MILLIFUEL: u64 = 40_000;
const TAP_MILLIFUEL: u64 = 5_000;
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
        let (input, weights) = (call.input(0)?.dims(), call.input(1)?.dims());
        let misfit = || trap(format!("an input of {input:?} does not fit {weights:?}"));
        let (&[batch, channels, length], &[filters, 1, taps]) = (input, weights) else {
            return Err(misfit());
        };
        let history = taps.saturating_sub(1).saturating_mul(dilation);
        let has =
            |at: usize, dims: &[usize]| call.optional(at).is_none_or(|given| given.dims() == dims);
        let fits = has(2, &[channels]) && has(3, &[batch, channels, history]);
        if !fits || filters != channels || taps == 0 || dilation == 0 {
            return Err(misfit());
        }
        Ok(Self {
            batch,
            channels,
            length,
            taps,
            dilation,
            history,
        })
    }
}

/// Sums in the same order as `Conv`: fused multiply-adds from 0 over the taps, then the bias.
fn convolve(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let sizes = Sizes::new(call)?;
    let (length, taps, history) = (sizes.length, sizes.taps, sizes.history);
    let activated = match call.text("activation").unwrap_or("none") {
        "none" => false,
        "silu" | "swish" => true,
        other => return Err(unsupported(format!("the activation {other:?}"))),
    };
    if call.int("ndim").is_some_and(|axes| axes != 1) {
        return Err(unsupported("an ndim other than 1"));
    }
    let dims = [sizes.batch, sizes.channels, length];
    let state_dims = [sizes.batch, sizes.channels, history];
    let elements = call.reserve_output(&dims, Dtype::F32)?;
    let kept = call.reserve_output(&state_dims, Dtype::F32)?;
    let all = history.saturating_add(length);
    call.reserve_scratch(all, Dtype::F32)?;
    let lines = (elements + kept) / all.max(1);
    call.charge(lines, CHANNEL_MILLIFUEL)?;
    call.charge(lines.saturating_mul(taps), TAP_MILLIFUEL)?;
    call.charge(elements.saturating_mul(taps), PRODUCT_MILLIFUEL)?;
    call.charge(if activated { elements } else { 0 }, ACTIVATION_MILLIFUEL)?;
    let (input, weights): (&[f32], &[f32]) = (call.elements(0)?, call.elements(1)?);
    let bias = call.optional(2).map(Tensor::elements::<f32>).transpose()?;
    let past = call.optional(3).map(Tensor::elements::<f32>).transpose()?;
    let (mut out, mut state) = (vec![0.0; elements], Vec::with_capacity(kept));
    // One channel: its past state (zeros if there is none), followed by its input.
    let mut line = vec![0.0; all];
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
                    sums.iter_mut().for_each(|x| *x = swish(*x, [1.0; 2]));
                }
            },
        );
    }
    Ok(vec![
        Tensor::new(dims, out)?,
        Tensor::new(state_dims, state)?,
    ])
}

/// `sums[i] += factor · elements[i]`, as a fused multiply-add.
#[inline(always)]
pub(super) fn add_scaled(sums: &mut [f32], elements: &[f32], factor: f32) {
    for (sum, x) in sums.iter_mut().zip(elements) {
        *sum = factor.mul_add(*x, *sum);
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Case, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn convolution() -> Case {
        node("CausalConvWithState").int("dilation", 2).outputs(2)
    }

    #[test]
    fn a_state_joins_two_runs() {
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
            let ended = convolution().run(inputs).unwrap_err();
            assert_eq!(ended.kind, ErrorKind::Trap, "{weights:?} {bias:?} {past:?}");
        }
    }
}
