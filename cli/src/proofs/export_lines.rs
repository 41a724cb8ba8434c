//! [`ExportLines`]: reads an export line by line, with memory that does not grow with it.

use std::io::{self, BufRead, Read as _};

use palisade_sdk::proof::PROOF_BYTES_MAX;
use palisade_sdk::proof::audit::LineLocation;

/// A batch takes lines until it has so many bytes, or so many lines.
pub(crate) const BATCH_BYTES: usize = 1 << 20;
const BATCH_LINES_MAX: usize = 4_096;
pub(crate) const START: LineLocation = LineLocation { export: 0, line: 1, offset: 0 };

/// The lines of an export that are not blank.
pub(crate) struct ExportLines<R> {
    reader: R,
    next: LineLocation,
    line_bytes_max: u64,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct ExportLine {
    pub(crate) place: LineLocation,
    /// `None` if it is too long for a proof.
    pub(crate) bytes: Option<Vec<u8>>,
}

impl ExportLine {
    pub(crate) fn len(&self) -> usize {
        self.bytes.as_ref().map_or(0, Vec::len)
    }

    /// Whether it was meant as a proof, however damaged or false it is.
    fn resembles_proof(&self) -> bool {
        let text = String::from_utf8_lossy(self.bytes.as_deref().unwrap_or_default());
        let text = text.trim_start_matches('\u{feff}').trim_start();
        text.starts_with('{') && text.contains("\"palisade.proof")
    }
}

impl<R: BufRead> ExportLines<R> {
    /// `next` is the place at which the reader is.
    pub(crate) fn new(reader: R, next: LineLocation) -> Self {
        Self { reader, next, line_bytes_max: PROOF_BYTES_MAX }
    }

    /// The number of bytes before the next line.
    pub(crate) fn offset(&self) -> u64 {
        self.next.offset
    }

    /// Whether there is no line at all, or one that resembles a proof. Any other file is the auditor's
    /// mistake, and must not become a finding against the sender.
    pub(crate) fn may_be_export(mut self) -> io::Result<bool> {
        let mut is_empty = true;
        while let Some(line) = self.next_line()? {
            if line.resembles_proof() {
                return Ok(true);
            }
            is_empty = false;
        }
        Ok(is_empty)
    }

    /// Empty at the end of the file.
    pub(crate) fn next_batch(&mut self) -> io::Result<Vec<ExportLine>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && batch.len() < BATCH_LINES_MAX
            && let Some(line) = self.next_line()?
        {
            bytes += line.len();
            batch.push(line);
        }
        Ok(batch)
    }

    pub(crate) fn next_line(&mut self) -> io::Result<Option<ExportLine>> {
        loop {
            let place = self.next;
            let mut bytes = Vec::new();
            let mut limited = (&mut self.reader).take(self.line_bytes_max + 1);
            let read = limited.read_until(b'\n', &mut bytes)? as u64;
            if read == 0 {
                return Ok(None);
            }
            self.next.line += 1;
            self.next.offset += read;
            if read > self.line_bytes_max && !bytes.ends_with(b"\n") {
                self.next.offset += self.reader.skip_until(b'\n')? as u64;
                return Ok(Some(ExportLine { place, bytes: None }));
            }
            if !bytes.trim_ascii().is_empty() {
                return Ok(Some(ExportLine { place, bytes: Some(bytes) }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines_of(text: &[u8], line_bytes_max: u64) -> ExportLines<&[u8]> {
        ExportLines { reader: text, next: START, line_bytes_max }
    }

    #[test]
    fn a_blank_or_overlong_line_does_not_shift_those_after_it() {
        let batch = lines_of(b"abcd\n \r\nabcde\nabcdefgh\nlast", 4).next_batch().unwrap();
        let found = batch.iter().map(|it| (it.place.line, it.place.offset, it.bytes.as_deref()));
        let expected: [(u64, u64, Option<&[u8]>); 4] =
            [(1, 0, Some(b"abcd\n")), (3, 8, None), (4, 14, None), (5, 23, Some(b"last"))];
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn one_damaged_proof_anywhere_makes_a_file_an_export() {
        for (text, expected) in [
            (" \n", true),
            ("rubbish\n{\"schema\": \"palisade.proof/1\", \"requ", true),
            ("\u{feff}{\"schema\": \"palisade.proof/1\"}", true),
            ("\"reference\"\n\"palisade.proof/1\"\n", false),
            ("{\"reference\": \"2027-114\"}\n", false),
        ] {
            let lines = lines_of(text.as_bytes(), PROOF_BYTES_MAX);
            assert_eq!(lines.may_be_export().unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn batches_are_bounded_and_lose_no_line() {
        let short = "x\n".repeat(BATCH_LINES_MAX + 1);
        let long = ("x".repeat(BATCH_BYTES / 2) + "\n").repeat(3);
        for (text, expected) in [(short, [BATCH_LINES_MAX, 1, 0]), (long, [2, 1, 0])] {
            let mut lines = lines_of(text.as_bytes(), PROOF_BYTES_MAX);
            assert_eq!(expected.map(|_| lines.next_batch().unwrap().len()), expected);
        }
    }
}
