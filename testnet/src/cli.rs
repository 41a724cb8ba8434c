//! Command line arguments of `palisade testnet …`. [`TestnetCommand::run`] dispatches to the
//! implementations in `crate::cmd`.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use crate::cmd;
#[cfg(feature = "byzantine")]
pub use crate::demo::DemoCommand;
#[cfg(not(feature = "byzantine"))]
pub use crate::demo_unavailable::DemoCommand;
use crate::manifest::Access;

/// How results are printed. stdout carries data only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Output {
    /// Text for reading on a terminal.
    #[default]
    Human,
    /// A single JSON document at the end, except for `logs` and `status --watch`.
    Json,
    /// One JSON object per line for each event.
    JsonLines,
}

/// Options that the binary passes to every command.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    pub output: Output,
    /// Whether progress messages are left out.
    pub quiet: bool,
}

impl Context {
    /// Prints a progress message on stderr, unless `--quiet` was given.
    pub(crate) fn progress(&self, text: &str) {
        if !self.quiet {
            palisade_terminal::note(text);
        }
    }
}

/// Number of nodes without `--nodes` and `--file`.
pub(crate) const DEFAULT_NODES: usize = 4;

/// Selects a testnet in the nearest folder `palisade-testnet`.
#[derive(Debug, Clone, Args)]
pub struct NetArgs {
    /// Name of the testnet, if this folder has several.
    #[arg(long, default_value = "default")]
    pub name: String,
}

/// Commands to run a local cluster of real node processes, inject faults and check conditions.
#[derive(Debug, Clone, Subcommand)]
pub enum TestnetCommand {
    /// Start four validators and a gateway. An existing testnet is resumed.
    Up(Box<UpArgs>),
    /// Stop a testnet, and keep its data.
    Down {
        #[command(flatten)]
        net_args: NetArgs,
        /// Also remove the folder of the testnet.
        #[arg(long)]
        purge: bool,
    },
    /// Show the state and the address of each node and of the gateway.
    Status(StatusArgs),
    /// Print the variables for OpenAI's clients: eval "$(palisade testnet env)".
    Env {
        #[command(flatten)]
        net_args: NetArgs,
    },
    /// Print the logs of the nodes, the gateway, brokers and workers.
    Logs(LogsArgs),
    /// Wait until expressions are true, or fail with exit code 4.
    Wait {
        #[command(flatten)]
        net_args: NetArgs,
        /// Expressions to wait for, one after the other, such as `height > 20 && agree`.
        #[arg(required = true, value_name = "EXPRESSION")]
        expressions: Vec<String>,
        /// Maximum time to wait for all of them, such as `2m`. With `0s`, each is checked once.
        #[arg(long, default_value = "60s")]
        timeout: String,
    },
    /// Kill, pause or restart a process, disturb the links between nodes, or make a node cheat.
    Fault(FaultArgs),
}

#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub net_args: NetArgs,
    /// Print again after every change until interrupted.
    #[arg(long)]
    pub watch: bool,
    /// List your running testnets, in all folders.
    #[arg(long, conflicts_with_all = ["name", "watch", "accounts"])]
    pub all: bool,
    /// List the development accounts; `--output json` adds their keys, which are public.
    #[arg(long, conflicts_with = "watch")]
    pub accounts: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// Kill the process with SIGKILL.
    Kill,
    /// Pause the process with SIGSTOP.
    Pause,
    /// Continue a paused process with SIGCONT, or start a killed one.
    Resume,
    /// Stop the process with SIGTERM and start it again.
    Restart,
    /// Cut all links of the nodes.
    Disconnect,
    /// Cut the links between the named nodes and all other nodes.
    Partition,
    /// Delay the links of the nodes in each direction, with `--by 80ms`.
    Delay,
    /// Drop datagrams on the links of the nodes, with `--by 5%`.
    Loss,
    /// Undo all faults of the nodes' links.
    Heal,
    /// Make one node misbehave, with `--profile double-vote`.
    Byzantine,
}

