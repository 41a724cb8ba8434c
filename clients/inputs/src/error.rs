//! Why a row or a whole file is refused.

use std::fmt;

use palisade_requests::RequestRefusal;
use thiserror::Error;

/// One row is refused. The other rows of its file can still be trusted.
///
/// It is shown as `line 2, case "A-1": …`.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub struct Refusal {
    /// Where the row begins, as [`Case::line`](crate::Case::line).
    pub line: u64,
    pub reference: Option<String>,
    pub cause: Cause,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        if let Some(reference) = &self.reference {
            write!(f, ", case {}", quoted(reference))?;
        }
        write!(f, ": {}", self.cause)
    }
}

/// A whole file is refused, because it is not certain which rows it has.
///
/// It is shown as `line 2: …`, or without a line. The caller adds the name of the file.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub struct Damage {
    pub line: Option<u64>,
    pub cause: Cause,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.cause),
            None => self.cause.fmt(f),
        }
    }
}

impl From<Cause> for Damage {
    fn from(cause: Cause) -> Self {
        Self { line: None, cause }
    }
}

impl From<std::io::Error> for Damage {
    fn from(error: std::io::Error) -> Self {
        Cause::Unreadable(error.to_string()).into()
    }
}

/// The option that can settle a [`Cause`]. Each entrance has its own name for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Setting {
    Encoding,
    Decimal,
    Separator,
    Sheet,
    /// Name the column with the references, or say that there are none.
    References,
    TextColumn,
    ExtraColumns,
}

/// What is wrong. Its text names no option, which [`Cause::setting`] does.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Cause {
    #[error("it cannot be read: {0}")]
    Unreadable(String),
    #[error("it is empty")]
    Empty,
    #[error("no row follows the line that names the columns")]
    NoRows,
    #[error("it is not {encoding} text")]
    Encoding { encoding: &'static str },
    #[error("it is a Parquet file; read it in Python, and pass the DataFrame to client.map")]
    Parquet,
    #[error("it is {0}; save it as .xlsx or .csv")]
    OtherSpreadsheet(&'static str),
    #[error("it is no .xlsx workbook, or is damaged or cut off ({0})")]
    Workbook(String),
    #[error("{part} more than {mebibytes} MiB when unpacked; save the sheet as .csv")]
    WorkbookTooLarge { part: &'static str, mebibytes: u64 },
    #[error("it has no sheet {}, only {}", quoted(.name), listed(.sheets))]
    NoSuchSheet { name: String, sheets: Vec<String> },
    #[error("several sheets have the model's columns: {}", listed(.0))]
    SeveralSheets(Vec<String>),
    #[error("the row is longer than {mebibytes} MiB")]
    RowTooLong { mebibytes: usize },

    #[error("the quote that opens in this line is never closed")]
    OpenQuote,
    #[error("the quote that opens in this line is not closed, and swallows the rows to line {to}")]
    SwallowedRows { to: u64 },
    #[error("a cell goes on after its closing quote; a quote inside a cell is written as \"\"")]
    StrayQuote,
    #[error("the row has {found} cells, and the header has {expected}")]
    Ragged { found: usize, expected: usize },
    #[error("this row stands above the line that names the columns")]
    RowAboveHeader,
    #[error("this line names the columns again, but not as the first does; split the file here")]
    OtherHeader,
    #[error("the row is a total, and not a case")]
    Total,
    #[error("invalid JSON: {0}")]
    Json(String),
    #[error("the JSON that begins in this line never ends; the file may be cut off")]
    OpenJson,
    /// An object is neither a row nor a request that this entrance takes.
    #[error("{0}")]
    Request(String),

    #[error("{}; there are only {}", absent(.names), listed(.found))]
    MissingColumns { names: Vec<String>, found: Vec<String> },
    #[error("there is no column {} with texts, only {}", quoted(.name), listed(.found))]
    NoTextColumn { name: String, found: Vec<String> },
    #[error("the column {} is there twice", quoted(.column))]
    ColumnTwice { column: String },
    #[error("the model does not read the column {}", quoted(.column))]
    ExtraColumn { column: String },

    /// The model does not take a value. Validators would refuse it with the same words.
    #[error("{refusal}")]
    Value { column: String, refusal: RequestRefusal },
    #[error(
        "the column {} has {}, which is {point} with a decimal point and {comma} with a decimal comma",
        quoted(.column), quoted(.text)
    )]
    AmbiguousNumber { column: String, text: String, point: String, comma: String },
    #[error("the column {} has {}, which is no number with the given decimal mark", quoted(.column), quoted(.text))]
    OtherDecimalMark { column: String, text: String },
    #[error("the column {} has {}, which can mean {}", quoted(.column), quoted(.text), .meanings.join(" or "))]
    AmbiguousCategory { column: String, text: String, meanings: Vec<String> },
    /// A cell holds something that is no value, such as a date or a spreadsheet's error.
    #[error("the column {} has {what}", quoted(.column))]
    NoValue { column: String, what: String },
    #[error("the text is empty")]
    EmptyText,

    #[error("the model has a policy, so each case needs a reference, and there is none")]
    NoReferences,
    #[error("there is no column {} with references, only {}", quoted(.name), listed(.found))]
    NoReferenceColumn { name: String, found: Vec<String> },
    #[error("it has no reference")]
    MissingReference,
    /// `first` is the line of the first case, which has none.
    #[error("it has a reference, but line {first} has none")]
    UnexpectedReference { first: u64 },
    /// `first` is the line of the earlier case.
    #[error("line {first} has the same reference")]
    RepeatedReference { first: u64 },
    #[error("it has the reference {}, and is also given {}", quoted(.own), quoted(.given))]
    TwoReferences { own: String, given: String },
    #[error("its reference is {0}, and must be a text")]
    UnusableReference(String),
}

