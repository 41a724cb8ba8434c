//! Continues a chain that has stopped for good, for `palisade chain genesis export` and `adopt`.
//! [`State::successor_genesis`] says what becomes of the money.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::{KeyRole, file};
use palisade_ledger::State;
use palisade_protocol::block::Block;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::Height;
use palisade_storage::archive::{self, StoppedBlocks};
use palisade_storage::blocks::BlockLog;
use palisade_storage::chain_index::BlockResults;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::paths::{BLOBS, BLOCKS, HISTORY, MODELS, SIGN_STATE, STATE, STATEMENTS};
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::sign::state::SignStateError;
use palisade_storage::state::{StateBackend, StateStore};
use palisade_storage::{HomeLock, history};

use crate::config::Config;
use crate::config::edit::edit_file;
use crate::config::load::LoadedConfig;
use crate::home::NodeHome as _;
use crate::keys::rotation;
use crate::known_peers;
use crate::problem::from_sign_state_error;
use crate::run::{HaltFile, segment_sizes};

/// Number of blocks whose leaves are read from the chain index. The tiles are at most seconds behind it.
const INDEXED_LEAVES: usize = 1_024;

/// The result of [`StoppedChain::adopt`].
#[derive(Debug)]
pub struct Adoption {
    /// The directory that now has the data of the old chain, with its sign-state.
    pub old_data: PathBuf,
    /// Number of the old chain's tiles that the node has to get from its peers.
    pub missing_tiles: u64,
}

/// The chain of a stopped node, after its last block.
#[derive(Debug)]
pub struct StoppedChain<'a> {
    home: &'a Home,
    pub chain: ChainGenesis,
    pub state: State,
    /// The end of the history, which the tiles may lack after a crash.
    last_leaves: Vec<Digest>,
    /// The directory that has the data of this chain.
    data: PathBuf,
    lock: HomeLock,
}

impl<'a> StoppedChain<'a> {
    /// Locks the home, loads its state, and saves the statements that a crash has left only in its blocks.
    pub fn open(home: &'a Home, config: &Config) -> Result<Self> {
        let chain = home.chain()?;
        let lock = home.lock()?;
        // An interrupted `adopt` may have moved the data already.
        let data = Some(old_data_dir(home, &chain)).filter(|dir| dir.exists());
        let data = data.unwrap_or_else(|| home.data_dir());
        let sizes = segment_sizes(config, &chain.genesis);
        let stored =
            BlockLog::open(Arc::new(OsFileSystem), &data.join(BLOCKS), chain.id, sizes.blocks);
        let blocks = stored.map_err(|error| Problem::from_storage_error(&error))?.0.reader();
        let stored = StateStore::open(&data.join(STATE), StateBackend::Sled);
        let (store, image, _) = stored.map_err(|error| Problem::from_storage_error(&error))?;
        let unusable = |cause: &dyn std::fmt::Display| {
            Problem::new(ErrorCode::StorageFailed, format!("the stored state is unusable: {cause}"))
                .hint("Let the node repair it: palisade node run. Then stop it, and repeat the command.")
        };
        let mut state =
            State::from_leaves(&chain.genesis, image.leaves).map_err(|e| unusable(&e))?;
        // The successor's balances come from this state, so a damaged one must not be used.
        if image.meta.is_none_or(|meta| meta.root != state.root()) {
            return Err(unusable(&"it does not match its root").into());
        }
        let index = store.index();
        let heights = (1..=state.height().0).rev().take(INDEXED_LEAVES);
        let indexed = heights.map_while(|height| index.block_results(Height(height)).ok()?);
        let mut last_leaves: Vec<_> = indexed.map(|results| results.leaf()).collect();
        last_leaves.reverse();
        // After a crash, the state lacks the last few blocks.
        let mut replayed = Vec::new();
        while blocks.tip().is_some_and(|tip| tip.height > state.height()) {
            let stored = blocks.block(state.height().next()).map_err(|e| unusable(&e))?;
            let stored = stored.ok_or_else(|| unusable(&"a later block is missing"))?;
            let block = Block::from_bytes(&stored.block).map_err(|e| unusable(&e))?;
            let txs =
                palisade_ledger::verify_body(&state, &block.body).map_err(|e| unusable(&e))?;
            let applied = state.apply(&block.header, &txs).map_err(|e| unusable(&e))?;
            replayed.push(BlockResults {
                block: stored.id,
                before: state.history().clone(),
                results_root: applied.results_root,
                statements: applied.statements.into(),
            });
            state = applied.state;
        }
        last_leaves.extend(replayed.iter().map(BlockResults::leaf));
        let inherited_size = chain.genesis.history.size();
        StoppedBlocks { log: &blocks, index: &index, replayed: &replayed, inherited_size }
            .complete_archive(&data.join(STATEMENTS))
            .map_err(|error| Problem::from_storage_error(&error))?;
        Ok(Self { home, chain, state, last_leaves, data, lock })
    }

