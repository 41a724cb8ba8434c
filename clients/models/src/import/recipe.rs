//! Builds a text model from `config.json` and safetensors.
//!
//! The root of such a model follows from its [`ModelOrigin`], so an auditor can derive it again.
//! Recipe 1 is frozen: whatever changes a root needs a new [`RECIPE`], and the earlier ones must
//! stay selectable.

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::manifest::ModelOrigin;
use palisade_requests::Task;
use palisade_sdk::{ProgressCallback, Result};
use serde_json::Value;

use super::checkpoint::Checkpoint;
use super::config::Config;
use super::embedding::{self, HIDDEN_STATES, Hidden};
use super::modules::{self, Modules};
use super::{
    BuiltGraph, Draft, DraftKind, ImportOptions, ImportSource, Pooling, Precision, Tokenization,
    count, decoder, encoder, head, policy,
};
use crate::ImportEngine;

/// The newest version of the rules by which safetensors become a model.
pub const RECIPE: u32 = 1;

pub(super) fn knows_family(config: &Config) -> bool {
    encoder::prefix(config.model_type()).is_some() || decoder::is_family(config.model_type())
}

/// Whether the source is imported from its safetensors.
pub(super) fn applies(
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
) -> Result<bool> {
    if let Some(recipe) = options.recipe.filter(|recipe| *recipe != RECIPE) {
        let text = format!("this release has no recipe {recipe}");
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint(format!("Use --recipe {RECIPE}, or install a newer release.")));
    }
    let wants_onnx = options.file.is_some()
        || options.pooling_from.is_some()
        || options.task == Some(Task::Tensors);
    Ok(!wants_onnx && knows_family(config) && Checkpoint::exists(source, ""))
}

/// Which files are read does not depend on whether the user names the task, as the root covers the list.
pub(super) fn draft(
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
    engine: &dyn ImportEngine,
    progress: &ProgressCallback,
) -> Result<Draft> {
    refuse_other_implementations(config)?;
    refuse_adapter(source)?;
    let modules = Modules::read(source)?;
    let prefix = encoder::prefix(config.model_type());
    let task = match options.task {
        Some(task) => task,
        _ if options.pooling.is_some() || modules.has_pipeline() => Task::Embedding,
        _ => usual_task(config)?,
    };
    let usual_precision = if prefix.is_some() { Precision::F32 } else { Precision::Int8 };
    let precision = options.precision.unwrap_or(usual_precision);
    check_choices(config, task, precision, options)?;
    modules.check(task, options)?;
    let head = head::read(config, &modules, task)?;
    policy::check(options, task, head.as_ref())?;
    policy::check_fits_origin(options, source)?;
    let pipeline = if task == Task::Embedding {
        Some(modules.pipeline(options.pooling)?.unwrap_or_else(|| {
            let pooling = if prefix.is_some() { Pooling::Mean } else { Pooling::LastToken };
            progress(&format!(
                "no modules.json: using {} pooling without normalisation",
                pooling.name()
            ));
            pooling.into()
        }))
    } else {
        None
    };
    let text =
        Tokenization::inspect(Tokenization::read_files(source, task, &modules, options)?, engine)?;

    let mut weights = Checkpoint::open(source, "", prefix.unwrap_or("model."))?;
    let BuiltGraph { mut model, tokens_max, mut fuel } = match prefix {
        Some(_) => encoder::build(config, &mut weights, task, head.as_ref())?,
        None => decoder::build(config, &mut weights, task, precision)?,
    };
    weights.finish()?;
    if let Some(pipeline) = pipeline {
        let width = model.graph.output[0].length(2).and_then(|width| width.try_into().ok());
        let hidden =
            Hidden { name: HIDDEN_STATES[0], width, skipped: text.unpooled_tokens(&pipeline) };
        let pooling = embedding::append(&mut model, hidden, pipeline)?;
        fuel.setup = fuel.setup.saturating_add(pooling.setup);
        fuel.terms.extend(pooling.terms);
    }
    let of_tokenizer = count(&source.json("tokenizer_config.json")?["model_max_length"]);
    let advised = modules.tokens_max.or(of_tokenizer).filter(|_| task != Task::Generation);
    let tokens_max = match options.tokens_max {
        Some(wanted) if wanted > tokens_max => {
            let text = format!("the model reads at most {tokens_max} tokens, not {wanted}");
            return Err(Problem::new(ErrorCode::ModelRefused, text).hint("Leave out --tokens-max."));
        }
        wanted => wanted.or(advised).map_or(tokens_max, |wanted| wanted.min(tokens_max)),
    };
    modules.check_lengths(tokens_max, options)?;
    let made = DraftKind::ByRecipe { precision, fuel };
    Ok(Draft { model, task, text, tokens_max, head, made })
}

