//! Builds the graph of BERT (Devlin et al., 2019) or one of its relatives from a checkpoint.
//!
//! ```text
//! embeddings -> (attention, add and norm, feed-forward, add and norm) x layers -> head
//! ```
//! A row has the same bits alone and in any batch: padding gets an attention weight of exactly zero.

mod family;
#[cfg(test)]
pub(super) mod tests;

use palisade_requests::{Activation, Head, Task, ports};
use palisade_sdk::Result;

use self::family::{EncoderFamily, PositionNumbering};
use super::BuiltGraph;
use super::checkpoint::Checkpoint;
use super::config::Config;
use super::embedding::HIDDEN_STATES;
use super::graph::{AttributeProto, Builder, F32, I32, I64, Port, dim, float, int, string};
use super::layers::{ELEMENT, FUNCTION, LINE, Layers, OUTPUT, Per, WEIGHT};

const EPSILON: f32 = 1e-12;
/// Buffers that old versions of `transformers` saved, and the heads of pretraining.
const UNUSED: [&str; 8] = [
    "embeddings.position_ids",
    "embeddings.token_type_ids",
    "pooler.dense.",
    "cls.",
    "lm_head.",
    "vocab_transform.",
    "vocab_layer_norm.",
    "vocab_projector.",
];
/// The heads of other tasks, which an embedding does not use.
const HEADS: [&str; 3] = ["classifier.", "pre_classifier.", "qa_outputs."];
/// MPNet has a bias for each of 16 ranges of distances, in each direction. Beyond 8, the ranges grow
/// by a factor of √2 (Raffel et al., 2020).
const DISTANCE_RANGES: [i64; 16] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 12, 16, 23, 32, 46, 64, 91];

/// The prefix of the encoder's tensors; `None` if this builder does not know the family.
pub(super) fn prefix(model_type: &str) -> Option<&'static str> {
    EncoderFamily::of(model_type).map(|family| family.prefix)
}

/// Inputs are [`ports::INPUT_IDS`], [`ports::ATTENTION_MASK`] and, if the model has several token
/// types, [`ports::TOKEN_TYPE_IDS`]. With a head, the outputs are [`ports::LOGITS`] and
/// [`ports::SCORES`]; without one, the output is the last hidden state.
pub(super) fn build(
    config: &Config,
    weights: &mut Checkpoint,
    task: Task,
    head: Option<&Head>,
) -> Result<BuiltGraph> {
    let family =
        EncoderFamily::of(config.model_type()).ok_or_else(|| config.refuse("model_type"))?;
    let settings = EncoderSettings::read(family, config)?;
    weights.ignore(|name| UNUSED.iter().any(|start| name.starts_with(start)));
    let layers = Layers::new(Builder::default());
    let mut encoder = Encoder { family, settings: &settings, weights, layers };
    let hidden = encoder.hidden_states()?;
    let outputs = match head {
        Some(head) => encoder.classify(&hidden, task, head)?,
        None => {
            encoder.weights.ignore(|name| HEADS.iter().any(|start| name.starts_with(start)));
            encoder.layers.builder.node("Identity", &[&hidden], &[HIDDEN_STATES[0]], &[]);
            vec![Port::new(HIDDEN_STATES[0], F32, &[None, None, Some(dim(settings.width))])]
        }
    };
    let types = (settings.token_types > 1).then_some(ports::TOKEN_TYPE_IDS);
    let inputs = [ports::INPUT_IDS, ports::ATTENTION_MASK].into_iter().chain(types);
    let inputs = inputs.map(|name| Port::new(name, I64, &[None, None])).collect();
    let (builder, fuel) = encoder.layers.finish();
    let model = builder.into_model(family.model_type, inputs, outputs);
    let tokens_max = settings.positions - settings.padding_token.map_or(0, |token| token + 1);
    Ok(BuiltGraph { model, tokens_max: tokens_max.try_into().unwrap_or(u32::MAX), fuel })
}

