//! [`Exports`]: reads the files of an audit on all cores, with memory that does not grow with them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Seek as _, SeekFrom};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::proof::audit::{AuditTally, ExportRecord, LineLocation, RecordReader};
use palisade_sdk::proof::{Failure, PROOF_BYTES_MAX};
use palisade_terminal::Task;

/// A thread takes lines until it has so many bytes, or so many lines.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_LINES_MAX: usize = 4_096;
/// Only one thread at a time holds a larger batch, so long lines do not take their memory on every core.
const SHARED_BATCH_BYTES_MAX: usize = 8 * BATCH_BYTES;
/// More threads would wait for the one that reads.
const THREADS_MAX: usize = 8;
const START: LineLocation = LineLocation { export: 0, line: 1, offset: 0 };

pub(super) struct Exports {
    files: Vec<OpenExport>,
}

struct OpenExport {
    path: PathBuf,
    file: File,
    bytes: u64,
}

/// The lines of an export that are not blank.
struct ExportLines<R> {
    reader: R,
    next: LineLocation,
    line_bytes_max: u64,
}

#[derive(PartialEq, Eq, Debug)]
struct ExportLine {
    place: LineLocation,
    /// `None` if it is too long for a proof.
    bytes: Option<Vec<u8>>,
}

impl Exports {
    pub(super) fn open(paths: &[PathBuf]) -> Result<Self, Problem> {
        Ok(Self {
            files: paths.iter().map(|path| OpenExport::open(path)).collect::<Result<_, _>>()?,
        })
    }

    /// Gives every line to the tally.
    pub(super) fn read_into(&self, tally: AuditTally) -> Result<AuditTally, Problem> {
        let task = Task::bytes("verifying the records", self.files.iter().map(|it| it.bytes).sum());
        let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get).min(THREADS_MAX);
        let tally = Mutex::new(tally);
        let mut bytes_before = 0;
        for (number, export) in (0..).zip(&self.files) {
            let failed = |error| unreadable(&export.path, &error);
            let start = LineLocation { export: number, ..START };
            let lines = Mutex::new(export.lines_from(start, BATCH_BYTES).map_err(failed)?);
            let work = || verify_batches(&lines, &tally, |offset| task.set(bytes_before + offset));
            let result = thread::scope(|scope| {
                let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
                workers.into_iter().try_for_each(|worker| {
                    worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                })
            });
            result.map_err(failed)?;
            bytes_before += export.bytes;
        }
        Ok(tally.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads a line again. The file may have changed, so the caller verifies it again too.
    pub(super) fn line_at(&self, place: LineLocation) -> Option<Vec<u8>> {
        /// Most proofs are shorter.
        const BUFFER_BYTES: usize = 16 << 10;
        let export = self.files.get(usize::try_from(place.export).ok()?)?;
        export.lines_from(place, BUFFER_BYTES).ok()?.next_line().ok()??.bytes
    }
}

impl OpenExport {
    fn open(path: &Path) -> Result<Self, Problem> {
        let failed = |error| unreadable(path, &error);
        // Opening a named pipe might never end, and some lines are read twice.
        let metadata = path.metadata().map_err(failed)?;
        if !metadata.is_file() {
            return Err(no_export(path, "is not a regular file"));
        }
        let file = File::open(path).map_err(failed)?;
        let mut beginning = Vec::new();
        (&file).take(4).read_to_end(&mut beginning).map_err(failed)?;
        if beginning.starts_with(b"{\n") || beginning.starts_with(b"{\r\n") {
            return Err(no_export(path, "is a single proof, which palisade verify checks"));
        }
        if beginning.starts_with(b"PK\x03\x04") || beginning.starts_with(b"\x1f\x8b") {
            return Err(no_export(path, "is compressed, and must be unpacked first"));
        }
        if beginning.starts_with(b"\xff\xfe") || beginning.starts_with(b"\xfe\xff") {
            return Err(no_export(path, "was saved as UTF-16, and an export is in UTF-8"));
        }
        let export = Self { path: path.to_owned(), file, bytes: metadata.len() };
        let _task = Task::new("looking for a proof in the export");
        let lines = export.lines_from(START, BATCH_BYTES);
        if !lines.and_then(ExportLines::may_be_export).map_err(failed)? {
            return Err(no_export(path, "is no export, because none of its lines is a proof"));
        }
        Ok(export)
    }

    fn lines_from(
        &self,
        next: LineLocation,
        buffer_bytes: usize,
    ) -> io::Result<ExportLines<BufReader<&File>>> {
        (&self.file).seek(SeekFrom::Start(next.offset))?;
        let reader = BufReader::with_capacity(buffer_bytes, &self.file);
        Ok(ExportLines { reader, next, line_bytes_max: PROOF_BYTES_MAX })
    }
}

/// The work of one thread. `report_progress` gets the number of bytes that have been read.
fn verify_batches(
    lines: &Mutex<ExportLines<impl BufRead>>,
    tally: &Mutex<AuditTally>,
    report_progress: impl Fn(u64),
) -> io::Result<()> {
    let mut reader = RecordReader::default();
    loop {
        let mut lines = lock(lines);
        let batch = lines.next_batch()?;
        if batch.is_empty() {
            return Ok(());
        }
        report_progress(lines.next.offset);
        let is_large = batch.iter().map(ExportLine::len).sum::<usize>() > SHARED_BATCH_BYTES_MAX;
        let _exclusive = is_large.then_some(lines);
        let records = Vec::from_iter(batch.into_iter().map(|line| match line.bytes {
            Some(bytes) => (line.place, reader.read(&bytes)),
            None => (line.place, ExportRecord::from(Failure::NotAProof)),
        }));
        let mut tally = lock(tally);
        for (place, record) in records {
            tally.add(place, record);
        }
    }
}

impl ExportLine {
    fn len(&self) -> usize {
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
    /// Whether there is no line at all, or one that resembles a proof. Any other file is the auditor's
    /// mistake, and must not become a finding against the sender.
    fn may_be_export(mut self) -> io::Result<bool> {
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
    fn next_batch(&mut self) -> io::Result<Vec<ExportLine>> {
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

    fn next_line(&mut self) -> io::Result<Option<ExportLine>> {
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

/// A panic of another thread ends the command when that thread is joined.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn unreadable(path: &Path, error: &io::Error) -> Problem {
    let path = printable(&path.to_string_lossy());
    Problem::new(ErrorCode::FileUnreadable, format!("cannot read the export \"{path}\": {error}"))
}

fn no_export(path: &Path, reason: &str) -> Problem {
    let path = printable(&path.to_string_lossy());
    Problem::new(ErrorCode::Usage, format!("\"{path}\" {reason}")).hint(
        "Ask for the export (.jsonl), which has one proof on each line, and not for the CSV table. It \
         comes from \"Export for an auditor\" in the gateway's register, or from palisade decisions \
         export --file FILE.",
    )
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
