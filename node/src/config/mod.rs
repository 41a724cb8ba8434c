//! The configuration file `node.toml`: one struct per section, with defaults. Unknown keys are
//! errors.
//!
//! Precedence: defaults < file < `PALISADE__SECTION__KEY` variables < flags. Chain parameters are
//! not part of it; they come from the genesis file.
//!
//! The doc comments of the fields are the text of `docs/reference/configuration.md`.

pub mod check;
pub mod edit;
pub mod load;
mod roles;
pub mod values;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use palisade_actors::agreement::snapshot_schedule::SNAPSHOT_INTERVAL;
use palisade_executor::{Capacity, Resources};
use palisade_pool::access::BrokerAddress;
use palisade_protocol::engine::THREADS_MAX;
use palisade_protocol::history::{BadCheckpoint, Checkpoint};
use palisade_protocol::limits::HOSTS_MAX;
use palisade_protocol::params::{Access, BASE_BLOCK_INTERVAL, Params};
use palisade_protocol::units::TimeMs;
use palisade_storage::blocks::BlockRetention;
use serde::{Deserialize, Serialize};
pub use values::Size;
use values::{GIB, Period, StatementRetention};

const DEFAULT_API_PORT: u16 = 8645;
const DEFAULT_METRICS_PORT: u16 = 9464;
/// Bytes per second: 100 Mbit/s, the least that a validator needs.
const DEFAULT_UPLINK: Size = Size(12 << 20);
/// The first user id of jobs, far above those of ordinary users.
const DEFAULT_UID_BASE: u32 = 700_000;
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// All local settings of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Identity and role of this node.
    pub node: NodeSection,
    /// The HTTP API with the explorer, and the listener for administration.
    pub api: ApiSection,
    /// The listener for Prometheus.
    pub metrics: MetricsSection,
    /// Connections to other nodes.
    pub net: NetSection,
    /// Rate limits for requests from clients and peers.
    pub limits: LimitsSection,
    /// Source of the password for the node's keys.
    pub keys: KeysSection,
    /// The sandbox in which jobs run.
    pub sandbox: SandboxSection,
    /// A pool of workers that runs this validator's jobs. With this section the node starts no sandbox.
    pub workers: Option<WorkersSection>,
    /// Use of the disk.
    pub storage: StorageSection,
    /// The log, which a node writes to stderr.
    pub log: LogSection,
}

