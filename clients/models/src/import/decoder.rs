//! Writes the graph of a decoder-only transformer from its configuration and checkpoint.
//!
//! ```text
//! ids -> embeddings -> layers -> norm -> output matrix -> logits
//!                        |- x += attention(norm(x))
//!                        |- x += mlp(norm(x))
//! ```
//! Every operator here computes a token without regard to the tokens that are read with it, so the logits
//! have the same bits however a text is cut into pieces.

mod architecture;
mod family;
mod fuel;
mod quantize;
mod rope;
#[cfg(test)]
mod tests;

use palisade_requests::{Task, ports};
use palisade_sdk::Result;

use self::architecture::{Activation, Architecture};
use self::quantize::Quantized;
use super::BuiltGraph;
use super::checkpoint::{Checkpoint, StoredTensor};
use super::config::Config;
use super::embedding::HIDDEN_STATES;
use super::generation::{self, CACHE, Cache, Decoder, values};
use super::graph::{Builder, F32, I32, I64, ModelProto, Port, float, int, string};
use crate::Precision;

const EMBEDDINGS: &str = "embed_tokens.weight";
const OUTPUT_MATRIX: &str = "lm_head.weight";

pub(super) fn is_family(model_type: &str) -> bool {
    family::find(model_type).is_some()
}

/// For [`Task::Generation`], one step of the whole model. Otherwise one that gives the hidden states.
pub(super) fn build(
    config: &Config,
    checkpoint: &mut Checkpoint,
    task: Task,
    precision: Precision,
) -> Result<BuiltGraph> {
    let architecture = &Architecture::read(config)?;
    let tokens_max = u32::try_from(architecture.context()).unwrap_or(u32::MAX);
    // Old checkpoints store the frequencies of RoPE, which `transformers` does not read either.
    checkpoint.ignore(|name| name.ends_with("rotary_emb.inv_freq"));
    let writer =
        DecoderBuilder { architecture, checkpoint, precision, builder: Builder::default() };
    let (model, fuel) = match task {
        Task::Generation => (writer.generator()?, fuel::of_generation(architecture, precision)),
        _ => (writer.embedder()?, fuel::of_embedding(architecture, precision)),
    };
    Ok(BuiltGraph { model, tokens_max, fuel })
}

/// A matrix `[vocabulary, width]`, which can serve as embeddings and as the output matrix.
enum EmbeddingTable {
    Floats(String),
    Quantized(Quantized),
}

/// The inputs of `GroupQueryAttention` that say where the tokens are.
struct PositionInputs {
    /// i32 `[1]`: the position of the last token.
    last: String,
    /// i32 `[1]`: the number of tokens, including those in the cache.
    total: String,
    /// Cosines and sines for each of [`Architecture::ropes`].
    angles: Vec<[String; 2]>,
}

struct DecoderBuilder<'a> {
    architecture: &'a Architecture,
    checkpoint: &'a mut Checkpoint,
    precision: Precision,
    builder: Builder,
}

