//! [`Client`]: nodes together with the trusted header against which their answers are verified.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_keystore::file::read_genesis_file;
use palisade_protocol::digest::ChainId;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::Height;

use crate::error::Result;
use crate::journal::{Journal, MemoryJournal};
use crate::known::accounts::Accounts;
use crate::known::notices::Notices;
use crate::known::recomputer::Recomputer;
use crate::known::trust::{TRUSTED_DIR, Trust};
use crate::known::{Certified, KnownMembers, KnownParams, Preparations, ReadyModels};
use crate::sources::CheckpointSource;
use crate::testnet;
use crate::transport::{Transport, TransportOptions};

/// Number of idle block intervals within which a working chain has another block.
const NEXT_HEADER_INTERVALS: u32 = 4;

/// Sends payments and jobs to a chain, and verifies their results.
///
/// Several threads can pay from the same account at the same time. So can several processes, if they
/// share a [`Journal`].
///
/// Keep one client for many jobs. It and its clones share open connections, an event stream, the
/// count of nonces, and what they know about prices, models, fuel and verified headers.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) transport: Transport,
    pub(crate) genesis: Arc<Genesis>,
    pub(crate) trust: Arc<Trust>,
    pub(crate) journal: Arc<dyn Journal>,
    pub(crate) accounts: Arc<Accounts>,
    pub(crate) notices: Arc<Notices>,
    pub(crate) preparations: Arc<Preparations>,
    pub(crate) ready_models: Arc<ReadyModels>,
    pub(crate) certified: Arc<Certified>,
    pub(crate) params: Arc<KnownParams>,
    /// The newest protocol that an upgrade is proven to have begun; 0 before any proof.
    pub(crate) proven_protocol: Arc<AtomicU32>,
    pub(crate) members: Arc<KnownMembers>,
    pub(crate) recomputer: Option<Arc<Recomputer>>,
}

impl Client {
    /// A client for the chain with this genesis. The client's trust begins there, so the genesis
    /// must not come from the nodes that `transport` talks to. This asks no node.
    #[must_use]
    pub fn new(transport: Transport, genesis: Genesis) -> Self {
        Self {
            transport,
            genesis: Arc::new(genesis),
            trust: Arc::new(Trust::new(user_state_dir(), None)),
            journal: Arc::new(MemoryJournal::default()),
            accounts: Arc::default(),
            notices: Arc::default(),
            preparations: Arc::default(),
            ready_models: Arc::default(),
            certified: Arc::default(),
            params: Arc::default(),
            proven_protocol: Arc::default(),
            members: Arc::default(),
            recomputer: None,
        }
    }

    /// A client for the testnet of this name, which [`testnet::find`] locates. The name is `default` unless
    /// the testnet was started with `--name`.
    ///
    /// # Errors
    /// `api.unreachable` if there is no such testnet.
    pub fn testnet(name: &str) -> Result<Self> {
        Self::testnet_at(&testnet::find(name))
    }

    /// A client for the testnet in the folder `dir`, whose nodes are also its checkpoint source.
    ///
    /// # Errors
    /// `api.unreachable` if the folder has no testnet.
    pub fn testnet_at(dir: &Path) -> Result<Self> {
        let transport = Transport::new(&testnet::node_urls(dir)?, TransportOptions::default())?;
        let path = dir.join("genesis.toml");
        let bytes = read_genesis_file(&path)?;
        let genesis = Genesis::parse(&bytes).map_err(|error| {
            Problem::new(ErrorCode::ConfigInvalid, format!("{}: {error}", path.display()))
        })?;
        let client = Self::new(transport, genesis);
        Ok(match CheckpointSource::testnet(dir) {
            Ok(source) => client.with_checkpoint(source),
            // Nodes with plain HTTP on other hosts cannot be a source.
            Err(_) => client,
        })
    }

    /// A clone that keeps its transactions, jobs and answers in `journal` instead of a [`MemoryJournal`].
    /// It is cheap enough to make one for each order.
    #[must_use]
    pub fn with_journal(&self, journal: Arc<dyn Journal>) -> Self {
        Self { journal, ..self.clone() }
    }

    /// Keeps the trusted header in `dir` instead of `$XDG_STATE_HOME/palisade`.
    #[must_use]
    pub fn with_state_dir(self, dir: &Path) -> Self {
        Self { trust: Arc::new(Trust::new(dir.to_owned(), self.trust.source.clone())), ..self }
    }

    /// Starts from a trusted checkpoint instead of the genesis. If the source is a URL, the client
    /// asks it for a checkpoint when its trusted header has expired, or when no node has the blocks
    /// that follow that header.
    #[must_use]
    pub fn with_checkpoint(self, source: CheckpointSource) -> Self {
        let trust = Arc::new(Trust::new(self.trust.state_dir.clone(), Some(source)));
        // What was verified under the old source of trust must not count as verified under the new one.
        Self {
            trust,
            certified: Arc::default(),
            params: Arc::default(),
            proven_protocol: Arc::default(),
            ..self
        }
    }

    /// The transport, for single requests whose answers are not verified.
    #[must_use]
    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    /// The genesis that this client trusts.
    #[must_use]
    pub fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// The height that the current node reports.
    ///
    /// # Errors
    /// `chain.other` if the node is on another chain.
    pub fn height(&self) -> Result<Height> {
        self.height_in(&self.transport.status()?)
    }

    pub(crate) fn height_in(&self, status: &Status) -> Result<Height> {
        let theirs = status.chain_id;
        let ours = self.genesis.chain_id;
        if theirs != ours {
            refuse!(
                ErrorCode::ChainOther,
                "the node is on chain {theirs}, this command is for {ours}"
            );
        }
        Ok(status.height)
    }

    /// The least time that `count` blocks take.
    pub(crate) fn time_of_blocks(&self, count: u64) -> Duration {
        Duration::from_millis(self.genesis.params.block_interval_ms.0.saturating_mul(count))
    }

    /// A node can prove the effects of its newest block only with the next header. This is how long
    /// the client waits for that.
    pub(crate) fn next_header_deadline(&self) -> Deadline {
        let idle = Duration::from_millis(self.genesis.params.idle_block_interval_ms.0);
        Deadline::after((idle * NEXT_HEADER_INTERVALS).min(self.transport.timeouts().retry))
    }
}

/// Deletes this user's trusted headers of a chain, because a testnet with its id begins anew.
pub fn forget_chain(chain: &ChainId) {
    let chain = chain.to_string();
    let files = std::fs::read_dir(user_state_dir().join(TRUSTED_DIR)).into_iter().flatten();
    for file in files.flatten().filter(|file| file.file_name().to_string_lossy().contains(&chain)) {
        drop(std::fs::remove_file(file.path()));
    }
}

/// The directory for the state of this user's clients, which does not depend on the home of a node.
#[must_use]
pub fn user_state_dir() -> PathBuf {
    palisade_keystore::file::xdg_dir("XDG_STATE_HOME", ".local/state").join("palisade")
}
