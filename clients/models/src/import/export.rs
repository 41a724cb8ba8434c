//! Makes a text model of an ONNX file that another tool has exported.

#[cfg(test)]
mod tests;

use palisade_api::{ErrorCode, Problem};
use palisade_onnx_format::{decode_structure, proto};
use palisade_requests::{Activation, Head, Task, ports};
use palisade_sdk::{ModelFile, ProgressCallback, Result};

use super::config::Config;
use super::embedding::{self, HIDDEN_STATES, Hidden};
use super::graph::{F32, GraphProto, ModelProto, Port, dim, int};
use super::modules::{self, Modules, POOLED};
use super::{
    Draft, DraftKind, ImportOptions, ImportSource, SourceFile, Tokenization, count, generation,
    head, hub, other_ways, policy, text, tokenizer, unsupported,
};
use crate::ImportEngine;

/// Where exporters and repositories put the main ONNX file.
pub(super) const USUAL_FILES: [&str; 2] = ["onnx/model.onnx", "model.onnx"];
const INPUTS: [&str; 3] = [ports::INPUT_IDS, ports::ATTENTION_MASK, ports::TOKEN_TYPE_IDS];

/// The ONNX file that the user wants, or else the usual or the only one.
pub(super) fn choose(
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
) -> Result<String> {
    let all = source.onnx_files();
    let chosen = match (options.file.as_deref(), &all[..]) {
        (_, []) => return Err(other_ways::nothing_to_import(source, config)),
        (Some(file), _) => all.contains(&file).then_some(file),
        (None, [only]) => Some(*only),
        (None, _) => USUAL_FILES.into_iter().find(|file| source.has(file)),
    };
    let list = || format!("{source} has these ONNX files: {:.1000}", all.join(", "));
    if options.precision.is_some() || options.recipe.is_some() {
        let text = format!("--precision and --recipe do not change an ONNX file. {}", list());
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint("Leave them out; --file PATH chooses a file."));
    }
    chosen.map(str::to_owned).ok_or_else(|| {
        Problem::new(ErrorCode::ModelUnknown, list()).hint("Choose one with --file PATH.")
    })
}

/// `None` if the file is imported as it is. The engine must have checked it.
pub(super) fn draft(
    file: &ModelFile,
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
    engine: &dyn ImportEngine,
    progress: &ProgressCallback,
) -> Result<Option<Draft>> {
    let pools = options.pooling.is_some() || options.pooling_from.is_some();
    let chosen = match options.task {
        Some(task) if task != Task::Tensors => Some(task),
        None if pools => Some(Task::Embedding),
        None if tokenizer::exists(source) => None,
        _ => return Ok(None),
    };
    let mut model = ModelProto::parse(file)?;
    let task = if chosen.is_some() { chosen } else { task_of(&model.graph, config)? };
    let Some(task) = task else { return Ok(None) };
    let original = match task {
        Task::Embedding => original_of(source, config, options, progress)?,
        Task::Table => return Err(unsupported("a model of tables is imported in Python")),
        _ if pools => {
            return Err(Problem::new(ErrorCode::Usage, format!("{task} has no pooling"))
                .hint("Leave out --pooling and --pooling-from."));
        }
        _ => None,
    };
    let modules = Modules::read(original.as_ref().unwrap_or(source))?;
    modules.check(task, options)?;
    let head = head::read(config, &modules, task)?;
    policy::check(options, task, head.as_ref())?;
    let mut files = Tokenization::read_files(source, task, &modules, options)?;
    if let Some(original) = &original {
        files.settings.default_prompt = text::default_prompt(original)?;
    }
    let text = Tokenization::inspect(files, engine)?;
    let tokens_max = if task == Task::Generation {
        generation::wrap(&mut model, source, config.raw(), &operators_of(file)?)?
    } else {
        check_inputs(&model.graph)?;
        match &head {
            Some(head) => classify(&mut model, task, head)?,
            None => embed(&mut model, config, &modules, &text, options)?,
        }
        let of_tokenizer = count(&source.json("tokenizer_config.json")?["model_max_length"]);
        let limits = [of_tokenizer, count(&config.raw()["max_position_embeddings"])];
        modules.tokens_max.or(limits.into_iter().flatten().min())
    };
    let Some(tokens_max) = options.tokens_max.or(tokens_max) else {
        let text = format!("{source} does not say how many tokens the model takes");
        return Err(Problem::new(ErrorCode::ModelRefused, text).hint("Add --tokens-max N."));
    };
    modules.check_lengths(tokens_max, options)?;
    let other_files = original.iter().flat_map(|original| {
        let qualify = move |file: SourceFile| SourceFile {
            name: format!("{original}/{}", file.name),
            ..file
        };
        original.files_read().into_iter().map(qualify)
    });
    let made = DraftKind::FromExport { other_files: other_files.collect() };
    Ok(Some(Draft { model, task, text, tokens_max, head, made }))
}

