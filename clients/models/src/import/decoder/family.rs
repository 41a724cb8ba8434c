//! How each family differs from Llama. The defaults are those of its configuration class in
//! `transformers`, and apply when `config.json` omits a key.

/// Which projections add a bias.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Biases {
    None,
    /// Always those of query, key and value.
    Qkv,
    /// As `attention_bias` says.
    Attention,
    /// As `attention_bias` and `mlp_bias` say.
    AttentionAndMlp,
}

/// Which layers have a sliding window, unless `layer_types` lists them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sliding {
    Never,
    Always,
    /// With `use_sliding_window`, those from `max_window_layers` on.
    UpperLayers,
    /// The first, the third, and so on.
    Alternating,
    /// All but the last of every `sliding_window_pattern` layers.
    Pattern,
}

pub(super) struct DecoderFamily {
    pub(super) model_type: &'static str,
    pub(super) biases: Biases,
    pub(super) sliding: Sliding,
    pub(super) reads_layer_types: bool,
    /// Queries and keys are normalised, head by head.
    pub(super) normalises_heads: bool,
    /// The checkpoint has `qkv_proj` and `gate_up_proj`.
    pub(super) fuses_projections: bool,
    /// RoPE may rotate only a part of each head, and `su` and `yarn` are old names of LongRoPE.
    pub(super) has_phi_rope: bool,
    /// Norms multiply by `1 + weight` and also follow attention and MLP, embeddings are scaled and tied,
    /// `query_pre_attn_scalar` scales attention, and logits may be capped.
    pub(super) is_gemma: bool,
    /// The key that names the activation, and its default.
    pub(super) activation: (&'static str, &'static str),
    pub(super) vocabulary: usize,
    pub(super) key_value_heads: Option<usize>,
    pub(super) head_size: Option<usize>,
    pub(super) positions: usize,
    pub(super) epsilon: f32,
    pub(super) window: Option<usize>,
    pub(super) rope_theta: f32,
    /// `Some` if the layers with a window have a RoPE of their own.
    pub(super) sliding_rope_theta: Option<f32>,
    /// `None` if the family never caps attention scores.
    pub(super) attention_cap: Option<f32>,
    pub(super) logit_cap: Option<f32>,
}

const LLAMA: DecoderFamily = DecoderFamily {
    model_type: "llama",
    biases: Biases::AttentionAndMlp,
    sliding: Sliding::Never,
    reads_layer_types: false,
    normalises_heads: false,
    fuses_projections: false,
    has_phi_rope: false,
    is_gemma: false,
    activation: ("hidden_act", "silu"),
    vocabulary: 32_000,
    key_value_heads: None,
    head_size: None,
    positions: 2_048,
    epsilon: 1e-6,
    window: None,
    rope_theta: 1e4,
    sliding_rope_theta: None,
    attention_cap: None,
    logit_cap: None,
};

const MISTRAL: DecoderFamily = DecoderFamily {
    model_type: "mistral",
    biases: Biases::None,
    sliding: Sliding::Always,
    reads_layer_types: true,
    key_value_heads: Some(8),
    positions: 131_072,
    window: Some(4_096),
    ..LLAMA
};

const QWEN2: DecoderFamily = DecoderFamily {
    model_type: "qwen2",
    biases: Biases::Qkv,
    sliding: Sliding::UpperLayers,
    vocabulary: 151_936,
    key_value_heads: Some(32),
    positions: 32_768,
    ..MISTRAL
};

const QWEN3: DecoderFamily = DecoderFamily {
    model_type: "qwen3",
    biases: Biases::Attention,
    normalises_heads: true,
    head_size: Some(128),
    ..QWEN2
};

const PHI3: DecoderFamily = DecoderFamily {
    model_type: "phi3",
    biases: Biases::None,
    sliding: Sliding::Always,
    fuses_projections: true,
    has_phi_rope: true,
    vocabulary: 32_064,
    positions: 4_096,
    epsilon: 1e-5,
    ..LLAMA
};

const GEMMA2: DecoderFamily = DecoderFamily {
    model_type: "gemma2",
    biases: Biases::Attention,
    sliding: Sliding::Alternating,
    is_gemma: true,
    activation: ("hidden_activation", "gelu_pytorch_tanh"),
    vocabulary: 256_000,
    key_value_heads: Some(4),
    head_size: Some(256),
    positions: 8_192,
    attention_cap: Some(50.0),
    logit_cap: Some(30.0),
    ..MISTRAL
};

const GEMMA3: DecoderFamily = DecoderFamily {
    model_type: "gemma3_text",
    sliding: Sliding::Pattern,
    normalises_heads: true,
    vocabulary: 262_208,
    positions: 131_072,
    rope_theta: 1e6,
    sliding_rope_theta: Some(1e4),
    attention_cap: None,
    logit_cap: None,
    ..GEMMA2
};

pub(super) static FAMILIES: [DecoderFamily; 7] =
    [LLAMA, MISTRAL, QWEN2, QWEN3, PHI3, GEMMA2, GEMMA3];

pub(super) fn find(model_type: &str) -> Option<&'static DecoderFamily> {
    FAMILIES.iter().find(|family| family.model_type == model_type)
}