impl Config {
    /// Whether the metrics at this address are served over TLS, with the certificate of the API.
    pub fn metrics_use_tls(&self, listening: SocketAddr) -> bool {
        let is_loopback = listening.ip().is_loopback();
        self.api.certificate.is_some() && !self.metrics.allow_plain && !is_loopback
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeSection {
    /// Display name in logs and in `status`.
    pub moniker: String,
    /// `validator`, `sentry`, `full`, `client` or `seed`.
    pub role: NodeRole,
    /// A recent checkpoint from a source that you trust, as `SIZE:ROOT`, for joining a chain
    /// quickly. A node that is behind it downloads a snapshot of the state from its peers, if there
    /// is one, instead of replaying all blocks.
    pub checkpoint: Option<String>,
    /// On a local chain, checks at startup that no other host is signing with this validator's key.
    /// On all other chains this check always runs.
    pub local_doppelganger_check: bool,
}

impl NodeSection {
    pub fn parsed_checkpoint(&self) -> Result<Option<Checkpoint>, BadCheckpoint> {
        self.checkpoint.as_deref().map(str::parse).transpose()
    }
}

/// The role of a node in the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    #[default]
    Validator,
    /// Relays traffic for validators that are not publicly reachable.
    Sentry,
    /// Forwards gossip and serves blocks.
    Full,
    /// Only receives blocks and submits transactions.
    Client,
    /// Introduces newcomers to other peers, and does not follow the chain.
    Seed,
}

impl NodeRole {
    /// The name in `node.toml`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Validator => "validator",
            Self::Sentry => "sentry",
            Self::Full => "full",
            Self::Client => "client",
            Self::Seed => "seed",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ApiSection {
    /// Address on which the API listens. Any address other than loopback needs `certificate` or
    /// `allow_plain`.
    pub listen: SocketAddr,
    /// PEM file with the certificate chain, relative to the home directory. Setting it turns on
    /// HTTPS.
    pub certificate: Option<PathBuf>,
    /// PEM file with the private key of the certificate, mode 0600.
    pub private_key: Option<PathBuf>,
    /// Allows plain HTTP on an address other than loopback, for use behind a TLS proxy.
    pub allow_plain: bool,
    /// Further names under which clients reach the API, as in their `Host` header: for example
    /// `node.example.org:8645`, or without the port if it is the default.
    pub authorities: Vec<String>,
    /// Reverse proxies whose `X-Forwarded-For` header is trusted.
    pub trusted_proxies: Vec<IpAddr>,
    /// Public keys of wallets that may see the addresses of peers and the status of workers. This
    /// gives no access to the inputs of jobs.
    pub auditors: Vec<String>,
    /// Public keys (wallet or operator keys) that may sign write requests to `admin_listen`.
    pub operators: Vec<String>,
    /// Address for remote administration over TLS. Clients need a certificate from this node's own
    /// certificate authority.
    pub admin_listen: Option<SocketAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MetricsSection {
    /// Address of `/metrics`. Any address other than loopback uses HTTPS, with the certificate of
    /// the API.
    pub listen: SocketAddr,
    /// Serves the metrics over plain HTTP on any address, for use behind a TLS proxy.
    pub allow_plain: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetSection {
    /// Multiaddresses to listen on.
    pub listen: Vec<String>,
    /// Peers to stay connected to, as `…/p2p/<peer id>`. One is enough to find the others. A running
    /// node follows changes of this list in its file.
    pub persistent: Vec<String>,
    /// Addresses announced to peers, if they differ from the reachable
    /// addresses of `listen`. They may have a DNS name. An empty list hides the node from peer discovery.
    pub announce: Option<Vec<String>>,
    /// Allows announcing and dialing private IP addresses, for chains in private networks. It is
    /// always allowed on local (development) chains.
    pub allow_private: bool,
    /// The sentries that shield this validator from the public network, in the same format as
    /// `persistent`. If any are listed, the validator connects only to them.
    pub sentries: Vec<String>,
    /// For a sentry: peer ids of the validators behind it, which it does not announce to other peers.
    pub private_peer_ids: Vec<String>,
    /// IP addresses of peers that are exempt from per-address connection limits and IP bans. The
    /// rate limits of the API still apply to them.
    pub exempt: Vec<String>,
    /// The upload bandwidth of this host per second, from 1MiB to 2GiB. The node uses up to 60 % of
    /// it to send the files of jobs to validators, and up to 20 % for all unstaked peers together.
    pub uplink: Size,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsSection {
    /// Multiplies the rate limits for transactions from clients and peers, and for signature
    /// checks. Raise it on hosts with many cores and for benchmarks.
    pub tx_factor: u32,
    /// Multiplies the rate limits for consensus messages from peers, which the node already scales
    /// to the block interval. All validators of a chain need the same value. Signature checks use
    /// the larger of the two factors.
    pub consensus_factor: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeysSection {
    /// File with the password of the node's keys, relative to the home directory. It must have mode
    /// 0600.
    pub password_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SandboxSection {
    /// How many jobs can run at once, from 2 to 16. One slot is reserved for short jobs. Loading a
    /// model takes no slot, and neither does a job that ends within milliseconds.
    pub slots: u16,
    /// Maximum number of threads for one long job, up to 16. With 0, a job uses the cores that are
    /// idle when it starts.
    pub threads: u16,
    /// How much memory the node may use, including its loaded models and running jobs. With 0, it
    /// uses the machine's memory or the container's limit. The validator gets no jobs for models
    /// that are too large for it.
    pub memory: Size,
    /// Layers of isolation without which jobs may still run, if this host lacks them: `cgroup`,
    /// `landlock-abi`, `namespaces`.
    pub allow_degraded: Vec<String>,
    /// Start of the range of user ids under which jobs run, if the node runs as root.
    pub uid_base: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkersSection {
    /// Address of the NATS broker, as `HOST:PORT`; required. The host must be a name in the broker's certificate.
    pub broker: BrokerAddress,
    /// File with the node's certificate and key for the broker, relative to the home directory. The
    /// first `palisade node pool --add` creates it.
    #[serde(default = "WorkersSection::default_credentials")]
    pub credentials: PathBuf,
    /// Limits the capacity that the validator declares to the chain, and so how many jobs it gets
    /// at once. It is a number of hosts from 1 to 256, where two worker slots count as one host.
    #[serde(default = "WorkersSection::default_hosts_max")]
    pub hosts_max: u16,
}

impl WorkersSection {
    /// The section with defaults for all other keys.
    pub fn new(broker: BrokerAddress) -> Self {
        let credentials = Self::default_credentials();
        let hosts_max = Self::default_hosts_max();
        Self { broker, credentials, hosts_max }
    }

    fn default_credentials() -> PathBuf {
        PathBuf::from("pool/node.pem")
    }

    fn default_hosts_max() -> u16 {
        HOSTS_MAX
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageSection {
    /// Maximum size of all models and uploaded inputs together. A validator needs a third more than the
    /// chain's `registry_bytes_max`; `palisade node check` shows the exact size.
    pub blobs: Size,
    /// Disk space to keep free, because a failed write stops the node. With less, the node sets its
    /// validator unavailable for jobs and writes no snapshots.
    pub reserve: Size,
    /// How long clients can download the output of a job from this validator before it is deleted.
    /// If disk space runs low, outputs are deleted sooner, but not within ten minutes.
    pub output_retention: Period,
    /// How long blocks are kept, by the times in their headers. The node always keeps as many blocks as the
    /// chain's `evidence_age_blocks` and `unbonding_blocks` together, and half a second for each of those.
    /// On a network that is just under nine days, or 35 while it is idle.
    pub block_retention: Period,
    /// How long the statements of jobs are kept for audits: a period, `forever`, or `auto`. That is for ever
    /// on a members' chain, and as long as the blocks on an open one. They are never deleted before their block.
    /// The node fetches from its peers those that it lacks.
    pub statement_retention: StatementRetention,
    /// Keeps all blocks, whatever `block_retention` says.
    pub archive: bool,
    /// Number of blocks between snapshots of the state, from 10 to 100000. A new node can download
    /// one snapshot from several peers if they use the same value. From 1000 on, a network skips some while
    /// its blocks are fast, so that snapshots are about eight minutes apart or more.
    pub snapshot_interval: u64,
    /// The homes of other nodes on the same file system, relative to this one. If one of them has a model of
    /// 16 MiB or more, this node checks that file and hard-links it instead of downloading it. Testnets set this.
    pub link_models_from: Vec<PathBuf>,
}

impl StorageSection {
    /// Which blocks to keep; `None` keeps all.
    pub fn blocks_kept(&self, params: &Params) -> Option<BlockRetention> {
        // The chain's periods are a lower bound, so that no setting prunes blocks about which
        // evidence can still be brought.
        let blocks = params.evidence_age_blocks.saturating_add(params.unbonding_blocks);
        let needed_ms = blocks.saturating_mul(BASE_BLOCK_INTERVAL.0);
        let wanted_ms = self.block_retention.0.as_secs().saturating_mul(1_000);
        (!self.archive).then_some(BlockRetention { blocks, time: TimeMs(wanted_ms.max(needed_ms)) })
    }

    /// How long the statements of a block are kept, if that is longer than the block; `None` keeps all.
    pub fn statements_kept(&self, params: &Params) -> Option<TimeMs> {
        match (self.statement_retention, params.access) {
            (StatementRetention::Forever, _) | (StatementRetention::Auto, Access::Members) => None,
            (StatementRetention::Auto, Access::Open) => Some(TimeMs::ZERO),
            (StatementRetention::For(period), _) => {
                Some(TimeMs(period.0.as_secs().saturating_mul(1_000)))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogSection {
    /// `text`, `json`, or `auto`: text on a terminal and JSON otherwise.
    pub format: LogFormat,
    /// Log filter in the syntax of `tracing_subscriber::EnvFilter`, such as `info,palisade_net=debug`.
    /// It replaces the whole default, including the limits on libraries. The variable
    /// `PALISADE_LOG` overrides it.
    pub filter: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    #[default]
    Auto,
    /// Text lines with `key=value` fields.
    Text,
    /// One JSON object per line.
    Json,
}

/// Libraries that log every message at `info` or `debug`. They are limited to warnings.
const NOISY_LIBRARIES: [&str; 8] = [
    "arc_malachitebft",
    "libp2p",
    "multistream_select",
    "yamux",
    "quinn",
    "rustls",
    "hickory",
    "sled",
];

/// Builds a log filter for `level` that limits noisy libraries to warnings.
pub(crate) fn default_filter(level: &str) -> String {
    let directives: Vec<String> =
        NOISY_LIBRARIES.iter().map(|name| format!("{name}=warn")).collect();
    // The NATS client logs each failed reconnect. The pool reports the cause, once a minute.
    format!("{level},{},async_nats=off", directives.join(","))
}

impl Default for NodeSection {
    fn default() -> Self {
        Self {
            moniker: "palisade".to_owned(),
            role: NodeRole::Validator,
            checkpoint: None,
            local_doppelganger_check: false,
        }
    }
}

const fn loopback(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port)
}

impl ApiSection {
    /// Whether `authorities` has this `Host` header.
    pub(crate) fn lists_authority(&self, host: &str) -> bool {
        self.authorities.iter().any(|name| name.eq_ignore_ascii_case(host))
    }

    /// Returns the URL at which clients on this host reach the API. It has a loopback address if
    /// the API listens on all addresses.
    pub fn url(&self, mut listening: SocketAddr) -> String {
        if listening.ip().is_unspecified() {
            listening.set_ip(match listening {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        let scheme = match self.certificate {
            Some(_) => "https",
            None => "http",
        };
        format!("{scheme}://{listening}")
    }
}

impl Default for ApiSection {
    fn default() -> Self {
        Self {
            listen: loopback(DEFAULT_API_PORT),
            certificate: None,
            private_key: None,
            allow_plain: false,
            authorities: Vec::new(),
            trusted_proxies: Vec::new(),
            auditors: Vec::new(),
            operators: Vec::new(),
            admin_listen: None,
        }
    }
}

impl Default for MetricsSection {
    fn default() -> Self {
        Self { listen: loopback(DEFAULT_METRICS_PORT), allow_plain: false }
    }
}

impl Default for NetSection {
    fn default() -> Self {
        Self {
            listen: vec![
                "/ip4/127.0.0.1/udp/8640/quic-v1".to_owned(),
                "/ip4/127.0.0.1/tcp/8640".to_owned(),
            ],
            persistent: Vec::new(),
            announce: None,
            allow_private: false,
            sentries: Vec::new(),
            private_peer_ids: Vec::new(),
            exempt: Vec::new(),
            uplink: DEFAULT_UPLINK,
        }
    }
}

impl Default for LimitsSection {
    fn default() -> Self {
        Self { tx_factor: 1, consensus_factor: 1 }
    }
}

impl Default for SandboxSection {
    fn default() -> Self {
        Self {
            slots: 2,
            threads: 0,
            memory: Size(0),
            allow_degraded: Vec::new(),
            uid_base: DEFAULT_UID_BASE,
        }
    }
}

/// The cores that this process may use, by its affinity and the quota of its control group.
pub(crate) fn cores() -> u16 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    u16::try_from(cores).unwrap_or(u16::MAX)
}

impl SandboxSection {
    /// What jobs may use on this host.
    #[must_use]
    pub fn resources(&self) -> Resources {
        let cores = cores();
        // The node needs a fraction of a core, and has priority over jobs. A larger host leaves it a whole one.
        let cores = if cores > 2 { cores - 1 } else { cores };
        let threads_max = if self.threads == 0 { THREADS_MAX } else { self.threads };
        let memory_bytes =
            if self.memory.0 == 0 { palisade_runner::host_memory() } else { self.memory.0 };
        Resources { slots: self.slots, capacity: Capacity { memory_bytes, cores, threads_max } }
    }
}

impl Default for StorageSection {
    fn default() -> Self {
        Self {
            blobs: Size(96 * GIB),
            reserve: Size(2 * GIB),
            output_retention: Period(DAY),
            // The default evidence age (14 days) and unbonding period (21 days) fit into it.
            block_retention: Period(36 * DAY),
            statement_retention: StatementRetention::Auto,
            archive: false,
            snapshot_interval: SNAPSHOT_INTERVAL,
            link_models_from: Vec::new(),
        }
    }
}

impl Default for LogSection {
    fn default() -> Self {
        Self { format: LogFormat::Auto, filter: default_filter("info") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_kept_for_ever_on_a_members_chain_unless_a_period_is_set() {
        let kept = |setting: &str, access| {
            let storage: StorageSection = toml::from_str(setting).unwrap();
            storage.statements_kept(&Params { access, ..Params::network() })
        };
        assert_eq!(kept("", Access::Members), None);
        assert_eq!(kept("", Access::Open), Some(TimeMs::ZERO));
        assert_eq!(kept("statement_retention = 'forever'", Access::Open), None);
        assert_eq!(kept("statement_retention = '2d'", Access::Members), Some(TimeMs(172_800_000)));
        let error = toml::from_str::<StorageSection>("statement_retention = 'never'").unwrap_err();
        assert!(error.message().contains(r#"write "auto", "forever" or a period"#), "{error}");
    }

    #[test]
    fn blocks_are_kept_for_36_days_or_as_long_as_evidence_counts() {
        let params = Params::network().with_block_interval(TimeMs(100));
        let hours = |hours: u64| {
            Some(BlockRetention { blocks: 1_512_000, time: TimeMs(hours * 3_600_000) })
        };
        let mut storage = StorageSection::default();
        assert_eq!(storage.blocks_kept(&params), hours(36 * 24));
        storage.block_retention.0 = Duration::from_secs(1);
        assert_eq!(storage.blocks_kept(&params), hours(210));
        storage.archive = true;
        assert_eq!(storage.blocks_kept(&params), None);
    }
}
