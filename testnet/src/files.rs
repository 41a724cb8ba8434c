//! Reads and writes the files in the folder of a testnet. JSON files are replaced atomically.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use palisade_api::Problem;
use palisade_fs::{Access, parent_dir};
pub use palisade_sdk::testnet::NETS;
use palisade_sdk::testnet::check_name;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error;
use crate::supervisor::{GatewayReport, PoolProcessReport, running_pid};

/// The folder of one testnet, `palisade-testnet/<name>/`.
#[derive(Debug, Clone)]
pub struct NetDir(PathBuf);

impl NetDir {
    /// The folder of the testnet with this name, below the working directory or one of its parents.
    ///
    /// # Errors
    /// A [`Problem`] with exit code 78 if the name is not a plain folder name.
    pub fn of(name: &str) -> Result<Self, Problem> {
        check_name("--name", name)?;
        Ok(Self(palisade_sdk::testnet::find(name)))
    }

    /// As [`Self::of`], but always below the working directory.
    pub(crate) fn here(name: &str) -> Result<Self, Problem> {
        check_name("--name", name)?;
        Ok(Self(Path::new(NETS).join(name)))
    }

    /// The endpoints of the testnet, or an error if it is not running.
    pub(crate) fn endpoints(&self) -> Result<Endpoints> {
        // A killed supervisor leaves a stale `endpoints.json`.
        let found = if running_pid(self)?.is_some() { self.read("endpoints.json")? } else { None };
        found.ok_or_else(|| {
            let detail = format!("testnet `{}` is not running", self.name());
            let hint = "`palisade testnet up --detach` starts it, and `palisade testnet status --all` shows \
                        those of other folders";
            error::unavailable(detail, hint).into()
        })
    }

    /// The folder at this path.
    #[must_use]
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Name of the testnet, which is the name of its folder.
    #[must_use]
    pub fn name(&self) -> String {
        let name = self.0.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    /// Path of a file in this folder.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Path of the home directory of a node, or of the folder with the log of a broker or worker.
    #[must_use]
    pub fn home(&self, node: &str) -> PathBuf {
        self.0.join("nodes").join(node)
    }

    /// Path of the folder with the certificates of a node's pool.
    #[must_use]
    pub fn pool(&self, node: &str) -> PathBuf {
        self.home(node).join("pool")
    }

    /// Path of the home directory of a client that `testnet up --files-only --client` has created.
    #[must_use]
    pub fn client(&self, name: &str) -> PathBuf {
        self.0.join("clients").join(name)
    }

    /// Path of the log of a process. Nodes and workers write one JSON object per line.
    #[must_use]
    pub fn log(&self, node: &str) -> PathBuf {
        self.home(node).join("log.jsonl")
    }

    /// Reads a JSON file of the folder. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// A [`Problem`] with exit code 4 and the path if the file cannot be read or parsed.
    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.file(name);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error::unreadable_file(&path, &error).into()),
        };
        let value = serde_json::from_slice(&text);
        Ok(Some(value.map_err(|error| error::unreadable_file(&path, &error))?))
    }

    /// Removes a file of the folder. Ignores all errors.
    pub fn remove(&self, name: &str) {
        // A stale file is harmless: only the supervisor's lock says whether a testnet runs.
        drop(fs::remove_file(self.file(name)));
    }

    /// Writes or replaces a JSON file of the folder.
    ///
    /// # Errors
    /// If the file cannot be written; the message contains the path.
    pub fn write<T: Serialize>(&self, name: &str, value: &T) -> Result<()> {
        write_atomically(&self.file(name), &serde_json::to_vec_pretty(value)?)
    }
}

/// Replaces a file atomically, and creates its folder if necessary. An error names the path.
pub(crate) fn write_atomically(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::create_dir_all(parent_dir(path))
        .and_then(|()| palisade_fs::replace(path, bytes, Access::Shared))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// The file `endpoints.json`. The supervisor writes it once every started node has its first block,
/// and removes it when the testnet stops.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// Version of the format: `palisade.endpoints/1`.
    pub schema: String,
    pub name: String,
    pub chain_name: String,
    /// Chain id as 64 hexadecimal digits.
    pub chain_id: String,
    /// Process id of the supervisor.
    pub supervisor_pid: u32,
    /// Base URL of the first node's API.
    pub api: String,
    /// Absolute path of the testnet's folder.
    pub folder: String,
    pub gateway: Option<GatewayReport>,
    pub nodes: Vec<Endpoint>,
    /// Brokers and workers. Their states are as old as [`Endpoint::pid`].
    pub pool_processes: Vec<PoolProcessReport>,
}

