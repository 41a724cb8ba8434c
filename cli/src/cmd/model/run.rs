//! `palisade model run`: runs a model on this machine, in the sandbox and engine that validators
//! use.

mod text;

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_models::{Generation, Store, TextCodec};
use palisade_protocol::job::Outcome;
use palisade_protocol::params::Params;
use palisade_protocol::tensor::{Tensor, decode_blob};
use palisade_sdk::proof::{Card, Task};
use palisade_sdk::{Input, LICENCE_UNKNOWN};
use serde::Serialize;

use self::text::EncodedText;
use crate::cmd::Context;
use crate::cmd::job::inputs;
use crate::cmd::job::outputs::{self, OutputDocument};
use crate::estimate::{self, Estimate};

const INPUT_HINT: &str = "palisade model names shows the imported models. Language models take --prompt, \
                          other text models --text, and all models take tensors with --input.";

#[derive(clap::Args, Debug)]
pub(crate) struct RunArgs {
    /// ONNX file with any external data in FILE.data or FILE_data, or the name of an imported model.
    file: String,
    /// Input as a .npy file, FILE or NAME=FILE; repeat for each input of the model.
    #[arg(long, value_name = "[NAME=]FILE")]
    input: Vec<String>,
    /// Text for an imported language model to continue, at temperature 0 and without its chat template.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["input", "output_name"])]
    prompt: Option<String>,
    /// The most tokens to add to the prompt.
    #[arg(long, value_name = "N", default_value_t = 32, requires = "prompt")]
    max_tokens: u32,
    /// Text for an imported model that embeds or classifies, or the query for a reranker.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["input", "output_name", "prompt"])]
    text: Option<String>,
    /// The second text of a pair, such as the document for a reranker.
    #[arg(long, value_name = "TEXT", requires = "text", conflicts_with_all = ["input", "output_name", "prompt"])]
    text_pair: Option<String>,
    /// Name of an output to return; repeat for each. By default all outputs of the model.
    #[arg(long, value_name = "NAME")]
    output_name: Vec<String>,
    /// Directory for the outputs as .npy files.
    #[arg(long, value_name = "DIR")]
    output_dir: Option<PathBuf>,
}

/// The output of `model run`.
#[derive(Serialize)]
struct RunDocument<'a> {
    schema: &'static str,
    model: String,
    outputs: Vec<OutputDocument>,
    /// The continuation of `--prompt`, or the labels of `--text`.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    files: &'a [String],
    fuel: u64,
    /// The limit that the formula in the model's card gives for this input.
    #[serde(skip_serializing_if = "Option::is_none")]
    fuel_limit: Option<u64>,
    cpu_ms: Option<u128>,
    memory_bytes: Option<u64>,
    /// What a job pays each of its seats, in upal.
    seat_price: String,
}

