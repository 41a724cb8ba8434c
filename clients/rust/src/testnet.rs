//! Finds the nodes and the genesis of a local testnet, which `palisade testnet up` has started.

use std::path::Path;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::file::{read_genesis_file, read_user_file};
use palisade_protocol::genesis::Genesis;
use serde::Deserialize;

use crate::{CheckpointSource, Client, Options, Result, Transport};

/// The folder, below the working directory, that has a folder for each testnet.
pub const NETS: &str = "palisade-testnet";
/// Maximum length of a testnet's name, which is part of paths and messages.
pub const NET_NAME_BYTES_MAX: usize = 64;
/// Maximum size of `endpoints.json`.
const ENDPOINTS_BYTES_MAX: u64 = 1 << 20;

/// The part of `endpoints.json` that a client needs.
#[derive(Deserialize)]
struct Endpoints {
    nodes: Vec<Endpoint>,
}

#[derive(Deserialize)]
struct Endpoint {
    api: String,
}

/// Checks that a name is a plain folder name. `flag` is the argument to name in the error.
///
/// # Errors
/// A [`Problem`] with exit code 78.
pub fn check_name(flag: &str, name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let has_valid_start = name.bytes().next().is_some_and(|b| b != b'-');
    if has_valid_start && name.len() <= NET_NAME_BYTES_MAX && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let shown: String = name.chars().take(NET_NAME_BYTES_MAX).collect();
    let detail = format!("{flag}: {shown:?} is not a valid folder name");
    let hint = format!(
        "use 1 to {NET_NAME_BYTES_MAX} characters of a-z, A-Z, 0-9, - and _, not beginning with -, \
         such as `{flag} {}`",
        suggest_name(name)
    );
    Err(Problem::new(ErrorCode::TestnetConfig, detail).hint(hint))
}

/// Suggests a valid name: the last run of allowed characters in `name`, or `default`.
fn suggest_name(name: &str) -> String {
    let is_forbidden = |c: char| !(c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    let mut parts = name.split(is_forbidden).map(|part| part.trim_start_matches('-'));
    let last = parts.rfind(|part| !part.is_empty());
    let kept = last.map(|part| part.chars().take(NET_NAME_BYTES_MAX).collect());
    kept.unwrap_or_else(|| "default".to_owned())
}

impl Client {
    /// A client for the testnet of this name in the working directory. The name is `default` unless
    /// the testnet was started with `--name`.
    ///
    /// # Errors
    /// `api.unreachable` if there is no such testnet.
    pub fn testnet(name: &str) -> Result<Self> {
        Self::testnet_at(&Path::new(NETS).join(name))
    }

    /// A client for the testnet in the folder `dir`, whose nodes are also its checkpoint source.
    ///
    /// # Errors
    /// `api.unreachable` if the folder has no testnet.
    pub fn testnet_at(dir: &Path) -> Result<Self> {
        let transport = Transport::new(&node_urls(dir)?, Options::default())?;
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
}

/// URLs of all nodes of the testnet in the folder `dir`, in the order of its `endpoints.json`.
///
/// # Errors
/// `api.unreachable` if that file is missing or lists no node.
pub fn node_urls(dir: &Path) -> Result<Vec<String>> {
    let path = dir.join("endpoints.json");
    if !path.exists() {
        refuse!(ErrorCode::ApiUnreachable, "no testnet: {} does not exist", path.display());
    }
    let bytes = read_user_file(&path, ENDPOINTS_BYTES_MAX, ErrorCode::ApiUnreachable)?;
    match serde_json::from_slice(&bytes) {
        Ok(Endpoints { nodes }) if !nodes.is_empty() => {
            Ok(nodes.into_iter().map(|node| node.api).collect())
        }
        _ => refuse!(ErrorCode::ApiUnreachable, "{} lists no API URL", path.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_nodes_of_a_testnet_are_known() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = |text: &str| {
            std::fs::write(dir.path().join("endpoints.json"), text).unwrap();
            node_urls(dir.path())
        };
        let found = nodes(r#"{"nodes": [{"api": "http://a"}, {"api": "http://b"}]}"#);
        assert_eq!(found.unwrap(), ["http://a", "http://b"]);
        for wrong in ["", "{}", r#"{"nodes": []}"#] {
            assert_eq!(nodes(wrong).unwrap_err().code, ErrorCode::ApiUnreachable);
        }
    }

    #[test]
    fn oversized_endpoints_make_the_node_unreachable() {
        let dir = tempfile::tempdir().unwrap();
        let file = std::fs::File::create(dir.path().join("endpoints.json")).unwrap();
        file.set_len(ENDPOINTS_BYTES_MAX + 1).unwrap();
        assert_eq!(node_urls(dir.path()).unwrap_err().code, ErrorCode::ApiUnreachable);
    }
}
