//! Passes changes of `net.persistent` in `node.toml` on to the network of a running node.
//!
//! The file is polled, and the admin API is not used, because a node has no API while it waits for its first
//! snapshot. That is when a node on a new host is most likely to lack peers.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use palisade_home::Home;
use palisade_net::Multiaddr;
use tokio::sync::watch;

use crate::home::NodeHome as _;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Sends each list that differs from the last, beginning with `current`. The thread ends with the network.
pub(super) fn follow(
    home: Home,
    config_file: Option<PathBuf>,
    current: Vec<Multiaddr>,
) -> io::Result<watch::Receiver<Vec<Multiaddr>>> {
    let (sender, receiver) = watch::channel(current);
    std::thread::Builder::new().name("peer-list".to_owned()).spawn(move || {
        while !sender.is_closed() {
            std::thread::sleep(POLL_INTERVAL);
            let read = read(&home, config_file.as_deref());
            if let Some(peers) = read.filter(|peers| *peers != *sender.borrow()) {
                tracing::info!(?peers, "persistent_peers_changed");
                sender.send_replace(peers);
            }
        }
    })?;
    Ok(receiver)
}

/// `None` while the file is missing or invalid, as it can be in the middle of an edit, or has changes that need
/// a restart before its peers make sense.
fn read(home: &Home, config_file: Option<&Path>) -> Option<Vec<Multiaddr>> {
    let loaded = home.load_config(config_file).ok().filter(|loaded| loaded.file.is_some())?;
    loaded.check(None).ok().filter(|()| loaded.config.takes_persistent_peers())?;
    loaded.config.net.persistent.iter().map(|text| text.parse().ok()).collect()
}
