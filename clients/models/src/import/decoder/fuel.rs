//! The [`FuelFormula`] of a decoder, computed from its architecture.
//!
//! The formula is part of the model's root, so the engine's prices are frozen here rather than measured.
//! It bounds the runs of the graph, without the choice of tokens around them. All amounts are in fuel.

use palisade_requests::Factor::{self, Generated, Input, Scored};
use palisade_requests::cost::PIECE_TOKENS;
use palisade_requests::{FuelFormula, FuelTerm};

use super::architecture::Architecture;
use crate::Precision;

/// Covers what is too small to be listed.
const MARGIN: f64 = 1.04;
/// Starting the nodes of one layer, and those around the layers. Opening the model costs twice that.
const LAYER_NODES: f64 = 36_000.0;
const OTHER_NODES: f64 = 140_000.0;
/// From this many elements on, a tensor costs 1 more for each, because its memory is always new.
const LARGE_TENSOR: usize = 8 << 20;
/// Attention computes this many queries at once, and charges for this many keys more than they see.
const QUERY_TILE: usize = 8;
const SPARE_KEYS: f64 = 32.0;

/// The cost of multiplying by some matrices.
#[derive(Default)]
struct Products {
    /// Mapping the weights, once for a job.
    opening: f64,
    /// Several rows cost `start` once, and `row` each.
    start: f64,
    row: f64,
    /// A row that is multiplied alone.
    single: f64,
}

impl Products {
    /// Each shape is `[outputs, inputs]`.
    fn new(shapes: &[[usize; 2]], precision: Precision) -> Self {
        let mut sum = Self::default();
        for &[outputs, inputs] in shapes {
            let weights = (outputs.next_multiple_of(16) * inputs) as f64;
            let padded = (outputs.next_multiple_of(64) * inputs) as f64;
            let copies = 0.4 * inputs as f64 + 0.75 * outputs as f64 + 16.0;
            let (bytes, single) = match precision {
                Precision::F32 => (4.0 * weights, 0.44 * weights),
                Precision::Int8 => (1.125 * padded, 0.12 * padded),
                Precision::Int4 => (0.625 * padded, 0.12 * padded),
            };
            sum.opening += bytes / 16.0;
            sum.start += 0.4 * weights;
            sum.row += 0.04 * weights + copies;
            sum.single += single + copies;
        }
        sum
    }
}

/// The costs that generation and embedding share, summed over the layers.
struct Costs {
    layers: Products,
    output: Products,
    /// Starting all nodes once.
    nodes: f64,
    /// All that a token costs besides products and attention scores.
    token: f64,
    /// The elements that one layer writes for a token.
    activations: f64,
    /// One query head costs `query + key · position`.
    query: f64,
    key: f64,
}

impl Costs {
    fn new(architecture: &Architecture, precision: Precision) -> Self {
        let Architecture { width, mlp_width, heads, key_value_heads, head_size, .. } =
            *architecture;
        let queries = heads * head_size;
        let keys = key_value_heads * head_size;
        let attention = [[queries, width], [keys, width], [keys, width], [width, queries]];
        let mlp = [[mlp_width, width], [mlp_width, width], [width, mlp_width]];
        let count = architecture.windows.len();
        let layers = Products::new(&[&attention[..], &mlp].concat().repeat(count), precision);

        let elementwise = 8 * width + 4 * mlp_width + 5 * queries + 9 * keys;
        let lines = 320 + 140 * (heads + key_value_heads);
        let angles = 100 * head_size * architecture.ropes().count();
        let activations = 10 * width + 5 * mlp_width + 8 * (queries + keys);
        let token = count * (elementwise + lines) + angles + 16 * width + activations;

        let score = 0.08 * head_size as f64 + architecture.attention_cap.map_or(2.0, |_| 4.0);
        let mut query = SPARE_KEYS * score * count as f64;
        let mut key = 0.0;
        // A polynomial cannot level off at the window. One that is cheap beside the products is counted as
        // always full, and any other as unlimited.
        let cheap = layers.row / (8 * count * heads) as f64;
        for window in &architecture.windows {
            match window.map(|window| window as f64 * score).filter(|full| *full < cheap) {
                Some(full) => query += full,
                None => key += score,
            }
        }
        Self {
            layers,
            output: Products::new(&[[architecture.vocabulary, width]], precision),
            nodes: OTHER_NODES + LAYER_NODES * count as f64,
            token: token as f64,
            activations: activations as f64,
            query,
            key,
        }
    }

