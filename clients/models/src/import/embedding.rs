//! Appends pooling and the further modules of sentence-transformers to a graph, so that a proof covers
//! the embedding itself.
//!
//! Exports have any operator set, so this avoids the operators whose form has changed, like `ReduceSum`.

use palisade_api::{ErrorCode, refuse};
use palisade_requests::{FuelFormula, ports};
use palisade_sdk::Result;

use super::graph::{Builder, F32, ModelProto, Port, dim, int, int_list};
use super::layers::{FUNCTION, LINE, Layers, OUTPUT, Per};
use super::modules::{Dense, Pipeline, PipelineStep};

/// Names of the output with a vector for each token: `[rows, tokens, dimensions]`.
pub(super) const HIDDEN_STATES: [&str; 2] = ["last_hidden_state", "token_embeddings"];

/// How the vectors of a text's tokens become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pooling {
    Mean,
    /// That of the first token.
    Cls,
    LastToken,
    /// The largest value in each dimension.
    Max,
    /// The sum, divided by the square root of the number of tokens.
    MeanSqrtLength,
    /// The mean in which the n-th token has the weight n.
    WeightedMean,
}

impl Pooling {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mean => "mean",
            Self::Cls => "cls",
            Self::LastToken => "last-token",
            Self::Max => "max",
            Self::MeanSqrtLength => "mean-sqrt-length",
            Self::WeightedMean => "weighted-mean",
        }
    }
}

/// The vectors that are pooled.
#[derive(Clone, Copy)]
pub(super) struct Hidden<'a> {
    pub(super) name: &'a str,
    /// `None` if an export does not declare it.
    pub(super) width: Option<usize>,
    /// How many tokens at the start of each row are left out.
    pub(super) skipped: u32,
}

/// Gives the model the one output [`ports::EMBEDDING`], and returns the fuel that this adds.
pub(super) fn append(
    model: &mut ModelProto,
    hidden: Hidden,
    pipeline: Pipeline,
) -> Result<FuelFormula> {
    let mut layers = Layers::new(model.builder());
    let pool = |pooling: &Pooling| pool(&mut layers.builder, hidden, *pooling);
    let parts: Vec<String> = pipeline.poolings.iter().map(pool).collect();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let mut vector = layers.builder.apply_with("Concat", &parts, &[int("axis", 1)]);
    let mut width = hidden.width.map(|width| width.saturating_mul(parts.len()));
    layers.charge(Per::Token, &[width.unwrap_or(0), 2 * FUNCTION]);
    layers.charge(Per::Row, &[parts.len(), 16 * LINE]);
    for step in pipeline.steps {
        vector = match step {
            PipelineStep::Normalize => layers.builder.apply("LpNormalization", &[&vector]),
            PipelineStep::Dense(dense) => {
                let [inputs, outputs] = dense.widths;
                if let Some(given) = width.replace(outputs).filter(|given| *given != inputs) {
                    refuse!(
                        ErrorCode::ModelRefused,
                        "a Dense module has in_features = {inputs}, but gets {given}"
                    );
                }
                apply_dense(&mut layers, dense, &vector)?
            }
            PipelineStep::Truncate(kept) => {
                width = width.map(|width| width.min(kept));
                let [start, end, axis] = [0, dim(kept), 1].map(|one| layers.builder.ints(&[one]));
                layers.builder.apply("Slice", &[&vector, &start, &end, &axis])
            }
        };
        layers.charge(Per::Row, &[width.unwrap_or(0), 2 * FUNCTION]);
    }
    layers.charge(Per::Row, &[width.unwrap_or(0), OUTPUT]);
    let (builder, fuel) = layers.finish();
    set_output(model, builder, &vector, width.map(dim));
    Ok(fuel)
}

/// Makes `vector` the model's embedding.
pub(super) fn set_output(
    model: &mut ModelProto,
    mut builder: Builder,
    vector: &str,
    width: Option<i64>,
) {
    builder.node("Cast", &[vector], &[ports::EMBEDDING], &[int("to", F32)]);
    model.append(builder);
    model.graph.output = vec![Port::new(ports::EMBEDDING, F32, &[None, width])];
}

fn apply_dense(layers: &mut Layers, dense: Dense, vector: &str) -> Result<String> {
    let Dense { mut weights, widths, has_bias, activation } = dense;
    let layer = if has_bias { Layers::linear } else { Layers::project };
    let product = layer(layers, &mut weights, "linear", (Per::Row, vector), widths)?;
    weights.finish()?;
    Ok(layers.builder.apply(activation, &[&product]))
}

/// f32 `[rows, width]`. All modes but the maximum are weighted means.
fn pool(builder: &mut Builder, hidden: Hidden, pooling: Pooling) -> String {
    let vectors = builder.cast(hidden.name, F32);
    if (pooling, hidden.skipped) == (Pooling::Cls, 0) {
        return builder.pick(&vectors, 1, 0);
    }
    let mut mask = builder.cast(ports::ATTENTION_MASK, F32);
    if hidden.skipped > 0 {
        mask = keep(builder, &mask, Counted::Forward, "Greater", hidden.skipped);
    }
    let column = builder.reshape(&mask, &[0, -1, 1]);
    let weights = match pooling {
        Pooling::Max => return maximum(builder, &vectors, &column),
        Pooling::Mean | Pooling::MeanSqrtLength => mask,
        Pooling::Cls => keep(builder, &mask, Counted::Forward, "Equal", hidden.skipped + 1),
        Pooling::LastToken => keep(builder, &mask, Counted::Backward, "Equal", 1),
        Pooling::WeightedMean => {
            let numbers = number_tokens(builder, Counted::Forward);
            let numbers = builder.cast(&numbers, F32);
            builder.apply("Mul", &[&mask, &numbers])
        }
    };
    let row = builder.reshape(&weights, &[0, 1, -1]);
    let sum = builder.apply("MatMul", &[&row, &vectors]);
    let mut total = builder.apply("MatMul", &[&row, &column]);
    if pooling == Pooling::MeanSqrtLength {
        total = builder.apply("Sqrt", &[&total]);
    }
    let mean = builder.apply("Div", &[&sum, &total]);
    builder.apply("Flatten", &[&mean])
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Counted {
    Forward,
    Backward,
}

/// Numbers the tokens of each row from 1: i64 `[rows, length]`.
fn number_tokens(builder: &mut Builder, counted: Counted) -> String {
    let axis = builder.scalar(1);
    let reverse = int("reverse", counted == Counted::Backward);
    builder.apply_with("CumSum", &[ports::ATTENTION_MASK, &axis], &[reverse])
}

/// The mask with only those tokens whose number passes a comparison with `bound`.
fn keep(
    builder: &mut Builder,
    mask: &str,
    counted: Counted,
    comparison: &str,
    bound: u32,
) -> String {
    let numbers = number_tokens(builder, counted);
    let bound = builder.scalar(bound.into());
    let passes = builder.apply(comparison, &[&numbers, &bound]);
    let passes = builder.cast(&passes, F32);
    builder.apply("Mul", &[mask, &passes])
}

/// `mask` is `[rows, length, 1]`. Its logarithm is 0 for a token and -∞ for padding.
fn maximum(builder: &mut Builder, vectors: &str, mask: &str) -> String {
    let offsets = builder.apply("Log", &[mask]);
    let masked = builder.apply("Add", &[vectors, &offsets]);
    let channels = builder.apply_with("Transpose", &[&masked], &[int_list("perm", &[0, 2, 1])]);
    let largest = builder.apply("GlobalMaxPool", &[&channels]);
    builder.apply("Flatten", &[&largest])
}
