//! Compares this node's clock and release with those of its peers. The clock is compared with the
//! times in block headers, because votes for a block wait until its time has come.

use net::PeerInfo;

/// Tolerated lag of our clock. From one second on, the node's votes are late.
const BEHIND_MS_MAX: i64 = 250;
/// Tolerated lead of our clock, in block intervals, and at least 10 seconds. Failed rounds can make
/// a new block this old.
const AHEAD_BLOCKS_MAX: i64 = 20;
const AHEAD_MS_MIN: i64 = 10_000;

/// Whether our clock agrees with the validators', and a description. `offset_ms` is the time of the
/// newest header minus ours. Before the node is synced, headers are old and can show only a lag.
pub(super) fn check_clock(offset_ms: i64, block_ms: u64, synced: bool) -> (bool, String) {
    let interval = i64::try_from(block_ms).unwrap_or(i64::MAX);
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

/// Whether this major release is recent enough, and a description. Agent names are unverified, so
/// more than half of the validators among the peers must report a newer one.
pub(super) fn check_version(peers: &[PeerInfo]) -> (bool, String) {
    let own =
        major_release(concat!("palisade/", env!("CARGO_PKG_VERSION_MAJOR"))).unwrap_or_default();
    let theirs: Vec<u64> = peers
        .iter()
        .filter(|peer| peer.validator.is_some())
        .filter_map(|peer| major_release(&peer.agent))
        .collect();
    compare_releases(own, &theirs)
}

fn compare_releases(own: u64, theirs: &[u64]) -> (bool, String) {
    let newer = theirs.iter().filter(|release| **release > own).count();
    let detail = format!(
        "{newer} of {} validators among the peers run a newer release",
        theirs.len()
    );
    (newer * 2 <= theirs.len(), detail)
}

/// The major version in a peer's agent name, such as 1 for `palisade/1.2`; `None` for other software.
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
        assert!(
            check_clock(-900, 500, true).0,
            "a block takes a while to be decided"
        );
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
