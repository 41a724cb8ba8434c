//! Startup steps of a node that run before its actors start: decrypting the keys, and opening the
//! sandbox and the storage. `lifecycle::run` calls them in this order.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use palisade_actors::node::NodeKeyring;
use palisade_actors::observer::StorageObserver;
use palisade_actors::supervisor::{Fatal, HaltReason, Supervisor};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_executor::{
    ClosedEngine, Engine, HostRequirements, POOL_TIER, Resources, Runner, SandboxEngine,
};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file::KeyFile;
use palisade_keystore::{KeyRole, file, password};
use palisade_metrics::Registry;
use palisade_pool::dispatcher::{self, Dispatcher};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::params::Params;
use palisade_protocol::units::ByteLen;
use palisade_sandbox::{Degradation, Sandbox, SandboxConfig, Tier};
use palisade_signer_link::ConsensusKey;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::home::HomeLock;
use palisade_storage::open::{RecoveredData, StorageConfig};
use palisade_storage::paths::{SIGN_STATE, SegmentSizes};
use palisade_storage::sign::state::SignStateError;
use palisade_storage::state::StateBackend;
use palisade_storage::{OpenError, Storage};
use zeroize::Zeroizing;

use crate::config::{Config, NodeRole, SandboxSection, WorkersSection};
use crate::keys::rotation::KeyFolder;
use crate::keys::{remote, rotation};
use crate::server::HostInfo;

/// Name of the wallet that signs the passes of a node. The node opens no other wallet.
const PASS_WALLET: &str = "pass";
/// The part of an account's upload quota that is for manifests and small files.
const UPLOAD_EXTRA_BYTES: u64 = 4 << 20;

/// The keys that the running node signs with.
pub(super) struct HotKeys {
    /// A node of another role has at most the wallet for its passes.
    pub(super) validator: NodeKeyring,
    pub(super) peer: SecretKey,
}

/// Finishes moving key files if a crash interrupted a key rotation, then decrypts the keys for the
/// role of the node. Only local chains accept development keys. The returned `KeyFolder` keeps the
/// password, so that the running node can create keys for a rotation.
pub(super) fn decrypt_keys(
    home: &Home,
    password_file: Option<&Path>,
    config: &Config,
    chain: &ChainGenesis,
    registry: &Registry,
) -> Result<(HotKeys, KeyFolder)> {
    let path = home.keys_dir();
    rotation::resume(&path)?;
    let key_files = file::list(&path)?;
    let is_validator = config.node.role == NodeRole::Validator;
    let signer = if is_validator { remote::start(&path, chain.id, registry)? } else { None };
    let mut folder = KeyFolder { path, password: Zeroizing::default(), signer: signer.clone() };
    let mut has_password = false;
    let mut decrypt = |key: Option<&KeyFile>| -> Result<Option<SecretKey>> {
        let Some(key) = key else {
            return Ok(None);
        };
        // A development key has no password, and anybody may be able to derive it.
        if key.label.dev && !chain.genesis.is_local() {
            let name = &chain.genesis.chain_name;
            refuse!(ErrorCode::KeyDev, "{} on chain {name}", key.path.display());
        }
        // Ask for the password once, and only if a key needs it.
        if !key.label.dev && !has_password {
            let configured = config.keys.password_file.as_ref().map(|path| home.root().join(path));
            let password_file = password_file.map(Path::to_path_buf).or(configured);
            folder.password = password::read(password_file.as_deref())?;
            has_password = true;
        }
        Ok(Some(folder.decrypt(key)?))
    };
    let current = |role: KeyRole| key_files.iter().find(|key| key.label.role == role);
    let Some(peer) = decrypt(current(KeyRole::Peer))? else {
        let keys = home.keys_dir();
        refuse!(ErrorCode::KeyUnknown, "no peer key in {}", keys.display());
    };
    let is_pass_wallet =
        |key: &&KeyFile| key.label.role == KeyRole::Wallet && key.name == PASS_WALLET;
    let pass_wallet = decrypt(key_files.iter().find(is_pass_wallet))?;
    let mut keys = NodeKeyring { pass_wallet, ..NodeKeyring::default() };
    if is_validator {
        // The next keys are loaded too, because the chain may have switched to them while the node
        // was off.
        let next = |role| rotation::find_next(&home.keys_dir(), role);
        keys.session = decrypt(current(KeyRole::Session))?;
        keys.next_session = decrypt(next(KeyRole::Session)?.as_ref())?;
        let mut consensus = |file: Option<&KeyFile>| match file {
            Some(file) if file.store.is_remote() => Ok(Some(remote::open(file, signer.as_ref())?)),
            file => decrypt(file).map(|key| key.map(ConsensusKey::from)),
        };
        keys.consensus = consensus(current(KeyRole::Consensus))?;
        keys.next_consensus = consensus(next(KeyRole::Consensus)?.as_ref())?;
        if keys.consensus.is_none() || keys.session.is_none() {
            let text = format!(
                "a validator needs a consensus key and a session key in {}",
                home.keys_dir().display()
            );
            let problem = Problem::new(ErrorCode::KeyUnknown, text);
            // A sign-state shows that this home has had a consensus key. New keys would not be
            // those of its validator, so the hint must not suggest creating any.
            return Err(match home.data_dir().join(SIGN_STATE).exists() {
                true => problem
                    .hint("If a key is lost, follow docs/operations/recovery.md#my-host-died.")
                    .exit(Exit::SignState),
                false => problem.hint("palisade keys new --node"),
            }
            .into());
        }
    }
    Ok((HotKeys { validator: keys, peer }, folder))
}