    /// Fails if this validator has voted on top of a block that it no longer has, as after a restore,
    /// or if its sign-state cannot be read to tell.
    pub fn check_is_newest(&self) -> Result<()> {
        let keys = file::list(&self.home.keys_dir())?;
        let Some(key) = keys.iter().find(|key| key.label.role == KeyRole::Consensus) else {
            return Ok(());
        };
        let identity = SignerIdentity { chain: self.chain.id, public_key: key.public()? };
        let height = self.state.height();
        let stored =
            StoppedSignState::new(Arc::new(OsFileSystem), &self.data, identity, &self.lock);
        let signed = match stored.export() {
            Ok(signed) => signed,
            // A key that moved away before this chain began has no sign-state here.
            Err(SignStateError::Missing { .. }) if key.label.moved => return Ok(()),
            Err(error) => {
                let hint = "Without it, this node cannot tell whether it lacks blocks. Export on another \
                            node, or add --force and compare the height with the other operators.";
                return Err(from_sign_state_error(error).hint(hint).into());
            }
        };
        // A vote at a height shows that the block before it was committed.
        let reached = signed.point.height.previous();
        if reached <= height {
            return Ok(());
        }
        let text = format!("this node has height {height}, but the chain had reached {reached}");
        let hint = "Get the later blocks from a peer, or restore them from data/former. If nobody has them, \
                    --force gives up their payments.";
        Err(Problem::new(ErrorCode::CheckSync, text).hint(hint).into())
    }

    /// The validator with this id, or that of the member with this name, or the only one with this moniker.
    pub fn find_validator(&self, name: &str) -> Result<ValidatorId> {
        let member = name.parse().ok().and_then(|name| self.state.members.get(&name));
        if let Some(member) = member {
            let unknown = || Problem::new(ErrorCode::ValidatorUnknown, format!("{name} has none"));
            return Ok(member.validator.ok_or_else(unknown)?);
        }
        let rows = self.state.validators.iter();
        let mut found = rows.filter(|(id, row)| id.to_text() == name || row.moniker == name);
        match (found.next(), found.next()) {
            (Some((id, _)), None) => Ok(*id),
            (None, _) => refuse!(ErrorCode::ValidatorUnknown, "{name}"),
            _ => {
                refuse!(ErrorCode::IdAmbiguous, "several validators are called {name}: give the id")
            }
        }
    }

    /// The successor with this name, in which the validators `without` do not go on.
    pub fn successor(&self, name: &str, without: &BTreeSet<ValidatorId>) -> Result<ChainGenesis> {
        let predecessor = &self.chain.genesis;
        let bytes = self.state.successor_genesis(predecessor, name, without)?.into_bytes();
        let genesis = Genesis::parse(&bytes).map_err(|error| {
            Problem::new(ErrorCode::ConfigInvalid, error).hint("Check --name and --without.")
        })?;
        // Clients find a chain's files by its name, and a local name switches protections off.
        if name == predecessor.chain_name || genesis.is_local() != predecessor.is_local() {
            refuse!(
                ErrorCode::Usage,
                "--name must be new, and as local as {}",
                predecessor.chain_name
            );
        }
        Ok(ChainGenesis { id: genesis.chain_id, genesis, bytes })
    }

