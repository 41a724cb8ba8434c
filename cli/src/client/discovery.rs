//! Determines the nodes and the chain that a client command uses, from its options, the node's home
//! directory or a local testnet. The genesis is always read from a local file, never from a node.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file::read_user_file;
use palisade_sdk::CheckpointSource;
use palisade_sdk::testnet::{NETS, check_name};

use super::settings;
use crate::global_options::Global;

/// Maximum size of the file in which a running node writes its API URL.
const API_FILE_BYTES_MAX: u64 = 1 << 20;

/// URLs of the nodes that a command may use, the preferred one first. They come from the first of
/// these sources that exists: `--api`, the API file that the home's running node has written, the
/// home's `node.toml`, the testnet's `endpoints.json`. `--config` is read in place of `node.toml`,
/// so it has no effect here if the home has no `node.toml`.
pub(super) fn known_nodes(global: &Global, home: &Home) -> Result<Vec<String>> {
    if let Some(urls) = &global.api {
        return Ok(urls.split(',').map(str::to_owned).collect());
    }
    if home.api_file().exists() {
        let bytes =
            read_user_file(&home.api_file(), API_FILE_BYTES_MAX, ErrorCode::ApiUnreachable)?;
        return Ok(vec![String::from_utf8_lossy(&bytes).into_owned()]);
    }
    if home.config_file().exists() {
        return Ok(vec![settings::load(global, home)?.api_url]);
    }
    if global.home.as_ref().is_some_and(|dir| !dir.exists()) {
        refuse!(ErrorCode::HomeMissing, "{} does not exist", home.root().display());
    }
    let dir = testnet_dir(global)?;
    if !dir.join("endpoints.json").exists() {
        let detail =
            format!("no testnet runs in {}, and there is no --api and no home", dir.display());
        let hint = "Start one with `palisade testnet up --detach`, or select a node with --api. \
                    `palisade testnet status --all` shows the testnets of other folders.";
        return Err(Problem::new(ErrorCode::ApiUnreachable, detail).hint(hint).into());
    }
    Ok(palisade_sdk::testnet::node_urls(&dir)?)
}

/// Reads the chain from the home's genesis file, or else from the testnet's.
pub(crate) fn local_chain(global: &Global, home: &Home) -> Result<ChainGenesis> {
    Ok(ChainGenesis::read(&genesis_file(global, home)?)?)
}

/// The file that [`local_chain`] reads.
pub(crate) fn genesis_file(global: &Global, home: &Home) -> Result<PathBuf> {
    let testnet_genesis = testnet_dir(global)?.join("genesis.toml");
    match [home.genesis_file(), testnet_genesis].into_iter().find(|path| path.exists()) {
        Some(path) => Ok(path),
        None => {
            let detail = format!("no genesis in {} or ./{NETS}", home.root().display());
            let hint = "A client needs the chain's genesis file, because it trusts no node: \
                        palisade init --role client --chain FILE --genesis-hash HEX";
            Err(Problem::new(ErrorCode::HomeMissing, detail).hint(hint).into())
        }
    }
}

/// The source of checkpoints for [`local_chain`] if the command names none: the home's own node, else
/// the checkpoint that `init` has saved there, or the nodes of the testnet.
pub(super) fn default_source(global: &Global, home: &Home) -> Option<CheckpointSource> {
    if !home.genesis_file().exists() {
        return CheckpointSource::testnet(&testnet_dir(global).ok()?).ok();
    }
    #[cfg(node)]
    if home.data_dir().join(palisade_storage::paths::HISTORY).exists()
        || home.admin_socket().exists()
    {
        return Some(CheckpointSource::own_node(home.admin_socket()));
    }
    settings::load(global, home).ok()?.checkpoint?.parse().ok()
}

/// The folder of the testnet that `--net` names. A name that is a path is rejected, so that the
/// folder is always inside `palisade-testnet`.
fn testnet_dir(global: &Global) -> Result<PathBuf> {
    check_name("--net", &global.net)?;
    Ok(palisade_sdk::testnet::find(&global.net))
}
