//! `palisade node worker`: runs the models of a validator's jobs ([`palisade_node::run::run_worker`]).

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum as _};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file::xdg_dir;
use palisade_node::config::values::Size;
use palisade_node::config::{LogFormat, LogSection, SandboxSection, StorageSection};
use palisade_node::run::{WorkerOptions, default_worker_slots, run_worker};
use palisade_pool::access::BrokerAddress;

use crate::context::Context;

/// Stands for `--log-format`, which is an option of every command.
const LOG_FORMAT_VARIABLE: &str = "PALISADE_WORKER_LOG_FORMAT";

#[derive(Args, Debug)]
pub(crate) struct WorkerArgs {
    /// The file from `palisade node pool --add`, with the broker's address and the worker's certificate and key.
    /// It needs mode 0600, or 0440 as a mounted secret.
    #[arg(long, env = "PALISADE_WORKER_CREDENTIALS", value_name = "FILE")]
    credentials: PathBuf,
    /// Address of the broker, to use instead of the one in the credentials file.
    #[arg(long, env = "PALISADE_WORKER_BROKER", value_name = "HOST:PORT")]
    broker: Option<BrokerAddress>,
    /// Directory for models, which no other worker may use; by default ~/.cache/palisade/worker.
    #[arg(long, env = "PALISADE_WORKER_CACHE", value_name = "DIR")]
    cache: Option<PathBuf>,
    /// Maximum size of the model files in the cache. The most used models are kept.
    #[arg(long, env = "PALISADE_WORKER_CACHE_SIZE", value_name = "SIZE")]
    #[arg(default_value_t = StorageSection::default().blobs)]
    cache_size: Size,
    /// How many jobs can run at once, 2 to 16; by default one for each core, plus one for short jobs.
    #[arg(long, env = "PALISADE_WORKER_SLOTS", value_name = "N")]
    slots: Option<u16>,
    /// Maximum number of threads for a long job, up to 16; by default the cores that are idle when it starts.
    #[arg(long, env = "PALISADE_WORKER_THREADS", value_name = "N")]
    threads: Option<u16>,
    /// Memory for the worker, its loaded models and its jobs; by default that of the container or machine.
    #[arg(long, env = "PALISADE_WORKER_MEMORY", value_name = "SIZE")]
    memory: Option<Size>,
    /// Address at which to serve /metrics, /livez and /readyz in plain HTTP, such as 127.0.0.1:9616.
    #[arg(long, env = "PALISADE_WORKER_METRICS", value_name = "ADDR")]
    metrics: Option<SocketAddr>,
    /// Layers of isolation without which jobs may still run: cgroup, landlock-abi, namespaces.
    #[arg(
        long,
        env = "PALISADE_WORKER_ALLOW_DEGRADED",
        value_name = "LAYER",
        value_delimiter = ','
    )]
    allow_degraded: Vec<String>,
    /// First user id for jobs, used if the worker runs as root.
    #[arg(long, env = "PALISADE_WORKER_UID_BASE", value_name = "UID")]
    #[arg(default_value_t = SandboxSection::default().uid_base)]
    uid_base: u32,
    /// Log filter, such as info,palisade_pool=debug.
    #[arg(long, env = "PALISADE_WORKER_LOG_FILTER", value_name = "FILTER")]
    log_filter: Option<String>,
}

pub(super) fn run(context: &Context, args: WorkerArgs) -> Result<Exit> {
    // Limit the freed memory that the allocator retains. A failure only costs memory.
    let _succeeded = palisade_heap::keep_small();
    let global = &context.global;
    let defaults = SandboxSection::default();
    run_worker(&WorkerOptions {
        broker: args.broker,
        credentials: args.credentials,
        cache: args
            .cache
            .unwrap_or_else(|| xdg_dir("XDG_CACHE_HOME", ".cache").join("palisade/worker")),
        cache_bytes: args.cache_size.0,
        metrics: args.metrics,
        sandbox: SandboxSection {
            slots: args.slots.unwrap_or_else(default_worker_slots),
            threads: args.threads.unwrap_or(defaults.threads),
            memory: args.memory.unwrap_or(defaults.memory),
            // An empty variable gives one empty name.
            allow_degraded: args.allow_degraded.into_iter().filter(|it| !it.is_empty()).collect(),
            uid_base: args.uid_base,
        },
        log: LogSection {
            format: global.log_format.map_or_else(log_format_from_environment, Ok)?,
            filter: args.log_filter.unwrap_or_else(|| LogSection::default().filter),
        },
        color: global.color,
        verbose: global.verbose,
    })
}

fn log_format_from_environment() -> Result<LogFormat, Problem> {
    let Ok(name) = std::env::var(LOG_FORMAT_VARIABLE) else { return Ok(LogFormat::default()) };
    LogFormat::from_str(&name, false).map_err(|_| {
        Problem::new(ErrorCode::ConfigInvalid, format!("{LOG_FORMAT_VARIABLE}: {name:?}"))
            .hint("Use auto, text or json.")
    })
}
