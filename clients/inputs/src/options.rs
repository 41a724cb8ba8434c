//! [`Options`]: what the user says where neither the file nor the card does.

use std::str::FromStr;

/// How to read a batch. The default reads whatever has exactly one meaning.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// For a file without a byte order mark that is not UTF-8.
    pub encoding: Option<Encoding>,
    /// For a number in a CSV file or in a text cell, such as `52.000`.
    pub decimal: Option<DecimalMark>,
    /// By default, the one with which a line names the model's columns.
    pub separator: Option<Separator>,
    /// By default, the only visible sheet that has the model's columns.
    pub sheet: Option<String>,
    /// The column with the references, which must then be there. By default the one named
    /// `reference`, unless the model reads it.
    pub reference_column: Option<String>,
    pub references: References,
    /// The column with the texts. By default the one named `text`, or the only one beside the
    /// references.
    pub text_column: Option<String>,
    pub extra_columns: ExtraColumns,
}

/// Whether a batch needs references. If one of its cases has one, each needs its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum References {
    /// A model with a policy needs them. This is for files and frames.
    #[default]
    Expected,
    /// No model needs them. This is for a single case, and for a run that is not recorded.
    Optional,
    /// The user says that there are none, so no column is read as references.
    Absent,
}

/// What happens to a column that is not read, and that the card does not list as `ignored`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExtraColumns {
    /// It is left out of the request. That hides no misspelling, because every column of the model
    /// must be there.
    #[default]
    Ignore,
    Refuse,
}

/// The character between the whole part of a number and its fraction. Parsed from `point` or `comma`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl FromStr for DecimalMark {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "point" | "." => Ok(Self::Point),
            "comma" | "," => Ok(Self::Comma),
            _ => Err("write point or comma"),
        }
    }
}

/// The character between the cells of a line. Parsed from itself, or from its name, such as `tab`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Separator(pub(crate) u8);

impl FromStr for Separator {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.as_bytes() {
            b"comma" => Ok(Self(b',')),
            b"semicolon" => Ok(Self(b';')),
            b"tab" | b"\\t" | b"\t" => Ok(Self(b'\t')),
            b"pipe" => Ok(Self(b'|')),
            &[byte] if byte.is_ascii_punctuation() && byte != b'"' => Ok(Self(byte)),
            _ => Err("write comma, semicolon, tab, pipe, or one punctuation mark"),
        }
    }
}

/// A character encoding. Parsed from a label of the WHATWG's standard, such as `windows-1252`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Encoding(pub(crate) &'static encoding_rs::Encoding);

impl FromStr for Encoding {
    type Err = &'static str;

    fn from_str(label: &str) -> Result<Self, Self::Err> {
        encoding_rs::Encoding::for_label_no_replacement(label.as_bytes())
            .map(Self)
            .ok_or("write a name such as windows-1252, windows-1250, shift_jis, gbk or utf-16le")
    }
}
