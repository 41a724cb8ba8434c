//! The arguments with which `palisade run` takes its requests.

use std::path::PathBuf;

use clap::ArgGroup;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_keystore::file::read_user_file;
use palisade_protocol::limits::REQUESTS_MAX;
use palisade_sdk::requests::{
    Aggregation, Card, Format, Generation, JSON_BYTES_MAX, Json, Message, MessageRole, Prompt,
    RequestBody, Row, Side, Table, Task, Truncate,
};
use palisade_sdk::{ModelHandle, Request, Result, npy};
use serde::de::DeserializeOwned;

use super::inputs::{InputContents, JsonInput, REFERENCE, Referenced, malformed};
use super::references;

const MAX_TOKENS_DEFAULT: u32 = 128;
/// The most that a message shows of a row or of the names of its columns.
const ROW_CHARS_MAX: usize = 300;
const HINT: &str = "palisade model show MODEL says what it takes, and palisade run --help lists the \
                    options for each task.";

#[derive(clap::Args, Debug)]
#[command(group(ArgGroup::new("kind").args(["inputs", "text", "prompt", "requests", "input"])))]
pub(super) struct RequestArgs {
    /// A text in quotes; a row or a request as JSON; a .csv, .json, .jsonl or .txt file; a tensor as
    /// [NAME=]FILE.npy; or - for standard input. Each text or row gets its own answer. A reranker takes the
    /// query and then the documents.
    #[arg(value_name = "INPUT")]
    inputs: Vec<String>,
    /// Instead of INPUT: a text, even if it looks like JSON or a file name. Use this in scripts that pass on
    /// texts of others. Can be repeated.
    #[arg(long, value_name = "TEXT", help_heading = "Requests")]
    text: Vec<String>,
    /// Instead of INPUT: a text for a language model to continue, without its chat template. Can be repeated.
    #[arg(long, value_name = "TEXT", help_heading = "Requests")]
    prompt: Vec<String>,
    /// Instead of INPUT: a file of rows or requests as JSON, whatever its name.
    #[arg(long, value_name = "FILE", hide_short_help = true, help_heading = "Requests")]
    requests: Option<PathBuf>,
    /// Instead of INPUT: a tensor in the format of .npy, whatever the file's name. Can be repeated.
    #[arg(long, value_name = "[NAME=]FILE", hide_short_help = true, help_heading = "Requests")]
    input: Vec<String>,
    /// Name of an output tensor to return; repeat for each. By default all outputs of the model.
    #[arg(long, value_name = "NAME", help_heading = "Requests")]
    output_name: Vec<String>,
    /// Your own label for a single request, such as a case number. The decision is found by it, its proof shows
    /// it, and the model does not read it. Several rows take theirs from a column named reference.
    #[arg(long, value_name = "TEXT", help_heading = "Requests")]
    reference: Option<String>,
    #[command(flatten)]
    options: TextOptions,
}

/// What applies to each text.
#[derive(clap::Args, Debug, Default, PartialEq)]
#[group(multiple = true, conflicts_with_all = ["requests", "input"])]
#[command(next_help_heading = "Texts")]
struct TextOptions {
    /// The column of a CSV file that has the texts; by default the only one, or the one named text.
    #[arg(long, value_name = "NAME")]
    column: Option<String>,
    /// The second text for a classifier of pairs, such as a hypothesis.
    #[arg(long, value_name = "TEXT")]
    text_pair: Option<String>,
    /// Document for a reranker; repeat for each.
    #[arg(long, value_name = "TEXT")]
    document: Vec<String>,
    /// System message for a language model.
    #[arg(long, value_name = "TEXT", conflicts_with = "prompt")]
    system: Option<String>,
    /// The most tokens that a language model writes; 128 by default.
    #[arg(long, value_name = "N")]
    max_tokens: Option<u32>,
    /// Text before which the answer ends; repeat for each.
    #[arg(long, value_name = "TEXT")]
    stop: Vec<String>,
    /// Allow only this answer; repeat for each.
    #[arg(long, value_name = "TEXT")]
    choice: Vec<String>,
    /// File with a JSON schema that the answer must fit.
    #[arg(long, value_name = "FILE", conflicts_with = "choice")]
    schema: Option<PathBuf>,
    /// Shorten a text that is too long for the model: a prompt at its start, any other at its end. The
    /// proof shows what was not read.
    #[arg(long)]
    truncate: bool,
}

