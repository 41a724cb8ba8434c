//! The arguments with which `palisade run` takes its requests.

use std::path::PathBuf;

use clap::ArgGroup;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_inputs::{self as inputs, Input, Reader, References};
use palisade_keystore::file::read_user_file;
use palisade_sdk::requests::{
    Aggregation, Card, Format, Generation, JSON_BYTES_MAX, Message, MessageRole, Prompt,
    RequestBody, Side, Table, Task, Truncate,
};
use palisade_sdk::{ModelHandle, Request, Result, npy};

use super::file_options::FileOptions;
use super::inputs::{InputContents, InputFile, damaged, malformed};

const MAX_TOKENS_DEFAULT: u32 = 128;
/// The most that a message shows of a row or of the names of its columns.
const ROW_CHARS_MAX: usize = 300;
const HINT: &str = "palisade model show MODEL says what it takes, and palisade run --help lists the \
                    options for each task.";

#[derive(clap::Args, Debug)]
#[command(group(ArgGroup::new("kind").args(["inputs", "text", "prompt", "requests", "input"])))]
pub(super) struct RequestArgs {
    /// A text in quotes; a row or a request as JSON; a .csv, .xlsx, .json, .jsonl or .txt file; a tensor as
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
    pub(super) reference: Option<String>,
    #[command(flatten)]
    pub(super) files: FileOptions,
    #[command(flatten)]
    options: TextOptions,
}

/// What applies to each text.
#[derive(clap::Args, Debug, Default, PartialEq)]
#[group(multiple = true, conflicts_with_all = ["requests", "input"])]
#[command(next_help_heading = "Texts")]
struct TextOptions {
    /// The column of a file that has the texts; by default the only one, or the one named text.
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

/// The inputs of a command in their order, with what it takes to make requests of their texts.
pub(super) struct Requests<'a> {
    pub(super) args: &'a RequestArgs,
    pub(super) parts: Vec<Part>,
    card: Option<Card>,
    /// For a reranker.
    documents: Vec<String>,
    format: Option<Format>,
}

pub(super) enum Part {
    /// From a text or from tensors.
    Request(Request),
    File(InputFile),
}

enum TextOrFile {
    Text(String),
    File(InputFile),
}

impl Requests<'_> {
    pub(super) fn body_of_text(&self, text: String) -> Result<RequestBody> {
        let card = self.card.as_ref().ok_or_else(|| wrong_kind(Task::Tensors, None))?;
        self.args.body(card, text, &self.documents, self.format.clone())
    }

    /// Whether rows come from a file or a pipe, and not only from arguments.
    pub(super) fn has_file(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::File(file) if file.name.is_some()))
    }
}

impl RequestArgs {
    /// This comes before the model is opened, which can mean a long download.
    pub(super) fn read(&self) -> Result<Vec<InputContents>> {
        let texts =
            self.text.iter().chain(&self.prompt).map(|text| Ok(InputContents::Text(text.clone())));
        let json = self.requests.iter().map(|path| InputFile::copy(path, inputs::Format::Json));
        (self.inputs.iter().map(|argument| InputContents::read(argument, self.files.encoding)))
            .chain(texts)
            .chain(json.map(|file| file.map(InputContents::Rows)))
            .chain(self.input.iter().map(|argument| InputContents::array(argument)))
            .collect()
    }

