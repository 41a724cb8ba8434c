//! Recurrent layers: `RNN`, `GRU` and `LSTM`.
//!
//! A gate is `(x · W + Wb) + (h · R + Rb)`, where the products are as [`multiply`] defines them. A GRU's
//! hidden gate has `(reset · h) · R + Rb` in place of the second part, or `reset · (h · R + Rb)` if
//! `linear_before_reset`. An LSTM's peepholes are added last.
//!
//! `x · W` is computed for all time steps at once, `h · R` once per time step.

mod gates;
mod layer;
mod quantized;
mod sequence;
mod weights;

use crate::call::Call;
use crate::dtype::Types;
use crate::error::{Result, trap};
use crate::kernels::Matrix;
use crate::operator::{AttributeSpec, Claim, Kind, Operator, Prepared, attribute, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};
use gates::Activation;
use layer::Layer;
use quantized::quantized;
use sequence::{Cell, Sizes};
use weights::{LayerWeights, Pack, R, StateElement, W, Weights};

pub(super) const OPERATORS: &[Operator] = &[
    operator("RNN", |call| {
        call.run_widened(|call| run(call, Cell::Plain))
    })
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
    ])
    .pack(|_, constants, claim| pack(constants, claim, Cell::Plain, Weights::new)),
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
        .pack(|_, constants, claim| pack(constants, claim, Cell::Gru, Weights::new)),
    operator("LSTM", |call| {
        call.run_widened(|call| run(call, Cell::Lstm))
    })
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
    .pack(|_, constants, claim| pack(constants, claim, Cell::Lstm, Weights::new)),
    operator("DynamicQuantizeLSTM", |call| {
        states(call, Cell::Lstm, call.elements(0)?, quantized)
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
    .pack(|_, constants, claim| pack(constants, claim, Cell::Lstm, quantized)),
];

const F32: Types = Types::of(&[Dtype::F32]);

const ALPHA: AttributeSpec = attribute("activation_alpha", Kind::Floats);
const BETA: AttributeSpec = attribute("activation_beta", Kind::Floats);
const ACTIVATIONS: AttributeSpec = attribute("activations", Kind::Strings);
const CLIP: AttributeSpec = attribute("clip", Kind::Float);
const DIRECTION: AttributeSpec = attribute("direction", Kind::String);
const HIDDEN_SIZE: AttributeSpec = attribute("hidden_size", Kind::Int);
const LAYOUT: AttributeSpec = attribute("layout", Kind::Int).since(14);

/// Price of packing a weight that is not constant.
const PACK_MILLIFUEL: u64 = 1_000;

fn run(call: &mut Call<'_>, cell: Cell) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => states(call, cell, elements, Weights::new))
}

/// Returns `Y` (the hidden state after each time step), `Y_h` (the last one) and, for an LSTM, the cell state `Y_c`.
fn states<T: StateElement>(
    call: &Call<'_>,
    cell: Cell,
    elements: &[T],
    pack: Pack<T>,
) -> Result<Vec<Tensor>> {
    let constants = call.prepared::<LayerWeights<T>>().ok();
    let own = own_weights(call, constants, cell, pack)?;
    let weights = |nth: usize| {
        let constant = constants.and_then(|constants| constants[nth].as_ref());
        constant
            .or(own[nth].as_ref())
            .ok_or_else(|| trap("the weights are missing"))
    };
    let (of_inputs, of_states) = (weights(0)?, weights(1)?);
    let sizes = Sizes::new(call, cell, [of_inputs.dims, of_states.dims])?;
    let (all_dims, last_dims) = sizes.dims();
    // Intermediate states are needed only if something reads them.
    let all_dims = if call.is_output_used(0) {
        all_dims
    } else {
        vec![0]
    };
    let mut all = vec![T::default(); call.reserve_output(&all_dims, T::DTYPE)?];
    let mut last = vec![T::default(); call.reserve_output(&last_dims, T::DTYPE)?];
    let mut cells = match cell {
        Cell::Lstm => vec![T::default(); call.reserve_output(&last_dims, T::DTYPE)?],
        _ => Vec::new(),
    };
    let names = cell.activations();
    let activations = Activation::read(call, sizes.directions, names)?;
    if !last.is_empty() {
        let mut layer = Layer::new(call, cell, sizes)?;
        let inputs = Matrix::new(elements, sizes.steps * sizes.batch, sizes.inputs);
        for (direction, activations) in activations.chunks_exact(names.len()).enumerate() {
            let reverse = direction == 1 || call.text("direction") == Some("reverse");
            let weights = [of_inputs.of(direction), of_states.of(direction)];
            layer.run(direction, reverse, inputs, weights, activations, &mut all);
            layer.keep(direction, &mut last, &mut cells);
        }
    }
    let mut outputs = vec![
        Tensor::new(all_dims, all)?,
        Tensor::new(last_dims.clone(), last)?,
    ];
    if cell == Cell::Lstm {
        outputs.push(Tensor::new(last_dims, cells)?);
    }
    Ok(outputs)
}

/// Packs constant f32 weights when the model is loaded.
fn pack(
    constants: &mut [Option<Tensor>],
    claim: Claim<'_>,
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
    Some(Box::new(packed))
}

/// Packs the weights that are not constant.
fn own_weights<T: StateElement>(
    call: &Call<'_>,
    constants: Option<&LayerWeights<T>>,
    cell: Cell,
    pack: Pack<T>,
) -> Result<LayerWeights<T>> {
    let mut own = [None, None];
    for ((nth, at), own) in [W, R].into_iter().enumerate().zip(&mut own) {
        if constants.is_none_or(|constants| constants[nth].is_none()) {
            let mut claim = |elements, dtype| {
                call.reserve_scratch(elements, dtype)?;
                call.charge(elements, PACK_MILLIFUEL)
            };
            *own = Some(pack(at, cell, &|at| call.input(at), &mut claim)?);
        }
    }
    Ok(own)
}
