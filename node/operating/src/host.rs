//! [`Host`]: the machine on which every operation of this crate works.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::KeyRole;
use palisade_keystore::file::{self, KeyFile};
use palisade_node::config::Config;
use palisade_node::config::edit::edit_file;
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::NodeHome as _;
use palisade_protocol::keys::SecretKey;
use palisade_sdk::{Client, Transport, Wallet};
use palisade_storage::disk;

use crate::admin::AdminApi;

/// What an operation needs of the program that runs it. Each is asked for only when it is needed, because a
/// node has no address before its start, and a key may cost the user a password.
pub trait Frontend: fmt::Debug {
    /// The public API of the node.
    fn public_api(&self) -> Result<Transport>;

    /// The node's admin listener, for reading.
    fn admin_api(&self) -> Result<AdminApi>;

    /// The node's admin listener, for changes. Those of a remote node are signed by `signer`, or else by the
    /// user's wallet.
    fn signed_admin_api(&self, signer: Option<&Wallet>) -> Result<AdminApi>;

    /// A client that records each transaction of `wallet` before it sends it.
    fn paying_client(&self, chain: &ChainGenesis, wallet: &Wallet) -> Result<Client>;

    /// Opens a key of the home.
    fn decrypt(&self, key: &KeyFile) -> Result<SecretKey>;

    /// The user's answer to a question. It is empty if nobody can be asked.
    fn ask(&self, question: &str) -> Result<String>;
}

/// A node's home, and the choices of the user who works on it.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    pub home: &'a Home,
    /// Read in place of the home's `node.toml`.
    pub config_file: Option<&'a Path>,
    /// Chooses among several operator keys.
    pub key_name: Option<&'a str>,
    /// Has the password of new keys. Without it, the user is asked.
    pub password_file: Option<&'a Path>,
    /// Whether the user has given the address of the public API. That may be another node's, about which the
    /// files of the home say nothing.
    pub is_node_named: bool,
    pub frontend: &'a dyn Frontend,
}

impl Host<'_> {
    /// Loads the configuration and checks it, also against the home's chain if there is one.
    pub fn config(&self) -> Result<LoadedConfig> {
        let loaded = self.home.load_config(self.config_file)?;
        let has_chain = self.home.genesis_file().exists();
        let chain = has_chain.then(|| self.home.chain()).transpose()?;
        loaded.check(chain.as_ref().map(|chain| &*chain.genesis.chain_name))?;
        Ok(loaded)
    }

    /// Applies `change` to the file from which the configuration was loaded, or to a new one in the home.
    pub(crate) fn edit_config(
        &self,
        loaded: &LoadedConfig,
        change: impl FnOnce(&mut Config),
    ) -> Result<(), Problem> {
        edit_file(&loaded.file.clone().unwrap_or_else(|| self.home.config_file()), change)
    }

    /// A new consensus key waits in this folder until it has its sign-state. No node reads it there, so it is
    /// certain that the key has never signed. For a key in its usual place, a missing sign-state may be a lost one.
    pub(crate) fn unused_keys_dir(&self) -> PathBuf {
        self.home.keys_dir().join("unused")
    }

    /// The home's key of a role.
    pub(crate) fn find_key(&self, role: KeyRole) -> Result<Option<KeyFile>> {
        let name = self.key_name.filter(|_| role == KeyRole::Operator);
        let mut keys = file::list(&self.home.keys_dir())?;
        keys.extend(file::list(&self.unused_keys_dir())?);
        keys.retain(|key| key.label.role == role && name.is_none_or(|name| key.name == name));
        match (name, keys.len()) {
            (Some(name), 0) => Err(Problem::new(ErrorCode::KeyUnknown, name).into()),
            (_, 0 | 1) => Ok(keys.pop()),
            (_, count) => {
                Err(Problem::new(ErrorCode::KeyAmbiguous, format!("found {count} {role} keys"))
                    .into())
            }
        }
    }
}

/// Fails if the volume of the home has less free space than a node needs to take jobs.
pub(crate) fn check_disk(home: &Home, config: &Config) -> Result<(), Problem> {
    let data = home.data_dir();
    let reserve = config.storage.reserve;
    // The last ancestor of a relative path is empty, and means the working directory.
    let space = data.ancestors().find_map(|folder| disk::space(&folder.join(".")).ok());
    let Some(free) = space.map(|space| space.free.0).filter(|free| *free < reserve.0) else {
        return Ok(());
    };
    let text =
        format!("{} MiB are free at {}, and a node needs {reserve}", free >> 20, data.display());
    Err(Problem::new(ErrorCode::CheckDisk, text)
        .hint("Free space on that volume and repeat this command, or choose another --home."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_checked_before_the_home_exists() {
        let home = Home::at(std::env::temp_dir().join("no/such/home"));
        let mut config = Config::default();
        config.storage.reserve.0 = u64::MAX;
        assert_eq!(check_disk(&home, &config).unwrap_err().code, ErrorCode::CheckDisk);
        config.storage.reserve.0 = 0;
        check_disk(&home, &config).unwrap();
    }
}
