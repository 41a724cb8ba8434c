//! Determines the nodes and the chain that a client command uses, from its options, the node's home
//! directory or a local testnet. The genesis is always read from a local file, never from a node.

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::{ErrorCode, Problem, refuse};
use keystore::file::read_user_file;
use node::home::{Chain, Home};
use serde_json::Value;
use testnet::files::{NETS, check_name};

use super::text;
use crate::global_options::Global;

/// Maximum size of a file with API URLs: a testnet's `endpoints.json` or the API file of a home.
const ENDPOINTS_BYTES_MAX: u64 = 1 << 20;

/// URLs of the nodes that a command may use, the preferred one first. They come from the first of
/// these sources that exists: `--api`, the API file that the home's running node has written, the
/// home's `node.toml`, the testnet's `endpoints.json`. `--config` is read in place of `node.toml`,
/// so it has no effect here if the home has no `node.toml`.
pub(super) fn known_nodes(global: &Global, home: &Home) -> Result<Vec<String>> {
    if let Some(urls) = &global.api {
        return Ok(urls.split(',').map(str::to_owned).collect());
    }
    if home.api_file().exists() {
        let bytes = read_endpoints(&home.api_file())?;
        return Ok(vec![String::from_utf8_lossy(&bytes).into_owned()]);
    }
    if home.config_file().exists() {
        let config = home.load_config(global.config.as_deref())?.config;
        return Ok(vec![config.api.url(config.api.listen)]);
    }
    if global.home.as_ref().is_some_and(|dir| !dir.exists()) {
        refuse!(ErrorCode::HomeMissing, "{} does not exist", home.root().display());
    }
    testnet_nodes(&testnet_dir(global)?)
}

/// Reads the chain from the home's genesis file, or else from the testnet's.
pub(crate) fn local_chain(global: &Global, home: &Home) -> Result<Chain> {
    let testnet_genesis = testnet_dir(global)?.join("genesis.toml");
    match [home.genesis_file(), testnet_genesis].into_iter().find(|path| path.exists()) {
        Some(path) => Ok(Chain::read(&path)?),
        None => {
            refuse!(ErrorCode::HomeMissing, "no genesis in {} or ./{NETS}", home.root().display())
        }
    }
}

/// The folder of the testnet that `--net` names. A name that is a path is rejected, so that the
/// folder is always inside `./palisade-testnet`.
fn testnet_dir(global: &Global) -> Result<PathBuf> {
    check_name("--net", &global.net)?;
    Ok(Path::new(NETS).join(&global.net))
}

fn read_endpoints(path: &Path) -> Result<Vec<u8>, Problem> {
    read_user_file(path, ENDPOINTS_BYTES_MAX, ErrorCode::ApiUnreachable)
}

/// URLs of all nodes of a running testnet, in the order of its `endpoints.json`.
fn testnet_nodes(dir: &Path) -> Result<Vec<String>> {
    let path = dir.join("endpoints.json");
    if !path.exists() {
        refuse!(ErrorCode::ApiUnreachable, "no --api, no home and no {}", path.display());
    }
    let value: Value = serde_json::from_slice(&read_endpoints(&path)?).unwrap_or_default();
    let nodes = value["nodes"].as_array().into_iter().flatten();
    let urls: Vec<String> = nodes.map(|node| text(node, "api").to_owned()).collect();
    if urls.is_empty() {
        refuse!(ErrorCode::ApiUnreachable, "{} lists no API URL", path.display());
    }
    Ok(urls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_nodes_of_a_testnet_are_known() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = |text: &str| {
            std::fs::write(dir.path().join("endpoints.json"), text).unwrap();
            testnet_nodes(dir.path())
        };
        let found = nodes(r#"{"nodes": [{"api": "http://a"}, {"api": "http://b"}]}"#);
        assert_eq!(found.unwrap(), ["http://a", "http://b"]);
        for wrong in ["", "{}", r#"{"nodes": []}"#] {
            let error = nodes(wrong).unwrap_err();
            assert_eq!(node::problem::from_error(&error).code, ErrorCode::ApiUnreachable);
        }
    }

    #[test]
    fn oversized_endpoints_make_the_node_unreachable() {
        let dir = tempfile::tempdir().unwrap();
        let file = std::fs::File::create(dir.path().join("endpoints.json")).unwrap();
        file.set_len(ENDPOINTS_BYTES_MAX + 1).unwrap();
        let error = testnet_nodes(dir.path()).unwrap_err();
        assert_eq!(node::problem::from_error(&error).code, ErrorCode::ApiUnreachable);
    }
}
