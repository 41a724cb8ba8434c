//! What a testnet with workers needs before it starts: `nats-server`, and the certificates of each
//! node's pool. The files are those of `palisade node pool --add`, so that command
//! works on a testnet's nodes too.

use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use palisade_api::Problem;
use palisade_pool::access::{BrokerSettings, PoolAuthority, WorkerName};

use crate::error;
use crate::plan::PlannedPool;

pub(crate) const BROKER_PROGRAM: &str = "nats-server";
/// Port of a node's broker, at the node's IP address. It is not NATS' default, which the service of
/// an installed package may occupy.
pub(crate) const BROKER_PORT: u16 = 8642;

/// Returns the absolute path of `nats-server`.
///
/// # Errors
/// A [`Problem`] that says how to install it.
pub(crate) fn find_broker() -> Result<PathBuf, Problem> {
    find_broker_in(&std::env::var_os("PATH").unwrap_or_default()).ok_or_else(|| {
        error::unavailable(
            format!("workers need the message broker `{BROKER_PROGRAM}`, which is not on the PATH"),
            "install it with `sudo apt install nats-server` or from https://nats.io/download, or \
             start a testnet without workers",
        )
    })
}

/// Searches the folders of `path`, then the `sbin` beside each `bin`: Debian installs the program in
/// `/usr/sbin`, which only root has on its `PATH`.
fn find_broker_in(path: &OsStr) -> Option<PathBuf> {
    let bins = std::env::split_paths(path).filter(|folder| folder.ends_with("bin"));
    let folders = std::env::split_paths(path).chain(bins.map(|bin| bin.with_file_name("sbin")));
    let is_executable = |file: &PathBuf| {
        file.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    std::path::absolute(folders.map(|folder| folder.join(BROKER_PROGRAM)).find(is_executable)?).ok()
}

/// The settings of the broker of the node with this IP address.
pub(crate) fn broker_at(ip: &str) -> Result<BrokerSettings> {
    let socket = format!("{ip}:{BROKER_PORT}");
    let address = socket.parse().map_err(anyhow::Error::msg)?;
    Ok(BrokerSettings { address, other_names: Vec::new(), listen: Some(socket.parse()?) })
}

/// Writes the certificates and the broker's configuration of one node into `folder`.
pub(crate) fn write_pool(folder: &Path, broker: BrokerSettings, pool: &PlannedPool) -> Result<()> {
    let mut authority = PoolAuthority::init(folder, broker)?;
    for name in &pool.workers {
        authority.add(&name.parse::<WorkerName>().map_err(|error| anyhow!("{error}"))?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_broker_is_found_on_the_path_or_else_in_sbin() {
        let root = tempfile::tempdir().unwrap();
        let path = std::env::join_paths(["bin", "opt"].map(|name| root.path().join(name))).unwrap();
        let install = |folder: &str, mode| {
            let file = root.path().join(folder).join(BROKER_PROGRAM);
            fs::create_dir(root.path().join(folder)).unwrap();
            fs::write(&file, "").unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            file
        };
        install("bin", 0o644);
        assert_eq!(find_broker_in(&path), None, "the file is not executable");
        for folder in ["sbin", "opt"] {
            let installed = install(folder, 0o755);
            assert_eq!(find_broker_in(&path), Some(installed));
        }
    }
}
