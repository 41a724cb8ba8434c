//! [`Cases`]: the rows of one file, checked one after the other.

use std::fmt;

use palisade_requests::RequestBody;

use crate::json::Objects;
use crate::rows::Rows;
use crate::{Cause, Damage, Format, Reader, Refusal, Source};

/// A row that has passed its checks.
#[derive(Clone, PartialEq, Debug)]
pub struct Case {
    /// Where it begins, counted from 1 as an editor does. In a workbook, the number of its row.
    pub line: u64,
    pub reference: Option<String>,
    pub input: Input,
}

/// What a case gives the model.
#[derive(Clone, PartialEq, Debug)]
pub enum Input {
    /// For a model of texts. The caller makes the request, with its own options.
    Text(String),
    /// A table's row, or a whole request from JSON. The rules that need the model's manifest are left
    /// to [`Request::check`](palisade_requests::Request::check).
    Request(RequestBody),
}

/// Yields a [`Case`] or a [`Refusal`] for each row. [`Damage`] is the last item, and can come after
/// any number of rows, so read a file to its end before you act on any of them. A file without
/// rows is damaged.
///
/// Its memory grows only with the references, by about 20 bytes for each, and with the distinct texts of
/// a workbook.
pub struct Cases {
    reader: Reader,
    file: OpenFile,
    progress: Progress,
}

enum OpenFile {
    Rows(Box<Rows>),
    Objects(Objects),
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Progress {
    NoRowYet,
    Reading,
    Ended,
}

impl Cases {
    pub(crate) fn open(reader: Reader, source: &Source, format: Format) -> Result<Self, Damage> {
        let file = match format {
            // Exports are often given the wrong one of these two extensions.
            _ if source.is_workbook()? => {
                OpenFile::Rows(Rows::of_workbook(&reader, source)?.into())
            }
            Format::Csv | Format::Xlsx => OpenFile::Rows(Rows::of_text(&reader, source)?.into()),
            Format::Json => {
                OpenFile::Objects(Objects::new(source.decode(reader.options.encoding)?))
            }
        };
        Ok(Self { reader, file, progress: Progress::NoRowYet })
    }

    /// The reader, to open the next file of the same batch.
    #[must_use]
    pub fn into_reader(self) -> Reader {
        self.reader
    }

    fn read(&mut self) -> Result<Option<Result<Case, Refusal>>, Damage> {
        match &mut self.file {
            OpenFile::Rows(rows) => rows.next(&mut self.reader),
            OpenFile::Objects(objects) => {
                Ok(objects.next()?.map(|(line, object)| self.reader.object(line, object)))
            }
        }
    }
}

impl Iterator for Cases {
    type Item = Result<Result<Case, Refusal>, Damage>;

    fn next(&mut self) -> Option<Self::Item> {
        let before = self.progress;
        if before == Progress::Ended {
            return None;
        }
        let item = self.read().transpose();
        self.progress =
            if matches!(item, Some(Ok(_))) { Progress::Reading } else { Progress::Ended };
        if item.is_none() && before == Progress::NoRowYet {
            let has_header = matches!(self.file, OpenFile::Rows(_));
            return Some(Err(if has_header { Cause::NoRows } else { Cause::Empty }.into()));
        }
        item
    }
}

impl fmt::Debug for Cases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cases").field("progress", &self.progress).finish_non_exhaustive()
    }
}