#[derive(Debug, Clone, Args)]
pub struct FaultArgs {
    #[command(flatten)]
    pub net_args: NetArgs,
    /// Fault to inject. Those of links need `testnet up --netns`.
    pub kind: FaultKind,
    /// Names of the nodes, such as `alice bob`; `heal` without names applies to all nodes. Faults of
    /// processes also apply to `gateway`, `alice-broker`, `alice-worker-1` and so on.
    pub nodes: Vec<String>,
    /// Latency for `delay`, such as `80ms`, or packet loss for `loss`, such as `5%`.
    #[arg(long)]
    pub by: Option<String>,
    /// Wait this long, such as `10s`, then undo the fault. For a link fault, this runs `heal` on
    /// the nodes.
    #[arg(long = "for")]
    pub duration: Option<String>,
    /// How a `byzantine` node misbehaves (docs/reference/manifest.md lists the profiles), or `off`.
    #[arg(long, required_if_eq("kind", "byzantine"), conflicts_with_all = ["by", "duration"])]
    pub profile: Option<String>,
    /// First height at which a `byzantine` node misbehaves.
    #[arg(long, value_name = "HEIGHT", default_value_t = 0, requires = "profile", conflicts_with_all = ["by", "duration"])]
    pub from_height: u64,
}

#[derive(Debug, Clone, Args)]
pub struct UpArgs {
    #[command(flatten)]
    pub net_args: NetArgs,
    /// Manifest file; by default all nodes are honest and use the `local` parameter preset.
    #[arg(short = 'f', long)]
    pub file: Option<PathBuf>,
    /// Number of nodes, 1 to 64. More than 16 have slower blocks by default.
    #[arg(long, default_value_t = DEFAULT_NODES, conflicts_with = "file")]
    pub nodes: usize,
    /// Run the models of each node on this many workers, 0 to 32. Each node also gets a broker, for
    /// which `nats-server` must be installed. By default, nodes run models themselves.
    #[arg(long, value_name = "COUNT", conflicts_with = "file")]
    pub workers: Option<u8>,
    /// Time between blocks, such as `500ms`; by default 100 ms while there is work.
    #[arg(long, value_name = "TIME", conflicts_with = "file")]
    pub block_time: Option<String>,
    /// Time between blocks while there is no work; by default --block-time, or else 30 s. Choose `1s` to
    /// try faults, votes or stake, whose periods are counted in blocks.
    #[arg(long, value_name = "TIME", conflicts_with = "file")]
    pub idle_block_time: Option<String>,
    /// Who may validate, submit jobs and get weights; open by default.
    #[arg(long, value_enum, conflicts_with = "file")]
    pub access: Option<Access>,
    /// Remove an existing testnet of this name and start a new one.
    #[arg(long)]
    pub fresh: bool,
    /// Return when the testnet is ready, and keep it running in the background.
    #[arg(short, long)]
    pub detach: bool,
    /// Let the member audit.example list a small credit model, which is part of this program, as
    /// audit.example/credit.
    #[arg(long)]
    pub example: bool,
    /// For tests: start a new testnet in this folder on free ports, and delete it when stdin ends.
    #[arg(long, conflicts_with_all = ["detach", "fresh"])]
    pub temporary: bool,
    /// Serve the gateway and the first node at this address instead of 127.0.0.1, such as 0.0.0.0
    /// for containers. Whoever reaches it can run models on this machine.
    #[arg(long, value_name = "IP")]
    pub listen: Option<Ipv4Addr>,
    /// Start no gateway.
    #[arg(long)]
    pub no_gateway: bool,
    /// Port of the gateway; 8650 or any free one by default.
    #[arg(long, value_name = "PORT", conflicts_with = "no_gateway")]
    pub gateway_port: Option<u16>,
    /// API port of the first node; 8645 or any free one by default.
    #[arg(long, value_name = "PORT")]
    pub api_port: Option<u16>,
    /// Metrics port of the first node; 9464 or any free one by default.
    #[arg(long, hide = true)]
    pub metrics_port: Option<u16>,
    /// Give every node a network namespace of its own, so that `testnet fault` can cut and slow
    /// their links. Needs root. The setting persists until `--fresh`.
    #[arg(long)]
    pub netns: bool,
    /// Make validators run the doppelganger check when they restart, as on a chain that is not local.
    /// The setting persists until `--fresh`.
    #[arg(long, hide = true)]
    pub doppelganger_check: bool,
    /// Write a Prometheus configuration for the nodes, and print how to use it. Each later `up`
    /// without `--fresh` updates their addresses in it.
    #[arg(long)]
    pub monitoring: bool,
    /// Fund an account at genesis, as ADDRESS:AMOUNT in PAL, such as `pal1…:1000`.
    #[arg(long, value_name = "ADDRESS:AMOUNT")]
    pub fund: Vec<String>,
    /// Run jobs even if this sandbox layer is unavailable: cgroup, landlock-abi or namespaces. The
    /// last two are always allowed here.
    #[arg(long, value_name = "NAME")]
    pub allow_degraded: Vec<String>,
    #[command(flatten)]
    pub files: FilesOnlyArgs,
}

