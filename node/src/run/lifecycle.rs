//! Starts the parts of a node in order, and stops them. The HTTP servers stop last, so that the
//! metrics of a halted node can still be scraped.

use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, bail};
use clap::ColorChoice;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use palisade_actors::byzantine::Profiles;
use palisade_actors::execution::BackendChoice;
use palisade_actors::node::{NodeHandle, NodeParts, StartError};
use palisade_actors::supervisor::{Fatal, HaltReason, Supervisor};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::peer_id;
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_metrics::Registry;
use palisade_net::JsonPeerStore;
use palisade_pool::dispatcher::Dispatcher;
use palisade_protocol::keys::PublicKey;
use palisade_storage::Storage;
use palisade_storage::open::RecoveredData;
use parking_lot::Mutex;

use super::log::{self, LogFilter};
use super::network_settings::net_config;
use super::open::{HotKeys, decrypt_keys, open_pool, open_sandbox, open_store};
use super::signals::Signals;
use super::sockets::{self, InheritedSockets, Sockets};
use super::{finish_rotation, halt, notify};
use crate::config::{Config, LogFormat};
use crate::history::{self, ChainHistory};
use crate::home::NodeHome as _;
use crate::keys::rotation::KeyFolder;
use crate::server::{
    self, ApiMetrics, ApiState, Budgets, FrameCache, HostInfo, Listeners, ModelSummaries,
    RateLimits,
};
use crate::tls::{self, ApiCertificate};
use crate::upgrade::Installation;

/// Start options that are not part of the configuration.
#[derive(Debug)]
pub struct RunOptions {
    /// Configuration file, instead of `node.toml` in the home.
    pub config_file: Option<PathBuf>,
    /// File with the password of the keys, instead of the configured one.
    pub password_file: Option<PathBuf>,
    /// Format of the log, instead of the configured one.
    pub log_format: Option<LogFormat>,
    pub color: ColorChoice,
    /// 1 logs at debug level and 2 at trace level, instead of the configured filter.
    pub verbose: u8,
    /// Listening sockets inherited from the service manager.
    pub inherited_sockets: InheritedSockets,
    /// Id of the parent process, if a testnet started this node. The node exits with its parent.
    pub die_with: Option<u32>,
    /// Returns the byzantine profiles that the node with this consensus key can be asked to play.
    pub profiles: fn(&ChainGenesis, Option<PublicKey>) -> Arc<dyn Profiles>,
}

/// Runs a node until it is stopped by a signal or halts.
pub fn run(home: &Home, options: RunOptions) -> Result<Exit> {
    if let Some(parent) = options.die_with {
        exit_with_parent(parent)?;
    }
    // A shell gives its programs 1,024 open files, which is too few for peers and clients.
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max)?;
    // Ignore SIGHUP until the node runs. Its default action would end the process.
    signal_hook::flag::register(signal_hook::consts::SIGHUP, Arc::default())?;
    let loaded = home.load_config(options.config_file.as_deref())?;
    let config = &loaded.config;
    let format = options.log_format.unwrap_or(config.log.format);
    let log_filter = log::install(format, options.color, &config.log.filter, options.verbose);
    let chain = home.chain()?;
    loaded.check(Some(&chain.genesis.chain_name))?;
    let config = loaded.config;
    if options.die_with.is_some() && config.api.certificate.is_some() {
        let text = "api.certificate: testnet commands support only plain HTTP";
        let problem = Problem::new(ErrorCode::ConfigInvalid, text);
        return Err(problem
            .hint("remove it from node.toml, or run this node alone with palisade node run")
            .into());
    }
    for dir in [home.run_dir(), home.data_dir()] {
        file::private_dir(&dir)?;
    }
    let lock = home.lock()?;
    // Only the holder of the lock removes the file, so a second start cannot erase the reason of a
    // node that is just halting.
    halt::HaltFile::remove(home);
    let registry = Registry::new();
    let (keys, key_folder) =
        decrypt_keys(home, options.password_file.as_deref(), &config, &chain, &registry)?;
    // An HTTP port that is taken ends the start here, before the validator signs anything.
    let sockets = Sockets::open(options.inherited_sockets, &config)?;
    let (backend, pool, host) = if let Some(workers) = &config.workers {
        let (pool, host) = open_pool(home, workers, &registry)?;
        (BackendChoice::Pool(Arc::new(pool.clone())), Some(pool), host)
    } else {
        let (engine, host) = open_sandbox(home, &config, &chain)?;
        (BackendChoice::Embedded(engine), None, host)
    };
    let supervisor = Supervisor::new();
    let (storage, recovered) =
        open_store(home, &config, &chain, &keys, lock, &supervisor, &registry)?;
    let profiles =
        (options.profiles)(&chain, keys.validator.consensus.as_ref().map(|key| key.public()));
    let mut net = net_config(&config, &chain, &keys.peer).map_err(|it| start_problem(home, it))?;
    if config.takes_persistent_peers() {
        let peers = net.static_peers.clone();
        net.static_peer_updates =
            Some(super::persistent_peers::follow(home.clone(), options.config_file, peers)?);
    }
    let started = start(
        home,
        &config,
        &chain,
        (keys, net),
        (storage, recovered),
        (backend, profiles),
        (&registry, &supervisor),
    );
    let (node, peer_id) = started.map_err(|error| start_problem(home, error))?;
    let parts = ApiParts {
        node: node.clone(),
        config,
        chain,
        peer_id,
        host,
        pool,
        registry,
        key_folder,
        log_filter,
    };
    // The node already runs, so an error of the API must not skip its shutdown.
    api_state(home, parts, &sockets)
        .and_then(|shared| serve(home, &shared, sockets))
        .inspect_err(|_| shut_down(&node))
}

