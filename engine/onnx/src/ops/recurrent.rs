//! Recurrent layers: `RNN`, `GRU` and `LSTM`.
//!
//! With the standard's names, `x` is the input of a time step and `h` the previous hidden state;
//! `W` and `R` are their weights, and `Wb` and `Rb` their biases.
//!
//! A gate is `(x · W + Wb) + (h · R + Rb)`, with products as in `kernels::multiply`. A GRU's
//! hidden gate has `(reset · h) · R + Rb` in place of the second part, or `reset · (h · R + Rb)` if
//! `linear_before_reset`. An LSTM's peepholes are added last.
//!
//! `x · W` is computed for all time steps at once, `h · R` once per time step. The weights are
//! first packed, that is, copied into the layout of the matrix kernel: at load time if they are
//! f32 or quantised constants that no other node reads, otherwise in each call.

mod gates;
mod layer;
mod quantized;
mod sequence;
mod weights;

use std::sync::Arc;

use crate::call::Call;
use crate::dtype::Types;
use crate::error::{Result, trap};
use crate::kernels::Matrix;
use crate::operator::{AttributeSpec, Kind, Operator, Prepared, ReserveFn, attribute, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};
use gates::Activation;
use layer::Layer;
use quantized::pack_quantized;
use sequence::{Cell, Sizes};
use weights::{LayerWeights, Pack, R, StateElement, W, Weights};

pub(super) const OPERATORS: &[Operator] = &[
    operator("RNN", |call| call.run_widened(|call| run(call, Cell::Plain)))
        .inputs(3, 6)
        .outputs(2)
        .attributes(&[ALPHA, BETA, ACTIVATIONS, CLIP, DIRECTION, HIDDEN_SIZE, LAYOUT])
        .pack::<LayerWeights<f32>>(|_, constants, claim| {
            pack_constants(constants, claim, Cell::Plain, Weights::new)
        }),
    operator("GRU", |call| call.run_widened(|call| run(call, Cell::Gru)))
        .inputs(3, 6)
        .outputs(2)
        .attributes(&[
            ALPHA,
            BETA,
            ACTIVATIONS,
            CLIP,
            DIRECTION,
            HIDDEN_SIZE,
            LAYOUT,
            attribute("linear_before_reset", Kind::Int),
        ])
        .pack::<LayerWeights<f32>>(|_, constants, claim| {
            pack_constants(constants, claim, Cell::Gru, Weights::new)
        }),
    operator("LSTM", |call| call.run_widened(|call| run(call, Cell::Lstm)))
        .inputs(3, 8)
        .outputs(3)
        .attributes(&[
            ALPHA,
            BETA,
            ACTIVATIONS,
            CLIP,
            DIRECTION,
            HIDDEN_SIZE,
            LAYOUT,
            attribute("input_forget", Kind::Int),
        ])
        .pack::<LayerWeights<f32>>(|_, constants, claim| {
            pack_constants(constants, claim, Cell::Lstm, Weights::new)
        }),
    operator("DynamicQuantizeLSTM", |call| {
        run_layer(call, Cell::Lstm, call.elements(0)?, pack_quantized)
    })
    .microsoft()
    .types(F32)
    .inputs(12, 12)
    .outputs(3)
    .attributes(&[
        ALPHA,
        BETA,
        ACTIVATIONS,
        CLIP,
        DIRECTION,
        HIDDEN_SIZE,
        attribute("input_forget", Kind::Int),
    ])
    .pack::<LayerWeights<f32>>(|_, constants, claim| {
        pack_constants(constants, claim, Cell::Lstm, pack_quantized)
    }),
];

const F32: Types = Types::of(&[Dtype::F32]);

const ALPHA: AttributeSpec = attribute("activation_alpha", Kind::Floats);
const BETA: AttributeSpec = attribute("activation_beta", Kind::Floats);
const ACTIVATIONS: AttributeSpec = attribute("activations", Kind::Strings);
const CLIP: AttributeSpec = attribute("clip", Kind::Float);
const DIRECTION: AttributeSpec = attribute("direction", Kind::String);
const HIDDEN_SIZE: AttributeSpec = attribute("hidden_size", Kind::Int);
const LAYOUT: AttributeSpec = attribute("layout", Kind::Int).since(14);

/// Price per element of packing weights at run time.
const PACK_MILLIFUEL: u64 = 1_000;

