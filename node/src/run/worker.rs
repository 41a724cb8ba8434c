//! Implements `palisade node worker`: opens the cache and the sandbox, and runs a worker until SIGTERM or
//! SIGINT. The first signal lets it finish its runs, and a second one stops it at once.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use clap::ColorChoice;
use nix::sys::resource::{Resource, setrlimit};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_executor::{Engine, HostRequirements, MemoryPolicy, SLOTS_MIN};
use palisade_metrics::Registry;
use palisade_pool::access::{BrokerAddress, BrokerConnection};
use palisade_pool::worker::{ModelCache, Worker, WorkerHealth, WorkerParts};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_sandbox::{Degradation, Sandbox};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};

use super::open::{sandbox_settings, start_engine};
use super::signals::stop_requested;
use super::{log, notify, sockets};
use crate::config::check::SLOTS_MAX;
use crate::config::{Config, LogSection, SandboxSection, cores};
use crate::server;

/// The settings of a worker.
#[derive(Debug)]
pub struct WorkerOptions {
    /// Overrides the address in `credentials`.
    pub broker: Option<BrokerAddress>,
    /// The file that `palisade node pool --add` has written.
    pub credentials: PathBuf,
    /// The only directory to which the worker writes.
    pub cache: PathBuf,
    pub cache_bytes: u64,
    pub metrics: Option<SocketAddr>,
    pub sandbox: SandboxSection,
    pub log: LogSection,
    pub color: ColorChoice,
    /// 1 logs at debug level and 2 at trace level, instead of the filter.
    pub verbose: u8,
}

/// One slot for each core that the control group allows, and the one that is kept for short jobs.
pub fn default_worker_slots() -> u16 {
    cores().saturating_add(1).clamp(SLOTS_MIN, SLOTS_MAX)
}

/// Runs a worker until it is stopped by a signal.
pub fn run_worker(options: &WorkerOptions) -> Result<Exit> {
    check(&options.sandbox, &options.log)?;
    // Ignores SIGHUP, whose default action would end the process with its runs.
    signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
    log::install(options.log.format, options.color, &options.log.filter, options.verbose);
    forbid_core_dumps()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Box::pin(serve(options)))?;
    tracing::info!("worker_stopped");
    Ok(Exit::Ok)
}

async fn serve(options: &WorkerOptions) -> Result<()> {
    let mut term = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let worker = start(options).await?;
    notify::ready();
    let drain = Notify::new();
    let signals = async {
        stop_requested(&mut term, &mut interrupt).await;
        notify::stopping();
        drain.notify_one();
        stop_requested(&mut term, &mut interrupt).await;
    };
    // All three share a task, so the watchdog is not notified if the event loop is stuck.
    tokio::select! {
        () = worker.run(drain.notified()) => {}
        () = signals => {}
        () = notify::keep_reporting_alive() => {}
    }
    Ok(())
}

async fn start(options: &WorkerOptions) -> Result<Worker> {
    let connection = BrokerConnection::worker(options.broker.as_ref(), &options.credentials).await;
    let (connection, name) = connection.map_err(|error| {
        Problem::new(ErrorCode::ConfigInvalid, error).hint(
            "--credentials names the file that palisade node pool --add NAME writes on the node's host.",
        )
    })?;
    let cache = open_cache(&options.cache)?;
    let registry = Registry::new();
    let health = watch::Sender::new(WorkerHealth::default());
    let listener =
        options.metrics.map(|address| sockets::bind("--metrics", address)).transpose()?;
    let metrics = listener.as_ref().map(std::net::TcpListener::local_addr).transpose()?;
    if let Some(listener) = listener {
        server::serve_worker(listener, registry.clone(), health.subscribe())?;
    }
    // The self-test takes seconds under a small CPU quota, and probes must be answered meanwhile.
    let section = options.sandbox.clone();
    let dir = options.cache.join("sandbox");
    let (engine, memory) =
        tokio::task::spawn_blocking(move || open_engine(&section, dir)).await??;
    tracing::info!(
        %name,
        metrics = metrics.map(tracing::field::display),
        slots = engine.slots(),
        memory_bytes = engine.capacity().memory_bytes,
        tier = engine.tier(),
        "worker_started"
    );
    let cache_bytes = options.cache_bytes;
    let parts =
        WorkerParts { connection, name, engine, memory, cache, cache_bytes, registry, health };
    Ok(Worker::start(parts)?)
}

/// Applies the rules of `node.toml`, and names the option instead of the key.
fn check(sandbox: &SandboxSection, log: &LogSection) -> Result<(), Problem> {
    let config = Config { sandbox: sandbox.clone(), log: log.clone(), ..Config::default() };
    config.check(None).map_err(|invalid| {
        let key = invalid.key.trim_start_matches("sandbox.").split('[').next().unwrap_or_default();
        let text = format!("--{}: {}", key.replace(['.', '_'], "-"), invalid.text);
        Problem::new(invalid.code, text).hint("palisade node worker --help")
    })
}

/// A core dump would write inputs and outputs to disk.
fn forbid_core_dumps() -> Result<()> {
    setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
    // The limit does not apply if the kernel pipes dumps to a program. This leaves all memory out of
    // those, also for sandboxes. A kernel without the file has no core dumps.
    drop(std::fs::write("/proc/self/coredump_filter", "0"));
    Ok(())
}

fn open_cache(dir: &Path) -> Result<ModelCache, Problem> {
    ModelCache::open(&dir.join("models")).map_err(|error| {
        Problem::new(ErrorCode::FileUnreadable, format!("{}: {error}", dir.display()))
            .hint("Give each worker a writable directory of its own with --cache.")
    })
}

/// A node without a sandbox still votes. A worker has no use without one, so it exits.
fn open_engine(section: &SandboxSection, dir: PathBuf) -> Result<(Arc<dyn Engine>, MemoryPolicy)> {
    let (sandbox, _) = Sandbox::open(sandbox_settings(section, dir)?).map_err(|error| {
        Problem::new(ErrorCode::SandboxTierTooLow, error).hint(
            "Run palisade node check --sandbox on this host. A container needs the seccomp profile that \
             palisade node print container-profile prints. A worker takes sandbox.allow_degraded as --allow-degraded.",
        )
    })?;
    let memory = match sandbox.tier().has(Degradation::Cgroup) {
        true => MemoryPolicy::Reserve,
        false => MemoryPolicy::Overcommit,
    };
    let mut resources = section.resources();
    // No core is needed for consensus.
    resources.capacity.cores = cores();
    let requirements = HostRequirements { conformance: CONFORMANCE_DIGEST, needs_speed: true };
    Ok((start_engine(sandbox, resources, Some(requirements))?, memory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_value_names_its_option() {
        let valid = SandboxSection { slots: default_worker_slots(), ..SandboxSection::default() };
        assert!(check(&valid, &LogSection::default()).is_ok());
        let invalid = SandboxSection { allow_degraded: vec!["nope".into()], ..valid };
        let detail = check(&invalid, &LogSection::default()).unwrap_err().detail;
        assert!(detail.starts_with("--allow-degraded: "), "{detail}");
    }
}
