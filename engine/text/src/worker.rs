//! The child process of a [`Tokenizer`](crate::Tokenizer). It limits itself before it parses a model's
//! files, and exits when its parent closes the pipe.

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::Serialize;

use crate::Pipeline;
use crate::wire::{self, REQUEST_BYTES_MAX, Reply, Request, Setup};

/// The first argument with which a program is started as a worker.
pub const WORKER_MODE: &str = "__text";
const STACK_BYTES: u64 = 8 << 20;
const LOAD_CPU_TIME: Duration = Duration::from_secs(30);

/// Serves the parent on standard input and output.
#[must_use]
pub fn worker_main() -> ExitCode {
    match serve() {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

fn serve() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_name(c"palisade-text")?;
    let mut input = io::stdin().lock();
    let setup: Setup = wire::read(&mut input, REQUEST_BYTES_MAX)?;
    // On macOS, the address space of every process is far above any useful limit.
    #[cfg(target_os = "linux")]
    lower_limit(Resource::RLIMIT_AS, setup.memory_bytes)?;
    lower_limit(Resource::RLIMIT_STACK, STACK_BYTES)?;
    // A core dump would put prompts on disk.
    lower_limit(Resource::RLIMIT_CORE, 0)?;
    let mut allow = cpu_timer()?;

    allow(LOAD_CPU_TIME)?;
    let loaded = Pipeline::new(&wire::read_frame(&mut input, REQUEST_BYTES_MAX)?, setup.settings);
    let pipeline = match loaded {
        Ok(pipeline) => pipeline,
        Err(error) => return reply::<()>(Err(error)),
    };
    reply(Ok(()))?;
    loop {
        allow(setup.cpu_time)?;
        match wire::read(&mut input, REQUEST_BYTES_MAX)? {
            Request::Encode(text) => reply(pipeline.encode(&text)),
            Request::EncodeRow { first, second, limit } => {
                reply(pipeline.encode_row(&first, second.as_deref(), limit))
            }
            Request::Spans { text, limit } => reply(pipeline.spans(&text, limit)),
            Request::Join(lists) => reply(pipeline.join(lists)),
            Request::EncodeChat(chat) => reply(pipeline.encode_chat(&chat)),
            Request::Decode { context, ids } => reply(pipeline.decode(&context, &ids)),
            Request::CallSyntax => reply(pipeline.call_syntax()),
            Request::CheckTemplate => reply(pipeline.check_template()),
            Request::IsUsualSplit(row) => reply(Ok(pipeline.is_usual_split(&row))),
        }?;
    }
}

/// Returns a function that lets this process use so much more CPU time before it is killed.
#[cfg(target_os = "linux")]
fn cpu_timer() -> nix::Result<impl FnMut(Duration) -> nix::Result<()>> {
    use nix::sys::signal::{SigEvent, SigevNotify, Signal};
    use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};

    let kill = SigEvent::new(SigevNotify::SigevSignal { signal: Signal::SIGKILL, si_value: 0 });
    let mut timer = Timer::new(nix::time::ClockId::CLOCK_PROCESS_CPUTIME_ID, kill)?;
    Ok(move |time: Duration| {
        timer.set(Expiration::OneShot(time.into()), TimerSetTimeFlags::empty())
    })
}

/// macOS has no POSIX timers. The soft `RLIMIT_CPU` does the same with `SIGXCPU`, in whole seconds.
#[cfg(not(target_os = "linux"))]
fn cpu_timer() -> nix::Result<impl FnMut(Duration) -> nix::Result<()>> {
    let (_, hard) = getrlimit(Resource::RLIMIT_CPU)?;
    Ok(move |time: Duration| {
        let used = Duration::from(nix::time::ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?);
        setrlimit(Resource::RLIMIT_CPU, ((used + time).as_secs() + 1).min(hard), hard)
    })
}

fn lower_limit(resource: Resource, limit: u64) -> nix::Result<()> {
    let limit = limit.min(getrlimit(resource)?.1);
    setrlimit(resource, limit, limit)
}

fn reply<T: Serialize>(result: tokenizers::Result<T>) -> io::Result<()> {
    let reply: Reply<T> = result.map_err(|error| error.to_string());
    wire::write(&mut io::stdout().lock(), &reply)
}
