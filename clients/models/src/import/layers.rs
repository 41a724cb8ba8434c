//! [`Layers`]: builds the f32 layers of a model, and adds up their fuel.
//!
//! The prices are upper bounds of the engine's. They are part of the recipe and so of every root, and
//! do not follow when the engine becomes cheaper.

use palisade_requests::{Factor, FuelFormula, FuelTerm};
use palisade_sdk::Result;

use super::checkpoint::Checkpoint;
use super::graph::{Builder, dim, float, int};

const MARGIN_PERCENT: u128 = 8;
/// Prices in thousandths of a unit of fuel: opening a node, or starting it and sampling its output.
const NODE: usize = 4_000_000;
/// Mapping one weight into the process of a job.
pub(super) const WEIGHT: usize = 250;
/// One multiply-add of a matrix product, and copying one element of an operand for it.
const MULTIPLY: usize = 40;
const PACK: usize = 400;
/// One element of the output of a simple operator, and of an activation or normalisation. Both include
/// the new memory for which the tensors of a long text pay.
pub(super) const ELEMENT: usize = 1_750;
pub(super) const FUNCTION: usize = 3_600;
/// Checking one element of an output of the model.
pub(super) const OUTPUT: usize = 1_000;
/// One score of attention, apart from the multiplications.
const SCORE: usize = 6_400;
/// Starting a product, and starting a line of a softmax or normalisation.
const PRODUCT: usize = 600_000;
pub(super) const LINE: usize = 120_000;
/// Products are computed in whole tiles, which add up to one row and 15 columns.
const TILE_COLUMNS: usize = 16;

/// How often work is done. A row is one text or pair.
#[derive(Clone, Copy)]
pub(super) enum Per {
    Job,
    Row,
    Token,
    /// For any two tokens of a row.
    TokenPair,
}

pub(super) struct Layers {
    pub(super) builder: Builder,
    millifuel: [u128; 4],
}

impl Layers {
    pub(super) fn new(builder: Builder) -> Self {
        Self { builder, millifuel: [0; 4] }
    }

    /// Adds the product of `factors`, one of which is a price.
    pub(super) fn charge(&mut self, per: Per, factors: &[usize]) {
        self.millifuel[per as usize] += factors.iter().map(|one| *one as u128).product::<u128>();
    }

    pub(super) fn finish(mut self) -> (Builder, FuelFormula) {
        self.charge(Per::Job, &[self.builder.node_count(), NODE]);
        self.charge(Per::Row, &[self.builder.node_count(), NODE]);
        let [setup, by_degree @ ..] = self.millifuel.map(|millifuel| {
            let fuel = (millifuel * (100 + MARGIN_PERCENT)).div_ceil(100 * 1_000);
            u64::try_from(fuel).unwrap_or(u64::MAX)
        });
        let used = by_degree.into_iter().enumerate().filter(|(_, fuel)| *fuel > 0);
        let terms = used.map(|(degree, coefficient)| FuelTerm {
            coefficient,
            factors: vec![Factor::Input; degree],
        });
        (self.builder, FuelFormula { setup, terms: terms.collect() })
    }

    /// PyTorch's `Linear` without a bias, on a vector for each row or each token.
    pub(super) fn project(
        &mut self,
        weights: &mut Checkpoint,
        module: &str,
        (per, value): (Per, &str),
        [inputs, outputs]: [usize; 2],
    ) -> Result<String> {
        let matrix = weights.take(&format!("{module}.weight"), &[outputs, inputs])?;
        let columns = outputs.next_multiple_of(TILE_COLUMNS);
        self.charge(Per::Job, &[inputs, columns, WEIGHT]);
        self.charge(Per::Row, &[inputs, columns, PACK + MULTIPLY]);
        self.charge(per, &[inputs, PACK + columns * MULTIPLY]);
        self.charge(per, &[columns, ELEMENT]);
        let matrix = self.builder.transposed(&matrix);
        Ok(self.builder.apply("MatMul", &[value, &matrix]))
    }

    /// As [`project`](Self::project), with a bias.
    pub(super) fn linear(
        &mut self,
        weights: &mut Checkpoint,
        module: &str,
        (per, value): (Per, &str),
        [inputs, outputs]: [usize; 2],
    ) -> Result<String> {
        let product = self.project(weights, module, (per, value), [inputs, outputs])?;
        let bias = self.builder.tensor(&weights.take(&format!("{module}.bias"), &[outputs])?);
        self.charge(per, &[outputs, ELEMENT]);
        Ok(self.builder.apply("Add", &[&product, &bias]))
    }

    /// PyTorch's `LayerNorm` of the sum of two vectors for each token.
    pub(super) fn add_and_norm(
        &mut self,
        weights: &mut Checkpoint,
        module: &str,
        summands: [&str; 2],
        width: usize,
        epsilon: f32,
    ) -> Result<String> {
        let scale = self.builder.tensor(&weights.take(&format!("{module}.weight"), &[width])?);
        let bias = self.builder.tensor(&weights.take(&format!("{module}.bias"), &[width])?);
        self.charge(Per::Token, &[LINE + width * (ELEMENT + FUNCTION)]);
        let sum = self.builder.apply("Add", &summands);
        let epsilon = float("epsilon", epsilon);
        Ok(self.builder.apply_with("LayerNormalization", &[&sum, &scale, &bias], &[epsilon]))
    }

    /// Attention of every token to all others. `mask` is i32 `[rows, length]`, and `bias` is empty or
    /// `[1, heads, length, length]`.
    pub(super) fn attention(
        &mut self,
        [query, key, value]: [&str; 3],
        [mask, bias]: [&str; 2],
        heads: usize,
        head_width: usize,
    ) -> String {
        let size = head_width.next_multiple_of(TILE_COLUMNS);
        let padding = (2 + TILE_COLUMNS) * MULTIPLY;
        let corner = TILE_COLUMNS * (PACK + MULTIPLY);
        self.charge(Per::Row, &[heads, 2 * PRODUCT + size * corner]);
        self.charge(Per::Token, &[heads, LINE + size * (4 * PACK + 2 * ELEMENT + padding)]);
        self.charge(Per::TokenPair, &[heads, SCORE + 2 * size * MULTIPLY]);
        // With the default of -10,000, padding could get a weight above zero and so change a result.
        let attributes = [float("mask_filter_value", f32::MIN), int("num_heads", dim(heads))];
        let inputs = [query, key, value, "", mask, bias];
        self.builder.apply_with("com.microsoft.MultiHeadAttention", &inputs, &attributes)
    }
}
