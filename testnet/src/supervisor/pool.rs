//! Starts the broker and the workers of a node.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use nix::sys::prctl::set_timerslack;
use palisade_node::modes::TIED_MODE;
use palisade_pool::access::BROKER_CONFIG_FILE;

use super::control::{PoolProcessReport, PoolRole};
use super::process::SupervisedProcess;
use crate::files::NetDir;
use crate::net_namespace::NetNamespace;
use crate::palisade::OWN_BINARY;
use crate::plan::PlannedNode;
use crate::pool::{BROKER_PORT, BROKER_PROGRAM, find_broker};

/// Worker number `n` of a node serves its metrics on this port plus `n`, at the node's IP address.
const METRICS_PORT_BASE: u16 = 9616;
/// Slots of a worker. The ledger counts two slots as one host. With the default, every worker would
/// offer all processors of the machine that they share.
const WORKER_SLOTS: &str = "2";
/// With exact timers, Go's runtime wakes a monitor thread several times for each message.
const BROKER_TIMER_SLACK_NS: u64 = 5_000_000;

/// A broker or a worker.
pub(super) struct PoolProcess {
    pub process: SupervisedProcess,
    pub role: PoolRole,
    node: String,
    address: SocketAddr,
    allow_degraded: Vec<String>,
}

impl PoolProcess {
    /// The broker of a node, then its workers; empty for a node without a pool.
    pub(super) fn all_of(node: &PlannedNode) -> Result<Vec<Self>> {
        let Some(pool) = &node.pool else {
            return Ok(Vec::new());
        };
        let ip: IpAddr = node.p2p_socket()?.ip();
        let member = |name: &String, role, port| Self {
            process: SupervisedProcess::waiting(name.clone()),
            role,
            node: node.name.clone(),
            address: SocketAddr::new(ip, port),
            allow_degraded: pool.allow_degraded.clone(),
        };
        let mut members = vec![member(&pool.broker, PoolRole::Broker, BROKER_PORT)];
        let workers = pool.workers.iter().zip(METRICS_PORT_BASE + 1..);
        members.extend(workers.map(|(name, port)| member(name, PoolRole::Worker, port)));
        Ok(members)
    }

    /// Whether `palisade node pool --revoke` has removed the credentials of this worker.
    pub(super) fn is_revoked(&self, dir: &NetDir) -> bool {
        self.role == PoolRole::Worker && !self.credentials(dir).exists()
    }

    fn credentials(&self, dir: &NetDir) -> PathBuf {
        let pool = dir.pool(&self.node);
        match self.role {
            PoolRole::Broker => pool.join("broker"),
            PoolRole::Worker => pool.join(format!("workers/{}.pem", self.process.name)),
        }
    }

    pub(super) fn start(&mut self, dir: &NetDir, namespace: Option<&NetNamespace>) -> Result<()> {
        let folder = std::path::absolute(dir.home(&self.process.name))?;
        std::fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        if self.role == PoolRole::Worker {
            return self.process.spawn(self.worker_command(dir, &folder), dir, namespace);
        }
        let command = self.broker_command(dir, &folder)?;
        // A child inherits this thread's timer slack. Zero restores the default.
        set_timerslack(BROKER_TIMER_SLACK_NS)?;
        let spawned = self.process.spawn(command, dir, namespace);
        set_timerslack(0)?;
        spawned
    }

    fn broker_command(&self, dir: &NetDir, folder: &Path) -> Result<Command> {
        let mut command = tied_command(&find_broker()?, BROKER_PROGRAM);
        command
            .current_dir(self.credentials(dir))
            .args(["--config", BROKER_CONFIG_FILE])
            // JetStream creates a directory there, although it stores nothing.
            .env("TMPDIR", folder)
            // With more threads, the server spends a quarter of its processor time on waking them.
            .env("GOMAXPROCS", "1")
            // The times in its log have no zone.
            .env("TZ", "UTC");
        Ok(command)
    }

    fn worker_command(&self, dir: &NetDir, folder: &Path) -> Command {
        let mut command = tied_command(Path::new(OWN_BINARY), "palisade");
        command
            .args(["--log-format", "json", "node", "worker", "--slots", WORKER_SLOTS])
            .args(["--metrics", &self.address.to_string()])
            .arg("--credentials")
            .arg(self.credentials(dir))
            .arg("--cache")
            .arg(folder.join("cache"));
        for layer in &self.allow_degraded {
            command.args(["--allow-degraded", layer]);
        }
        command
    }

    pub(super) fn report(&self) -> PoolProcessReport {
        PoolProcessReport {
            name: self.process.name.clone(),
            node: self.node.clone(),
            role: self.role,
            state: self.process.state(),
            pid: self.process.pid(),
            address: self.address,
            restarts: self.process.restarts,
            exit_code: self.process.exit_code(),
        }
    }
}

/// A command whose process the kernel kills when the supervisor ends. See [`exec_tied`].
pub(super) fn tied_command(program: &Path, name: &str) -> Command {
    let mut command = Command::new(OWN_BINARY);
    command.arg(TIED_MODE).arg(std::process::id().to_string()).arg(program).arg(name);
    command
}

/// Asks the kernel to kill this process when its parent ends, and then replaces it with another
/// program, which keeps that setting. `args` are `PARENT_PID PROGRAM NAME [ARGUMENT]...`.
///
/// # Errors
/// If the parent has ended already, or the program cannot be executed. Otherwise it does not return.
pub fn exec_tied(args: &[OsString]) -> Result<std::convert::Infallible> {
    let ([parent, program, name], arguments) =
        args.split_first_chunk().context("expected PARENT_PID PROGRAM NAME")?;
    palisade_node::run::exit_with_parent(parent.to_string_lossy().parse()?)?;
    let error = Command::new(program).arg0(name).args(arguments).exec();
    Err(error).with_context(|| format!("cannot run {}", program.to_string_lossy()))
}
