//! The options with which `job submit`, `job estimate` and `model run` take their requests.

use std::path::{Path, PathBuf};

use clap::ArgGroup;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_keystore::file::read_user_file;
use palisade_protocol::limits::{INPUT_BYTES_MAX, REQUESTS_MAX};
use palisade_sdk::requests::{
    Aggregation, Card, Format, Generation, JSON_BYTES_MAX, Message, Prompt, RequestBody, Role, Row,
    Side, Task, Truncate,
};
use palisade_sdk::{Model, Request, Result};
use serde::de::DeserializeOwned;

use super::inputs;

const MAX_TOKENS_DEFAULT: u32 = 128;
const TAKES_ROWS: &str = "this model takes a row of a table: give it with --row";
const HINT: &str = "palisade model show MODEL names its task, and palisade model run --help the \
                    options for each task.";

#[derive(clap::Args, Debug)]
#[command(group(ArgGroup::new("kind").args(["text", "prompt", "row", "requests", "input"])))]
pub(crate) struct RequestArgs {
    /// Text to classify or embed, the query for a reranker, or a message to a language model. Repeat it
    /// for several requests.
    #[arg(long, value_name = "TEXT")]
    text: Vec<String>,
    /// Text for a language model to continue, without its chat template. Repeat it for several requests.
    #[arg(long, value_name = "TEXT")]
    prompt: Vec<String>,
    /// Row for a model of tables, such as '{"age": 41, "housing": "rent"}'. Repeat it for several
    /// requests.
    #[arg(long, value_name = "JSON")]
    row: Vec<String>,
    /// File with one request for a model of texts or tables on each line, as JSON; - is standard input.
    #[arg(long, value_name = "FILE")]
    requests: Option<PathBuf>,
    /// Tensor as a .npy file, FILE or NAME=FILE; repeat for each input of the model.
    #[arg(long, value_name = "[NAME=]FILE")]
    input: Vec<String>,
    /// Name of an output tensor to return; repeat for each. By default all outputs of the model.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["text", "prompt", "row", "requests"])]
    output_name: Vec<String>,
    /// Your own label, such as a case number. Proofs show it, and the model does not read it.
    #[arg(long, value_name = "TEXT")]
    reference: Option<String>,
    #[command(flatten)]
    options: TextOptions,
}

/// What applies to each `--text` or `--prompt`.
#[derive(clap::Args, Debug)]
#[group(multiple = true, conflicts_with_all = ["row", "requests", "input"])]
struct TextOptions {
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
    /// The requests, checked against the model's manifest. Its file is not needed.
    pub(in crate::cmd) fn read(&self, model: &Model) -> Result<Vec<Request>> {
        let card = model.card();
        let mut requests = match (&self.requests, &card) {
            (Some(path), _) => read_lines(path)?,
            _ if !self.row.is_empty() => {
                let row = |json: &String| parse::<Row>(json.as_bytes(), "--row").map(Request::from);
                self.row.iter().map(row).collect::<Result<_>>()?
            }
            (None, Some(card)) if card.task == Task::Table => return Err(refused(TAKES_ROWS)),
            (None, Some(card)) if self.input.is_empty() => self.of_texts(card)?,
            _ if self.text.is_empty() && self.prompt.is_empty() => {
                let (tensors, outputs) =
                    (inputs::read(model, &self.input)?, self.output_name.clone());
                vec![RequestBody::Tensors { tensors, outputs }.into()]
            }
            _ => return Err(refused("this model takes no text: give it tensors with --input")),
        };
        if requests.is_empty() {
            return Err(refused("there is no request: give a --text, or a line of --requests"));
        }
        let reads_date = card.and_then(|card| card.chat).is_some_and(|chat| chat.reads_date);
        for request in &mut requests {
            request.reference = request.reference.take().or_else(|| self.reference.clone());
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
        Ok(requests)
    }

    fn of_texts(&self, card: &Card) -> Result<Vec<Request>> {
        self.check_task(card.task)?;
        let format = match (&self.options.schema, &self.options.choice[..]) {
            (Some(path), _) => {
                let file = read_user_file(path, JSON_BYTES_MAX as u64, ErrorCode::InputRefused)?;
                Some(Format::JsonSchema(parse(&file, "--schema")?))
            }
            (None, []) => None,
            (None, choices) => Some(Format::Choices(choices.to_vec())),
        };
        let texts = self.text.iter().chain(&self.prompt).cloned();
        texts.map(|text| Ok(self.body(card, text, format.clone())?.into())).collect()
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

    fn body(&self, card: &Card, text: String, format: Option<Format>) -> Result<RequestBody> {
        let options = &self.options;
        let truncate =
            options.truncate.then_some(Truncate { tokens: card.tokens_max, side: Side::Right });
        Ok(match card.task {
            Task::Tensors => {
                return Err(refused("this model takes tensors: give them with --input"));
            }
            Task::Table => return Err(refused(TAKES_ROWS)),
            Task::Embedding => RequestBody::Embedding { text, truncate },
            Task::Classification => {
                RequestBody::Classification { text, pair: options.text_pair.clone(), truncate }
            }
            Task::TokenClassification => RequestBody::TokenClassification {
                text,
                aggregation: Aggregation::Simple,
                truncate,
            },
            Task::Reranking if options.document.is_empty() => {
                return Err(refused("a reranker needs documents: add --document"));
            }
            Task::Reranking => {
                let documents = options.document.clone();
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
            let system = system.iter().map(|text| Message::new(Role::System, text));
            Prompt::Chat(system.chain([Message::new(Role::User, text)]).collect::<Vec<_>>().into())
        } else {
            Prompt::Text(text)
        };
        let max_tokens = max_tokens.unwrap_or(MAX_TOKENS_DEFAULT.min(card.tokens_max / 2));
        let tokens = card.tokens_max.saturating_sub(max_tokens);
        let truncate = truncate.then_some(Truncate { tokens, side: Side::Left });
        Generation { stop: stop.clone(), truncate, ..Generation::new(prompt, max_tokens) }
    }
}

/// Reads the file of `--requests`. Empty lines are skipped.
fn read_lines(path: &Path) -> Result<Vec<Request>> {
    let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    let file = read_user_file(path, INPUT_BYTES_MAX, ErrorCode::InputRefused)?;
    let lines = file.split(|byte| *byte == b'\n').zip(1_u64..);
    let mut requests = Vec::new();
    for (line, number) in lines.filter(|(line, _)| !line.trim_ascii().is_empty()) {
        if line.len() > JSON_BYTES_MAX || requests.len() == REQUESTS_MAX as usize {
            refuse!(
                ErrorCode::InputRefused,
                "line {number}: a job has up to {REQUESTS_MAX} requests of {JSON_BYTES_MAX} bytes"
            );
        }
        let request: Request = parse(line, &format!("line {number} of --requests"))?;
        if request.body.task() == Task::Tensors {
            return Err(refused(&format!("line {number}: give tensors with --input")));
        }
        requests.push(request);
    }
    Ok(requests)
}

fn parse<T: DeserializeOwned>(json: &[u8], place: &str) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| {
        refused(&format!("{place}: {error}")).hint("docs/reference/requests.md lists the members.")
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