/// All that `config.json` says about the computation.
struct EncoderSettings {
    vocabulary: usize,
    positions: usize,
    /// `Some` if the numbering of positions depends on it.
    padding_token: Option<usize>,
    token_types: usize,
    width: usize,
    inner_width: usize,
    heads: usize,
    layers: usize,
    epsilon: f32,
    /// An operator and its attributes.
    activation: (&'static str, Vec<AttributeProto>),
}

impl EncoderSettings {
    fn read(family: &EncoderFamily, config: &Config) -> Result<Self> {
        for flag in ["is_decoder", "is_causal", "add_cross_attention", "is_encoder_decoder"] {
            config.only(flag, false)?;
        }
        config.only("position_embedding_type", "absolute")?;
        config.only("pruned_heads", serde_json::Map::new())?;
        let keys = &family.keys;
        let positions = config.size_or("max_position_embeddings", 512)?;
        let padding_token = match family.positions {
            PositionNumbering::FromZero => None,
            PositionNumbering::AfterPadding => Some(config.get("pad_token_id")?.unwrap_or(1)),
            PositionNumbering::AfterPaddingAndRelative => {
                config.only("relative_attention_num_buckets", 2 * DISTANCE_RANGES.len())?;
                Some(1)
            }
        };
        if padding_token.is_some_and(|token| token >= positions - 1) {
            return Err(config.refuse("pad_token_id"));
        }
        let width = config.size(keys.width)?;
        let heads = config.size(keys.heads)?;
        if !width.is_multiple_of(heads) {
            return Err(config.refuse(keys.heads));
        }
        let epsilon = keys.epsilon.map_or(Ok(EPSILON), |key| {
            let epsilon = config.get(key)?.unwrap_or(EPSILON);
            if epsilon.is_finite() && epsilon >= 0.0 {
                Ok(epsilon)
            } else {
                Err(config.refuse(key))
            }
        })?;
        let activation = match config.get::<String>(keys.activation)?.as_deref() {
            None | Some("gelu" | "gelu_python") => ("Gelu", Vec::new()),
            Some("gelu_new" | "gelu_fast" | "gelu_pytorch_tanh") => {
                ("Gelu", vec![string("approximate", "tanh")])
            }
            Some("relu") => ("Relu", Vec::new()),
            Some("silu" | "swish") => ("com.microsoft.QuickGelu", vec![float("alpha", 1.0)]),
            Some(_) => return Err(config.refuse(keys.activation)),
        };
        let token_types =
            if family.has_token_types { config.size_or("type_vocab_size", 2)? } else { 0 };
        Ok(Self {
            vocabulary: config.size("vocab_size")?,
            positions,
            padding_token,
            token_types,
            width,
            inner_width: config.size(keys.inner_width)?,
            heads,
            layers: config.size(keys.layers)?,
            epsilon,
            activation,
        })
    }
}

struct Encoder<'a> {
    family: &'a EncoderFamily,
    settings: &'a EncoderSettings,
    weights: &'a mut Checkpoint,
    layers: Layers,
}

