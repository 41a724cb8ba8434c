//! [`Source`]: the bytes of a file, and how they become text.

use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use encoding_rs::UTF_8;
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::shared_file::SharedFile;
use crate::{Cause, Damage, Encoding};

/// Bounds the memory for one row. It is well above the longest request, for columns that are not read.
pub(crate) const ROW_BYTES_MAX: usize = 16 << 20;
pub(crate) const ROW_TOO_LONG: Cause = Cause::RowTooLong { mebibytes: ROW_BYTES_MAX >> 20 };
const BUFFER_BYTES: usize = 64 << 10;
/// Enough for the signatures of other formats, the last of which is that of OpenDocument.
const HEAD_BYTES: u64 = 128;

/// What is read. It is opened more than once, so a pipe must be copied to a file or to memory first.
#[derive(Clone, Debug)]
pub enum Source {
    File(PathBuf),
    /// A file that may have no name.
    Open(Arc<File>),
    Bytes(Arc<[u8]>),
}

/// How a source is divided into cases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// A header and rows, with any separator.
    Csv,
    Xlsx,
    /// Objects in a list or after each other, as in JSON Lines. Each is a row, has a text, or is a
    /// whole request.
    Json,
}

impl Format {
    /// By the extension, in any letter case. `None` for others, including `.txt`.
    ///
    /// # Errors
    /// For Parquet and for other spreadsheets, with the way out.
    pub fn of_path(path: &Path) -> Result<Option<Self>, Damage> {
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        match extension.to_str().unwrap_or_default() {
            "csv" | "tsv" | "tab" => Ok(Some(Self::Csv)),
            "xlsx" | "xlsm" => Ok(Some(Self::Xlsx)),
            "json" | "jsonl" | "ndjson" => Ok(Some(Self::Json)),
            "parquet" | "pq" => Err(Cause::Parquet.into()),
            "xls" | "xlsb" | "ods" | "numbers" => {
                Err(Cause::OtherSpreadsheet("a spreadsheet in another format").into())
            }
            _ => Ok(None),
        }
    }

    /// For a source without a name: a workbook, or what begins as an object or a list of objects does.
    ///
    /// # Errors
    /// As [`Format::of_path`], and if the source cannot be read as text.
    pub fn of_contents(
        source: &Source,
        encoding: Option<Encoding>,
    ) -> Result<Option<Self>, Damage> {
        if source.is_workbook()? {
            return Ok(Some(Self::Xlsx));
        }
        for byte in source.decode(encoding)?.bytes.bytes() {
            match byte? {
                b'{' => return Ok(Some(Self::Json)),
                byte if byte == b'[' || byte.is_ascii_whitespace() => {}
                _ => break,
            }
        }
        Ok(None)
    }
}

pub(crate) trait Seekable: Read + Seek + Send {}

impl<T: Read + Seek + Send> Seekable for T {}

impl Source {
    /// The whole source as one text, without the line break at its end.
    ///
    /// # Errors
    /// If it is blank, longer than 16 MiB, or not in this encoding.
    pub fn text(&self, encoding: Option<Encoding>) -> Result<String, Damage> {
        let mut text = self.decode(encoding)?;
        let mut whole = String::new();
        while let Some(line) = text.next_line()? {
            whole.push_str(line);
            if whole.len() > ROW_BYTES_MAX {
                return Err(ROW_TOO_LONG.into());
            }
        }
        whole.truncate(without_line_end(&whole).len());
        if whole.trim().is_empty() { Err(Cause::Empty.into()) } else { Ok(whole) }
    }

    pub(crate) fn open(&self) -> Result<Box<dyn Seekable>, Damage> {
        Ok(match self {
            Self::File(path) => Box::new(BufReader::new(File::open(path)?)),
            Self::Open(file) => Box::new(BufReader::new(SharedFile::new(file.clone()))),
            Self::Bytes(bytes) => Box::new(Cursor::new(bytes.clone())),
        })
    }