impl RequestArgs {
    /// Reads the inputs, opens the model, and checks the requests against its manifest. The inputs come
    /// first, because opening a model can mean a long download.
    pub(super) fn read(
        &self,
        open_model: impl FnOnce() -> anyhow::Result<ModelHandle>,
    ) -> anyhow::Result<(ModelHandle, Vec<Request>)> {
        let texts =
            self.text.iter().chain(&self.prompt).map(|text| Ok(InputContents::Text(text.clone())));
        let json = self.requests.iter().map(|path| JsonInput::read("--requests", path));
        let inputs = (self.inputs.iter().map(|argument| InputContents::read(argument)))
            .chain(texts)
            .chain(json.map(|document| document.map(InputContents::Json)))
            .chain(self.input.iter().map(|argument| InputContents::array(argument)))
            .collect::<Result<_>>()?;
        let model = open_model()?;
        let card = model.card();
        let mut requests = self.of_inputs(&model, inputs)?;
        let reads_date = card.and_then(|card| card.chat).is_some_and(|chat| chat.reads_date);
        references::assign(&mut requests, self.reference.as_deref())?;
        for request in &mut requests {
            if let RequestBody::Generation(generation) = &mut request.body {
                if let (Prompt::Chat(chat), true) = (&mut generation.prompt, reads_date) {
                    chat.date.get_or_insert_with(today);
                }
                palisade_constraint::check(generation).map_err(|error| {
                    refused(&error.to_string()).hint("Simplify the schema or the choices.")
                })?;
            }
        }
        model.check_requests(&requests)?;
        Ok((model, requests))
    }

    fn of_inputs(&self, model: &ModelHandle, inputs: Vec<InputContents>) -> Result<Vec<Request>> {
        let card = model.card();
        let column = self.options.column.as_deref();
        let task = card.as_ref().map_or(Task::Tensors, |card| card.task);
        let table = card.as_ref().and_then(|card| card.table.as_ref());
        let mut texts = Vec::new();
        let mut arrays = Vec::new();
        let mut requests = Vec::new();
        for input in inputs {
            match (input, table) {
                (InputContents::Array(name, array), None) => arrays.push((name, array)),
                _ if task == Task::Tensors => return Err(wrong_kind(task, table)),
                (InputContents::Json(json), _) => requests.extend(read_json(&json, task, table)?),
                (InputContents::Csv(csv) | InputContents::Piped(csv), Some(table)) => {
                    requests.extend(csv.rows(table)?);
                }
                (_, Some(_)) => return Err(wrong_kind(task, table)),
                (InputContents::Text(text), _) => texts.push((text, None)),
                (InputContents::Piped(text), _) if column.is_none() => {
                    texts.push((text.into_text(), None))
                }
                (InputContents::Csv(csv) | InputContents::Piped(csv), _) => {
                    texts.extend(csv.texts(column)?)
                }
            }
        }
        let has_tensors = !arrays.is_empty() || task == Task::Tensors;
        match (card.as_ref().filter(|_| !texts.is_empty()), has_tensors, !requests.is_empty()) {
            (None, false, false) => Err(refused(&format!(
                "there is no input; {}. `-` reads standard input",
                takes(task, table)
            ))),
            (_, false, _) if !self.output_name.is_empty() => {
                Err(refused("--output-name is only for tensors"))
            }
            (None, ..) if self.options != TextOptions::default() => {
                Err(refused("the options for texts cannot be used with rows, requests or tensors"))
            }
            (Some(card), false, false) => self.of_texts(card, texts),
            (None, true, false) => self.of_arrays(model, arrays),
            (None, false, true) => Ok(requests),
            _ => Err(refused("give either texts, or JSON, or tensors")),
        }
    }

    /// One request, or one for each array if the model has only one input.
    fn of_arrays(
        &self,
        model: &ModelHandle,
        arrays: Vec<(Option<String>, npy::Array)>,
    ) -> Result<Vec<Request>> {
        let request = |arrays| -> Result<Request> {
            let tensors = model.tensors(arrays)?;
            let outputs = self.output_name.clone();
            Ok(RequestBody::Tensors { tensors, outputs }.into())
        };
        if model.manifest.inputs.len() == 1 && self.inputs.len() > 1 {
            return arrays.into_iter().map(|array| request(vec![array])).collect();
        }
        Ok(vec![request(arrays)?])
    }

