//! Output of commands: data on stdout, everything else on stderr.

use std::fmt::Display;
use std::fs::OpenOptions;
use std::io::{self, ErrorKind, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_terminal::{ColorChoice, Text, note, notice};
use serde::{Serialize, Serializer};

static IS_STDOUT_CLOSED: AtomicBool = AtomicBool::new(false);

/// Output format of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub(crate) enum Format {
    #[default]
    Human,
    Json,
    Jsonl,
}

/// Prints the data of a command on stdout and messages on stderr.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Output {
    pub(crate) format: Format,
    pub(crate) quiet: bool,
}

impl Output {
    /// Prints the result of a command, as JSON or as text for people.
    pub(crate) fn document(&self, value: &impl Serialize, human: impl FnOnce() -> String) {
        self.styled_document(value, || human().into());
    }

    /// As [`Self::document`], with colours.
    pub(crate) fn styled_document(&self, value: &impl Serialize, human: impl FnOnce() -> Text) {
        match self.format {
            Format::Human => self.print_line(human()),
            Format::Json | Format::Jsonl => self.print_json(value),
        }
    }

    /// As [`Self::styled_document`], without sorting the members of the JSON. That would take many times the
    /// memory of the text.
    pub(crate) fn large_document(&self, value: &impl Serialize, human: impl FnOnce() -> Text) {
        let text = if self.format == Format::Human {
            Ok(human())
        } else {
            serde_json::to_string(value).map(Text::from)
        };
        match text {
            Ok(text) => self.print_line(text),
            Err(error) => self.exit_with(&Problem::new(ErrorCode::Internal, error)),
        }
    }

    /// Prints one event of a stream. With `--output json` it is a progress message on stderr,
    /// because stdout gets a single document at the end.
    pub(crate) fn event(&self, value: &impl Serialize, human: &str) {
        match self.format {
            Format::Human => self.print_line(human),
            Format::Jsonl => self.print_json(value),
            Format::Json => self.progress(human),
        }
    }

    /// Prints a progress message on stderr, unless `--quiet` was given.
    pub(crate) fn progress(&self, text: &str) {
        if !self.quiet {
            note(text);
        }
    }

    /// Prints on stderr what the user has to read before confirming, even with `--quiet`.
    pub(crate) fn notice(&self, text: &str) {
        notice(text);
    }

    /// Prints the problem of a failed command on stderr and returns its exit code.
    pub(crate) fn problem(&self, problem: &Problem) -> Exit {
        if self.format == Format::Human || io::stderr().is_terminal() {
            notice(&format!("error: {}: {}", problem.title, problem.detail));
            notice(&format!("next:  {}", problem.hint));
        }
        self.problem_code(problem)
    }

    /// Prints the last line of a failed command, and returns its exit code. A person at a terminal gets
    /// the code for `palisade explain`, and a script gets the whole problem as JSON.
    pub(crate) fn problem_code(&self, problem: &Problem) -> Exit {
        if io::stderr().is_terminal() {
            notice(&format!("code:  {}", problem.code));
        } else {
            notice(&problem.to_json_line());
        }
        Exit::of(problem.exit_code)
    }

    /// Prints a line of JSON. The conversion to a `Value` puts the members in alphabetical order.
    fn print_json(&self, value: &impl Serialize) {
        match serde_json::to_value(value) {
            Ok(value) => self.print_line(value.to_string()),
            Err(error) => self.exit_with(&Problem::new(ErrorCode::Internal, error)),
        }
    }

    fn exit_with(&self, problem: &Problem) -> ! {
        std::process::exit(i32::from(self.problem(problem).code()))
    }

    /// Prints the beginning of a line that is too long to keep.
    pub(crate) fn print_part(&self, text: impl Into<Text>) {
        if let Err(error) = palisade_terminal::print_part(&text.into()) {
            self.exit_on_write_error(&error);
        }
    }

    /// Prints data that the caller has formatted.
    pub(crate) fn print_line(&self, text: impl Into<Text>) {
        if let Err(error) = palisade_terminal::print(&text.into()) {
            self.exit_on_write_error(&error);
        }
    }

    /// Whether a write has found that the reader of stdout is gone, as `head` is after its lines.
    pub(crate) fn is_closed(&self) -> bool {
        IS_STDOUT_CLOSED.load(Ordering::Relaxed)
    }

    /// Ends the process with an error if stdout cannot be written, unless the reader closed the
    /// pipe.
    pub(crate) fn exit_on_write_error(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::BrokenPipe {
            IS_STDOUT_CLOSED.store(true, Ordering::Relaxed);
            return;
        }
        let text = format!("cannot write to stdout: {error}");
        let problem = Problem::new(ErrorCode::StorageFailed, text)
            .hint("free up disk space for stdout and run the command again; the changes it has made are kept");
        self.exit_with(&problem);
    }
}

/// Serializes a member of a document as a string, for `#[serde(serialize_with = "as_text")]`.
pub(crate) fn as_text<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

/// Extracts the [`Problem`] from an error. Any other error type gets the code `internal`.
pub(crate) fn from_error(error: &anyhow::Error) -> Problem {
    match error.downcast_ref::<Problem>() {
        Some(problem) => problem.clone(),
        None => Problem::new(ErrorCode::Internal, format!("{error:#}")),
    }
}

/// Applies `--color` to everything that this process prints, including clap's help.
pub(crate) fn set_color(choice: clap::ColorChoice) {
    ColorChoice::write_global(match choice {
        clap::ColorChoice::Auto => ColorChoice::Auto,
        clap::ColorChoice::Always => ColorChoice::Always,
        clap::ColorChoice::Never => ColorChoice::Never,
    });
}

/// Creates a file with default permissions. Fails if the file exists.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    match file.and_then(|mut file| file.write_all(bytes)) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            refuse!(ErrorCode::FileExists, "{}", path.display())
        }
        Err(error) => {
            refuse!(ErrorCode::FileUnreadable, "cannot write {}: {error}", path.display())
        }
    }
}
