//! Reads all rows of a command once to check them, and again to decide them. Neither pass keeps them.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_inputs::{Cases, Cause, Input, Options, Reader, Refusal, Setting};
use palisade_protocol::params::Params;
use palisade_records::Case;
use palisade_sdk::requests::{Card, Prompt, RequestBody};
use palisade_sdk::{ModelHandle, Request};
use palisade_terminal::Task;
use serde::Serialize;

use super::batch::{self, Batch, Destination, Row};
use super::file_options::advice;
use super::inputs::{InputFile, damaged};
use super::references;
use super::requests::{Part, Requests};
use crate::answers::row_name::RowName;
use crate::output::Output;

const PROGRESS_STEP_ROWS: usize = 10_000;

/// The rows of a command, all of which have been checked.
pub(super) struct CheckedInput<'a> {
    pub(super) model: &'a ModelHandle,
    card: Option<Card>,
    requests: &'a Requests<'a>,
    options: Options,
    /// For chats. It is the same in both passes.
    today: String,
    /// With the bad ones.
    pub(super) rows: usize,
    pub(super) bad_rows: usize,
    /// The length of the longest name of a row.
    pub(super) name_chars: usize,
    /// `None` if the rows have no references.
    pub(super) first_reference: Option<String>,
}

/// A row that is not decided.
#[derive(Serialize)]
pub(super) struct BadRow {
    /// `None` for an argument.
    file: Option<String>,
    /// In the file, or else among the arguments.
    line: u64,
    #[serde(skip)]
    pub(super) reference: Option<String>,
    reason: String,
    #[serde(skip)]
    code: ErrorCode,
    #[serde(skip)]
    hint: String,
}

/// One pass over the rows.
struct Rows<'a> {
    input: &'a CheckedInput<'a>,
    parts: std::slice::Iter<'a, Part>,
    /// That of the current part, counted from 1.
    number: u64,
    /// Between files. A model without a card has none.
    reader: Option<Reader>,
    open: Option<(&'a InputFile, Cases)>,
}

/// Lists each bad row on stderr.
///
/// # Errors
/// If a file is damaged, or if there is a bad row that the user has not allowed to skip.
pub(super) fn check<'a>(
    output: Output,
    model: &'a ModelHandle,
    requests: &'a Requests<'a>,
    options: Options,
) -> Result<CheckedInput<'a>> {
    let unchecked = CheckedInput {
        model,
        card: model.card(),
        requests,
        options,
        today: today(),
        rows: 0,
        bad_rows: 0,
        name_chars: 0,
        first_reference: None,
    };
    let may_skip = requests.args.files.skip_bad_rows;
    let list = |row: &BadRow| {
        let label = if may_skip { "warning" } else { "error" };
        output.notice(&format!("{label}: {}", printable(&row.describe())));
    };
    let task = Task::new("checking the rows");
    let mut rows = 0;
    let mut bad_rows = 0;
    let mut name_chars = 0;
    let mut first_reference = None;
    // It is listed only once it is known not to be all that the error has to say.
    let mut first_bad: Option<BadRow> = None;
    for row in unchecked.rows() {
        let row = row?;
        let reference = match &row {
            Ok((request, _)) => &request.reference,
            Err(bad) => &bad.reference,
        };
        let name = RowName::new(reference.as_deref(), rows);
        name_chars = name.to_text().chars().count().max(name_chars);
        rows += 1;
        if rows % PROGRESS_STEP_ROWS == 0 {
            task.detail(format!("{rows} so far"));
        }
        match row {
            Ok((request, _)) => first_reference = first_reference.or(request.reference),
            Err(bad) => {
                bad_rows += 1;
                first_bad.iter().filter(|_| bad_rows == 2).for_each(list);
                match &first_bad {
                    Some(_) => list(&bad),
                    None => first_bad = Some(bad),
                }
            }
        }
    }
    references::check_count(requests.args.reference.as_deref(), rows)?;
    if let Some(first) = first_bad {
        if !may_skip || bad_rows == rows {
            return Err(first.into_problem(bad_rows, rows).into());
        }
        if bad_rows == 1 {
            list(&first);
        }
    }
    Ok(CheckedInput { rows, bad_rows, name_chars, first_reference, ..unchecked })
}

