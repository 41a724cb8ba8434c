//! How the families of encoders differ. The reference is `models/*/modeling_*.py` of `transformers`.

/// One value of `model_type`.
pub(super) struct EncoderFamily {
    pub(super) model_type: &'static str,
    /// What a model with a head puts before the names of the encoder's tensors.
    pub(super) prefix: &'static str,
    pub(super) keys: ConfigKeys,
    pub(super) layer: LayerNames,
    pub(super) positions: PositionNumbering,
    pub(super) has_token_types: bool,
    /// The head for a whole text: a dense layer on the first token, an operator, and the output layer.
    pub(super) text_head: [&'static str; 3],
}

/// Names of settings in `config.json`.
pub(super) struct ConfigKeys {
    pub(super) width: &'static str,
    pub(super) inner_width: &'static str,
    pub(super) heads: &'static str,
    pub(super) layers: &'static str,
    pub(super) activation: &'static str,
    /// `None` if the family always uses the default.
    pub(super) epsilon: Option<&'static str>,
}

/// The tensors of a layer are named `<list>.<number>.<module>.weight` and `….bias`.
pub(super) struct LayerNames {
    pub(super) list: &'static str,
    pub(super) query_key_value: [&'static str; 3],
    pub(super) attention_output: &'static str,
    pub(super) attention_norm: &'static str,
    pub(super) up: &'static str,
    pub(super) down: &'static str,
    pub(super) output_norm: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PositionNumbering {
    FromZero,
    /// Tokens other than the padding token are numbered from `pad_token_id + 1`.
    AfterPadding,
    /// The same with 1 as the padding token, and attention has a bias for the distance of two tokens.
    AfterPaddingAndRelative,
}

const BERT: EncoderFamily = EncoderFamily {
    model_type: "bert",
    prefix: "bert.",
    keys: ConfigKeys {
        width: "hidden_size",
        inner_width: "intermediate_size",
        heads: "num_attention_heads",
        layers: "num_hidden_layers",
        activation: "hidden_act",
        epsilon: Some("layer_norm_eps"),
    },
    layer: LayerNames {
        list: "encoder.layer",
        query_key_value: ["attention.self.query", "attention.self.key", "attention.self.value"],
        attention_output: "attention.output.dense",
        attention_norm: "attention.output.LayerNorm",
        up: "intermediate.dense",
        down: "output.dense",
        output_norm: "output.LayerNorm",
    },
    positions: PositionNumbering::FromZero,
    has_token_types: true,
    text_head: ["pooler.dense", "Tanh", "classifier"],
};

const DISTILBERT: EncoderFamily = EncoderFamily {
    model_type: "distilbert",
    prefix: "distilbert.",
    keys: ConfigKeys {
        width: "dim",
        inner_width: "hidden_dim",
        heads: "n_heads",
        layers: "n_layers",
        activation: "activation",
        epsilon: None,
    },
    layer: LayerNames {
        list: "transformer.layer",
        query_key_value: ["attention.q_lin", "attention.k_lin", "attention.v_lin"],
        attention_output: "attention.out_lin",
        attention_norm: "sa_layer_norm",
        up: "ffn.lin1",
        down: "ffn.lin2",
        output_norm: "output_layer_norm",
    },
    has_token_types: false,
    text_head: ["pre_classifier", "Relu", "classifier"],
    ..BERT
};

const ROBERTA: EncoderFamily = EncoderFamily {
    model_type: "roberta",
    prefix: "roberta.",
    positions: PositionNumbering::AfterPadding,
    text_head: ["classifier.dense", "Tanh", "classifier.out_proj"],
    ..BERT
};

const XLM_ROBERTA: EncoderFamily = EncoderFamily { model_type: "xlm-roberta", ..ROBERTA };

const MPNET: EncoderFamily = EncoderFamily {
    model_type: "mpnet",
    prefix: "mpnet.",
    layer: LayerNames {
        query_key_value: ["attention.attn.q", "attention.attn.k", "attention.attn.v"],
        attention_output: "attention.attn.o",
        attention_norm: "attention.LayerNorm",
        ..BERT.layer
    },
    positions: PositionNumbering::AfterPaddingAndRelative,
    has_token_types: false,
    ..ROBERTA
};

pub(super) const FAMILIES: &[EncoderFamily] = &[BERT, DISTILBERT, ROBERTA, XLM_ROBERTA, MPNET];

impl EncoderFamily {
    pub(super) fn of(model_type: &str) -> Option<&'static Self> {
        FAMILIES.iter().find(|family| family.model_type == model_type)
    }
}