impl Encoder<'_> {
    /// f32 `[rows, length, width]`.
    fn hidden_states(&mut self) -> Result<String> {
        let mask = self.layers.builder.cast(ports::ATTENTION_MASK, I32);
        let bias = match self.family.positions {
            PositionNumbering::AfterPaddingAndRelative => self.distance_bias()?,
            PositionNumbering::FromZero | PositionNumbering::AfterPadding => String::new(),
        };
        let embedded = self.embed()?;
        (0..self.settings.layers)
            .try_fold(embedded, |hidden, number| self.layer(number, &hidden, [&mask, &bias]))
    }

    fn embed(&mut self) -> Result<String> {
        let EncoderSettings { vocabulary, positions, token_types, padding_token, .. } =
            *self.settings;
        let mut sum = self.look_up("word", vocabulary, ports::INPUT_IDS)?;
        if token_types > 0 {
            let types = match token_types {
                1 => self.layers.builder.scalar(0),
                _ => ports::TOKEN_TYPE_IDS.to_owned(),
            };
            let of_types = self.look_up("token_type", token_types, &types)?;
            sum = self.layers.builder.apply("Add", &[&sum, &of_types]);
        }
        let numbers = match padding_token {
            Some(token) => number_after_padding(&mut self.layers.builder, token),
            None => number_from_zero(&mut self.layers.builder),
        };
        let of_positions = self.look_up("position", positions, &numbers)?;
        self.add_and_norm("embeddings.LayerNorm", [&sum, &of_positions])
    }

    fn look_up(&mut self, table: &str, rows: usize, indices: &str) -> Result<String> {
        let name = format!("embeddings.{table}_embeddings.weight");
        let width = self.settings.width;
        let table = self.layers.builder.tensor(&self.weights.take(&name, &[rows, width])?);
        self.layers.charge(Per::Job, &[rows, width, WEIGHT]);
        self.layers.charge(Per::Token, &[LINE + 2 * width * ELEMENT]);
        Ok(self.layers.builder.apply("Gather", &[&table, indices]))
    }

    /// f32 `[1, heads, length, length]`, for all layers.
    fn distance_bias(&mut self) -> Result<String> {
        let ranges = DISTANCE_RANGES.len();
        let heads = self.settings.heads;
        let table =
            self.weights.take("encoder.relative_attention_bias.weight", &[2 * ranges, heads])?;
        self.layers.charge(Per::TokenPair, &[heads + 4, 2 * FUNCTION]);
        let builder = &mut self.layers.builder;
        let far = DISTANCE_RANGES[ranges - 1];
        let bucket = |distance: i64| {
            let range = DISTANCE_RANGES.partition_point(|start| *start <= distance.abs()) - 1;
            dim(if distance > 0 { ranges + range } else { range })
        };
        // Gather counts negative indices from the end.
        let buckets: Vec<i64> = (0..=far).chain(-far..0).map(bucket).collect();
        let table = builder.transposed(&table);
        let buckets = builder.ints(&buckets);
        let by_distance = builder.apply_with("Gather", &[&table, &buckets], &[int("axis", 1)]);
        let by_distance = builder.reshape(&by_distance, &[1, dim(heads), -1]);

        let keys = number_from_zero(builder);
        let queries = builder.reshape(&keys, &[-1, 1]);
        let distances = builder.apply("Sub", &[&keys, &queries]);
        let least = builder.scalar(-far);
        let most = builder.scalar(far);
        let distances = builder.apply("Clip", &[&distances, &least, &most]);
        Ok(builder.apply_with("Gather", &[&by_distance, &distances], &[int("axis", 2)]))
    }

    fn layer(&mut self, number: usize, input: &str, masks: [&str; 2]) -> Result<String> {
        let EncoderSettings { width, inner_width, heads, .. } = *self.settings;
        let names = &self.family.layer;
        let module = |name: &str| format!("{}.{number}.{name}", names.list);
        let [query, key, value] =
            names.query_key_value.map(|name| self.linear(&module(name), input, [width, width]));
        let mixed = self.layers.attention([&query?, &key?, &value?], masks, heads, width / heads);
        let mixed = self.linear(&module(names.attention_output), &mixed, [width, width])?;
        let attended = self.add_and_norm(&module(names.attention_norm), [&mixed, input])?;

        let inner = self.linear(&module(names.up), &attended, [width, inner_width])?;
        let (operator, attributes) = &self.settings.activation;
        let inner = self.layers.builder.apply_with(operator, &[&inner], attributes);
        self.layers.charge(Per::Token, &[inner_width, FUNCTION]);
        let output = self.linear(&module(names.down), &inner, [inner_width, width])?;
        self.add_and_norm(&module(names.output_norm), [&output, &attended])
    }

    fn classify(&mut self, hidden: &str, task: Task, head: &Head) -> Result<Vec<Port>> {
        let width = self.settings.width;
        let labels = head.labels.len();
        let Self { layers, weights, .. } = self;
        let (per, features, module, mut dims) = if task == Task::TokenClassification {
            (Per::Token, hidden.to_owned(), "classifier", vec![None, None])
        } else {
            let [dense, operator, output] = self.family.text_head;
            let first = layers.builder.pick(hidden, 1, 0);
            let pooled = layers.linear(weights, dense, (Per::Row, &first), [width, width])?;
            layers.charge(Per::Row, &[width, ELEMENT + FUNCTION]);
            (Per::Row, layers.builder.apply(operator, &[&pooled]), output, vec![None])
        };
        let logits = layers.linear(weights, module, (per, &features), [width, labels])?;
        let operator = match head.activation {
            Activation::Identity => "Identity",
            Activation::Softmax => "Softmax",
            Activation::Sigmoid => "Sigmoid",
        };
        layers.builder.node("Identity", &[&logits], &[ports::LOGITS], &[]);
        layers.builder.node(operator, &[&logits], &[ports::SCORES], &[]);
        layers.charge(per, &[LINE + labels * 2 * (FUNCTION + OUTPUT)]);
        dims.push(Some(dim(labels)));
        Ok([ports::LOGITS, ports::SCORES].map(|name| Port::new(name, F32, &dims)).into())
    }

    fn linear(&mut self, module: &str, input: &str, widths: [usize; 2]) -> Result<String> {
        self.layers.linear(self.weights, module, (Per::Token, input), widths)
    }

    fn add_and_norm(&mut self, module: &str, summands: [&str; 2]) -> Result<String> {
        let EncoderSettings { width, epsilon, .. } = *self.settings;
        self.layers.add_and_norm(self.weights, module, summands, width, epsilon)
    }
}

/// i64 `[length]`.
fn number_from_zero(builder: &mut Builder) -> String {
    let shape = builder.apply("Shape", &[ports::INPUT_IDS]);
    let zero = builder.scalar(0);
    let length = builder.pick(&shape, 0, 1);
    let one = builder.scalar(1);
    builder.apply("Range", &[&zero, &length, &one])
}

/// i64 `[rows, length]`; see [`PositionNumbering::AfterPadding`].
fn number_after_padding(builder: &mut Builder, padding_token: usize) -> String {
    let padding = builder.scalar(dim(padding_token));
    let axis = builder.scalar(1);
    let is_padding = builder.apply("Equal", &[ports::INPUT_IDS, &padding]);
    let counts = builder.apply("Not", &[&is_padding]);
    let counts = builder.cast(&counts, I64);
    let numbers = builder.apply("CumSum", &[&counts, &axis]);
    let numbers = builder.apply("Mul", &[&numbers, &counts]);
    builder.apply("Add", &[&numbers, &padding])
}