    fn of_texts(&self, card: &Card, texts: Vec<Referenced<String>>) -> Result<Vec<Request>> {
        let (mut texts, references): (Vec<_>, Vec<_>) = texts.into_iter().unzip();
        self.check_task(card.task)?;
        let mut documents = self.options.document.clone();
        if card.task == Task::Reranking && documents.is_empty() && !self.inputs.is_empty() {
            documents = texts.split_off(1);
        }
        if texts.len() > 1 && texts == self.inputs && !texts.concat().contains(char::is_whitespace)
        {
            let text = format!("each of the {} words would be a request of its own", texts.len());
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("Put the text in quotes. To send single words, put --text before each."));
        }
        let format = match (&self.options.schema, &self.options.choice[..]) {
            (Some(path), _) => {
                let file = read_user_file(path, JSON_BYTES_MAX as u64, ErrorCode::InputRefused)?;
                Some(Format::JsonSchema(parse(&file, "--schema")?))
            }
            (None, []) => None,
            (None, choices) => Some(Format::Choices(choices.to_vec())),
        };
        let request = |(text, reference)| {
            Ok(Request { body: self.body(card, text, &documents, format.clone())?, reference })
        };
        texts.into_iter().zip(references).map(request).collect()
    }

    /// An option that the task would ignore is a mistake.
    fn check_task(&self, task: Task) -> Result<()> {
        let TextOptions { text_pair, document, system, max_tokens, stop, choice, schema, .. } =
            &self.options;
        for (option, is_given, needed) in [
            ("--text-pair", text_pair.is_some(), Task::Classification),
            ("--document", !document.is_empty(), Task::Reranking),
            ("--prompt", !self.prompt.is_empty(), Task::Generation),
            ("--system", system.is_some(), Task::Generation),
            ("--max-tokens", max_tokens.is_some(), Task::Generation),
            ("--stop", !stop.is_empty(), Task::Generation),
            ("--choice", !choice.is_empty(), Task::Generation),
            ("--schema", schema.is_some(), Task::Generation),
        ] {
            if is_given && task != needed {
                return Err(refused(&format!(
                    "{option} is for {needed}, and this model for {task}"
                )));
            }
        }
        Ok(())
    }

    fn body(
        &self,
        card: &Card,
        text: String,
        documents: &[String],
        format: Option<Format>,
    ) -> Result<RequestBody> {
        let options = &self.options;
        let truncate =
            options.truncate.then_some(Truncate { tokens: card.tokens_max, side: Side::Right });
        Ok(match card.task {
            Task::Tensors | Task::Table => return Err(wrong_kind(card.task, card.table.as_ref())),
            Task::Embedding => RequestBody::Embedding { text, truncate },
            Task::Classification => {
                RequestBody::Classification { text, pair: options.text_pair.clone(), truncate }
            }
            Task::TokenClassification => RequestBody::TokenClassification {
                text,
                aggregation: Aggregation::Simple,
                truncate,
            },
            Task::Reranking if documents.is_empty() => {
                return Err(wrong_kind(card.task, card.table.as_ref()));
            }
            Task::Reranking => {
                let documents = documents.to_vec();
                RequestBody::Reranking { query: text, documents, truncate, document_tokens: None }
            }
            Task::Generation => RequestBody::Generation(Box::new(Generation {
                format,
                ..self.generation(card, text)
            })),
        })
    }

    fn generation(&self, card: &Card, text: String) -> Generation {
        let TextOptions { system, max_tokens, stop, truncate, .. } = &self.options;
        let prompt = if system.is_some() || (card.chat.is_some() && self.prompt.is_empty()) {
            let system = system.iter().map(|text| Message::new(MessageRole::System, text));
            Prompt::Chat(
                system.chain([Message::new(MessageRole::User, text)]).collect::<Vec<_>>().into(),
            )
        } else {
            Prompt::Text(text)
        };
        let max_tokens = max_tokens.unwrap_or(MAX_TOKENS_DEFAULT.min(card.tokens_max / 2));
        let tokens = card.tokens_max.saturating_sub(max_tokens);
        let truncate = truncate.then_some(Truncate { tokens, side: Side::Left });
        Generation { stop: stop.clone(), truncate, ..Generation::new(prompt, max_tokens) }
    }
}