fn run(call: &mut Call<'_>, cell: Cell) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => run_layer(call, cell, elements, Weights::new))
}

/// Returns `Y` (the hidden state after each time step), `Y_h` (the last one) and, for an LSTM, the cell state `Y_c`.
fn run_layer<T: StateElement>(
    call: &Call<'_>,
    cell: Cell,
    elements: &[T],
    pack: Pack<T>,
) -> Result<Vec<Tensor>> {
    let prepacked = call.prepared::<LayerWeights<T>>().ok();
    let packed_now = pack_remaining(call, prepacked, cell, pack)?;
    let weights = |nth: usize| {
        let constant = prepacked.and_then(|prepacked| prepacked[nth].as_ref());
        constant.or(packed_now[nth].as_ref()).ok_or_else(|| trap("the weights are missing"))
    };
    let input_weights = weights(0)?;
    let state_weights = weights(1)?;
    let sizes = Sizes::new(call, cell, [input_weights.dims, state_weights.dims])?;
    let (all_dims, last_dims) = sizes.dims();
    // `Y` stays empty if the node does not use that output.
    let all_dims = if call.is_output_used(0) { all_dims } else { vec![0] };
    let mut all_states = vec![T::default(); call.reserve_output(&all_dims, T::DTYPE)?];
    let mut last_states = vec![T::default(); call.reserve_output(&last_dims, T::DTYPE)?];
    let mut last_cells = match cell {
        Cell::Lstm => vec![T::default(); call.reserve_output(&last_dims, T::DTYPE)?],
        _ => Vec::new(),
    };
    let default_activations = cell.activations();
    let activations = Activation::read(call, sizes.directions, default_activations)?;
    if !last_states.is_empty() {
        let mut layer = Layer::new(call, cell, sizes)?;
        let inputs = Matrix::new(elements, sizes.steps * sizes.batch, sizes.inputs);
        for (direction, activations) in
            activations.chunks_exact(default_activations.len()).enumerate()
        {
            // The second direction of a bidirectional layer runs backwards in time.
            let reverse = direction == 1 || call.text("direction") == Some("reverse");
            let weights = [input_weights.of(direction), state_weights.of(direction)];
            layer.run(direction, reverse, inputs, weights, activations, &mut all_states);
            layer.write_last_states(direction, &mut last_states, &mut last_cells);
        }
    }
    let mut outputs =
        vec![Tensor::new(all_dims, all_states)?, Tensor::new(last_dims.clone(), last_states)?];
    if cell == Cell::Lstm {
        outputs.push(Tensor::new(last_dims, last_cells)?);
    }
    Ok(outputs)
}

/// Packs constant weights for f32 inputs when the model is loaded, and removes them from
/// `constants`. Weights that cannot be packed now are left to `pack_remaining`.
fn pack_constants(
    constants: &mut [Option<Tensor>],
    claim: ReserveFn<'_>,
    cell: Cell,
    pack: Pack<f32>,
) -> Prepared {
    let mut packed = [None, None];
    for (at, packed) in [W, R].into_iter().zip(&mut packed) {
        let constant = |at: usize| {
            let constant = constants.get(at).and_then(Option::as_ref);
            constant.ok_or_else(|| trap(format!("input {at} is not constant")))
        };
        *packed = pack(at, cell, &constant, claim).ok();
        if packed.is_some() {
            constants[at] = None;
        }
    }
    let packed: LayerWeights<f32> = packed;
    Some(Arc::new(packed))
}

/// Packs the weights that `pack_constants` has not packed at load time.
fn pack_remaining<T: StateElement>(
    call: &Call<'_>,
    prepacked: Option<&LayerWeights<T>>,
    cell: Cell,
    pack: Pack<T>,
) -> Result<LayerWeights<T>> {
    let mut packed_now = [None, None];
    for ((nth, at), packed_now) in [W, R].into_iter().enumerate().zip(&mut packed_now) {
        if prepacked.is_none_or(|prepacked| prepacked[nth].is_none()) {
            let mut claim = |elements, dtype| {
                call.reserve_scratch(elements, dtype)?;
                call.charge(elements, PACK_MILLIFUEL)
            };
            *packed_now = Some(pack(at, cell, &|at| call.input(at), &mut claim)?);
        }
    }
    Ok(packed_now)
}