/// Runs the model once and prints its outputs, resource usage and price. No chain is involved, so
/// limits and prices are those of the preset `Params::network`. There is no result root, because
/// that differs for each job.
pub(super) fn run(context: &Context, args: &RunArgs) -> Result<Exit> {
    let dir = args.output_dir.as_deref();
    dir.map(outputs::create_writable_dir).transpose()?;
    let read = || super::read_file(context, &args.file, None, LICENCE_UNKNOWN);
    let model = super::imported(&args.file).unwrap_or_else(read)?;
    model.check_outputs(&args.output_name)?;
    let prompt = args.prompt.as_ref().map(|text| Prompt::new(&args.file, text)).transpose()?;
    let encode = |text| EncodedText::new(&args.file, text, args.text_pair.as_deref());
    let text = args.text.as_deref().map(encode).transpose()?;
    let input = match (&prompt, &text) {
        (Some(prompt), _) => prompt.input(args.max_tokens)?,
        (_, Some(text)) => text.input()?,
        _ => inputs::read(&model.manifest, &args.input)?,
    };
    let params = Params::network();
    let estimate = estimate::run(context, &model, &input, &args.output_name, &params)?;
    let Some(blob) = &estimate.blob else {
        let is_too_large = estimate.outcome == Outcome::OutputTooLarge.name();
        let code = if is_too_large { ErrorCode::OutputRefused } else { ErrorCode::ModelRefused };
        refuse!(code, "{}: {}", estimate.outcome, estimate.remark)
    };
    let tensors = decode_blob(blob).map_err(|error| Problem::new(ErrorCode::Internal, error))?;
    let answer = match (prompt, text) {
        (Some(prompt), _) => Some(prompt.codec.generated_text(&prompt.ids, &tensors)?),
        (_, Some(text)) => text.answer(&tensors)?,
        _ => None,
    };
    let mut files = Vec::new();
    if let Some(dir) = dir {
        for (output, name) in tensors.iter().zip(outputs::file_names(&tensors)) {
            files.push(outputs::write(dir, &name, output, None)?);
        }
    }
    let bytes = (input.bundle.len() + blob.len()) as u64;
    let price = params.seat_price(estimate.fuel.rounded_up(), bytes);
    let document = RunDocument {
        schema: "palisade.model-run/1",
        model: model.root().to_string(),
        outputs: tensors.iter().map(OutputDocument::from).collect(),
        text: answer.as_deref(),
        files: &files,
        fuel: estimate.fuel.0,
        fuel_limit: Card::from_bytes(&model.manifest.card)
            .and_then(|card| Some(card.fuel.limit(&input.manifest.inputs)?.0)),
        cpu_ms: estimate.usage.map(|usage| usage.cpu.as_millis()),
        memory_bytes: estimate.usage.map(|usage| usage.memory_bytes),
        seat_price: price.to_string(),
    };
    context.output.document(&document, || {
        let usage = format_usage(&estimate);
        let price = format_pal(price.0);
        let outputs = match document.text {
            Some(text) => text.lines().map(|line| printable(line) + "\n").collect(),
            None => format_outputs(&tensors, &files),
        };
        format!("{outputs}{usage}\neach seat of a job costs {price} at a network's default prices")
    });
    Ok(Exit::Ok)
}

/// `None` unless `model` names an imported text model.
fn codec_of(model: &str) -> Result<Option<TextCodec>> {
    let store = Store::of_user();
    let root = store.root_of(model).ok().filter(|root| store.contains(root));
    Ok(root.map(|root| TextCodec::of(&store.load(&root)?)).transpose()?.flatten())
}

/// The tokens of `--prompt`.
struct Prompt {
    codec: TextCodec,
    ids: Vec<u32>,
}

impl Prompt {
    fn new(model: &str, text: &str) -> Result<Self> {
        let codec = codec_of(model)?.filter(|codec| codec.card.task == Task::Generation);
        let codec = codec.ok_or_else(|| {
            let why = "--prompt needs an imported model that generates text";
            Problem::new(ErrorCode::InputRefused, why).hint(INPUT_HINT)
        })?;
        Ok(Self { ids: codec.tokenizer.encode(text)?, codec })
    }

    fn input(&self, max_tokens: u32) -> Result<Input> {
        let (tokens, context) = (self.ids.len(), self.codec.config.tokens_max);
        let allowed = context.saturating_sub(max_tokens) as usize;
        if !(1..=allowed).contains(&tokens) {
            refuse!(
                ErrorCode::InputRefused,
                "the prompt has {tokens} tokens; it needs at least one, and must fit in the model's {context} \
                 together with --max-tokens {max_tokens}"
            )
        }
        let generation = Generation { prompt: &self.ids, max_tokens, ..Generation::default() };
        Ok(self.codec.generation_input(&generation)?)
    }
}

/// Formats the outputs as text, with the file that each was written to.
fn format_outputs(tensors: &[Tensor], files: &[String]) -> String {
    let mut files = files.iter().map(String::as_str);
    let line = |output| format!("{}\n", outputs::to_text_with_file(output, files.next()));
    tensors.iter().map(line).collect()
}

fn format_usage(estimate: &Estimate) -> String {
    let measured = estimate.usage.map(|it| {
        format!(", {} ms of one core, {} MiB of memory", it.cpu.as_millis(), it.memory_bytes >> 20)
    });
    format!("{} fuel{}", estimate.fuel, measured.unwrap_or_default())
}