/// `None` for a local folder.
pub(super) fn origin(
    source: &ImportSource,
    task: Task,
    precision: Precision,
    options: &ImportOptions,
) -> Option<ModelOrigin> {
    let flags = [
        options.pooling.map(|pooling| format!("--pooling {}", pooling.name())),
        options.tokens_max.map(|tokens| format!("--tokens-max {tokens}")),
        options.no_chat_template.then(|| "--no-chat-template".to_owned()),
        options.policy.as_ref().map(|written| format!("--policy {}", written.policy)),
    ];
    Some(ModelOrigin {
        repository: source.repository()?.to_owned(),
        commit: source.commit()?.to_owned(),
        task: task.to_string(),
        precision: precision.to_string(),
        recipe: RECIPE,
        options: flags.into_iter().flatten().collect(),
    })
}

/// Refuses a model that names a known family, but that other code than that of `transformers` computes.
fn refuse_other_implementations(config: &Config) -> Result<()> {
    for key in ["quantization_config", "compression_config", "quantization"] {
        let hint = "Import the model that this one was quantised from; --precision sets the bits.";
        config.only(key, Value::Null).map_err(|problem| problem.hint(hint))?;
    }
    // It names another file for the weights.
    config.only("transformers_weights", Value::Null)?;
    if has_own_code(config) { Err(config.refuse("auto_map")) } else { Ok(()) }
}

/// sentence-transformers would add it to the weights.
fn refuse_adapter(source: &ImportSource) -> Result<()> {
    if source.has(modules::LIST) && source.has("adapter_config.json") {
        return Err(Problem::new(ErrorCode::ModelRefused, format!("{source} has an adapter"))
            .hint(
                "Merge it into the weights with PEFT's merge_and_unload, and import the result.",
            ));
    }
    Ok(())
}

pub(super) fn has_own_code(config: &Config) -> bool {
    // The repositories of Phi-3 still name the copy of the code that `transformers` has adopted.
    let is_adopted = |class: &Value| {
        let class = class.as_str().and_then(|class| class.rsplit("--").next()).unwrap_or_default();
        config.model_type() == "phi3" && class.starts_with("modeling_phi3.Phi3")
    };
    let mut classes = config.raw()["auto_map"].as_object().into_iter().flatten();
    classes.any(|(loader, class)| loader.starts_with("AutoModel") && !is_adopted(class))
}

/// The task for which the model was saved.
fn usual_task(config: &Config) -> Result<Task> {
    let class = config.architecture();
    let head = class.rsplit_once("For").map(|(_, head)| head);
    let is_bare = head.is_none() && class.ends_with("Model") && !class.ends_with("HeadModel");
    Ok(match (decoder::is_family(config.model_type()), head) {
        _ if is_bare => Task::Embedding,
        (true, _) if class.is_empty() => Task::Generation,
        (true, Some("CausalLM")) => Task::Generation,
        (false, _) if class.is_empty() => {
            let text = "config.json does not set architectures, which says what the model does";
            return Err(Problem::new(ErrorCode::ModelRefused, text)
                .hint("Add --task embedding, classification, reranking or token-classification."));
        }
        (false, Some("MaskedLM" | "PreTraining")) => Task::Embedding,
        (false, _) => head::task_of(config)?.ok_or_else(|| config.refuse("architectures"))?,
        (true, _) => return Err(config.refuse("architectures")),
    })
}

fn check_choices(
    config: &Config,
    task: Task,
    precision: Precision,
    options: &ImportOptions,
) -> Result<()> {
    let family = config.model_type();
    let is_decoder = decoder::is_family(config.model_type());
    let (text, flag) = if task != Task::Embedding && (task == Task::Generation) != is_decoder {
        (format!("a {family} model cannot be imported for {task}"), "--task")
    } else if !is_decoder && precision != Precision::F32 {
        (
            format!("a {family} model stays in f32; only decoders can have {precision}"),
            "--precision",
        )
    } else if task != Task::Embedding && options.pooling.is_some() {
        (format!("{task} has no pooling"), "--pooling")
    } else {
        return Ok(());
    };
    Err(Problem::new(ErrorCode::Usage, text).hint(format!("Leave out {flag}.")))
}
