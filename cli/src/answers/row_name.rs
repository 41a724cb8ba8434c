//! The names of a job's requests.

use palisade_api::printable;
use palisade_sdk::Request;

use crate::proofs::files::file_stem;

/// How output and file names call one of several requests.
pub(crate) enum RowName<'a> {
    Reference(&'a str),
    /// Counted from 1, as the rows of a file are.
    Number(usize),
}

impl<'a> RowName<'a> {
    pub(crate) fn of(request: Option<&'a Request>, index: usize) -> Self {
        Self::new(request.and_then(|request| request.reference.as_deref()), index)
    }

    pub(crate) fn new(reference: Option<&'a str>, index: usize) -> Self {
        reference.map_or(Self::Number(index + 1), Self::Reference)
    }

    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::Reference(reference) => printable(reference),
            Self::Number(number) => number.to_string(),
        }
    }

    pub(crate) fn file_stem(&self) -> String {
        match self {
            Self::Reference(reference) => file_stem(reference),
            Self::Number(number) => format!("row{number}"),
        }
    }
}
