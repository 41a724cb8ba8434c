//! Locks a node's [`Home`] and loads its configuration.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::{ChainGenesis, Home};
use palisade_storage::home::{HomeError, HomeLock};

use crate::config::load::{self, LoadedConfig};

/// The lock and the configuration of a node's home.
pub trait NodeHome {
    /// Locks the home, so that no other process uses it.
    fn lock(&self) -> Result<HomeLock, Problem>;

    /// Whether a process holds the lock, and has no API yet.
    fn is_starting(&self) -> bool;

    /// Loads the configuration from the first of: the `explicit` file (`--config`), the home's
    /// `node.toml`, the one in systemd's `$CONFIGURATION_DIRECTORY`, and the defaults.
    fn load_config(&self, explicit: Option<&Path>) -> Result<LoadedConfig, Problem>;
}

impl NodeHome for Home {
    fn lock(&self) -> Result<HomeLock, Problem> {
        HomeLock::acquire(self.root()).map_err(|error| {
            let problem = match &error {
                HomeError::Locked { .. } => Problem::new(ErrorCode::LockHeld, &error),
                _ => Problem::from_storage_error(&error),
            };
            problem.exit(Exit::of(error.exit().code()))
        })
    }

    fn is_starting(&self) -> bool {
        // A node that was killed leaves its files behind, but nothing listens on its socket.
        let are_files_stale = || {
            UnixStream::connect(self.admin_socket())
                .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        };
        HomeLock::is_held(self.root()) && (!self.api_file().exists() || are_files_stale())
    }

    fn load_config(&self, explicit: Option<&Path>) -> Result<LoadedConfig, Problem> {
        let from_home = self.config_file();
        let from_service = std::env::var_os("CONFIGURATION_DIRECTORY")
            .map(|dir| PathBuf::from(dir).join("node.toml"));
        let file = match explicit {
            Some(path) => Some(path.to_owned()),
            None => {
                [Some(from_home), from_service].into_iter().flatten().find(|path| path.exists())
            }
        };
        load::load(file.as_deref(), &load::environment())
    }
}

/// The conformance digest that the chain requires, for callers that do not have its state: a release that
/// is newer than the genesis is taken to be that of the last upgrade.
pub(crate) const fn likely_conformance(chain: &ChainGenesis) -> palisade_protocol::digest::Digest {
    if chain.genesis.protocol < palisade_ledger::PROTOCOL_VERSION {
        palisade_protocol::engine::CONFORMANCE_DIGEST
    } else {
        chain.genesis.conformance
    }
}

#[cfg(test)]
mod tests {
    use palisade_home::peer_id::of;
    use palisade_protocol::keys::SecretKey;

    use super::*;

    #[test]
    fn the_files_of_a_killed_node_do_not_hide_a_start() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        let _lock = home.lock().unwrap();
        std::fs::write(home.api_file(), "http://127.0.0.1:1").unwrap();
        // It refuses connections as an abandoned socket does.
        std::fs::write(home.admin_socket(), "").unwrap();
        assert!(home.is_starting());

        std::fs::remove_file(home.admin_socket()).unwrap();
        let _listener = std::os::unix::net::UnixListener::bind(home.admin_socket()).unwrap();
        assert!(!home.is_starting());
    }

    /// Goal: the result is the same as that of libp2p, which `net` uses.
    #[test]
    fn peer_id_matches_libp2p() {
        for byte in 1..20_u8 {
            let key = SecretKey::from_bytes(&[byte; 32]).unwrap().public();
            let node = palisade_net::NodeKey::from_bytes([byte; 32]).unwrap();
            assert_eq!(of(&key), node.peer_id().to_string());
        }
    }
}