/// Lets the kernel kill this process when its parent process ends.
///
/// # Errors
/// If the parent process has ended already.
pub fn exit_with_parent(parent: u32) -> Result<()> {
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)?;
    // If the parent ended before the call above, no signal comes and the parent id has changed.
    let current_parent = u32::try_from(nix::unistd::getppid().as_raw())?;
    if current_parent == parent {
        return Ok(());
    }
    bail!("the parent process {parent} is gone")
}

/// Converts a startup failure to the error that the user sees. Fatal errors other than an invalid
/// configuration are also written to the halt file.
fn start_problem(home: &Home, error: StartError) -> anyhow::Error {
    match error {
        // An invalid configuration is a user error and not a halt.
        StartError::Fatal(fatal) if fatal.reason == HaltReason::Configuration => {
            Problem::new(ErrorCode::ConfigInvalid, fatal.detail).into()
        }
        StartError::Fatal(fatal) => {
            halt::record(home, &fatal);
            halt::problem(&fatal).into()
        }
        StartError::Net(palisade_net::NetStartError::Listen { address, source }) => {
            sockets::bind_problem("net.listen", &address.to_string(), &source).into()
        }
        other => other.into(),
    }
}

/// Starts the actors and the peer-to-peer network. Returns the node's handle and its peer id.
fn start(
    home: &Home,
    config: &Config,
    chain: &ChainGenesis,
    (keys, net): (HotKeys, palisade_net::NetConfig),
    (storage, recovered): (Storage, RecoveredData),
    (backend, profiles): (BackendChoice, Arc<dyn Profiles>),
    (registry, supervisor): (&Registry, &Supervisor),
) -> Result<(NodeHandle, String), StartError> {
    let peer = peer_id::of(&keys.peer.public());
    let checkpoint = config.node.parsed_checkpoint().map_err(|error| {
        let detail = format!("node.checkpoint: {error}");
        Fatal::new(HaltReason::Configuration, detail)
    })?;
    let own_home = home.clone();
    let chain_id = chain.id;
    let node = palisade_actors::node::start(NodeParts {
        genesis: chain.genesis.clone(),
        genesis_file: home.genesis_file(),
        net,
        keys: keys.validator,
        invitations: Arc::new(move || crate::keys::invitations::load_all(&own_home, &chain_id)),
        storage,
        recovered,
        snapshot_interval: config.storage.snapshot_interval,
        doppelganger_check: config.node.local_doppelganger_check,
        checkpoint,
        peer_store: Arc::new(JsonPeerStore::new(home.data_dir())),
        backend,
        profiles,
        registry: registry.clone(),
        supervisor: supervisor.clone(),
    })?;
    Ok((node, peer))
}

/// The listeners of the API, with the unix socket for administration.
fn listeners(
    home: &Home,
    sockets: Sockets,
    certificate: Option<Arc<ApiCertificate>>,
) -> Result<Listeners> {
    let admin_tls = sockets.admin.zip(certificate.as_ref());
    let admin_tls = admin_tls.map(|(socket, certificate)| {
        let config = certificate.admin_config(&home.authority_file());
        config.map(|config| (socket, config))
    });
    Ok(Listeners {
        api: sockets.api,
        metrics: sockets.metrics,
        admin: server::admin_socket(&home.run_dir())?,
        admin_tls: admin_tls.transpose()?,
        certificate,
    })
}