/// Reads objects that follow each other, as in JSON Lines, or that are in a list.
fn read_json(
    JsonInput { location, text }: &JsonInput,
    task: Task,
    table: Option<&Table>,
) -> Result<Vec<Request>> {
    let mut requests = Vec::new();
    for value in serde_json::Deserializer::from_str(text).into_iter::<Json>() {
        let value =
            value.map_err(|error| malformed(location, format_args!("invalid JSON: {error}")))?;
        for object in value.as_array().unwrap_or(std::slice::from_ref(&value)) {
            if requests.len() == REQUESTS_MAX as usize {
                return Err(malformed(
                    location,
                    format_args!("a job has up to {REQUESTS_MAX} requests"),
                ));
            }
            let location = format!("object {} of {location}", requests.len() + 1);
            let json = object.to_string();
            let is_request = object.get("task").is_some();
            // A table may have a column named `task`, but no value of a row is an object.
            let request: Request = if task == Task::Table
                && object.get("row").and_then(Json::as_object).is_none()
            {
                row_request(parse(json.as_bytes(), &location)?, table, &location)?
            } else if is_request {
                parse(json.as_bytes(), &location)?
            } else {
                return Err(refused(&format!("{location} has no \"task\"; {}", takes(task, table))).hint(
                    "docs/reference/requests.md describes requests. To send JSON as a text, put --text before it.",
                ));
            };
            if request.body.task() == Task::Tensors {
                return Err(refused(&format!("{location}: give tensors as .npy files")));
            }
            requests.push(request);
        }
    }
    Ok(requests)
}

/// Takes the member `reference` out of a row, unless the model reads it.
fn row_request(mut row: Row, table: Option<&Table>, location: &str) -> Result<Request> {
    if table.is_some_and(|table| table.columns.iter().any(|column| column.name == REFERENCE)) {
        return Ok(row.into());
    }
    let reference = match row.shift_remove(REFERENCE) {
        None => return Ok(row.into()),
        Some(Json::String(text)) => text,
        Some(Json::Number(number)) => number.to_string(),
        Some(_) => return Err(malformed(location, "its reference is neither a text nor a number")),
    };
    Ok(Request { reference: Some(reference), ..row.into() })
}

fn takes(task: Task, table: Option<&Table>) -> String {
    let input: &str = match (task, table) {
        (Task::Tensors, _) => "tensors, as .npy files that numpy.save writes",
        (_, Some(table)) => &format!("rows, as a .csv file or as JSON {}", describe_row(table)),
        (Task::Reranking, _) => "a query and then documents, each in quotes",
        _ => "a text",
    };
    format!("this model takes {input}")
}

/// Shows the baseline, which is a row that the model accepts, or else names the columns.
fn describe_row(table: &Table) -> String {
    let baseline = table.baseline.as_ref().and_then(|row| serde_json::to_string(row).ok());
    // The row will be pasted into a shell, where a quote in it would let the model's author run commands.
    if let Some(row) = baseline.filter(|row| row.len() <= ROW_CHARS_MAX && !row.contains('\'')) {
        return format!("like '{row}'");
    }
    let names = Vec::from_iter(table.columns.iter().map(|column| column.name.as_str())).join(", ");
    let rest = if names.chars().count() > ROW_CHARS_MAX { "…" } else { "" };
    format!("with the columns {names:.ROW_CHARS_MAX$}{rest}")
}

fn wrong_kind(task: Task, table: Option<&Table>) -> Problem {
    refused(&takes(task, table))
}

fn parse<T: DeserializeOwned>(json: &[u8], location: &str) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        refused(&format!("{location}: {error}"))
            .hint("docs/reference/requests.md lists the members.")
    })
}

/// The day in UTC, such as `2027-01-31`.
fn today() -> String {
    let now = palisade_clock::timestamp::rfc3339(palisade_clock::unix_seconds());
    now.chars().take_while(|character| *character != 'T').collect()
}

fn refused(why: &str) -> Problem {
    Problem::new(ErrorCode::InputRefused, printable(why)).hint(HINT)
}
