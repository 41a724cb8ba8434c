//! Metrics of the consensus actor.

use std::collections::BTreeMap;

use palisade_ledger::AppliedBlock;
use palisade_metrics::{Gauge, Histogram, IntCounter, IntGauge, Registry};
use palisade_protocol::block::Header;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::{Height, TimeMs};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::CommitCertificate;

use crate::seen_votes::SeenVotes;

/// A validator counts as online for this many blocks after it signed a commit or built a block.
///
/// A certificate holds only the precommits that had arrived at the decision, often a bare quorum,
/// and may always lack the same distant validators. Those still build blocks in proportion to their
/// power, so the window is long enough for much of even the largest set to have a turn.
const ONLINE_WINDOW_BLOCKS: u64 = 200;

#[derive(Clone, Debug)]
pub(crate) struct ConsensusMetrics {
    height: IntGauge,
    interval: Histogram,
    rounds_failed: IntCounter,
    online_stake: Gauge,
    missed_signatures: IntCounter,
    /// Header time of the last block that was committed since the start of the node.
    last_header_time: Option<TimeMs>,
    /// The validators that count as online, with the last height that each signed or built.
    last_seen: BTreeMap<ValidatorId, Height>,
}

fn to_i64(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Metrics are floats, so values above 2^53 are rounded.
#[expect(clippy::cast_precision_loss, reason = "graphs do not need the last bits")]
const fn to_f64(value: u64) -> f64 {
    value as f64
}

fn to_seconds(time: TimeMs) -> f64 {
    to_f64(time.0) / 1_000.0
}

impl ConsensusMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            height: registry.gauge("palisade_consensus_height", "Current consensus height")?,
            interval: registry.histogram(
                "palisade_consensus_commit_interval_seconds",
                "Time between consecutive blocks, by their header timestamps",
                &[0.1, 0.25, 0.5, 0.75, 1.0, 2.0, 5.0, 10.0, 30.0],
            )?,
            rounds_failed: registry.counter(
                "palisade_consensus_rounds_failed_total",
                "Rounds that ended without a decision",
            )?,
            online_stake: registry.float_gauge(
                "palisade_consensus_online_stake_ratio",
                "Share of the voting power that recently signed a commit or built a block",
            )?,
            missed_signatures: registry.counter(
                "palisade_consensus_missed_signatures_total",
                "Blocks that were committed before this validator had voted, while it was in the set",
            )?,
            last_header_time: None,
            last_seen: BTreeMap::new(),
        })
    }

    pub(crate) fn set_height(&self, height: Height) {
        self.height.set(to_i64(height.0));
    }

    /// Updates the metrics for a newly committed block. `own` is this node's validator.
    pub(crate) fn committed(
        &mut self,
        header: &Header,
        certificate: &CommitCertificate,
        applied: &AppliedBlock,
        own: Option<ValidatorId>,
        seen: &SeenVotes,
    ) {
        if let Some(before) = self.last_header_time.replace(header.time_ms) {
            let interval = header.time_ms.saturating_sub(before);
            self.interval.observe(to_seconds(interval));
        }
        self.rounds_failed.inc_by(u64::from(certificate.round.0));
        let Some(set) = applied.state.validator_set(header.height) else {
            return;
        };
        let signers = certificate
            .signatures
            .iter()
            .filter_map(|signature| set.get_by_key(&signature.signer))
            .map(|member| member.id);
        self.update_online_stake(set, header.height, header.builder, signers);
        // A certificate has only the fastest quorum, which often lacks the vote of a healthy validator.
        let own_key = own.and_then(|id| set.get(&id)).map(|member| member.consensus_key);
        if own_key.is_some_and(|key| seen.height_of(&key) < Some(header.height)) {
            self.missed_signatures.inc();
        }
    }

    /// Records who built and signed the block at `height`, and sets the online share of `set`.
    fn update_online_stake(
        &mut self,
        set: &ValidatorSet,
        height: Height,
        builder: ValidatorId,
        signers: impl Iterator<Item = ValidatorId>,
    ) {
        self.last_seen.insert(builder, height);
        self.last_seen.extend(signers.map(|id| (id, height)));
        self.last_seen.retain(|_, seen| height.0.saturating_sub(seen.0) < ONLINE_WINDOW_BLOCKS);
        let power = self
            .last_seen
            .keys()
            .filter_map(|id| set.get(id))
            .fold(0_u64, |sum, member| sum.saturating_add(member.power));
        self.online_stake.set(to_f64(power) / to_f64(set.total_power().max(1)));
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::Digest;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::validators::ValidatorEntry;

    use super::*;

    /// The same five of seven validators sign every commit. The other two count as online while
    /// they build blocks, and as offline one window after they stop.
    #[test]
    fn bare_quorums_do_not_lower_the_online_stake() {
        let id = |seed: u8| ValidatorId(Digest([seed; 32]));
        let member = |seed: u8| ValidatorEntry {
            id: id(seed),
            consensus_key: SecretKey::from_bytes(&[seed; 32]).unwrap().public(),
            power: 1,
        };
        let set = ValidatorSet::new((1..=7).map(member).collect());
        let mut metrics = ConsensusMetrics::new(&Registry::new()).unwrap();
        let mut commit = |height: u64, builder: u8| {
            metrics.update_online_stake(&set, Height(height), id(builder), (1..=5).map(id));
            format!("{:.2}", metrics.online_stake.get())
        };
        assert_eq!(commit(1, 6), "0.86");
        assert_eq!(commit(2, 7), "1.00");
        assert_eq!(commit(ONLINE_WINDOW_BLOCKS, 1), "1.00");
        assert_eq!(commit(ONLINE_WINDOW_BLOCKS + 1, 1), "0.86");
        assert_eq!(commit(ONLINE_WINDOW_BLOCKS + 2, 1), "0.71");
    }
}
