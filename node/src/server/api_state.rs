//! [`ApiState`], the state that all route handlers of the HTTP API share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use palisade_actors::node::NodeHandle;
use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::auth::UsedNonces;
use palisade_home::{ChainGenesis, Home};
use palisade_http::Connections;
use palisade_metrics::Registry;
use palisade_pool::dispatcher::Dispatcher;
use palisade_protocol::digest::ValidatorId;
use parking_lot::Mutex;

use super::handlers::events::FrameCache;
use super::handlers::models::ModelSummaries;
use super::health::checks::HostInfo;
use super::limits::concurrency_limits::ConcurrencyLimits;
use super::limits::connections;
use super::limits::rate_limits::RateLimits;
use super::metrics::ApiMetrics;
use crate::config::Config;
use crate::history::ChainHistory;
use crate::keys::rotation::KeyFolder;
use crate::run::LogFilter;
use crate::tls::ApiCertificate;
use crate::upgrade::Installation;

/// Everything that route handlers read or change.
#[derive(Debug)]
pub(crate) struct ApiState {
    pub(crate) node: NodeHandle,
    pub(crate) chain: ChainGenesis,
    pub(crate) config: Config,
    pub(crate) home: Home,
    pub(crate) installation: Installation,
    /// The certificate of the API; `None` if it speaks plain HTTP.
    pub(crate) certificate: Option<Arc<ApiCertificate>>,
    pub(crate) log_filter: LogFilter,
    pub(crate) peer_id: String,
    /// What signed requests must name: the peer id, and a random number of this process. The number
    /// keeps a request from being replayed after a restart, when its nonce is no longer known.
    pub(crate) node_id: String,
    /// Stored blocks, and the index of their transactions, jobs and events.
    pub(crate) history: ChainHistory,
    pub(crate) models: ModelSummaries,
    pub(crate) frames: FrameCache,
    pub(crate) host: HostInfo,
    /// `None` if the node runs models itself.
    pub(crate) pool: Option<Dispatcher>,
    /// The metrics of the whole node, which `GET /metrics` exports.
    pub(crate) registry: Registry,
    pub(crate) metrics: ApiMetrics,
    /// Nonces of recent signed requests, kept to reject replays.
    pub(crate) nonces: Mutex<UsedNonces>,
    pub(crate) rate_limits: RateLimits,
    pub(crate) budgets: Budgets,
    /// The directory in which `POST /v1/admin/rotation` creates new validator keys.
    pub(crate) key_folder: KeyFolder,
    /// Whether other hosts can connect to a listener without TLS.
    pub(crate) plaintext_exposed: bool,
    /// Set when the node has halted. The HTTP servers run a little longer, so that Prometheus can
    /// scrape the reason.
    pub(crate) halted: AtomicBool,
    /// Set from the start of an unforced drain until [`Self::confirm_drain`] has checked it again.
    pub(crate) drain_unconfirmed: AtomicBool,
}

/// Limits on connections, requests and memory that all clients share.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// Connections of the public listener, with the memory for their bodies.
    pub(crate) connections: Connections,
    pub(crate) handlers: ConcurrencyLimits,
}

impl Budgets {
    pub(crate) fn new(config: &Config, chain: &ChainGenesis) -> Self {
        Self {
            connections: connections::for_tcp(connections::PUBLIC_MAX, config, &chain.genesis),
            handlers: ConcurrencyLimits::default(),
        }
    }
}

impl ApiState {
    /// Whether `testnet up --listen` has opened this node to containers and other hosts.
    pub(crate) fn is_open_testnet(&self) -> bool {
        self.plaintext_exposed && self.chain.genesis.is_local()
    }

    /// An immutable view of the ledger after the newest committed block.
    pub(crate) fn snapshot(&self) -> Arc<ChainSnapshot> {
        self.node.snapshot()
    }

    /// The validator that this node runs, if any. It is identified by the session key, with which
    /// the node signs its transactions.
    pub(crate) fn validator(&self, snapshot: &ChainSnapshot) -> Option<ValidatorId> {
        snapshot.session_holder(&self.node.session_key()?)
    }

    /// As [`Self::validator`], but also while this node's keys have yet to take effect.
    pub(crate) fn registered_validator(&self, snapshot: &ChainSnapshot) -> Option<ValidatorId> {
        self.validator(snapshot).or_else(|| self.node.validator_taken_over())
    }
}
