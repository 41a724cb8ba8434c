//! Reads a decoder's `config.json`, as written by version 4 or 5 of `transformers`.

use palisade_sdk::Result;

use super::family::{self, Biases, DecoderFamily, Sliding};
use super::rope::Rope;
use crate::import::config::Config;

/// Far above any published model. It bounds what is allocated before the weights are looked up.
const LAYERS_MAX: usize = 1_024;

#[derive(Clone, Copy)]
pub(super) enum Activation {
    Silu,
    Gelu,
    GeluTanh,
}

/// All that decides what a decoder computes, besides its weights.
pub(super) struct Architecture {
    pub(super) family: &'static DecoderFamily,
    pub(super) vocabulary: usize,
    pub(super) width: usize,
    pub(super) mlp_width: usize,
    pub(super) heads: usize,
    pub(super) key_value_heads: usize,
    pub(super) head_size: usize,
    /// For each layer, how many tokens a token attends to, including itself. `None` is all earlier ones.
    pub(super) windows: Vec<Option<usize>>,
    pub(super) rope: Rope,
    /// Replaces `rope` in the layers with a window.
    pub(super) sliding_rope: Option<Rope>,
    pub(super) activation: Activation,
    pub(super) epsilon: f32,
    pub(super) attention_scale: f32,
    pub(super) attention_cap: Option<f32>,
    pub(super) logit_cap: Option<f32>,
    /// The projections that add a bias.
    pub(super) biased: Vec<&'static str>,
    pub(super) ties_embeddings: bool,
}

impl Architecture {
    pub(super) fn read(config: &Config) -> Result<Self> {
        let family =
            family::find(config.model_type()).ok_or_else(|| config.refuse("model_type"))?;
        refuse_unimplemented(config, family)?;
        let width = config.size("hidden_size")?;
        let heads = config.size("num_attention_heads")?;
        let key_value_heads =
            nullable_size(config, "num_key_value_heads", family.key_value_heads)?.unwrap_or(heads);
        if !heads.is_multiple_of(key_value_heads) {
            return Err(config.refuse("num_key_value_heads"));
        }
        let head_size = config.size_or("head_dim", family.head_size.unwrap_or(width / heads))?;
        if head_size == 0 || !head_size.is_multiple_of(2) {
            return Err(config.refuse("head_dim"));
        }
        let gemma_setting = |key, default| match config.raw().get(key) {
            Some(_) if family.is_gemma => positive(config, key),
            _ => Ok(default),
        };
        let divisor = gemma_setting("query_pre_attn_scalar", family.is_gemma.then_some(256.0))?;
        let (rope, sliding_rope) = Rope::read(config, family, head_size)?;
        Ok(Self {
            family,
            vocabulary: config.size_or("vocab_size", family.vocabulary)?,
            width,
            mlp_width: config.size("intermediate_size")?,
            heads,
            key_value_heads,
            head_size,
            windows: windows(config, family)?,
            rope,
            sliding_rope,
            activation: activation(config, family)?,
            epsilon: positive(config, "rms_norm_eps")?.unwrap_or(family.epsilon),
            attention_scale: 1.0 / divisor.unwrap_or(head_size as f32).sqrt(),
            attention_cap: gemma_setting("attn_logit_softcapping", family.attention_cap)?,
            logit_cap: gemma_setting("final_logit_softcapping", family.logit_cap)?,
            biased: biased(config, family.biases)?,
            ties_embeddings: config.get("tie_word_embeddings")?.unwrap_or(family.is_gemma),
        })
    }

    pub(super) fn ropes(&self) -> impl Iterator<Item = &Rope> {
        [&self.rope].into_iter().chain(&self.sliding_rope)
    }

    /// The most tokens that the model can read.
    pub(super) fn context(&self) -> usize {
        self.ropes().map(|rope| rope.positions).fold(usize::MAX, usize::min)
    }
}