impl Cause {
    /// The option that can settle this, if the input itself need not be corrected.
    #[must_use]
    pub fn setting(&self) -> Option<Setting> {
        match self {
            Self::Encoding { .. } => Some(Setting::Encoding),
            Self::AmbiguousNumber { .. } | Self::OtherDecimalMark { .. } => Some(Setting::Decimal),
            Self::MissingColumns { found, .. } => match &found[..] {
                [whole_line] if !whole_line.chars().all(char::is_alphanumeric) => {
                    Some(Setting::Separator)
                }
                _ => None,
            },
            Self::NoSuchSheet { .. } | Self::SeveralSheets(_) => Some(Setting::Sheet),
            Self::NoReferences | Self::NoReferenceColumn { .. } => Some(Setting::References),
            Self::NoTextColumn { .. } => Some(Setting::TextColumn),
            Self::ExtraColumn { .. } => Some(Setting::ExtraColumns),
            _ => None,
        }
    }

    /// Whether the reference is at fault, and not the values.
    #[must_use]
    pub fn is_about_reference(&self) -> bool {
        matches!(
            self,
            Self::NoReferences
                | Self::NoReferenceColumn { .. }
                | Self::MissingReference
                | Self::UnexpectedReference { .. }
                | Self::RepeatedReference { .. }
                | Self::TwoReferences { .. }
                | Self::UnusableReference(_)
        )
    }

    pub(crate) fn at(self, line: u64) -> Damage {
        Damage { line: Some(line), cause: self }
    }
}

/// Shortened and escaped, because it comes from a file.
pub(crate) fn quoted(text: &str) -> String {
    const CHARS_MAX: usize = 80;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

fn absent(names: &[String]) -> String {
    match names {
        [name] => format!("the column {} is absent", quoted(name)),
        _ => format!("the columns {} are absent", listed(names)),
    }
}

fn listed(names: &[String]) -> String {
    const LISTED_MAX: usize = 12;
    let shown = Vec::from_iter(names.iter().take(LISTED_MAX).map(|name| quoted(name))).join(", ");
    match names.len() {
        0 => "none".to_owned(),
        1..=LISTED_MAX => shown,
        count => format!("{shown} and {} more", count - LISTED_MAX),
    }
}
