//! Finds the nodes and the genesis of a local testnet, which `palisade testnet up` has started.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::file::read_user_file;
use serde::Deserialize;

use crate::error::Result;

/// The folder of a project that has a folder for each testnet.
pub const NETS: &str = "palisade-testnet";
/// The file with the token of a testnet's gateway, relative to the testnet's folder.
pub const GATEWAY_TOKEN_FILE: &str = "nodes/gateway/token";
/// The SQLite file with the records of a testnet, relative to its folder.
pub const DATABASE_FILE: &str = "records.db";
/// The mode bits of a folder such as `/tmp`: sticky, and writable by all.
const SHARED_FOLDER_MODE: u32 = 0o1002;
/// Maximum length of a testnet's name, which is part of paths and messages.
pub const NET_NAME_BYTES_MAX: usize = 64;
/// Maximum size of `endpoints.json`.
const ENDPOINTS_BYTES_MAX: u64 = 1 << 20;

/// The part of `endpoints.json` that a client needs.
#[derive(Deserialize)]
struct Endpoints {
    nodes: Vec<Endpoint>,
    gateway: Option<Gateway>,
}

#[derive(Deserialize)]
struct Gateway {
    url: String,
}

#[derive(Deserialize)]
struct Endpoint {
    api: String,
    #[serde(default)]
    running: bool,
}

/// The folder of the testnet with this name, relative to the working directory. It need not exist.
///
/// It is in the nearest [`NETS`] of the working directory or its parents, or else in a new one here.
/// A testnet decides where requests go and which answers are believed, so the search ends without a
/// result at another user's [`NETS`], and at a shared folder such as `/tmp`.
#[must_use]
pub fn find(name: &str) -> PathBuf {
    let user = nix::unistd::geteuid().as_raw();
    let levels = std::env::current_dir().ok().and_then(|start| levels_to_nets(&start, user));
    std::iter::repeat_n("..", levels.unwrap_or(0)).chain([NETS, name]).collect()
}

fn levels_to_nets(start: &Path, user: u32) -> Option<usize> {
    for (levels, folder) in start.ancestors().enumerate() {
        if folder.metadata().ok()?.mode() & SHARED_FOLDER_MODE == SHARED_FOLDER_MODE {
            return None;
        }
        if let Ok(nets) = folder.join(NETS).symlink_metadata() {
            return (nets.uid() == user).then_some(levels);
        }
    }
    None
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

/// URLs of all nodes of the testnet in the folder `dir`. Killed and paused ones come last.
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
        Ok(Endpoints { mut nodes, .. }) if !nodes.is_empty() => {
            nodes.sort_by_key(|node| !node.running);
            Ok(nodes.into_iter().map(|node| node.api).collect())
        }
        _ => refuse!(ErrorCode::ApiUnreachable, "{} lists no API URL", path.display()),
    }
}

/// The URL of the gateway that runs with the testnet in the folder `dir`, if one does.
#[must_use]
pub fn gateway_url(dir: &Path) -> Option<String> {
    let path = dir.join("endpoints.json");
    let bytes = read_user_file(&path, ENDPOINTS_BYTES_MAX, ErrorCode::ApiUnreachable).ok()?;
    Some(serde_json::from_slice::<Endpoints>(&bytes).ok()?.gateway?.url)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_the_users_own_testnets_are_found_in_parents() {
        let top = tempfile::tempdir().unwrap();
        let start = top.path().join("a/b");
        let user = nix::unistd::geteuid().as_raw();
        std::fs::create_dir_all(&start).unwrap();
        std::fs::create_dir(top.path().join(NETS)).unwrap();
        assert_eq!(levels_to_nets(&start, user), Some(2));
        assert_eq!(levels_to_nets(&start, user + 1), None);
        std::fs::set_permissions(top.path(), std::fs::Permissions::from_mode(0o1777)).unwrap();
        assert_eq!(levels_to_nets(&start, user), None);
        std::fs::create_dir(top.path().join("a").join(NETS)).unwrap();
        assert_eq!(levels_to_nets(&start, user), Some(1));
    }

    #[test]
    fn all_nodes_of_a_testnet_are_known() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = |text: &str| {
            std::fs::write(dir.path().join("endpoints.json"), text).unwrap();
            node_urls(dir.path())
        };
        let found = nodes(r#"{"nodes": [{"api": "http://a"}, {"api": "http://b"}]}"#);
        assert_eq!(found.unwrap(), ["http://a", "http://b"]);
        let found =
            nodes(r#"{"nodes": [{"api": "a", "running": false}, {"api": "b", "running": true}]}"#);
        assert_eq!(found.unwrap(), ["b", "a"]);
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
