//! Whole requests for tiny models, so that the digest also covers the runner's own rules and prices.

use std::collections::BTreeMap;
use std::error::Error;

use palisade_model_files::describe::{FREE_AXIS_MAX, create_manifest};
use palisade_onnx::Image;
use palisade_protocol::digest::sha256;
use palisade_protocol::engine::ENGINE_PROTOCOL;
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{RequestLimits, RequestRecord, encode_input};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_requests::cost::mixed_rows;
use palisade_requests::{
    Activation, Card, ChatFeatures, Factor, FuelFormula, FuelTerm, Head, Request, Response, Task,
};
use palisade_text::TextFiles;

use super::{FUEL_MAX, MEMORY_BYTES_MAX};
use crate::{LoadRequest, RunRequest, RunnerReport, RunnerResult, load, run};

/// The requests of each protocol, from 1 on. Those of a released protocol never change.
///
/// Each line has the task of a model, a name, and a request. Empty members may be left out, and a line
/// that is no request is sent as it is.
pub const REQUESTS: [&str; ENGINE_PROTOCOL as usize] =
    [include_str!("../../vectors/requests.txt"), include_str!("../../vectors/requests-2.txt")];
/// Follows the task of a line whose model has a policy.
const POLICY_SUFFIX: &str = "+policy";
/// In place of the task, for [`ranged_model`].
const RANGED_TABLE: &str = "table+ranges";
const RANGES: &str = r#"{"age":{"min":0.1,"max":120,"codes":[-999]}}"#;
const TABLE: &[u8] = include_bytes!("../../vectors/table.onnx");
const BASELINE: &str = r#"{"age":45,"home":"own","known":true}"#;
const TEMPLATE: &str = "{% for message in messages %}<s>{{ message.role }}\n{{ message.content }}</s>{% endfor %}<s>assistant\n";
const LIMITS: JobLimits =
    JobLimits { fuel: Fuel(FUEL_MAX), output_bytes: 1 << 20, memory_bytes: MEMORY_BYTES_MAX };

/// The manifest and the file of a model with random weights, whose tokens are bytes.
///
/// # Errors
/// For a task that has no text.
pub fn text_model(task: Task) -> Result<(ModelManifest, Vec<u8>), Box<dyn Error>> {
    let (graph, labels): (&[u8], &[&str]) = match task {
        Task::Tensors | Task::Table => return Err("not a text task".into()),
        Task::Embedding => (include_bytes!("../../vectors/reranker.onnx"), &[]),
        Task::Reranking => (include_bytes!("../../vectors/reranker.onnx"), &["relevant"]),
        Task::Classification => (include_bytes!("../../vectors/classifier.onnx"), &["a", "b", "c"]),
        Task::TokenClassification => {
            (include_bytes!("../../vectors/tagger.onnx"), &["O", "B-X", "I-X"])
        }
        Task::Generation => (include_bytes!("../../vectors/decoder.onnx"), &[]),
    };
    let template = (task == Task::Generation).then_some(TEMPLATE);
    let file = [&TextFiles::of_bytes(&[], &["<s>", "</s>"], template).to_head(), graph].concat();
    let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
    // The formula is far too high, so that a long answer is refused for its fuel.
    let terms = [(100_000, Factor::Input), (1 << 24, Factor::Generated)]
        .map(|(coefficient, factor)| FuelTerm { coefficient, factors: vec![factor] });
    let card = Card {
        task,
        tokens_max: if template.is_some() { 1_024 } else { 32 },
        vocabulary_size: 258,
        dimensions: (task == Task::Embedding).then_some(4),
        head: (!labels.is_empty()).then_some(Head { labels, activation: Activation::Softmax }),
        chat: template.map(|_| ChatFeatures::default()),
        end_tokens: vec![257],
        table: None,
        policy: None,
        fuel: FuelFormula { setup: 100_000_000, terms: terms.into() },
        sources: BTreeMap::new(),
    };
    let manifest = create_manifest(&file.clone().into(), "vector", "", FREE_AXIS_MAX)?;
    Ok((ModelManifest { card: card.to_bytes(), ..manifest }, file))
}

fn with_manifest(file: &[u8]) -> Result<(ModelManifest, Vec<u8>), Box<dyn Error>> {
    Ok((create_manifest(&file.to_vec().into(), "vector", "", FREE_AXIS_MAX)?, file.to_vec()))
}