/// Parses the setting `sandbox.allow_degraded`: names of sandbox layers that this host may lack.
pub fn parse_degradations(names: &[String]) -> Result<Vec<Degradation>, Problem> {
    let parse = |name: &String| {
        Degradation::from_allow_name(name).ok_or_else(|| {
            let text = format!("sandbox.allow_degraded: {name:?} is not a layer");
            Problem::new(ErrorCode::ConfigInvalid, text)
        })
    };
    names.iter().map(parse).collect()
}

/// What models lack on a node that reports this tier, and how to get it; see [`Tier::warning`].
pub fn tier_warning(tier: &str) -> Option<String> {
    Tier::from_name(tier).warning()
}

/// Creates the sandbox's directory, and returns its settings.
pub(super) fn sandbox_settings(section: &SandboxSection, dir: PathBuf) -> Result<SandboxConfig> {
    std::fs::create_dir_all(&dir)?;
    let mut settings = SandboxConfig::new(dir);
    settings.uid_base = section.uid_base;
    settings.allow_degraded = parse_degradations(&section.allow_degraded)?;
    Ok(settings)
}

/// Starts the engine of a node or worker; see [`SandboxEngine::start`].
pub(super) fn start_engine(
    sandbox: Sandbox,
    mut resources: Resources,
    requirements: Option<HostRequirements>,
) -> Result<Arc<dyn Engine>> {
    let tier = sandbox.tier();
    if let Some(reason) = tier.warning() {
        tracing::warn!(%tier, %reason, "sandbox_degraded");
    }
    if tier.has(Degradation::Namespaces) {
        // Without a user namespace, the task limit of a job counts all threads of its user,
        // so the job could not start another one.
        resources.capacity.threads_max = 1;
    }
    Ok(Arc::new(SandboxEngine::start(Runner::new(sandbox)?, resources, requirements)?))
}

/// Opens the sandbox. Returns the engine that runs jobs, and the facts about this host that the
/// API's health checks report. If the sandbox cannot be opened, the engine declines all jobs, and
/// the node still votes. The engine of a validator starts its conformance check, which also fails on
/// an unsupported processor.
pub(super) fn open_sandbox(
    home: &Home,
    config: &Config,
    chain: &ChainGenesis,
) -> Result<(Arc<dyn Engine>, HostInfo)> {
    let settings = sandbox_settings(&config.sandbox, home.run_dir().join("sandbox"))?;
    let data = home.data_dir();
    let cpu_error = palisade_runner::check_cpu_features().err().map(|error| error.to_string());
    match Sandbox::open(settings.clone()) {
        Ok((sandbox, _)) => {
            let tier = sandbox.tier().to_string();
            let is_validator = config.node.role == NodeRole::Validator;
            let requirements = is_validator.then(|| HostRequirements {
                conformance: crate::home::likely_conformance(chain),
                // A slow host still runs most jobs, and on a local chain nobody loses money by the others.
                needs_speed: !chain.genesis.is_local(),
            });
            let engine = start_engine(sandbox, config.sandbox.resources(), requirements)?;
            Ok((engine, HostInfo { tier, sandbox_error: None, cpu_error, data }))
        }
        Err(error) => {
            let tier = palisade_sandbox::probe_tier(settings).to_string();
            let reason = error.to_string();
            tracing::warn!(%reason, "sandbox_closed");
            let engine = ClosedEngine { reason: reason.clone() };
            Ok((Arc::new(engine), HostInfo { tier, sandbox_error: Some(reason), cpu_error, data }))
        }
    }
}

