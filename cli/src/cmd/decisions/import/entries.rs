//! [`Entries`]: splits a file into its proofs. An export has one on each line, and a proof file has a line for
//! each member. A stream may have any number of both.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use palisade_sdk::proof::{Failure, PROOF_BYTES_MAX, Proof};

use crate::proofs::export_lines::{BATCH_BYTES, ExportLine, ExportLines, START};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// Enough to tell what kind of file it is.
const BEGINNING_BYTES: u64 = 64;

pub(super) struct Entries<'a> {
    lines: ExportLines<Box<dyn BufRead + 'a>>,
    /// The line that has begun a new proof before the last one had ended.
    ahead: Option<ExportLine>,
}

pub(super) struct Entry {
    /// Where it begins, from 1.
    pub(super) line: u64,
    pub(super) proof: Result<Proof, Failure>,
}

impl<'a> Entries<'a> {
    /// The inner error says why such a file has no proofs.
    pub(super) fn open(file: impl Read + 'a) -> io::Result<Result<Self, &'static str>> {
        // Windows PowerShell saves the output of a command as UTF-16.
        let mut file =
            DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file);
        let mut beginning = Vec::new();
        file.by_ref().take(BEGINNING_BYTES).read_to_end(&mut beginning)?;
        if let Some(kind) = other_kind(&beginning) {
            return Ok(Err(kind));
        }
        let text = BufReader::with_capacity(BATCH_BYTES, Cursor::new(beginning).chain(file));
        Ok(Ok(Self { lines: ExportLines::new(Box::new(text), START), ahead: None }))
    }

    /// About the number of bytes that have been read.
    pub(super) fn offset(&self) -> u64 {
        self.lines.offset()
    }

    pub(super) fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        while let Some(first) = self.next_line()? {
            let line = first.place.line;
            let Some(mut bytes) = first.bytes else {
                return Ok(Some(Entry { line, proof: Err(Failure::NotAProof) }));
            };
            match without_mark(&bytes).trim_ascii() {
                b"" => continue,
                b"{" => self.read_members(&mut bytes)?,
                _ => {}
            }
            return Ok(Some(Entry { line, proof: Proof::parse(&bytes) }));
        }
        Ok(None)
    }

    /// Appends the lines up to the one that closes the object, or that opens the next.
    fn read_members(&mut self, object: &mut Vec<u8>) -> io::Result<()> {
        while object.len() as u64 <= PROOF_BYTES_MAX
            && let Some(line) = self.next_line()?
        {
            match line.bytes.as_deref().map(without_mark) {
                None | Some([b'{', ..]) => {
                    self.ahead = Some(line);
                    break;
                }
                Some(bytes) => {
                    object.extend_from_slice(bytes);
                    if bytes.starts_with(b"}") {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn next_line(&mut self) -> io::Result<Option<ExportLine>> {
        self.ahead.take().map_or_else(|| self.lines.next_line(), |line| Ok(Some(line)))
    }
}

/// Files that were joined have one at the beginning of each.
fn without_mark(line: &[u8]) -> &[u8] {
    line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line)
}

fn other_kind(beginning: &[u8]) -> Option<&'static str> {
    if beginning.starts_with(b"PK\x03\x04") {
        return Some(
            "it is a workbook, which has no proofs, or an archive, which must be unpacked first",
        );
    }
    if beginning.starts_with(b"\x1f\x8b") {
        return Some("it is compressed, and must be unpacked first");
    }
    if beginning.starts_with(b"SQLite format 3") {
        return Some("it is a database; export its decisions first");
    }
    let text = String::from_utf8_lossy(beginning);
    if text.trim_start().starts_with('[') && text.contains("palisade.proof") {
        return Some("it is a JSON array, and an export has one proof on each line");
    }
    let header = beginning.strip_prefix(b"\"").unwrap_or(beginning);
    header
        .starts_with(b"reference")
        .then_some("it is the table for spreadsheets, which has no proofs")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROOF: &str = include_str!("../../../../../compatibility/0.2/proofs/table/proof.json");

    fn failures(bytes: &[u8]) -> Vec<(u64, Option<Failure>)> {
        let mut entries = Entries::open(bytes).unwrap().ok().unwrap();
        let entries = std::iter::from_fn(|| entries.next_entry().unwrap());
        entries.map(|entry| (entry.line, entry.proof.err())).collect()
    }

    #[test]
    fn a_damaged_proof_takes_no_other_with_it() {
        let line = String::from_iter(PROOF.lines());
        let beginning = Vec::from_iter(PROOF.lines().take(2)).join("\n");
        let text =
            format!("\u{feff}\n{}\n{line}\n\n{beginning}\n{PROOF}\u{feff}{line}", &line[..99]);
        let cut = Some(Failure::CutOff);
        let expected = [(2, cut.clone()), (3, None), (5, cut), (7, None), (17, None)];
        let windows = text.replace('\n', "\r\n");
        let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(failures(bytes), expected);
        }
    }

    #[test]
    fn other_kinds_of_files_are_named() {
        for table in [&b"\xef\xbb\xbf\"reference\",\"time\""[..], b"reference;time", b"PK\x03\x04"]
        {
            assert!(Entries::open(table).unwrap().err().unwrap().contains("no proofs"));
        }
        let array = format!("[{PROOF}]");
        assert!(Entries::open(array.as_bytes()).unwrap().err().unwrap().contains("array"));
        assert_eq!(failures(b""), []);
    }
}