impl CheckedInput<'_> {
    pub(super) fn batches<'a>(&'a self, params: &'a Params) -> impl Iterator<Item = Result<Batch>> {
        batch::batches(self.rows(), self.model, params, Destination::Jobs)
    }

    /// As [`Self::batches`], for a run on this machine.
    pub(super) fn local_batches<'a>(
        &'a self,
        params: &'a Params,
    ) -> impl Iterator<Item = Result<Batch>> {
        batch::batches(self.rows(), self.model, params, Destination::ThisMachine)
    }

    /// All rows at once.
    pub(super) fn whole(&self) -> Result<Batch> {
        let mut batch = Batch::default();
        for row in self.rows() {
            batch.push(row?);
        }
        Ok(batch)
    }

    /// How a command ends that has dealt with all good rows.
    pub(super) fn exit(&self) -> Result<Exit> {
        if self.bad_rows == 0 {
            return Ok(Exit::Ok);
        }
        let text = format!("{} of {} rows were refused and skipped", self.bad_rows, self.rows);
        let hint = match self.first_reference {
            Some(_) => "Correct them, and run the file again. A case is not paid for twice.",
            None => "Correct them, and run only those.",
        };
        Err(Problem::new(ErrorCode::RequestFailed, text).hint(hint).into())
    }

    fn rows(&self) -> Rows<'_> {
        let reader = self.card.as_ref().map(|card| Reader::new(card, self.options.clone()));
        Rows { input: self, parts: self.requests.parts.iter(), number: 0, reader, open: None }
    }

    /// Applies the rules that the reader does not know.
    fn complete(&self, mut request: Request, file: Option<&InputFile>, line: u64) -> Result<Row> {
        references::assign(&mut request, self.requests.args.reference.as_deref())?;
        let is_checked = self.rows > 0;
        // This comes before the date, so that a batch can resume after midnight.
        let case = is_checked.then(|| Case::of(&request)).flatten();
        let chat = self.card.as_ref().and_then(|card| card.chat.as_ref());
        if let RequestBody::Generation(generation) = &mut request.body
            && let Prompt::Chat(asked) = &mut generation.prompt
            && chat.is_some_and(|chat| chat.reads_date)
        {
            asked.date.get_or_insert_with(|| self.today.clone());
        }
        let is_known_to_pass = is_checked && self.bad_rows == 0;
        Ok(match (!is_known_to_pass).then(|| self.check_request(&request)) {
            None | Some(Ok(())) => Ok((request, case)),
            Some(Err(problem)) => Err(BadRow {
                file: file.and_then(|file| file.name.clone()),
                line,
                reference: request.reference,
                reason: problem.detail,
                code: problem.code,
                hint: problem.hint,
            }),
        })
    }

    fn check_request(&self, request: &Request) -> Result<(), Problem> {
        if let RequestBody::Generation(generation) = &request.body {
            palisade_constraint::check(generation).map_err(|error| {
                Problem::new(ErrorCode::InputRefused, printable(&error.to_string()))
                    .hint("Simplify the schema or the choices.")
            })?;
        }
        self.model.check_request(request, self.card.as_ref())
    }
}