    /// Opening the model with its embeddings.
    fn opening(&self) -> f64 {
        self.output.opening + self.layers.opening + 2.0 * self.nodes
    }

    /// Starting a pass, and a row of padding.
    fn first_pass(&self) -> f64 {
        self.layers.start + self.layers.row + self.nodes
    }
}

pub(super) fn of_generation(architecture: &Architecture, precision: Precision) -> FuelFormula {
    let Architecture { vocabulary, heads, key_value_heads, head_size, .. } = *architecture;
    let costs = Costs::new(architecture, precision);
    let Costs { ref layers, ref output, nodes, token, query, key, .. } = costs;
    let piece = f64::from(PIECE_TOKENS);
    let padded_heads =
        (key_value_heads * (heads / key_value_heads).next_multiple_of(QUERY_TILE)) as f64;

    // What each step costs for each token in the cache.
    let keys = key_value_heads * head_size;
    let context = architecture.context();
    let count = architecture.windows.len();
    let surcharge = if keys.saturating_mul(context) < LARGE_TENSOR { 0 } else { 2 * keys * count };
    let scratch = if 256 * (context + 2 * head_size + 8) < LARGE_TENSOR { 0 } else { 256 };
    let angles = 4 * head_size * architecture.ropes().count();
    let cached = (count * (keys + scratch) + angles) as f64;
    let large = cached + surcharge as f64;

    // A token takes new memory once, for its keys and values before and after a step.
    let token = token + (4 * keys * count) as f64;
    let logits = (12 * vocabulary) as f64;
    let read = layers.row + token + heads as f64 * query + (layers.start + nodes) / piece + large;
    let written = layers.single + token + padded_heads * query + nodes + output.single + logits;
    let attended = padded_heads * key + cached;
    let mut formula = formula(
        costs.opening() + output.opening,
        &[
            (costs.first_pass() + output.start + logits, &[]),
            (read, &[Input]),
            ((heads as f64 * key + large / piece) / 2.0, &[Input, Input]),
            (written, &[Generated]),
            (attended, &[Generated, Input]),
            (attended / 2.0, &[Generated, Generated]),
            (output.row + output.start / piece + logits, &[Scored]),
        ],
    );
    // The surcharge begins when the cache is a large tensor, which few jobs reach. For new tokens it is
    // bounded by a parabola through that point, which adds little to shorter texts.
    let parabola = surcharge.saturating_mul(keys).div_ceil(LARGE_TENSOR) as u64;
    formula.terms.extend([
        FuelTerm { coefficient: parabola, factors: vec![Generated, Input, Input] },
        FuelTerm { coefficient: parabola, factors: vec![Generated, Generated, Input] },
        FuelTerm {
            coefficient: parabola.div_ceil(3),
            factors: vec![Generated, Generated, Generated],
        },
    ]);
    formula
}

pub(super) fn of_embedding(architecture: &Architecture, precision: Precision) -> FuelFormula {
    let costs = Costs::new(architecture, precision);
    let Costs { ref layers, token, query, key, .. } = costs;
    let heads = architecture.heads as f64;
    let padding = (architecture.key_value_heads * (QUERY_TILE - 1)) as f64;
    // In a long text, every value is a large tensor.
    let new_memory = costs.activations * architecture.windows.len() as f64;
    formula(
        costs.opening(),
        &[
            (costs.first_pass() + padding * query, &[]),
            (layers.row + token + new_memory + heads * query + padding * key, &[Input]),
            (heads * key / 2.0, &[Input, Input]),
        ],
    )
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "whole and not negative"
)]
fn formula(setup: f64, terms: &[(f64, &[Factor])]) -> FuelFormula {
    let with_margin = |fuel: f64| (fuel * MARGIN).ceil() as u64;
    let terms = terms.iter().map(|(fuel, factors)| FuelTerm {
        coefficient: with_margin(*fuel),
        factors: factors.to_vec(),
    });
    FuelFormula { setup: with_margin(setup), terms: terms.collect() }
}
