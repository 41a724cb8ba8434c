//! The settings of the first module, which tokenizes a text and runs the transformer.
//!
//! They are the arguments of `Transformer.__init__` in sentence-transformers 6, and their older names.

use std::num::NonZeroU32;

use palisade_api::Problem;
use palisade_sdk::Result;
use serde_json::{Map, Value, json};

use crate::import::ImportSource;
use crate::import::config::Config;

/// The library takes the first of the files `sentence_FAMILY_config.json` that has any setting.
const FAMILIES: [&str; 7] =
    ["bert", "roberta", "distilbert", "camembert", "albert", "xlm-roberta", "xlnet"];
/// Limits on the tokens of `encode_query` and `encode_document`.
const LENGTHS: [&str; 2] = ["query_length", "document_length"];
const TOKENIZER_ARGUMENTS: [&str; 2] = ["tokenizer_args", "processor_kwargs"];
const MODEL_ARGUMENTS: [&str; 2] = ["model_args", "model_kwargs"];
const CONFIG_ARGUMENTS: [&str; 2] = ["config_args", "config_kwargs"];
const OTHER_SETTINGS: [&str; 10] = [
    "max_seq_length",
    "do_lower_case",
    "transformer_task",
    "modality_config",
    "module_output_name",
    "processing_kwargs",
    "query_expansion",
    // These change no result.
    "unpad_inputs",
    "backend",
    "cache_dir",
];
/// Arguments of every `from_pretrained` for which the library puts in those of its caller.
const LOADING: [&str; 6] =
    ["trust_remote_code", "subfolder", "token", "cache_dir", "revision", "local_files_only"];
/// Arguments of the model that change at most how its results are rounded.
const COMPUTING: [&str; 7] = [
    "dtype",
    "torch_dtype",
    "attn_implementation",
    "device_map",
    "low_cpu_mem_usage",
    "use_safetensors",
    "add_pooling_layer",
];
/// A text alone has no padding, and a request says on which side it is truncated.
const TOKENIZING: [&str; 4] = ["model_max_length", "padding_side", "truncation_side", "use_fast"];

pub(super) struct Transformer(Config);

impl Transformer {
    pub(super) fn read(source: &ImportSource) -> Result<Self> {
        for family in FAMILIES {
            let config = Config::read(source, &format!("sentence_{family}_config.json"))?;
            if !config.raw().is_null() && *config.raw() != json!({}) {
                return Ok(Self(config));
            }
        }
        Ok(Self(Config::new("sentence_bert_config.json", Value::Null)))
    }

    pub(super) fn lowercase(&self) -> Result<bool> {
        Ok(self.0.get("do_lower_case")?.unwrap_or(false))
    }

    pub(super) fn tokens_max(&self) -> Result<Option<u32>> {
        Ok(self.0.get::<NonZeroU32>("max_seq_length")?.map(Into::into))
    }

    /// Refuses the settings that give the model other tokens than ours, or load another model.
    pub(super) fn check_input(&self) -> Result<()> {
        let Self(config) = self;
        let arguments = [TOKENIZER_ARGUMENTS, MODEL_ARGUMENTS, CONFIG_ARGUMENTS];
        config.only_keys(&[&OTHER_SETTINGS, &LENGTHS, arguments.as_flattened()])?;
        config.only("processing_kwargs", Map::new())?;
        config.only("query_expansion", Value::Null)?;
        for tokenizer in self.sections(TOKENIZER_ARGUMENTS) {
            tokenizer.only_keys(&[&LOADING, &TOKENIZING])?;
            tokenizer.only("truncation_side", "right")?;
            tokenizer.only("use_fast", true)?;
        }
        for model in self.sections(MODEL_ARGUMENTS) {
            model.only_keys(&[&LOADING, &COMPUTING])?;
        }
        for model_config in self.sections(CONFIG_ARGUMENTS) {
            model_config.only_keys(&[&LOADING])?;
        }
        let Some(modalities) = config.section("modality_config") else { return Ok(()) };
        if modalities.section("message").is_some() {
            let mut problem = modalities.refuse("message");
            problem.detail += ", because it puts each text into the chat template";
            return Err(problem);
        }
        modalities.only_keys(&[&["text"]])
    }

    /// Refuses a module that passes on anything but the vectors of the tokens, or a classifier's logits.
    pub(super) fn check_output(&self) -> Result<()> {
        let Self(config) = self;
        let [of_model, of_module] = match config.get::<String>("transformer_task")?.as_deref() {
            None | Some("feature-extraction") => ["last_hidden_state", "token_embeddings"],
            Some("sequence-classification") => ["logits", "scores"],
            Some(_) => return Err(config.refuse("transformer_task")),
        };
        config.only("module_output_name", of_module)?;
        let Some(modalities) = config.section("modality_config") else { return Ok(()) };
        modalities.require::<Map<String, Value>>("text")?;
        modalities.only("text", json!({"method": "forward", "method_output_name": of_model}))
    }

    /// Refuses another limit than `tokens_max`. A model has only one, so the user has to choose.
    pub(super) fn check_lengths(&self, tokens_max: u32) -> Result<()> {
        let of_tasks = LENGTHS.map(|key| (self.0.clone(), key));
        let of_tokenizer = self.sections(TOKENIZER_ARGUMENTS).map(|one| (one, "model_max_length"));
        for (config, key) in of_tokenizer.chain(of_tasks) {
            config.only(key, tokens_max).map_err(|problem| ask_for_limit(problem, tokens_max))?;
        }
        Ok(())
    }

    fn sections(&self, keys: [&'static str; 2]) -> impl Iterator<Item = Config> {
        keys.into_iter().filter_map(|key| self.0.section(key))
    }
}

fn ask_for_limit(problem: Problem, tokens_max: u32) -> Problem {
    problem.hint(format!(
        "The other settings give {tokens_max} tokens, and an imported model has one limit for all \
         texts. Choose it with --tokens-max N."
    ))
}
