//! Chooses the peer to disconnect when there are too many inbound connections. If new ones were
//! refused instead, one attacker with many identities could occupy them all.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use libp2p::PeerId;

#[derive(Clone, Copy, Debug)]
pub(crate) struct EvictionCandidate {
    pub(crate) peer: PeerId,
    pub(crate) host: Option<IpAddr>,
    pub(crate) useful_at: Option<Duration>,
    /// Number of its gossip frames that were discarded.
    pub(crate) discarded: u64,
    pub(crate) since: Duration,
}

/// Chooses among the peers that were never useful, if any, and then from the host with the most peers.
/// Among equals the oldest quarter stays, because those peers were probably there before an attack.
pub(crate) fn least_useful(candidates: &[EvictionCandidate]) -> Option<PeerId> {
    let order = |it: &&EvictionCandidate| {
        let same_host = candidates.iter().filter(|other| other.host == it.host).count();
        let older = candidates.iter().filter(|other| other.since < it.since).count();
        let is_senior = older < candidates.len() / 4;
        (
            it.useful_at.is_some(),
            Reverse((same_host, it.discarded)),
            is_senior,
            it.useful_at,
            it.since,
        )
    };
    candidates.iter().min_by_key(order).map(|candidate| candidate.peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throwaway_identities_push_out_each_other() {
        let mut peers = [0, 1, 2, 3, 4].map(|number| EvictionCandidate {
            peer: PeerId::random(),
            host: Some(IpAddr::from([10, 0, 0, number])),
            useful_at: None,
            discarded: 0,
            since: Duration::from_secs(number.into()),
        });
        assert_eq!(least_useful(&peers), Some(peers[1].peer), "the oldest but for a quarter");
        peers[1].useful_at = Some(Duration::ZERO);
        assert_eq!(least_useful(&peers), Some(peers[2].peer), "a useless one");
        peers[0].discarded = 1;
        assert_eq!(least_useful(&peers), Some(peers[0].peer), "one that floods");
        peers[3].host = peers[4].host;
        assert_eq!(least_useful(&peers), Some(peers[3].peer), "one of a crowd");
    }
}