    /// For requests that need no reading.
    pub(super) fn with_requests(&self, requests: Vec<Request>) -> Requests<'_> {
        let parts = requests.into_iter().map(Part::Request).collect();
        Requests { args: self, parts, card: None, documents: Vec::new(), format: None }
    }

    pub(super) fn reader_options(&self, references: References) -> inputs::Options {
        self.files.for_reader(references, self.options.column.clone())
    }

    /// Checks that the inputs and options are of the kind that the model takes.
    pub(super) fn for_model(
        &self,
        model: &ModelHandle,
        inputs: Vec<InputContents>,
    ) -> Result<Requests<'_>> {
        let card = model.card();
        let task = card.as_ref().map_or(Task::Tensors, |card| card.task);
        let table = card.as_ref().and_then(|card| card.table.as_ref());
        let has_columns =
            table.is_some() || self.options.column.is_some() || self.files.names_a_column();
        let mut arrays = Vec::new();
        let mut others = Vec::new();
        for input in inputs {
            match input {
                InputContents::Array(name, array) if table.is_none() => arrays.push((name, array)),
                _ if task == Task::Tensors => return Err(wrong_kind(task, table)),
                InputContents::Rows(file) => others.push(TextOrFile::File(file)),
                InputContents::TextOrRows(file) if has_columns => {
                    others.push(TextOrFile::File(file))
                }
                InputContents::TextOrRows(file) => {
                    others.push(TextOrFile::Text(file.text(self.files.encoding)?));
                }
                InputContents::Text(text) if table.is_none() => others.push(TextOrFile::Text(text)),
                InputContents::Text(_) | InputContents::Array(..) => {
                    return Err(wrong_kind(task, table));
                }
            }
        }
        let has_tensors = !arrays.is_empty() || task == Task::Tensors;
        match (card.as_ref().filter(|_| !others.is_empty()), has_tensors) {
            (None, false) => Err(refused(&format!(
                "there is no input; {}. `-` reads standard input",
                takes(task, table)
            ))),
            (_, false) if !self.output_name.is_empty() => {
                Err(refused("--output-name is only for tensors"))
            }
            (Some(_), true) => Err(refused("give either tensors, or texts and JSON")),
            _ if (has_tensors || table.is_some()) && self.options != TextOptions::default() => {
                Err(misplaced_text_options())
            }
            (Some(card), false) => self.of_texts_and_files(card, others),
            (None, true) => Ok(self.with_requests(self.of_arrays(model, arrays)?)),
        }
    }

    /// A request from JSON has its own settings.
    pub(super) fn check_no_text_options(&self) -> Result<()> {
        if self.options == TextOptions::default() { Ok(()) } else { Err(misplaced_text_options()) }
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

    fn of_texts_and_files(&self, card: &Card, mut inputs: Vec<TextOrFile>) -> Result<Requests<'_>> {
        self.check_task(card.task)?;
        let mut documents = self.options.document.clone();
        let has_json = inputs
            .iter()
            .any(|it| matches!(it, TextOrFile::File(file) if file.format == inputs::Format::Json));
        if card.task == Task::Reranking
            && documents.is_empty()
            && !self.inputs.is_empty()
            && !has_json
        {
            let mut texts = self.all_texts(card, inputs)?;
            documents = texts.split_off(1);
            inputs = texts.into_iter().map(TextOrFile::Text).collect();
        }
        let is_word = |(input, argument): (&TextOrFile, &String)| matches!(input, TextOrFile::Text(text) if text == argument && !text.contains(char::is_whitespace));
        if inputs.len() > 1
            && inputs.len() == self.inputs.len()
            && inputs.iter().zip(&self.inputs).all(is_word)
        {
            let text = format!("each of the {} words would be a request of its own", inputs.len());
            return Err(Problem::new(ErrorCode::Usage, text)
                .hint("Put the text in quotes. To send single words, put --text before each."));
        }
        let format = match (&self.options.schema, &self.options.choice[..]) {
            (Some(path), _) => {
                let file = read_user_file(path, JSON_BYTES_MAX as u64, ErrorCode::InputRefused)?;
                Some(Format::JsonSchema(serde_json::from_slice(&file).map_err(|error| {
                    refused(&format!("--schema: {error}")).hint("Correct the file.")
                })?))
            }
            (None, []) => None,
            (None, choices) => Some(Format::Choices(choices.to_vec())),
        };
        let card = Some(card.clone());
        let mut requests = Requests { args: self, parts: Vec::new(), card, documents, format };
        for input in inputs {
            requests.parts.push(match input {
                TextOrFile::Text(text) => Part::Request(requests.body_of_text(text)?.into()),
                TextOrFile::File(file) => Part::File(file),
            });
        }
        Ok(requests)
    }

    /// The query and the documents of one request. There is at least one text.
    fn all_texts(&self, card: &Card, inputs: Vec<TextOrFile>) -> Result<Vec<String>> {
        let mut texts = Vec::new();
        for input in inputs {
            let file = match input {
                TextOrFile::Text(text) => {
                    texts.push(text);
                    continue;
                }
                TextOrFile::File(file) => file,
            };
            for row in file.open(Reader::new(card, self.reader_options(References::Optional)))? {
                let row = row.map_err(|damage| damaged(file.location(), &damage))?;
                match row.map_err(|refusal| malformed(file.location(), refusal))?.input {
                    Input::Text(text) => texts.push(text),
                    Input::Request(_) => return Err(wrong_kind(card.task, None)),
                }
            }
        }
        Ok(texts)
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

fn misplaced_text_options() -> Problem {
    refused("the options for texts cannot be used with rows, requests or tensors")
}

fn refused(why: &str) -> Problem {
    Problem::new(ErrorCode::InputRefused, printable(why)).hint(HINT)
}
