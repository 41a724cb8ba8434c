//! Carries the addresses that a node has learnt from one data directory to another. Without them it knows only
//! `net.persistent`, which is empty for a founder, and has only the founder for most others.

use std::path::Path;

use palisade_api::Problem;
use palisade_net::{JsonPeerStore, KnownPeer, PeerStore as _};

/// The peers that the node of a data directory has stored. It may be running.
pub fn load(data: &Path) -> Result<Vec<KnownPeer>, Problem> {
    JsonPeerStore::new(data).load_peers().map_err(|error| Problem::from_storage_error(&error))
}

/// Stores the peers that a data directory does not know yet. Its node must be stopped.
pub(crate) fn add(data: &Path, peers: impl IntoIterator<Item = KnownPeer>) -> Result<(), Problem> {
    let mut known = load(data)?;
    for peer in peers {
        if known.iter().all(|other| other.peer != peer.peer) {
            known.push(peer);
        }
    }
    let stored = JsonPeerStore::new(data).store_peers(&known);
    stored.map_err(|error| Problem::from_storage_error(&error))
}
