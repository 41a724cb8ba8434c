//! Hints for a model that cannot be imported as it is: the commands that convert or export it.
//!
//! Users paste them into a shell, so they contain no text from the source's files.

use palisade_api::{ErrorCode, Problem};

use super::checkpoint::Checkpoint;
use super::config::Config;
use super::export::USUAL_FILES;
use super::{ImportSource, decoder, modules, recipe};

/// The end of the name of a class of `transformers`, and Optimum's name for its task.
const TASKS: [(&str, &str); 7] = [
    ("ForCausalLM", "text-generation-with-past"),
    ("ForSequenceClassification", "text-classification"),
    ("ForTokenClassification", "token-classification"),
    ("ForQuestionAnswering", "question-answering"),
    ("ForMaskedLM", "fill-mask"),
    ("ForImageClassification", "image-classification"),
    ("LMHeadModel", "text-generation-with-past"),
];

/// Names the way through ONNX, unless the problem has a hint of its own.
pub(super) fn add_hint(problem: Problem, source: &ImportSource, config: &Config) -> Problem {
    if problem.hint != ErrorCode::ModelRefused.info().hint {
        return problem;
    }
    problem.hint(match USUAL_FILES.into_iter().find(|file| source.has(file)) {
        Some(file) => format!("palisade model import {} --file {file}", argument(source)),
        None => export(source, config),
    })
}

/// The error for a source without an ONNX file, whose safetensors are missing or of no use.
pub(super) fn nothing_to_import(source: &ImportSource, config: &Config) -> Problem {
    let unknown = |text| Problem::new(ErrorCode::ModelUnknown, text);
    if config.model_type().is_empty() {
        unknown(format!("{source} has no ONNX file, and no config.json with a model_type")).hint(
            "Import a model that transformers has saved, not GGUF or an adapter, or export it to ONNX \
             as docs/reference/models.md describes.",
        )
    } else if !recipe::knows_family(config) {
        let family = config.refuse("model_type").detail;
        unknown(format!("{family}, and {source} has no ONNX file")).hint(export(source, config))
    } else if Checkpoint::exists(source, "") {
        unknown(format!("{source} has no ONNX file")).hint(export(source, config))
    } else {
        no_safetensors(source, "", task_of(config).map_or("", |(head, _)| head))
    }
}

/// The error for weights in another format, such as PyTorch's pickles.
pub(super) fn no_safetensors(source: &ImportSource, folder: &str, head: &str) -> Problem {
    let (packages, program) = if source.has(modules::LIST) {
        let save = "s.SentenceTransformer(sys.argv[1]).save(\"converted\")";
        ("sentence-transformers", format!("import sys, sentence_transformers as s; {save}"))
    } else {
        let save = "c.from_pretrained(sys.argv[1]).save_pretrained(\"converted\")";
        let each = format!("[{save} for c in (t.AutoModel{head}, t.AutoTokenizer)]");
        ("torch transformers", format!("import sys, transformers as t; {each}"))
    };
    let model = argument(source);
    let name = quoted(&source.default_name());
    Problem::new(ErrorCode::ModelUnknown, format!("{source} has no {folder}model.safetensors")).hint(format!(
        "pip install {packages} && python3 -c '{program}' {model} && palisade model import converted \
         --name {name}"
    ))
}

fn task_of(config: &Config) -> Option<(&'static str, &'static str)> {
    TASKS.into_iter().find(|(head, _)| config.architecture().ends_with(head))
}

fn export(source: &ImportSource, config: &Config) -> String {
    if recipe::has_own_code(config) {
        return "The model needs the Python code of its repository. If you trust that, export the model \
                with it as docs/reference/models.md describes, and import the ONNX file."
            .to_owned();
    }
    let model = argument(source);
    let name = quoted(&source.default_name());
    let embeds = source.has(modules::LIST) && !config.architecture().ends_with("Classification");
    let generates = !embeds && config.architecture().ends_with("ForCausalLM");
    let export = if generates && decoder::is_family(config.model_type()) {
        let option = if source.repository().is_some() { "-m" } else { "-i" };
        format!(
            "pip install onnxruntime-genai onnx onnx-ir torch transformers && python3 -m \
             onnxruntime_genai.models.builder {option} {model} -o exported -e cpu -p int4 \
             --extra_options hf_token=false"
        )
    } else {
        // Optimum cannot infer the task of a folder, and takes a reranker for an embedding model.
        let task = match task_of(config) {
            Some((_, task)) if !embeds => task,
            _ if embeds || config.architecture().ends_with("Model") => "feature-extraction",
            _ => "auto",
        };
        format!(
            "pip install 'optimum-onnx[onnxruntime]' && optimum-cli export onnx --model {model} \
             --library-name transformers --task {task} exported"
        )
    };
    let pooling = if embeds { format!(" --pooling-from {model}") } else { String::new() };
    format!("{export} && palisade model import exported --name {name}{pooling}")
}

fn argument(source: &ImportSource) -> String {
    quoted(&source.repository().map_or_else(|| source.to_string(), str::to_owned))
}

fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