    /// Moves the home to `successor`, if that follows from this node's own state. The history
    /// continues, so its tiles and statements are copied, as are the peers' addresses. `progress` gets the bytes of tiles so far.
    ///
    /// The genesis is replaced last. After a crash before that, a validator does not start, and this can
    /// be repeated.
    pub fn adopt(
        self,
        successor: &ChainGenesis,
        loaded: &LoadedConfig,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Adoption> {
        // The file is not trusted. Only its name and its choice of validators are taken, and the id
        // that follows from them and from our own state must be its id. That covers every balance.
        let founders = &successor.genesis.validators;
        let rows = self.state.validators.iter();
        let gone =
            rows.filter(|(_, row)| founders.iter().all(|it| it.consensus_pk != row.consensus_pk));
        let without = gone.map(|(id, _)| *id).collect();
        if !self
            .successor(&successor.genesis.chain_name, &without)
            .is_ok_and(|own| own.id == successor.id)
        {
            let name = &self.chain.genesis.chain_name;
            let height = self.state.height();
            let text = format!("the file is not the successor of {name} after height {height}");
            let hint = "Compare its first line. If chain and height are the same, the file was edited. If this node is behind, restore a backup of one that is not, and run it once.";
            return Err(Problem::new(ErrorCode::ConfigChain, text).hint(hint).into());
        }
        // A node cannot join at a checkpoint of the old chain.
        if let Some(path) = loaded.file.as_ref().filter(|_| loaded.config.node.checkpoint.is_some())
        {
            edit_file(path, |config| config.node.checkpoint = None)?;
        }
        let keys = self.home.keys_dir();
        for role in rotation::ROTATED_ROLES {
            let Some(next) = rotation::find_next(&keys, role)? else { continue };
            // A rotation that has not taken effect does not carry over.
            if String::from_utf8_lossy(&successor.bytes).contains(&next.label.public_key) {
                rotation::replace(&keys, role)?;
            } else {
                rotation::abandon_if_expired(&keys, role, Height::MAX)?;
            }
        }
        let data = self.home.data_dir();
        let failed = |error| Problem::from_storage_error(&error);
        let old_data = old_data_dir(self.home, &self.chain);
        // If it exists, an interrupted run has moved the data, and `data` is already that of the
        // successor.
        if !old_data.exists() {
            std::fs::rename(&data, &old_data).map_err(failed)?;
        }
        file::private_dir(&data)?;
        file::write_private(&old_data.join("genesis.toml"), &self.chain.bytes)?;
        let allow_private = loaded.config.allows_private_addresses(&successor.genesis);
        let peers = known_peers::load(&old_data)?.into_iter();
        known_peers::add(&data, peers.map(|peer| peer.for_successor(allow_private)))?;
        // The deposits continue, so the node keeps its models and reports them again.
        let models = old_data.join(BLOBS).join(MODELS);
        if models.exists() {
            file::private_dir(&data.join(BLOBS))?;
            std::fs::rename(models, data.join(BLOBS).join(MODELS)).map_err(failed)?;
        }
        let from = old_data.join(HISTORY);
        let to = data.join(HISTORY);
        let frontier = self.state.history();
        let missing_tiles =
            history::copy_verified(&from, &to, frontier, &self.last_leaves, progress)
                .map_err(|error| Problem::from_storage_error(&error))?;
        archive::carry_over(&old_data.join(STATEMENTS), &data.join(STATEMENTS), frontier.size())
            .map_err(failed)?;
        let keys = file::list(&keys)?;
        // A key that has moved away gets its sign-state on the host that has it.
        if let Some(key) =
            keys.iter().find(|it| it.label.role == KeyRole::Consensus && !it.label.moved)
            && !data.join(SIGN_STATE).exists()
        {
            // Signatures are bound to a chain's id, so the key has signed nothing on the successor.
            crate::keys::create_sign_state(
                self.home,
                &self.lock,
                successor.id,
                key.public()?,
                Height::ZERO,
            )?;
        }
        file::write_private(&self.home.genesis_file(), &successor.bytes)?;
        HaltFile::remove(self.home);
        Ok(Adoption { old_data, missing_tiles })
    }
}

fn old_data_dir(home: &Home, chain: &ChainGenesis) -> PathBuf {
    home.root().join(format!("data.of-{}", chain.genesis.chain_name))
}
