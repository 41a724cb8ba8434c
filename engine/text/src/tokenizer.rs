//! [`Tokenizer`]: a [`Pipeline`](crate::Pipeline) in a child process.

use std::io::{self, BufReader, BufWriter, PipeReader, PipeWriter};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use nix::sys::signal::Signal;
use palisade_api::{ErrorCode, Problem, printable};
use serde::de::DeserializeOwned;

use crate::wire::{self, REPLY_BYTES_MAX, Reply, Request, Setup};
use crate::{CallSyntax, Chat, Row, RowLimit, ShownToken, Span, TextSettings, WORKER_MODE};

/// A worker's address space is this, and a multiple of its `tokenizer.json` for parsing that.
const MEMORY_BASE_BYTES: u64 = 512 << 20;
const MEMORY_PER_FILE_BYTE: u64 = 24;

type Result<T, E = Problem> = std::result::Result<T, E>;

/// How a worker is started.
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// A program that knows [`WORKER_MODE`]; by default the running one, even if its file was replaced.
    pub program: PathBuf,
    /// The limit for one call. Waiting for a busy host does not count.
    pub cpu_time: Duration,
}

impl Default for WorkerOptions {
    fn default() -> Self {
        // This link still works after the binary was replaced.
        let program = if cfg!(target_os = "linux") {
            "/proc/self/exe".into()
        } else {
            std::env::current_exe().unwrap_or_default()
        };
        Self { program, cpu_time: Duration::from_secs(5) }
    }
}

/// A model's tokenizer and chat template. The worker starts at the first call, serves one call at a time,
/// and is replaced if it dies.
///
/// All methods fail with `model.refused` if the files cannot be loaded, and with `input.refused` if this
/// call fails or exceeds a limit.
#[derive(Debug)]
pub struct Tokenizer {
    program: PathBuf,
    setup: Setup,
    file: Vec<u8>,
    worker: Mutex<Option<Worker>>,
}

#[derive(Debug)]
struct Worker {
    process: Child,
    requests: BufWriter<PipeWriter>,
    replies: BufReader<PipeReader>,
}

impl Tokenizer {
    /// `file` is the content of `tokenizer.json`.
    #[must_use]
    pub fn new(file: Vec<u8>, settings: TextSettings, options: WorkerOptions) -> Self {
        let memory_bytes = MEMORY_BASE_BYTES + MEMORY_PER_FILE_BYTE * file.len() as u64;
        let setup = Setup { settings, memory_bytes, cpu_time: options.cpu_time };
        Self { program: options.program, setup, file, worker: Mutex::default() }
    }

    /// See [`Pipeline::encode`](crate::Pipeline::encode).
    pub fn encode(&self, text: &str) -> Result<Vec<u32>> {
        self.call(&Request::Encode(text.to_owned()))
    }

    /// See [`Pipeline::encode_row`](crate::Pipeline::encode_row).
    pub fn encode_row(&self, first: &str, second: Option<&str>, limit: RowLimit) -> Result<Row> {
        let (first, second) = (first.to_owned(), second.map(str::to_owned));
        self.call(&Request::EncodeRow { first, second, limit })
    }

    /// See [`Pipeline::spans`](crate::Pipeline::spans).
    pub fn spans(&self, text: &str, limit: RowLimit) -> Result<Vec<Span>> {
        self.call(&Request::Spans { text: text.to_owned(), limit })
    }

    /// See [`Pipeline::join`](crate::Pipeline::join).
    pub fn join(&self, lists: Vec<Vec<String>>) -> Result<Vec<String>> {
        self.call(&Request::Join(lists))
    }

    /// See [`Pipeline::encode_chat`](crate::Pipeline::encode_chat).
    pub fn encode_chat(&self, chat: Chat) -> Result<Vec<u32>> {
        self.call(&Request::EncodeChat(chat))
    }