/// The manifest and the file of a model with a policy. That of a table has a baseline too.
///
/// # Errors
/// For a task that can have no policy.
pub fn deciding_model(task: Task) -> Result<(ModelManifest, Vec<u8>), Box<dyn Error>> {
    let ((manifest, file), policy) = match task {
        Task::Table => (with_manifest(TABLE)?, "declined:approved=0,referred=0.6,declined=0.9"),
        Task::Classification => (text_model(task)?, "b:remove=0.3,keep=0"),
        _ => return Err("this task has no policy".into()),
    };
    let mut card = Card::from_bytes(&manifest.card).ok_or("the model has no card")?;
    card.policy = Some(policy.parse()?);
    if let Some(table) = &mut card.table {
        table.baseline = Some(serde_json::from_str(BASELINE)?);
        card.fuel.terms[0].coefficient *= 1 + mixed_rows(table.columns.len());
    }
    Ok((ModelManifest { card: card.to_bytes(), ..manifest }, file))
}

/// The table of [`deciding_model`] with a range for its number, which needs protocol 2.
///
/// # Errors
/// If the vectors are damaged.
pub fn ranged_model() -> Result<(ModelManifest, Vec<u8>), Box<dyn Error>> {
    let (manifest, file) = deciding_model(Task::Table)?;
    let mut card = Card::from_bytes(&manifest.card).ok_or("the model has no card")?;
    card.table.as_mut().ok_or("the model has no table")?.ranges = serde_json::from_str(RANGES)?;
    Ok((ModelManifest { card: card.to_bytes(), ..manifest }, file))
}

/// The model that the first word of a line names.
fn model_named(name: &str) -> Result<(ModelManifest, Vec<u8>), Box<dyn Error>> {
    if name == RANGED_TABLE {
        return ranged_model();
    }
    let task = name.trim_end_matches(POLICY_SUFFIX);
    match serde_json::from_value(task.into())? {
        deciding if task != name => deciding_model(deciding),
        Task::Tensors => with_manifest(include_bytes!("../../vectors/labels.onnx")),
        Task::Table => with_manifest(TABLE),
        task => text_model(task),
    }
}

/// Runs each request as a job. Its line says whether it was answered, and has the exact fuel and a hash of
/// output and trace.
///
/// # Errors
/// If a job has no output.
pub fn run_requests(requests: &str, protocol: u32) -> Result<Vec<String>, Box<dyn Error>> {
    let reports = request_reports(requests, protocol)?.into_iter();
    reports.map(|(name, report)| Ok(format!("{name} {}", describe(report)?))).collect()
}

/// The name of each request, and the report of its job.
///
/// # Errors
/// If the vectors are damaged.
pub fn request_reports(
    requests: &str,
    protocol: u32,
) -> Result<Vec<(String, RunnerReport)>, Box<dyn Error>> {
    let cases: Vec<Vec<&str>> =
        requests.lines().map(|line| line.splitn(3, ' ').collect()).collect();
    let mut reports = Vec::new();
    for cases in cases.chunk_by(|case, next| case[0] == next[0]) {
        let task = cases[0][0];
        let (manifest, file) = model_named(task)?;
        let mut image = Vec::new();
        load::write(load::load(&LoadRequest::of(&manifest), &mut &file[..])?, &mut image)?;
        let image = Image::leak(&image);
        for case in cases {
            let report = run_request(&manifest, image, case[2], protocol)?;
            reports.push((format!("{task}/{}", case[1]), report));
        }
    }
    Ok(reports)
}

fn run_request(
    manifest: &ModelManifest,
    image: &'static [u8],
    json: &str,
    protocol: u32,
) -> Result<RunnerReport, Box<dyn Error>> {
    let mut bytes = json.as_bytes().to_vec();
    if let Ok(request) = serde_json::from_str::<Request>(json) {
        // All elements are zero.
        let sizes = request.tensors().iter().filter_map(|one| one.dtype.tensor_bytes(&one.dims));
        bytes = [request.to_bytes(), vec![0; sizes.sum::<u64>().try_into()?]].concat();
    }
    let record = RequestRecord { limits: RequestLimits::share_of(LIMITS, 1), bytes: &bytes };
    let bundle = encode_input(&JobSecret([0; JobSecret::LEN]), &[record])?;
    let request =
        RunRequest { protocol, threads: 1, ..RunRequest::local(manifest, &bundle, LIMITS) };
    Ok(run::run(&request, load::read(image).ok_or("a damaged image")?, &bundle, None))
}

fn describe(report: RunnerReport) -> Result<String, Box<dyn Error>> {
    let (RunnerResult::Completed { fuel, blob }, Some(trace)) = (&report.result, report.trace)
    else {
        return Err(report.remark.into());
    };
    let is_error = matches!(report.responses().as_deref(), Some([Response::Error(_)]));
    let hash = sha256(&[blob, trace.0.as_ref()].concat());
    Ok(format!("{} {} {hash}", if is_error { "error" } else { "answer" }, fuel.0))
}