impl DecoderBuilder<'_> {
    fn generator(mut self) -> Result<ModelProto> {
        let suffix = |at: usize| format!("{}.{}", at / 2, ["key", "value"][at % 2]);
        let cache = |at| Cache {
            past: format!("{CACHE}.{}", suffix(at)),
            present: format!("present.{}", suffix(at)),
            element: F32,
            heads: self.architecture.key_value_heads as i64,
            head_size: self.architecture.head_size as i64,
        };
        let caches: Vec<_> = (0..2 * self.architecture.windows.len()).map(cache).collect();
        let positions = self.positions(values::READ_BEFORE, values::READ_AFTER);
        let embeddings = self.embeddings()?;
        let table = self.table(embeddings.clone());
        let hidden = self.layers(&table, &positions, &caches)?;
        let body = self.builder.take_nodes();

        let output = self.output_matrix(&embeddings)?.map_or(table, |own| self.table(own));
        let logits = self.logits(&output);
        let head = self.builder.take_nodes();

        let decoder = Decoder { body, hidden, head, logits, caches };
        let (inputs, outputs) = generation::step(&mut self.builder, decoder);
        Ok(self.builder.into_model("step", inputs, outputs))
    }

    fn embedder(mut self) -> Result<ModelProto> {
        let length = self.builder.apply_with("Shape", &[ports::INPUT_IDS], &[int("start", 1)]);
        let zero = self.builder.ints(&[0]);
        let positions = self.positions(&zero, &length);
        let embeddings = self.embeddings()?;
        let table = self.table(embeddings);
        let hidden = self.layers(&table, &positions, &[])?;
        self.checkpoint.ignore(|name| name == OUTPUT_MATRIX);
        self.builder.node("Identity", &[&hidden], &[HIDDEN_STATES[0]], &[]);
        let inputs = [ports::INPUT_IDS, ports::ATTENTION_MASK]
            .map(|name| Port::new(name, I64, &[Some(1), None]));
        let output = Port::new(
            HIDDEN_STATES[0],
            F32,
            &[Some(1), None, Some(self.architecture.width as i64)],
        );
        Ok(self.builder.into_model("decoder", inputs.into(), vec![output]))
    }

    /// From the numbers of tokens before [`ports::INPUT_IDS`] and up to their end, both i64 `[1]`.
    fn positions(&mut self, before: &str, total: &str) -> PositionInputs {
        let builder = &mut self.builder;
        let angles = self.architecture.ropes().map(|rope| rope.tables(builder, [before, total]));
        let angles = angles.collect();
        let one = builder.scalar(1);
        let last = builder.apply("Sub", &[total, &one]);
        PositionInputs { last: builder.cast(&last, I32), total: builder.cast(total, I32), angles }
    }

    /// A checkpoint may store tied weights under either name.
    fn embeddings(&mut self) -> Result<StoredTensor> {
        let Architecture { vocabulary, width, ties_embeddings, .. } = *self.architecture;
        let has = |name| self.checkpoint.has(name);
        let is_renamed = ties_embeddings && !has(EMBEDDINGS) && has(OUTPUT_MATRIX);
        self.checkpoint
            .take(if is_renamed { OUTPUT_MATRIX } else { EMBEDDINGS }, &[vocabulary, width])
    }

    /// `None` if it is tied to the embeddings. As in `transformers`, one that differs is never tied.
    fn output_matrix(&mut self, embeddings: &StoredTensor) -> Result<Option<StoredTensor>> {
        if self.architecture.ties_embeddings && !self.checkpoint.has(OUTPUT_MATRIX) {
            return Ok(None);
        }
        let matrix = self.checkpoint.take(OUTPUT_MATRIX, embeddings.shape())?;
        for row in 0..self.architecture.vocabulary {
            if matrix.rows(row..row + 1).to_vec()? != embeddings.rows(row..row + 1).to_vec()? {
                return Ok(Some(matrix));
            }
        }
        Ok(None)
    }

    fn bits(&self) -> Option<u8> {
        match self.precision {
            Precision::F32 => None,
            Precision::Int8 => Some(8),
            Precision::Int4 => Some(4),
        }
    }

    fn table(&mut self, matrix: StoredTensor) -> EmbeddingTable {
        match self.bits() {
            Some(bits) => {
                EmbeddingTable::Quantized(Quantized::new(&mut self.builder, matrix, bits))
            }
            None => EmbeddingTable::Floats(self.builder.tensor(&matrix)),
        }
    }

    /// From [`ports::INPUT_IDS`] to `[1, tokens, width]`. `caches` has the keys and the values of each
    /// layer, or is empty.
    fn layers(
        &mut self,
        table: &EmbeddingTable,
        positions: &PositionInputs,
        caches: &[Cache],
    ) -> Result<String> {
        let Architecture { family, width, .. } = *self.architecture;
        let mut state = match table {
            EmbeddingTable::Floats(table) => {
                self.builder.apply("Gather", &[table, ports::INPUT_IDS])
            }
            EmbeddingTable::Quantized(table) => table.gather(&mut self.builder, ports::INPUT_IDS),
        };
        if family.is_gemma {
            let scale = self.builder.float((width as f32).sqrt());
            state = self.builder.apply("Mul", &[&state, &scale]);
        }
        for layer in 0..self.architecture.windows.len() {
            let norm = |name| format!("layers.{layer}.{name}_layernorm");
            let input = self.norm(&state, &norm("input"), width)?;
            let change =
                self.attention(&input, layer, positions, caches.as_chunks().0.get(layer))?;
            state = self.residual(&state, change, &norm("post_attention"))?;
            let before_mlp = if family.is_gemma { "pre_feedforward" } else { "post_attention" };
            let input = self.norm(&state, &norm(before_mlp), width)?;
            let change = self.mlp(&input, layer)?;
            state = self.residual(&state, change, &norm("post_feedforward"))?;
        }
        self.norm(&state, "norm", width)
    }

    fn residual(&mut self, state: &str, mut change: String, gemma_norm: &str) -> Result<String> {
        if self.architecture.family.is_gemma {
            change = self.norm(&change, gemma_norm, self.architecture.width)?;
        }
        Ok(self.builder.apply("Add", &[state, &change]))
    }

    fn attention(
        &mut self,
        input: &str,
        layer: usize,
        positions: &PositionInputs,
        cache: Option<&[Cache; 2]>,
    ) -> Result<String> {
        let Architecture { family, width, heads, key_value_heads, head_size, .. } =
            *self.architecture;
        let module = format!("layers.{layer}.self_attn");
        let queries = heads * head_size;
        let keys = key_value_heads * head_size;
        let parts = [("q_proj", queries), ("k_proj", keys), ("v_proj", keys)];
        let [mut query, mut key, value] = self.projections(input, &module, "qkv_proj", parts)?;
        if family.normalises_heads {
            for (joined, name) in [(&mut query, "q_norm"), (&mut key, "k_norm")] {
                let split = self.builder.reshape(joined, &[0, 0, -1, head_size as i64]);
                let split = self.norm(&split, &format!("{module}.{name}"), head_size)?;
                *joined = self.builder.reshape(&split, &[0, 0, -1]);
            }
        }
        let window = self.architecture.windows[layer];
        let mut attributes = vec![
            int("num_heads", heads as i64),
            int("kv_num_heads", key_value_heads as i64),
            int("do_rotary", 1),
            float("scale", self.architecture.attention_scale),
        ];
        attributes.extend(window.map(|window| int("local_window_size", window as i64)));
        attributes.extend(self.architecture.attention_cap.map(|cap| float("softcap", cap)));
        let PositionInputs { last, total, angles } = positions;
        let [cosines, sines] = window.and(angles.get(1)).unwrap_or(&angles[0]);
        let past = [0, 1].map(|at| cache.map_or("", |cache| &cache[at].past));
        let present = [0, 1].map(|at| {
            cache.map_or_else(|| self.builder.fresh_name(), |cache| cache[at].present.clone())
        });
        let output = self.builder.fresh_name();
        self.builder.node(
            "com.microsoft.GroupQueryAttention",
            &[&query, &key, &value, past[0], past[1], last, total, cosines, sines],
            &[&output, &present[0], &present[1]],
            &attributes,
        );
        self.linear(&output, &module, "o_proj", [width, queries])
    }

    fn mlp(&mut self, input: &str, layer: usize) -> Result<String> {
        let Architecture { width, mlp_width, activation, .. } = *self.architecture;
        let module = format!("layers.{layer}.mlp");
        let parts = [("gate_proj", mlp_width), ("up_proj", mlp_width)];
        let [gate, up] = self.projections(input, &module, "gate_up_proj", parts)?;
        let (operator, attribute) = match activation {
            Activation::Silu => ("com.microsoft.QuickGelu", float("alpha", 1.0)),
            Activation::Gelu => ("Gelu", string("approximate", "none")),
            Activation::GeluTanh => ("Gelu", string("approximate", "tanh")),
        };
        let gate = self.builder.apply_with(operator, &[&gate], &[attribute]);
        let gated = self.builder.apply("Mul", &[&gate, &up]);
        self.linear(&gated, &module, "down_proj", [width, mlp_width])
    }

    /// Projections of one input, by name and width. Some families stack them in the matrix `fused`.
    fn projections<const N: usize>(
        &mut self,
        input: &str,
        module: &str,
        fused: &str,
        parts: [(&str, usize); N],
    ) -> Result<[String; N]> {
        let width = self.architecture.width;
        let all_rows = parts.iter().map(|(_, rows)| rows).sum();
        let mut outputs = [const { String::new() }; N];
        let mut start = 0;
        for (output, (name, rows)) in outputs.iter_mut().zip(parts) {
            *output = if self.architecture.family.fuses_projections {
                let all = self
                    .checkpoint
                    .take(&format!("{module}.{fused}.weight"), &[all_rows, width])?;
                self.product(input, all.rows(start..start + rows))
            } else {
                self.linear(input, module, name, [rows, width])?
            };
            start += rows;
        }
        Ok(outputs)
    }

    /// `shape` is `[outputs, inputs]`.
    fn linear(
        &mut self,
        input: &str,
        module: &str,
        name: &str,
        shape: [usize; 2],
    ) -> Result<String> {
        let matrix = self.checkpoint.take(&format!("{module}.{name}.weight"), &shape)?;
        let product = self.product(input, matrix);
        if !self.architecture.biased.contains(&name) {
            return Ok(product);
        }
        let bias = self.checkpoint.take(&format!("{module}.{name}.bias"), &shape[..1])?;
        let bias = self.builder.tensor(&bias);
        Ok(self.builder.apply("Add", &[&product, &bias]))
    }

    fn product(&mut self, input: &str, matrix: StoredTensor) -> String {
        if let Some(bits) = self.bits() {
            return Quantized::new(&mut self.builder, matrix, bits)
                .multiply(&mut self.builder, input);
        }
        let matrix = self.builder.transposed(&matrix);
        self.builder.apply("MatMul", &[input, &matrix])
    }

    /// RMSNorm along the last axis, which has the length `size`.
    fn norm(&mut self, input: &str, module: &str, size: usize) -> Result<String> {
        let weights = self.checkpoint.take(&format!("{module}.weight"), &[size])?;
        let offset = if self.architecture.family.is_gemma { 1.0 } else { 0.0 };
        let scale = self.builder.weight(F32, &[size], move |sink| {
            sink.floats(&weights.to_vec()?.iter().map(|weight| offset + weight).collect::<Vec<_>>())
        });
        let attributes = [int("axis", -1), float("epsilon", self.architecture.epsilon)];
        Ok(self.builder.apply_with("SimplifiedLayerNormalization", &[input, &scale], &attributes))
    }

    fn logits(&mut self, matrix: &EmbeddingTable) -> String {
        let builder = &mut self.builder;
        let rows = builder.apply_with("Flatten", &[values::SCORED], &[int("axis", -1)]);
        let logits = match matrix {
            EmbeddingTable::Floats(matrix) => {
                builder.apply_with("Gemm", &[&rows, matrix], &[int("transB", 1)])
            }
            EmbeddingTable::Quantized(matrix) => matrix.multiply(builder, &rows),
        };
        let Some(cap) = self.architecture.logit_cap else { return logits };
        let cap = builder.float(cap);
        let ratio = builder.apply("Div", &[&logits, &cap]);
        let bounded = builder.apply("Tanh", &[&ratio]);
        builder.apply("Mul", &[&bounded, &cap])
    }
}