    /// Refuses the formats that are known and not read, whatever the name of the file says.
    pub(crate) fn is_workbook(&self) -> Result<bool, Damage> {
        let head = self.head()?;
        let is_zip = head.starts_with(b"PK\x03\x04");
        let cause = if head.is_empty() {
            Cause::Empty
        } else if head.starts_with(b"PAR1\x15") {
            Cause::Parquet
        } else if head.starts_with(b"\xd0\xcf\x11\xe0") {
            Cause::OtherSpreadsheet("an .xls file, or a workbook with a password")
        } else if is_zip && head.windows(12).any(|part| part == b"opendocument") {
            Cause::OtherSpreadsheet("an OpenDocument file")
        } else {
            return Ok(is_zip);
        };
        Err(cause.into())
    }

    fn head(&self) -> Result<Vec<u8>, Damage> {
        let mut head = Vec::new();
        self.open()?.take(HEAD_BYTES).read_to_end(&mut head)?;
        Ok(head)
    }

    pub(crate) fn decode(&self, given: Option<Encoding>) -> Result<Text, Damage> {
        let head = self.head()?;
        let marked = encoding_rs::Encoding::for_bom(&head).map(|(encoding, _)| encoding);
        let encoding = marked.or(given.map(|given| given.0)).unwrap_or(UTF_8);
        // UTF-16 without a byte order mark would pass for UTF-8 with a NUL beside each letter.
        if encoding == UTF_8 && head.iter().take(2).any(|byte| *byte == 0) {
            return Err(Cause::Encoding { encoding: UTF_8.name() }.into());
        }
        let decoder = DecodeReaderBytesBuilder::new()
            .encoding(Some(encoding).filter(|encoding| *encoding != UTF_8))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(self.open()?);
        let bytes = BufReader::with_capacity(BUFFER_BYTES, Box::new(decoder) as Box<_>);
        Ok(Text { bytes, encoding, line: 0, buffer: Vec::new() })
    }
}

/// A source as UTF-8.
pub(crate) struct Text {
    /// Not yet validated: see [`Text::validate`].
    pub(crate) bytes: BufReader<Box<dyn Read + Send>>,
    encoding: &'static encoding_rs::Encoding,
    /// The number of the line that was read last.
    pub(crate) line: u64,
    buffer: Vec<u8>,
}

impl Text {
    /// The next line with its end, which is LF, CRLF or CR.
    pub(crate) fn next_line(&mut self) -> Result<Option<&str>, Damage> {
        self.buffer.clear();
        loop {
            let available = self.bytes.fill_buf()?;
            let end = memchr::memchr2(b'\n', b'\r', available);
            let length = end.map_or(available.len(), |end| end + 1);
            self.buffer.extend_from_slice(&available[..length]);
            self.bytes.consume(length);
            if self.buffer.len() > ROW_BYTES_MAX {
                return Err(ROW_TOO_LONG.at(self.line + 1));
            }
            if end.is_some() || length == 0 {
                break;
            }
        }
        if self.buffer.is_empty() {
            return Ok(None);
        }
        if self.buffer.ends_with(b"\r") && self.bytes.fill_buf()?.starts_with(b"\n") {
            self.buffer.push(b'\n');
            self.bytes.consume(1);
        }
        self.line += 1;
        self.validate(&self.buffer).map(Some).map_err(|cause| cause.at(self.line))
    }

    /// The decoder passes UTF-8 on as it is, and marks what is invalid in any other encoding.
    pub(crate) fn validate<'a>(&self, bytes: &'a [u8]) -> Result<&'a str, Cause> {
        str::from_utf8(bytes)
            .ok()
            .filter(|text| self.encoding == UTF_8 || !text.contains(char::REPLACEMENT_CHARACTER))
            .ok_or(Cause::Encoding { encoding: self.encoding.name() })
    }
}

pub(crate) fn without_line_end(line: &str) -> &str {
    let line = line.strip_suffix('\n').unwrap_or(line);
    line.strip_suffix('\r').unwrap_or(line)
}
