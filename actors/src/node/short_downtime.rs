//! Decides whether a restart was quick enough to skip the doppelganger check, in which a validator
//! delays signing to detect another host that uses its key.

use std::time::Duration;

/// The check is skipped if the downtime is below this limit. It is assumed that no second host
/// with the same key starts and syncs in that time. If one does, both hosts sign, and the validator
/// can be slashed for double signing.
const SHORT_DOWNTIME: Duration = Duration::from_secs(60);

/// Whether the node was down only briefly. The time to restore the state counts as downtime, because
/// fetching a snapshot can take hours. `sole_signer_ago` is how long ago this host was known to be the
/// only signer, or `None` if the key may be in use elsewhere (see [`palisade_storage::sign::presence`]).
pub(super) fn was_down_briefly(sole_signer_ago: Option<Duration>, restore_time: Duration) -> bool {
    sole_signer_ago.is_some_and(|ago| ago.saturating_add(restore_time) < SHORT_DOWNTIME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_fetch_a_state_counts_as_downtime() {
        let second = Duration::from_secs(1);
        let hour = Duration::from_secs(3_600);
        assert!(was_down_briefly(Some(second), second));
        assert!(!was_down_briefly(Some(second), hour));
        assert!(!was_down_briefly(None, second));
    }
}
