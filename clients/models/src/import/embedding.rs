//! Appends pooling and normalisation to an encoder, so that a proof covers the embedding itself.
//!
//! The operators used here have the same form in all operator sets.

use palisade_api::{ErrorCode, Problem};
use palisade_proof::ports;
use palisade_sdk::{Progress, Result};
use serde_json::Value;

use super::graph::{Builder, F32, ModelProto, Port};
use super::{ImportOptions, Source, SourceSettings, count, origin, unsupported};

/// Names of the output with a vector for each token: `[rows, tokens, dimensions]`.
pub(super) const HIDDEN_STATES: [&str; 2] = ["last_hidden_state", "token_embeddings"];
/// Output of a model that was exported together with all modules of sentence-transformers.
const POOLED: &str = "sentence_embedding";
const INPUTS: [&str; 3] = [ports::INPUT_IDS, ports::ATTENTION_MASK, ports::TOKEN_TYPE_IDS];

/// How the vectors of a text's tokens become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pooling {
    Mean,
    /// That of the first token.
    Cls,
}

/// What the files of sentence-transformers say.
#[derive(Debug)]
struct Recipe {
    pooling: Result<Pooling>,
    normalises: bool,
    lowercase: bool,
    tokens_max: Option<u32>,
}

/// Gives the model the one output [`ports::EMBEDDING`].
pub(super) fn wrap(
    model: &mut ModelProto,
    source: &Source,
    config: &Value,
    options: &ImportOptions,
    progress: &Progress,
) -> Result<SourceSettings> {
    let graph = &mut model.graph;
    if let Some(other) = graph.input.iter().find(|port| !INPUTS.contains(&port.name.as_str())) {
        return Err(unsupported(format!("text does not give the input {:?}", other.name)));
    }
    if !graph.input.iter().any(|port| port.name == ports::ATTENTION_MASK) {
        return Err(unsupported("the model has no input attention_mask"));
    }
    let gives = |name: &&str| graph.output.iter().any(|port| port.name == *name);
    let recipe = find_recipe(source, config, options, progress)?;
    let mut builder = Builder::default();
    let embedding = match HIDDEN_STATES.into_iter().find(gives) {
        _ if gives(&POOLED) && options.pooling.is_none() => builder.cast(POOLED, F32),
        Some(hidden) => pool(&mut builder, hidden, recipe.pooling?, recipe.normalises),
        None => return Err(unsupported("the model has no output last_hidden_state")),
    };
    builder.node("Identity", &[&embedding], &[ports::EMBEDDING], &[]);
    graph.node.extend(builder.take_nodes());
    graph.initializer.extend(builder.constants);
    graph.output = vec![Port::new(ports::EMBEDDING, F32, &[None, None])];
    let of_tokenizer = count(&source.json("tokenizer_config.json")?["model_max_length"]);
    let limits = [of_tokenizer, count(&config["max_position_embeddings"])];
    let tokens_max = recipe.tokens_max.or(limits.into_iter().flatten().min());
    Ok(SourceSettings { tokens_max, lowercase: recipe.lowercase, ..SourceSettings::default() })
}

fn pool(builder: &mut Builder, hidden: &str, pooling: Pooling, normalises: bool) -> String {
    let hidden = builder.cast(hidden, F32);
    let pooled = match pooling {
        Pooling::Cls => builder.pick(&hidden, 1, 0),
        Pooling::Mean => {
            let mask = builder.cast(ports::ATTENTION_MASK, F32);
            let row = builder.reshape(&mask, &[0, 1, -1]);
            let column = builder.reshape(&mask, &[0, -1, 1]);
            let sum = builder.apply("MatMul", &[&row, &hidden]);
            let tokens = builder.apply("MatMul", &[&row, &column]);
            let mean = builder.apply("Div", &[&sum, &tokens]);
            builder.apply("Flatten", &[&mean])
        }
    };
    if normalises { builder.apply("LpNormalization", &[&pooled]) } else { pooled }
}

/// The user's choice, or the source's configuration, or that of the repository it was exported from.
fn find_recipe(
    source: &Source,
    config: &Value,
    options: &ImportOptions,
    progress: &Progress,
) -> Result<Recipe> {
    let unknown = |why: String| {
        Problem::new(ErrorCode::ModelRefused, format!("{source} does not say how to pool{why}"))
            .hint("Add --pooling-from with the repository that it was exported from, or --pooling mean or cls as the model's page says.")
    };
    let bare = |pooling| Recipe { pooling, normalises: true, lowercase: false, tokens_max: None };
    let recipe = match (options.pooling, &options.pooling_from, origin(config)) {
        (Some(pooling), ..) => Some(bare(Ok(pooling))),
        (None, Some(other), _) => read_recipe(&Source::open(other, None, progress)?)?,
        (None, None, Some(name)) if !source.has("modules.json") => {
            progress(&format!("taking the pooling from {name}, of which this is an export"));
            let original = Source::hub(name, "main", progress);
            read_recipe(&original.map_err(|error| unknown(format!(", and {}", error.detail)))?)?
        }
        _ => read_recipe(source)?,
    };
    Ok(recipe.unwrap_or_else(|| bare(Err(unknown(String::new())))))
}

fn read_recipe(source: &Source) -> Result<Option<Recipe>> {
    let Value::Array(modules) = source.json("modules.json")? else {
        return Ok(None);
    };
    let kind = |module: &Value| module["type"].as_str()?.rsplit('.').next().map(str::to_owned);
    let kinds: Vec<String> = modules.iter().map(|one| kind(one).unwrap_or_default()).collect();
    let pooling = match kinds.join(", ").as_str() {
        "Transformer, Pooling" | "Transformer, Pooling, Normalize" => {
            let folder = modules[1]["path"].as_str().unwrap_or_default();
            pooling_of(&source.json(&format!("{folder}/config.json"))?)
        }
        other => Err(unsupported(format!("these modules are not supported: {other}"))),
    };
    let transformer = source.json("sentence_bert_config.json")?;
    Ok(Some(Recipe {
        pooling,
        normalises: kinds.iter().any(|kind| kind == "Normalize"),
        lowercase: transformer["do_lower_case"] == true,
        tokens_max: count(&transformer["max_seq_length"]),
    }))
}

/// Reads the configuration of a `Pooling` module, which has a flag for each mode, or names one.
fn pooling_of(config: &Value) -> Result<Pooling> {
    let flags = config.as_object().into_iter().flatten().filter(|(_, value)| **value == true);
    let flagged = flags.filter_map(|(name, _)| name.strip_prefix("pooling_mode_"));
    let modes: Vec<&str> = config["pooling_mode"].as_str().into_iter().chain(flagged).collect();
    match modes[..] {
        ["mean" | "mean_tokens"] => Ok(Pooling::Mean),
        ["cls" | "cls_token"] => Ok(Pooling::Cls),
        _ => Err(unsupported(format!("pooling by {modes:?} is not supported, only mean and cls"))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pooling_is_one_known_mode() {
        for (config, expected) in [
            (
                json!({"pooling_mode_mean_tokens": true, "include_prompt": true}),
                Some(Pooling::Mean),
            ),
            (
                json!({"pooling_mode_cls_token": true, "pooling_mode_max_tokens": false}),
                Some(Pooling::Cls),
            ),
            (json!({"pooling_mode": "cls"}), Some(Pooling::Cls)),
            (json!({"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": true}), None),
            (json!({"pooling_mode_lasttoken": true}), None),
            (Value::Null, None),
        ] {
            assert_eq!(pooling_of(&config).ok(), expected, "{config}");
        }
    }
}