    /// See [`Pipeline::call_syntax`](crate::Pipeline::call_syntax).
    pub fn call_syntax(&self) -> Result<Option<CallSyntax>> {
        self.call(&Request::CallSyntax)
    }

    /// See [`Pipeline::decode`](crate::Pipeline::decode).
    pub fn decode(&self, context: &[u32], ids: &[u32]) -> Result<String> {
        self.call(&Request::Decode { context: context.to_vec(), ids: ids.to_vec() })
    }

    /// See [`Pipeline::check_template`](crate::Pipeline::check_template).
    pub fn check_template(&self) -> Result<Vec<u32>> {
        self.call(&Request::CheckTemplate)
    }

    /// See [`Pipeline::is_usual_split`](crate::Pipeline::is_usual_split).
    pub fn is_usual_split(&self, row: Vec<ShownToken>) -> Result<bool> {
        self.call(&Request::IsUsualSplit(row))
    }

    fn call<T: DeserializeOwned>(&self, request: &Request) -> Result<T> {
        let mut idle = self.worker.lock().unwrap_or_else(PoisonError::into_inner);
        let alive = idle.take_if(|worker| matches!(worker.process.try_wait(), Ok(None)));
        let mut worker = alive.map_or_else(|| self.start(), Ok)?;
        let reply = match wire::write(&mut worker.requests, request).and_then(|()| worker.read()) {
            Ok(reply) => {
                *idle = Some(worker);
                reply
            }
            Err(error) => Err(worker.explain(&error)),
        };
        reply.map_err(|why| problem(ErrorCode::InputRefused, &why))
    }

    fn start(&self) -> Result<Worker> {
        let mut worker = self.spawn().map_err(|error| {
            Problem::new(ErrorCode::Internal, format!("cannot start the tokenizer: {error}"))
        })?;
        let loaded = wire::write(&mut worker.requests, &self.setup)
            .and_then(|()| wire::write_frame(&mut worker.requests, &self.file))
            .and_then(|()| worker.read());
        let why = match loaded {
            Ok(Ok(())) => return Ok(worker),
            Ok(Err(why)) => why,
            Err(error) => worker.explain(&error),
        };
        Err(problem(ErrorCode::ModelRefused, &why))
    }

    fn spawn(&self) -> io::Result<Worker> {
        let ((stdin, requests), (replies, stdout)) = (io::pipe()?, io::pipe()?);
        let mut command = Command::new(&self.program);
        command.arg0("palisade").arg(WORKER_MODE).env_clear();
        // After Ctrl-C, the parent still needs its worker to finish the open requests.
        command.process_group(0);
        let process = command.stdin(stdin).stdout(stdout).stderr(Stdio::null()).spawn()?;
        Ok(Worker { process, requests: BufWriter::new(requests), replies: BufReader::new(replies) })
    }
}

impl Worker {
    fn read<T: DeserializeOwned>(&mut self) -> io::Result<Reply<T>> {
        wire::read(&mut self.replies, REPLY_BYTES_MAX)
    }

    /// Why the exchange has failed.
    fn explain(mut self, error: &io::Error) -> String {
        let what = match error.kind() {
            io::ErrorKind::FileTooLarge => "gave a result that is too long",
            // The pipes close only when the process exits.
            io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe => {
                let signal = self.process.wait().ok().and_then(|status| status.signal());
                match signal.map(Signal::try_from) {
                    Some(Ok(Signal::SIGKILL | Signal::SIGXCPU)) => {
                        "exceeded its CPU time, or was killed"
                    }
                    Some(Ok(Signal::SIGABRT | Signal::SIGSEGV)) => "exceeded its memory or stack",
                    _ => "crashed",
                }
            }
            _ => "gave a malformed result",
        };
        format!("the model's tokenizer or chat template {what}")
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

/// A template chooses the text of its errors.
fn problem(code: ErrorCode, why: &str) -> Problem {
    Problem::new(code, printable(&format!("{why:.400}")))
}