fn refuse_unimplemented(config: &Config, family: &DecoderFamily) -> Result<()> {
    config.only("use_bidirectional_attention", false)?;
    config.only("is_causal", true)?;
    let cap = family.attention_cap.is_none().then_some("attn_logit_softcapping");
    let mut keys = ["per_layer_config", "attention_chunk_size"].into_iter().chain(cap);
    keys.find(|key| !config.raw()[key].is_null()).map_or(Ok(()), |key| Err(config.refuse(key)))
}

fn activation(config: &Config, family: &DecoderFamily) -> Result<Activation> {
    let (key, default) = family.activation;
    match config.get::<String>(key)?.as_deref().unwrap_or(default) {
        "silu" | "swish" => Ok(Activation::Silu),
        "gelu" => Ok(Activation::Gelu),
        "gelu_pytorch_tanh" | "gelu_new" => Ok(Activation::GeluTanh),
        _ => Err(config.refuse(key)),
    }
}

fn biased(config: &Config, biases: Biases) -> Result<Vec<&'static str>> {
    let mut names = match biases {
        Biases::Qkv => vec!["q_proj", "k_proj", "v_proj"],
        Biases::Attention | Biases::AttentionAndMlp if is_set(config, "attention_bias")? => {
            vec!["q_proj", "k_proj", "v_proj", "o_proj"]
        }
        _ => Vec::new(),
    };
    if biases == Biases::AttentionAndMlp && is_set(config, "mlp_bias")? {
        names.extend(["gate_proj", "up_proj", "down_proj"]);
    }
    Ok(names)
}

fn windows(config: &Config, family: &DecoderFamily) -> Result<Vec<Option<usize>>> {
    let layers = config.size("num_hidden_layers")?;
    if layers > LAYERS_MAX {
        return Err(config.refuse("num_hidden_layers"));
    }
    let window = match family.sliding {
        Sliding::Never => None,
        Sliding::UpperLayers if !is_set(config, "use_sliding_window")? => None,
        _ => nullable_size(config, "sliding_window", family.window)?,
    };
    let (first, period) = match family.sliding {
        Sliding::Never | Sliding::Always => (0, usize::MAX),
        Sliding::UpperLayers => (config.get("max_window_layers")?.unwrap_or(28), usize::MAX),
        Sliding::Alternating => (0, 2),
        Sliding::Pattern => (0, config.size_or("sliding_window_pattern", 6)?),
    };
    let slides = |layer: usize| layer >= first && !(layer + 1).is_multiple_of(period);
    let implied: Vec<_> = (0..layers).map(|layer| window.filter(|_| slides(layer))).collect();
    let Some(types) = config.get::<Vec<String>>("layer_types")? else {
        let lacks_window = family.is_gemma && window.is_none();
        return if lacks_window { Err(config.refuse("sliding_window")) } else { Ok(implied) };
    };
    let listed = types.iter().map(|kind| match kind.as_str() {
        "full_attention" => Some(None),
        "sliding_attention" => window.map(Some),
        _ => None,
    });
    listed
        .collect::<Option<Vec<_>>>()
        .filter(|listed| listed.len() == layers && (family.reads_layer_types || *listed == implied))
        .ok_or_else(|| config.refuse("layer_types"))
}

fn is_set(config: &Config, key: &str) -> Result<bool> {
    Ok(config.get(key)?.unwrap_or(false))
}

/// A size for which `null` means "none", and only a missing key means the default.
fn nullable_size(config: &Config, key: &str, default: Option<usize>) -> Result<Option<usize>> {
    match config.raw().get(key) {
        None => Ok(default),
        Some(value) if value.is_null() => Ok(None),
        Some(_) => config.size(key).map(Some),
    }
}

/// A finite number above 0, or `None` if the key is missing or `null`.
pub(super) fn positive(config: &Config, key: &str) -> Result<Option<f32>> {
    match config.get::<f32>(key)? {
        Some(value) if !value.is_normal() || value < 0.0 => Err(config.refuse(key)),
        value => Ok(value),
    }
}