/// How to reach one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    pub name: String,
    /// Process id, if the node ran when the file was written: at startup, and after each injected
    /// process fault. A crash or a start at `start_at` does not update it.
    pub pid: Option<u32>,
    /// Whether it was running then, and not paused. Clients prefer such nodes.
    pub running: bool,
    /// Validator id, starting with `palval1`.
    pub validator: String,
    pub peer_id: String,
    /// Base URL of its API.
    pub api: String,
    /// URL of its metrics.
    pub metrics: String,
    /// Multiaddress of the node, ending in `/p2p/<peer id>`.
    pub p2p: String,
    /// Its byzantine profile in the manifest, if any.
    pub byzantine: Option<String>,
}

/// The file `accounts.json`, which lists the development accounts. Their keys are publicly known.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounts {
    /// Version of the format: `palisade.accounts/1`.
    pub schema: String,
    /// Always `true`. It marks the keys as development keys.
    pub dev: bool,
    /// Mnemonic from which the keys of wallets and operators are derived.
    pub mnemonic: String,
    /// Clients, operators and the faucet.
    pub accounts: Vec<AccountEntry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountEntry {
    /// Name of the account, such as `client-0`, `operator-alice` or `faucet`.
    pub name: String,
    /// Account address, starting with `pal1`.
    pub address: String,
    /// BIP-32 path by which the key is derived from the mnemonic.
    pub path: String,
    /// Private key as 64 hexadecimal digits. It is publicly known.
    pub private_key: String,
    /// Balance at genesis in upal, as a decimal number.
    pub balance: String,
}

#[cfg(test)]
mod tests {
    use palisade_sdk::testnet::NET_NAME_BYTES_MAX;

    use super::*;

    #[test]
    fn only_plain_folder_names_are_accepted() {
        for good in ["default", "a", "Net_2-b", "9", &"x".repeat(NET_NAME_BYTES_MAX)] {
            let dir = NetDir::here(good).unwrap();
            assert_eq!(dir.path().parent(), Some(Path::new(NETS)), "{good}");
        }
        let long = "x".repeat(NET_NAME_BYTES_MAX + 1);
        for bad in [
            "",
            ".",
            "..",
            "../x",
            "a/b",
            "/tmp/x",
            "a\\b",
            "-a",
            "a b",
            "a\n",
            "a\0",
            "n\u{e4}me",
            &long,
        ] {
            let error = NetDir::of(bad).unwrap_err();
            assert_eq!((error.exit_code, error.code.as_str()), (78, "testnet.config"), "{bad:?}");
            assert!(error.detail.contains("--name"), "{bad:?}: {error}");
            assert!(!error.detail.contains('\n'), "{bad:?}: {error}");
            assert!(error.hint.contains("1 to 64 characters of a-z"), "{bad:?}: {}", error.hint);
        }
        assert!(NetDir::of("../x").unwrap_err().hint.ends_with("`--name x`"));
        assert!(NetDir::of("..").unwrap_err().hint.ends_with("`--name default`"));
    }

    #[test]
    fn json_files_are_replaced_and_read() {
        let dir = tempfile::tempdir().unwrap();
        let net = NetDir::at(dir.path());
        assert_eq!(net.read::<Vec<u8>>("x.json").unwrap(), None);
        net.write("x.json", &[1, 2]).unwrap();
        net.write("x.json", &[3]).unwrap();
        assert_eq!(net.read("x.json").unwrap(), Some(vec![3]));
        fs::write(net.file("x.json"), b"{").unwrap();
        let error = net.read::<Vec<u8>>("x.json").unwrap_err();
        let command_error = error.downcast_ref::<Problem>().unwrap();
        assert_eq!(
            (command_error.exit_code, command_error.code.as_str()),
            (4, "testnet.unavailable")
        );
        assert!(command_error.detail.contains("x.json"), "{command_error}");
    }
}
