//! Two health checks, called by `checks`, that compare this node's clock and release with those of
//! the validators.
//!
//! The clock is compared with the times in block headers. It matters because a node delays its vote
//! while the time of a block is more than one second ahead of its own clock.

use net::PeerInfo;

/// Tolerated lag of our clock, well below the one second at which the node's votes are delayed.
const BEHIND_MS_MAX: i64 = 250;
/// Tolerated lead of our clock, in block intervals. After failed rounds, a block can be this old
/// when it is committed.
const AHEAD_BLOCKS_MAX: i64 = 20;
/// Lower bound of the tolerated lead, for chains with short block intervals.
const AHEAD_MS_MIN: i64 = 10_000;

/// Returns whether our clock agrees with the validators' clocks, and a description.
///
/// `offset_ms` is the time in a header minus our clock when the block was committed, as the median
/// of the newest blocks. Until the node is synced, headers are old, so only a lag is reported.
pub(super) fn check_clock(offset_ms: i64, block_interval_ms: u64, synced: bool) -> (bool, String) {
    let interval = i64::try_from(block_interval_ms).unwrap_or(i64::MAX);
    let ahead_max = interval.saturating_mul(AHEAD_BLOCKS_MAX).max(AHEAD_MS_MIN);
    let behind = offset_ms > BEHIND_MS_MAX;
    let ahead = synced && offset_ms < -ahead_max;
    let detail = match (behind, ahead) {
        (true, _) => format!("{offset_ms} ms behind the newest header"),
        (_, true) => format!("{} ms ahead of a fresh header", offset_ms.saturating_neg()),
        _ => "agrees with the validators".to_owned(),
    };
    (!behind && !ahead, detail)
}

/// Returns whether this node's major release is recent enough, and a description. Agent names are
/// unverified, so the check fails only if more than half of the validator peers report a newer
/// release.
pub(super) fn check_version(peers: &[PeerInfo]) -> (bool, String) {
    let own_release =
        major_release(concat!("palisade/", env!("CARGO_PKG_VERSION_MAJOR"))).unwrap_or_default();
    let peer_releases: Vec<u64> = peers
        .iter()
        .filter(|peer| peer.validator.is_some())
        .filter_map(|peer| major_release(&peer.agent))
        .collect();
    compare_releases(own_release, &peer_releases)
}

fn compare_releases(own_release: u64, peer_releases: &[u64]) -> (bool, String) {
    let newer = peer_releases.iter().filter(|release| **release > own_release).count();
    let detail = format!(
        "{newer} of {} validators among the peers run a newer release",
        peer_releases.len()
    );
    (newer * 2 <= peer_releases.len(), detail)
}

/// The major version in an agent name, such as 1 for `palisade/1.2`; `None` for other software.
fn major_release(agent: &str) -> Option<u64> {
    let rest = agent.strip_prefix("palisade/")?;
    rest.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_lag_and_lead_are_distinguished() {
        assert!(check_clock(0, 500, true).0);
        assert!(check_clock(-900, 500, true).0, "a block takes a while to be decided");
        let (ok, detail) = check_clock(400, 500, true);
        assert!(!ok && detail.contains("behind"), "{detail}");
        let (ok, detail) = check_clock(-60_000, 500, true);
        assert!(!ok && detail.contains("ahead"), "{detail}");
        // While a node catches up, blocks are old and say nothing about its clock.
        assert!(check_clock(-86_400_000, 500, false).0);
        assert!(!check_clock(1_000, 500, false).0);
        assert!(check_clock(i64::MIN, u64::MAX, false).0);
    }

    #[test]
    fn minority_of_newer_releases_is_ignored() {
        assert!(compare_releases(0, &[]).0);
        assert!(compare_releases(0, &[0, 0, 9]).0);
        assert!(compare_releases(1, &[0, 0, 0]).0);
        assert!(!compare_releases(0, &[1, 1, 0]).0);
        assert_eq!(major_release("palisade/3.1"), Some(3));
        assert_eq!(major_release("palisade/x"), None);
        assert_eq!(major_release("other/3"), None);
    }
}
