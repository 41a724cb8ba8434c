//! Writes bans of peers into the audit log.

use std::collections::BTreeSet;

use palisade_net::{Ban, NetHandle, NetStartError, PeerId, PeerStore};
use palisade_protocol::digest::sha256;

use crate::audit::AuditTrail;

/// The active bans that are logged already, each as peer and start time in Unix milliseconds.
#[derive(Debug)]
pub(crate) struct LoggedBans(BTreeSet<(PeerId, u64)>);

impl LoggedBans {
    /// Reads the stored bans, which an earlier process has logged.
    ///
    /// # Errors
    /// [`NetStartError::PeerStore`] if they cannot be read.
    pub(crate) fn load(store: &dyn PeerStore) -> Result<Self, NetStartError> {
        let stored = store.load_bans().map_err(NetStartError::PeerStore)?;
        Ok(Self::from_bans(&stored))
    }

    fn from_bans(bans: &[Ban]) -> Self {
        Self(bans.iter().map(|ban| (ban.peer, ban.since_ms)).collect())
    }

    /// Spawns a task that logs each new ban.
    pub(crate) fn start(mut self, net: &NetHandle, audit: AuditTrail) {
        let mut views = net.watch_view();
        net.spawn(async move {
            while views.changed().await.is_ok() {
                let bans = views.borrow_and_update().bans.clone();
                for ban in self.update(&bans) {
                    let body = sha256(ban.reason.as_bytes());
                    audit.record("network", "peer_banned", ban.peer.to_string(), body);
                }
            }
        });
    }

    /// Replaces the known bans by the current ones, and returns those that are new.
    fn update<'a>(&mut self, current: &'a [Ban]) -> Vec<&'a Ban> {
        let Self(known) = std::mem::replace(self, Self::from_bans(current));
        let is_new = |ban: &&Ban| !known.contains(&(ban.peer, ban.since_ms));
        current.iter().filter(is_new).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bans_are_not_logged_again() {
        let peer = palisade_net::NodeKey::from_bytes([1; 32]).unwrap().peer_id();
        let ban = |since_ms| Ban {
            peer,
            level: 1,
            reason: "malformed".to_owned(),
            since_ms,
            until_ms: 9,
            ip: None,
        };
        let stored = [ban(1)];
        let next = [ban(2)];
        let mut logged = LoggedBans::from_bans(&stored);
        assert!(logged.update(&stored).is_empty());
        assert_eq!(logged.update(&next), [&next[0]]);
        assert!(logged.update(&next).is_empty());
    }
}