/// The parts of a started node that its API needs.
struct ApiParts {
    node: NodeHandle,
    config: Config,
    chain: ChainGenesis,
    peer_id: String,
    host: HostInfo,
    pool: Option<Dispatcher>,
    registry: Registry,
    key_folder: KeyFolder,
    log_filter: LogFilter,
}

/// Creates the state that the handlers of the API share, and starts the threads that index blocks
/// and finish key rotations.
fn api_state(home: &Home, parts: ApiParts, sockets: &Sockets) -> Result<Arc<ApiState>> {
    let node = parts.node;
    let config = parts.config;
    let chain = parts.chain;
    finish_rotation::start(parts.key_folder.path.clone(), node.clone())?;
    let history = ChainHistory::new(node.storage().clone(), &chain.genesis, node.watch_snapshot());
    history::start(&history, chain.genesis.clone(), node.watch_snapshot())?;
    Ok(Arc::new(ApiState {
        certificate: ApiCertificate::open(home, &config.api)?,
        rate_limits: RateLimits::new(chain.genesis.is_local(), config.limits.tx_factor),
        budgets: Budgets::new(&config, &chain),
        plaintext_exposed: sockets.plaintext_exposed(&config),
        models: ModelSummaries::default(),
        metrics: ApiMetrics::new(&parts.registry)?,
        node,
        chain,
        config,
        history,
        home: home.clone(),
        log_filter: parts.log_filter,
        node_id: format!(
            "{}.{}",
            parts.peer_id,
            hex::encode(palisade_keystore::format::random::<8>()?)
        ),
        peer_id: parts.peer_id,
        host: parts.host,
        pool: parts.pool,
        registry: parts.registry,
        key_folder: parts.key_folder,
        nonces: Mutex::default(),
        frames: FrameCache::default(),
        installation: Installation::own()?,
        halted: AtomicBool::new(false),
        drain_unconfirmed: AtomicBool::new(false),
    }))
}

/// Stops the actors and the network, and closes storage. A second call does nothing.
fn shut_down(node: &NodeHandle) {
    if let Err(error) = node.shutdown() {
        tracing::error!(%error, "shutdown_incomplete");
    }
}

/// Serves the API until a signal or a fatal error ends the node, and stops everything in order.
fn serve(home: &Home, shared: &Arc<ApiState>, sockets: Sockets) -> Result<Exit> {
    let node = &shared.node;
    let certificate = &shared.certificate;
    let api_address = sockets.api.local_addr()?;
    let metrics_address = sockets.metrics.local_addr()?;
    let admin_address = sockets.admin.as_ref().map(TcpListener::local_addr);
    let admin_address = admin_address.transpose()?.map(tracing::field::display);
    let listeners = listeners(home, sockets, certificate.clone())?;
    let mut signals = Signals::register()?;
    let servers = server::serve(shared.clone(), listeners)?;
    let url = tls::own_url(home, &shared.config.api, api_address);
    file::write_private(&home.api_file(), url.as_bytes())?;
    tracing::info!(api = %api_address, metrics = %metrics_address, admin = admin_address, peer_id = %shared.peer_id, height = node.snapshot().height.0, blocks_read = node.storage().blocks().records_read(), "node_started");
    notify::ready();
    let fatal_error = signals.wait(node, certificate.as_deref());
    notify::stopping();
    let mut exit = Exit::Ok;
    // The reason is recorded before the shutdown, during which the process may be killed.
    if let Some(fatal) = &fatal_error {
        halt::record(home, fatal);
        shared.halted.store(true, Ordering::SeqCst);
        shared.metrics.set_halted(fatal.reason.name());
        exit = Exit::of(fatal.reason.exit_code());
    }
    if exit == Exit::Upgrade {
        // All validators stop at this height, so a peer that lacks the last block could not get it
        // later.
        std::thread::sleep(halt::HANDOVER_TIME);
    }
    shut_down(node);
    // Another host may be signing with this key, so the next start must not skip the doppelganger
    // check. This follows the shutdown, at which storage renews its record.
    if matches!(exit, Exit::Doppelganger | Exit::OwnEvidence) {
        palisade_storage::sign::presence::forget(home.root());
    }
    // The service manager restarts the node after a panic and for an upgrade, and waiting would delay that.
    if !matches!(exit, Exit::Ok | Exit::Panic | Exit::Upgrade) {
        signals.wait_for_scrapes();
    }
    servers.stop();
    for file in [home.admin_socket(), home.api_file()] {
        drop(std::fs::remove_file(file));
    }
    tracing::info!(code = exit.code(), "node_stopped");
    fatal_error.map_or(Ok(Exit::Ok), |fatal| Err(halt::problem(&fatal).into()))
}