/// The options of `testnet up --files-only`. It also uses `--nodes`, `--workers` and `--access`.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Options for nodes in containers")]
#[group(requires = "files_only", conflicts_with_all = [
    "name", "file", "block_time", "idle_block_time", "fresh", "detach", "temporary", "listen", "no_gateway",
    "gateway_port", "api_port", "metrics_port", "netns", "doppelganger_check", "monitoring", "fund",
    "allow_degraded", "example",
])]
pub struct FilesOnlyArgs {
    /// Write the files of a testnet to this folder, and start nothing. With --workers, each node's pool is in
    /// `nodes/NAME/pool`, and its broker listens on port 8642 of the node's address.
    #[arg(long, value_name = "DIR")]
    pub files_only: Option<PathBuf>,
    /// Names of the nodes, separated by commas; by default alice, bob, carol and so on.
    #[arg(long, value_delimiter = ',', conflicts_with = "nodes")]
    pub names: Vec<String>,
    /// IPv4 addresses of the nodes, separated by commas; `127.77.<i>.1` by default.
    #[arg(long, value_delimiter = ',')]
    pub addr: Vec<String>,
    /// Source of the node keys.
    #[arg(long, value_enum, default_value_t = KeysFrom::Dev)]
    pub keys: KeysFrom,
    /// Name of the chain in its genesis.
    #[arg(long, default_value = "palisade-local-1")]
    pub chain_name: String,
    /// With random keys: also create a funded client home, `clients/NAME`.
    #[arg(long, value_name = "NAME")]
    pub client: Option<String>,
    /// Succeed without changes if the folder contains a testnet already.
    #[arg(long)]
    pub if_missing: bool,
    /// Genesis time in milliseconds since 1970; now by default. With --keys dev, the same time
    /// gives the same genesis.
    #[arg(long, hide = true)]
    pub genesis_time_ms: Option<u64>,
}

/// Source of the node keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum KeysFrom {
    /// Derive fixed keys from a public seed, for development only.
    Dev,
    /// Generate new random keys.
    Random,
}

#[derive(Debug, Clone, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    pub net_args: NetArgs,
    /// Name of a node, broker or worker, or `gateway`; all by default.
    pub node: Option<String>,
    /// Keep printing new lines until interrupted.
    #[arg(short, long)]
    pub follow: bool,
    /// Print only lines newer than this duration, such as `30s` or `5m`.
    #[arg(long, value_name = "DURATION")]
    pub since: Option<String>,
    /// Print only lines of this event, such as `node_started`.
    #[arg(long, value_name = "NAME")]
    pub event: Option<String>,
}

impl TestnetCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// If the command fails. An [`palisade_api::Problem`] carries its own exit code; any other
    /// error exits with code 1.
    pub fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Up(args) => match &args.files.files_only {
                Some(folder) => cmd::files_only::run(&args, folder, context),
                None => cmd::up::run(&args, context),
            },
            Self::Down { net_args, purge } => cmd::down::run(&net_args, purge, context),
            Self::Status(args) if args.all => cmd::list::run(context),
            Self::Status(args) if args.accounts => cmd::files::accounts(&args.net_args, context),
            Self::Status(args) => cmd::status::run(&args, context),
            Self::Env { net_args } => cmd::files::env(&net_args, context),
            Self::Logs(args) => cmd::logs::run(&args, context),
            Self::Wait { net_args, expressions, timeout } => {
                cmd::wait::run(&net_args, &expressions, &timeout, context)
            }
            Self::Fault(args) => cmd::fault::fault(&args, context),
        }
    }
}