impl Rows<'_> {
    fn read(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some((file, cases)) = &mut self.open {
                if let Some(row) = cases.next() {
                    let file = *file;
                    let row = row.map_err(|damage| damaged(file.location(), &damage))?;
                    return self.of_file(file, row).map(Some);
                }
                self.reader = self.open.take().map(|(_, cases)| cases.into_reader());
            }
            self.number += 1;
            match self.parts.next() {
                None => return Ok(None),
                Some(Part::Request(request)) => return self.of_argument(request).map(Some),
                Some(Part::File(file)) => {
                    let reader = self.reader.take();
                    self.open =
                        reader.map(|it| file.open(it).map(|cases| (file, cases))).transpose()?;
                }
            }
        }
    }

    fn of_argument(&mut self, request: &Request) -> Result<Row> {
        let number = self.number;
        match self.reader.as_mut().map(|reader| reader.check_reference(number, None)) {
            Some(Err(cause)) => refused(None, Refusal { line: number, reference: None, cause }),
            _ => self.input.complete(request.clone(), None, number),
        }
    }

    fn of_file(
        &self,
        file: &InputFile,
        row: Result<palisade_inputs::Case, Refusal>,
    ) -> Result<Row> {
        // JSON in an argument is known by the number of that.
        let line = |in_file| if file.name.is_some() { in_file } else { self.number };
        let case = match row {
            Ok(case) => case,
            Err(refusal) => {
                return refused(Some(file), Refusal { line: line(refusal.line), ..refusal });
            }
        };
        let requests = self.input.requests;
        let body = match case.input {
            Input::Text(text) => requests.body_of_text(text)?,
            Input::Request(body) => requests.args.check_no_text_options().map(|()| body)?,
        };
        self.input.complete(
            Request { body, reference: case.reference },
            Some(file),
            line(case.line),
        )
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

/// References that are missing altogether are an error of the command, and not of each row.
fn refused(file: Option<&InputFile>, refusal: Refusal) -> Result<Row> {
    let Refusal { line, reference, cause } = refusal;
    if cause.setting() == Some(Setting::References) {
        return Err(damaged(file.map_or("INPUT", InputFile::location), &cause.into()).into());
    }
    let hint = match (cause.setting(), &cause) {
        (Some(setting), _) => advice(setting),
        _ if cause.is_about_reference() => "Give each row its own reference.",
        (_, Cause::Request(_)) => {
            "docs/reference/requests.md describes requests. To send JSON as a text, put --text before it."
        }
        _ => "Correct it. `palisade model show MODEL` shows what the model takes.",
    };
    Ok(Err(BadRow {
        file: file.and_then(|file| file.name.clone()),
        line,
        reference,
        reason: cause.to_string(),
        code: ErrorCode::InputRefused,
        hint: hint.to_owned(),
    }))
}

impl BadRow {
    /// Such as `may.csv, line 2, case "A-1": …`.
    fn describe(&self) -> String {
        let case = self.reference.as_ref().map(|it| format!(", case {:?}", format!("{it:.80}")));
        format!("{}{}: {}", self.place(), case.unwrap_or_default(), self.reason)
    }

    /// For output that names the case itself.
    pub(super) fn remark(&self) -> String {
        format!("refused: {}: {}", self.place(), self.reason)
    }

    fn place(&self) -> String {
        match &self.file {
            Some(file) => format!("{file}, line {}", self.line),
            None => format!("INPUT {}", self.line),
        }
    }

    /// The error of a command whose first bad row this is.
    fn into_problem(self, bad_rows: usize, rows: usize) -> Problem {
        let text = match (bad_rows, rows, &self.file) {
            (_, 1, None) => self.reason.clone(),
            (1, ..) => self.describe(),
            _ => format!("{bad_rows} of {rows} rows are refused. The first is {}", self.describe()),
        };
        let skip = if bad_rows < rows { " --skip-bad-rows decides the other rows." } else { "" };
        Problem::new(self.code, printable(&text)).hint(self.hint + skip)
    }
}

/// The day in UTC, such as `2027-01-31`.
fn today() -> String {
    let now = palisade_clock::timestamp::rfc3339(palisade_clock::unix_seconds());
    now.chars().take_while(|character| *character != 'T').collect()
}