/// Recognises a model of text by the names that exporters give its tensors. Many kinds of models
/// give logits, so a classifier is recognised by its class.
fn task_of(graph: &GraphProto, config: &Config) -> Result<Option<Task>> {
    let takes = |start| graph.input.iter().any(|input| input.name.starts_with(start));
    let embeds = graph.output.iter().any(|output| HIDDEN_STATES.contains(&output.name.as_str()));
    let gives_logits = graph.output.iter().any(|output| output.name == ports::LOGITS);
    if !takes(ports::INPUT_IDS) {
        return Ok(None);
    }
    if takes(generation::CACHE) {
        return Ok(Some(Task::Generation));
    }
    let of_class = if gives_logits || !embeds { head::task_of(config)? } else { None };
    Ok(of_class.or(embeds.then_some(Task::Embedding)))
}

fn check_inputs(graph: &GraphProto) -> Result<()> {
    match graph.input.iter().find(|port| !INPUTS.contains(&port.name.as_str())) {
        Some(other) => Err(unsupported(format!("text does not give the input {:?}", other.name))),
        None => Ok(()),
    }
}

/// Gives the model the outputs [`ports::LOGITS`] and [`ports::SCORES`], as a recipe does.
fn classify(model: &mut ModelProto, task: Task, head: &Head) -> Result<()> {
    let output = match &model.graph.output[..] {
        [only] => Some(only),
        several => several.iter().find(|port| port.name == ports::LOGITS),
    };
    let output = output.ok_or_else(|| unsupported("the model has no output logits"))?;
    let label_axis = if task == Task::TokenClassification { 2 } else { 1 };
    let labels = dim(head.labels.len());
    if let Some(logits) = output.length(label_axis).filter(|logits| *logits != labels) {
        return Err(unsupported(format!(
            "the model gives {logits} logits, but config.json has {labels} labels"
        )));
    }
    let mut exported = output.name.clone();
    let mut builder = model.builder();
    // The export may use the names of both outputs already, and its logits may have another type.
    for taken in [ports::LOGITS, ports::SCORES] {
        let fresh = builder.fresh_name();
        let nodes = model.graph.node.iter_mut();
        let names = nodes.flat_map(|node| node.input.iter_mut().chain(&mut node.output));
        for name in names.chain([&mut exported]).filter(|name| name.as_str() == taken) {
            name.clone_from(&fresh);
        }
    }
    builder.node("Cast", &[&exported], &[ports::LOGITS], &[int("to", F32)]);
    let (operator, attributes) = match head.activation {
        Activation::Identity => ("Identity", Vec::new()),
        // The default axis depends on the export's operator set.
        Activation::Softmax => ("Softmax", vec![int("axis", dim(label_axis))]),
        Activation::Sigmoid => ("Sigmoid", Vec::new()),
    };
    builder.node(operator, &[ports::LOGITS], &[ports::SCORES], &attributes);
    model.append(builder);
    let mut dims = vec![None; label_axis];
    dims.push(Some(labels));
    model.graph.output =
        [ports::LOGITS, ports::SCORES].map(|name| Port::new(name, F32, &dims)).into();
    Ok(())
}

