//! Tries this release on a copy of a node's data, before the chain depends on it. The node may be running.
//!
//! The release loads a snapshot and executes the blocks after it, whose headers confirm each state root. It
//! then begins its own protocol in memory, and executes empty blocks by those rules.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use palisade_api::{ErrorCode, Problem};
use palisade_home::Home;
use palisade_ledger::{PROTOCOL_VERSION, State};
use palisade_protocol::block::Block;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::{ByteLen, Height};
use palisade_storage::blocks::{BlockLog, BlockReader};
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::maintenance;
use palisade_storage::paths::{BLOCKS, SNAPSHOTS};
use palisade_storage::snapshots::SnapshotStore;

use crate::config::Config;
use crate::run::segment_sizes;

/// A snapshot with fewer blocks after it is used only if there is no older one.
const REPLAYED_BLOCKS_MIN: u64 = 1_000;
/// Number of empty blocks that follow those of the chain.
const INVENTED_BLOCKS: u64 = 100;

/// What a successful trial has covered.
#[derive(Clone, Copy, Debug)]
pub struct UpgradeTrial {
    /// The height of the state that was loaded.
    pub loaded: Height,
    /// The last block of the chain that was executed.
    pub replayed_through: Height,
    /// The protocol of the last invented blocks.
    pub protocol: u32,
}

/// Runs the trial in the empty directory `scratch`. `progress` gets the number of bytes copied so far.
///
/// # Errors
/// `upgrade.trial_failed` if the release is at fault, and `storage.failed` if the copy cannot be made.
pub fn run(
    home: &Home,
    config: &Config,
    scratch: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<UpgradeTrial, Problem> {
    let genesis = home.chain()?.genesis;
    let reserve = ByteLen(config.storage.reserve.0);
    maintenance::copy_chain(&home.data_dir(), scratch, reserve, progress).map_err(|error| {
        Problem::from_storage_error(&error)
            .hint("The copy needs as much space as blocks and snapshots. Set TMPDIR to choose its volume.")
    })?;
    let trial = execute(&genesis, config, scratch)
        .map_err(|error| Problem::new(ErrorCode::UpgradeTrialFailed, format!("{error:#}")))?;
    // Without a replayed block, no header has confirmed a root that this release has computed.
    if trial.replayed_through == trial.loaded {
        return Err(Problem::new(
            ErrorCode::CheckSync,
            "this home has no block to try the release on",
        )
        .hint("Use the home of a node that follows the chain: palisade status --until synced."));
    }
    Ok(trial)
}

fn execute(genesis: &Genesis, config: &Config, data: &Path) -> Result<UpgradeTrial> {
    let segment_bytes = segment_sizes(config, genesis).blocks;
    let (log, _) =
        BlockLog::open(Arc::new(OsFileSystem), &data.join(BLOCKS), genesis.chain_id, segment_bytes)
            .context("it cannot open the block log")?;
    let blocks = log.reader();
    let mut state = load(genesis, data, &blocks).context("it cannot load a state")?;
    let loaded = state.height();
    while let Some(stored) = blocks.block(state.height().next())? {
        let apply = || -> Result<State> {
            let block = Block::from_bytes(&stored.block)?;
            let txs = palisade_ledger::verify_body(&state, &block.body)?;
            Ok(state.apply(&block.header, &txs)?.state)
        };
        state = apply().with_context(|| format!("it rejects block {}", stored.height))?;
    }
    let upgraded = state
        .rehearse_upgrade(INVENTED_BLOCKS)
        .with_context(|| format!("it fails in the first blocks of protocol {PROTOCOL_VERSION}"))?;
    Ok(UpgradeTrial { loaded, replayed_through: state.height(), protocol: upgraded.protocol() })
}

fn load(genesis: &Genesis, data: &Path, blocks: &BlockReader) -> Result<State> {
    let tip = blocks.tip().map_or(Height::ZERO, |tip| tip.height);
    let store = SnapshotStore::open(&data.join(SNAPSHOTS), genesis.chain_id, ByteLen(0));
    let mut manifests = store.manifests();
    // A snapshot is of use only if the block after it is still kept.
    manifests.retain(|manifest| manifest.height.next() >= blocks.first());
    let old_enough = manifests.iter().find(|it| it.height.plus(REPLAYED_BLOCKS_MIN) <= tip);
    let oldest = manifests.last().filter(|_| blocks.first() > Height(1));
    let Some(manifest) = old_enough.or(oldest) else {
        ensure!(blocks.first() <= Height(1), "there is neither a snapshot nor the first block");
        return Ok(State::genesis(genesis)?);
    };
    let mut unreadable = Ok(());
    let leaves =
        store.leaves(manifest).map_while(|leaf| leaf.map_err(|error| unreadable = Err(error)).ok());
    let state = State::from_leaves(genesis, leaves);
    // A read error cuts the leaves short, so it is reported before the error that follows from
    // that.
    unreadable?;
    let state = state?;
    ensure!(state.root() == manifest.root, "the root of snapshot {} differs", manifest.height);
    Ok(state)
}
