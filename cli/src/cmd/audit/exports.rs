//! [`Exports`]: reads the files of an audit on all cores, with memory that does not grow with them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read as _, Seek as _, SeekFrom};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::thread;

use palisade_api::{ErrorCode, Problem, printable};
use palisade_sdk::proof::Failure;
use palisade_sdk::proof::audit::{AuditTally, ExportRecord, LineLocation, RecordReader};
use palisade_terminal::Task;
use parking_lot::Mutex;

use crate::proofs::export_lines::{BATCH_BYTES, ExportLine, ExportLines, START};

/// Only one thread at a time holds a larger batch, so long lines do not take their memory on every core.
const SHARED_BATCH_BYTES_MAX: usize = 8 * BATCH_BYTES;
/// More threads would wait for the one that reads.
const THREADS_MAX: usize = 8;

pub(super) struct Exports {
    files: Vec<OpenExport>,
}

struct OpenExport {
    path: PathBuf,
    file: File,
    bytes: u64,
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
        Ok(tally.into_inner())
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
        Ok(ExportLines::new(reader, next))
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
        let mut lines = lines.lock();
        let batch = lines.next_batch()?;
        if batch.is_empty() {
            return Ok(());
        }
        report_progress(lines.offset());
        let is_large = batch.iter().map(ExportLine::len).sum::<usize>() > SHARED_BATCH_BYTES_MAX;
        let _exclusive = is_large.then_some(lines);
        let records = Vec::from_iter(batch.into_iter().map(|line| match line.bytes {
            Some(bytes) => (line.place, reader.read(&bytes)),
            None => (line.place, ExportRecord::from(Failure::NotAProof)),
        }));
        let mut tally = tally.lock();
        for (place, record) in records {
            tally.add(place, record);
        }
    }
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