/// Prepares the pool of a node that has workers, and therefore opens no sandbox.
pub(super) fn open_pool(
    home: &Home,
    workers: &WorkersSection,
    registry: &Registry,
) -> Result<(Dispatcher, HostInfo)> {
    let settings = dispatcher::DispatcherSettings {
        broker: workers.broker.clone(),
        credentials: home.root().join(&workers.credentials),
        hosts_max: workers.hosts_max,
    };
    let tier = POOL_TIER.to_owned();
    let data = home.data_dir();
    let host = HostInfo { tier, sandbox_error: None, cpu_error: None, data };
    Ok((Dispatcher::new(settings, registry)?, host))
}

/// Opens the storage, which first recovers its files from a possible crash.
pub(super) fn open_store(
    home: &Home,
    config: &Config,
    chain: &ChainGenesis,
    keys: &HotKeys,
    lock: HomeLock,
    supervisor: &Supervisor,
    registry: &Registry,
) -> Result<(Storage, RecoveredData)> {
    // The peer key also signs the checkpoints of the audit log.
    let checkpoint_key = SecretKey::from_bytes(&keys.peer.expose())?;
    let data_dir_of = |other| Home::at(home.root().join(other)).data_dir();
    let settings = StorageConfig {
        data: home.data_dir(),
        chain: chain.id,
        release: env!("CARGO_PKG_VERSION").to_owned(),
        signer: keys.validator.consensus.as_ref().map(ConsensusKey::public),
        next_signer: keys.validator.next_consensus.as_ref().map(ConsensusKey::public),
        checkpoint_signer: Some(Box::new(checkpoint_key)),
        segments: segment_sizes(config, &chain.genesis),
        blob_quota_bytes: config.storage.blobs.0,
        upload_quota_bytes: upload_quota_bytes(&chain.genesis.params),
        link_models_from: config.storage.link_models_from.iter().map(data_dir_of).collect(),
        disk_reserve: ByteLen(config.storage.reserve.0),
        blocks_kept: config.storage.blocks_kept(&chain.genesis.params),
        statements_kept: config.storage.statements_kept(&chain.genesis.params),
        output_retention: config.storage.output_retention.0,
        backend: StateBackend::Sled,
        fs: Arc::new(OsFileSystem),
        observer: Arc::new(StorageObserver::new(supervisor.clone(), registry)?),
    };
    palisade_storage::open(settings, lock).map_err(|error| {
        // The halt file keeps the service from starting this binary over and over.
        if Exit::of(error.exit().code()) == Exit::Upgrade {
            super::halt::record(home, &Fatal::new(HaltReason::Upgrade, error.to_string()));
        }
        store_problem(&error)
    })
}

/// The sizes of the files of a node with this configuration.
pub fn segment_sizes(config: &Config, genesis: &Genesis) -> SegmentSizes {
    let sizes = if genesis.is_local() { SegmentSizes::local() } else { SegmentSizes::default() };
    let Some(kept) = config.storage.blocks_kept(&genesis.params) else {
        return sizes.for_retention(u64::MAX);
    };
    // The fewest blocks that the period can have, which is on an idle chain.
    let idle_blocks = kept.time.0 / genesis.params.idle_block_interval_ms.0;
    sizes.for_retention(kept.blocks.max(idle_blocks))
}

/// What one account may upload before a job or deposit names it: the largest model and input, and
/// [`UPLOAD_EXTRA_BYTES`].
pub(crate) const fn upload_quota_bytes(params: &Params) -> u64 {
    params.model_bytes_max.saturating_add(params.input_bytes_max).saturating_add(UPLOAD_EXTRA_BYTES)
}

/// Converts a failure to open the storage to a [`Problem`], keeping the failure's exit code.
fn store_problem(error: &OpenError) -> anyhow::Error {
    let exit = Exit::of(error.exit().code());
    let problem = match (error, exit) {
        (OpenError::Sign(SignStateError::Missing { .. }), _) => {
            Problem::new(ErrorCode::SignStateMissing, error)
        }
        (OpenError::Sign(SignStateError::OtherKey { .. }), _) => {
            Problem::new(ErrorCode::SignStateOtherKey, error)
        }
        // The files are intact, so the hint must not suggest to restore them.
        (_, Exit::Upgrade) => Problem::new(ErrorCode::UpgradeNeeded, error),
        (_, Exit::Config) => Problem::new(ErrorCode::ConfigChain, error).hint("Put the genesis of this data back. palisade chain genesis adopt moves a home to a successor."),
        _ => Problem::from_storage_error(error),
    };
    problem.exit(exit).into()
}