/// The source that has the modules of sentence-transformers, if this one lacks them.
fn original_of(
    source: &ImportSource,
    config: &Config,
    options: &ImportOptions,
    progress: &ProgressCallback,
) -> Result<Option<ImportSource>> {
    let exported = config.raw()["_name_or_path"].as_str().filter(|name| hub::is_repository(name));
    match (&options.pooling_from, exported) {
        (Some(other), _) => ImportSource::open(other, None, progress).map(Some),
        (None, Some(name)) if options.pooling.is_none() && !source.has(modules::LIST) => {
            progress(&format!("taking the pooling from {name}, of which this is an export"));
            let original = ImportSource::public(name, progress);
            original.map(Some).map_err(|error| unknown_pooling(&format!(", and {}", error.detail)))
        }
        _ => Ok(None),
    }
}

fn unknown_pooling(why: &str) -> Problem {
    Problem::new(ErrorCode::ModelRefused, format!("the export does not say how to pool{why}")).hint(
        "Add --pooling-from with the repository that it was exported from, or --pooling as the \
         model's page says.",
    )
}

fn embed(
    model: &mut ModelProto,
    config: &Config,
    modules: &Modules,
    text: &Tokenization,
    options: &ImportOptions,
) -> Result<()> {
    let graph = &model.graph;
    if !graph.input.iter().any(|port| port.name == ports::ATTENTION_MASK) {
        return Err(unsupported("the model has no input attention_mask"));
    }
    let output = |name: &str| graph.output.iter().find(|port| port.name == name).cloned();
    // Such an export contains all modules already. It does not know where a prompt ends, and keeps all
    // dimensions.
    let is_complete = options.pooling.is_none()
        && (text.files.settings.default_prompt.is_empty() || modules.includes_prompt()?);
    let kept = modules.kept_dimensions()?.map(dim);
    let is_kept_whole =
        |pooled: &Port| kept.is_none_or(|kept| pooled.length(1).is_some_and(|all| all <= kept));
    if let Some(pooled) = output(POOLED).filter(|pooled| is_complete && is_kept_whole(pooled)) {
        embedding::set_output(model, model.builder(), POOLED, pooled.length(1));
        return Ok(());
    }
    let Some(states) = HIDDEN_STATES.into_iter().find_map(output) else {
        return Err(unsupported("the model has no output last_hidden_state"));
    };
    let pipeline = modules.pipeline(options.pooling)?.ok_or_else(|| unknown_pooling(""))?;
    let declared = states.length(2).and_then(|width| width.try_into().ok());
    let width = declared.or_else(|| config.size("hidden_size").ok());
    let hidden = Hidden { name: &states.name, width, skipped: text.unpooled_tokens(&pipeline) };
    embedding::append(model, hidden, pipeline).map(drop)
}

/// Including those of functions and nested graphs.
fn operators_of(file: &ModelFile) -> Result<Vec<String>> {
    let structure = decode_structure(file.reader(), u64::MAX).map_err(unsupported)?;
    let model = structure.map_err(unsupported)?.model;
    let mut lists: Vec<&[proto::NodeProto]> =
        model.functions.iter().map(|one| &one.node[..]).collect();
    lists.extend(model.graph.iter().map(|graph| &graph.node[..]));
    let mut operators = Vec::new();
    while let Some(nodes) = lists.pop() {
        operators.extend(nodes.iter().map(|node| node.op_type.clone()));
        let graphs = nodes.iter().flat_map(|node| &node.attribute).flat_map(|one| &one.g);
        lists.extend(graphs.map(|graph| &graph.node[..]));
    }
    Ok(operators)
}
