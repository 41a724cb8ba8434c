//! Determines whether this node is in sync with the chain, for `/v1/status` and the health checks.
//!
//! The state follows from the node's height, the tip that its peers claim (`peer_heights`) and the
//! age of the last block.

use std::time::Duration;

use palisade_actors::snapshot::ChainSnapshot;
use palisade_api::ErrorCode;
use palisade_api::status::SyncStatus;
use palisade_net::{Direction, NetworkView, PassRefusal};
use palisade_protocol::units::Height;

use super::peer_heights;
use crate::server::api_state::ApiState;

/// A node is in sync if it is at most this many blocks behind its peers.
const LAG_MAX: u64 = 2;
/// While its newest header is at most this old, [`LAG_MAX`] is scaled to the block interval. Two fast blocks
/// can pass during one slow write.
const FRESH_HEADER_MS: u64 = 1_500;
/// The chain has stalled after this many block intervals without a block, but not before
/// `STALL_MS_MIN` has passed.
const STALL_BLOCKS: u64 = 20;
const STALL_MS_MIN: u64 = 60_000;
/// The next block is late after this many block intervals plus `LATE_MS`. If the reachable voting
/// power is below a quorum, or the votes have ceased, a late block already counts as a stall.
const LATE_BLOCKS: u64 = 2;
const LATE_MS: u64 = 5_000;
/// A node whose last block is younger is still getting blocks, whatever its peers say they have.
const SYNCING_MS: u64 = 3_000;

#[derive(Clone, Debug, PartialEq, Eq)]
enum SyncState {
    Synced,
    /// Peers have blocks that this node lacks.
    Behind,
    /// The chain produces no blocks. The text gives the reason.
    Stalled(String),
    /// The first block has not been committed yet, or too few validators are connected to know the
    /// height of the chain.
    Unknown,
}

/// The sync state of this node at one moment.
#[derive(Clone, Debug)]
pub(crate) struct SyncReport {
    state: SyncState,
    height: Height,
    /// Height of the chain according to the peers, at least the node's own.
    highest: Height,
    /// Whether the node has no peer or hears nothing from its sentries, and cannot commit blocks alone.
    is_cut_off: bool,
    /// The error for a node without peers: one behind sentries has another remedy.
    pub(super) no_peers_code: ErrorCode,
    /// See [`blocking_refusal`].
    refusal: Option<PassRefusal>,
    /// The oldest block of the peers, if they lack the next one that this node needs.
    pruned_below: Option<Height>,
    /// Time since the last block, in milliseconds; `None` before the first.
    pub(crate) commit_age_ms: Option<u64>,
    /// Start of the chain in milliseconds since the Unix epoch, if it is in the future.
    start_ms: Option<u64>,
    /// The interval between the blocks of an idle chain, in milliseconds.
    pub(crate) block_ms: u64,
}

impl SyncReport {
    pub(crate) fn new(shared: &ApiState, snapshot: &ChainSnapshot) -> Self {
        let network = shared.node.network();
        let peers = &network.peers;
        let set = snapshot.next_validator_set();
        let own = shared.validator(snapshot);
        let height = snapshot.height;
        // Blocks that end before the operator's checkpoint may be those of a fork, whatever peers say.
        let trusted = shared.config.node.parsed_checkpoint().ok().flatten().map_or(0, |it| it.size);
        let trusted = Height(trusted.saturating_sub(shared.chain.genesis.history.size()));
        let commit_age_ms = shared.history.commit_age().map(millis);
        let genesis = &shared.chain.genesis;
        let block_ms = genesis.params.idle_block_interval_ms.0;
        // The time in the newest header is signed by a quorum. If it is recent, a node that is getting
        // blocks is close to the tip, whichever peers it has.
        let header_age_ms = palisade_clock::wall().0.abs_diff(shared.history.header_ms());
        // A node that has been away for long may know none of the present members.
        let may_be_outdated = peers.is_empty() && header_age_ms > late_time_ms(block_ms);
        let sources = if may_be_outdated { &network.unrecognised } else { peers };
        let highest = peer_heights::credible_tip(sources, &set).max(height).max(trusted);
        let is_tip_known = (shared.history.has_advanced()
            && header_age_ms <= late_time_ms(block_ms))
            || peer_heights::can_know_tip(peers, &set, own);
        let silence_max_ms =
            late_time_ms(block_ms).saturating_add(genesis.params.propose_timeout_ms.0);
        let silence_ms = millis(shared.node.seen_votes().silence());
        let is_getting_blocks =
            shared.history.has_advanced() && commit_age_ms.is_some_and(|age| age < SYNCING_MS);
        let percent_below_quorum = peer_heights::percent_below_quorum(peers, &set, own);
        let now_ms = palisade_clock::wall().0;
        let start_ms = genesis.time_ms.0;
        let stalled = if height == Height::ZERO {
            let chain_age_ms = now_ms.saturating_sub(start_ms);
            missing_first_block(chain_age_ms, block_ms, percent_below_quorum)
        } else {
            stall_reason(commit_age_ms, block_ms, percent_below_quorum).or_else(|| {
                let seconds = commit_age_ms? / 1_000;
                (silence_ms > silence_max_ms)
                    .then(|| format!("no block for {seconds} s: too few validators vote"))
            })
        };
        let has_sentries = !shared.config.net.sentries.is_empty();
        // Without peers, a node cannot know whether the others vote. Connections outlast a dead sentry.
        let is_cut_off = peers.is_empty() && percent_below_quorum.is_some();
        let are_sentries_silent = has_sentries && !peers.is_empty() && silence_ms > silence_max_ms;
        let stalled = stalled.map(|reason| match (is_cut_off, has_sentries) {
            _ if are_sentries_silent => format!(
                "no vote from the sentries for {} s: they are down, or the chain has stopped",
                silence_ms / 1_000
            ),
            (false, _) => reason,
            (true, false) => format!("this node has no peers; {reason}"),
            (true, true) => "no sentry is connected, so this node gets no blocks".to_owned(),
        });
        let is_fresh = header_age_ms <= FRESH_HEADER_MS && height >= trusted;
        let lag_max = if is_fresh { genesis.params.scaled_blocks(LAG_MAX) } else { LAG_MAX };
        Self {
            state: classify(height, highest, lag_max, is_tip_known, stalled.clone()),
            height,
            highest,
            is_cut_off: is_cut_off || (are_sentries_silent && stalled.is_some()),
            no_peers_code: match has_sentries {
                true => ErrorCode::CheckSentries,
                false => ErrorCode::CheckPeers,
            },
            refusal: blocking_refusal(&network, height),
            pruned_below: peer_heights::pruned_below(sources, height)
                .filter(|_| !is_getting_blocks),
            commit_age_ms,
            start_ms: (start_ms > now_ms).then_some(start_ms),
            block_ms,
        }
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.state == SyncState::Synced
    }

    /// Whether there is a last block, and it is no older than [`stall_time_ms`].
    pub(crate) fn is_commit_fresh(&self) -> bool {
        self.commit_age_ms.is_some_and(|age| age <= stall_time_ms(self.block_ms))
    }

    fn lag(&self) -> u64 {
        self.highest.0.saturating_sub(self.height.0)
    }

    /// The field `sync` of `/v1/status`.
    pub(crate) fn status(&self) -> SyncStatus {
        let height = self.height;
        let lag = self.lag();
        match &self.state {
            SyncState::Synced => SyncStatus::Synced { height, lag },
            SyncState::Stalled(reason) => SyncStatus::Stalled { reason: reason.clone(), lag },
            SyncState::Behind | SyncState::Unknown => {
                SyncStatus::Syncing { from: height, to: self.highest, lag }
            }
        }
    }

    /// Whether this node gets no blocks because its peers do not accept its passes.
    pub(super) fn is_refused(&self) -> bool {
        self.refusal.is_some() && !self.is_synced()
    }

    /// Whether the chain has begun, and neither this node nor its peers have a block.
    pub(super) fn awaits_first_block(&self) -> bool {
        self.highest == Height::ZERO && self.start_ms.is_none()
    }

    /// Explains why the node is not in sync, as an error code and a description.
    pub(crate) fn describe(&self) -> (ErrorCode, String) {
        if let Some(refusal) = self.refusal.filter(|_| !self.is_synced()) {
            return (
                ErrorCode::CheckRefused,
                format!("its peers refuse this node, because {refusal}"),
            );
        }
        if matches!(self.state, SyncState::Behind)
            && let Some(oldest) = self.pruned_below
        {
            let height = self.height;
            let detail =
                format!("this node is at height {height}, and its peers begin at {oldest}");
            return (ErrorCode::CheckPruned, detail);
        }
        let has_no_block = self.height == Height::ZERO;
        let detail = match &self.state {
            SyncState::Stalled(reason) => reason.clone(),
            SyncState::Synced | SyncState::Behind => format!("{} blocks behind", self.lag()),
            SyncState::Unknown if has_no_block => match self.start_ms {
                Some(start_ms) => {
                    let start = palisade_clock::timestamp::rfc3339(start_ms / 1_000);
                    return (ErrorCode::CheckSync, format!("the chain starts at {start}"));
                }
                None => "no block yet".to_owned(),
            },
            SyncState::Unknown => {
                let text = "the height of the chain is not known: too few reachable validators";
                format!("{text}; this node is at {}", self.height)
            }
        };
        let code = match &self.state {
            _ if self.is_cut_off => self.no_peers_code,
            SyncState::Stalled(_) => ErrorCode::CheckCommitAge,
            _ => ErrorCode::CheckSync,
        };
        (code, detail)
    }
}

/// The reason for which peers refuse this node, if most of them do and no other offers a block. A single
/// refusal usually comes from a peer that is behind.
fn blocking_refusal(network: &NetworkView, height: Height) -> Option<PassRefusal> {
    // Anybody can dial in and claim a high tip, which must not hide the refusal.
    let dialled = network.unrecognised.iter().filter(|peer| peer.direction == Direction::Outbound);
    let mut serving = network.peers.iter().chain(dialled);
    let is_blocked = network.refusals.len() > network.peers.len()
        && serving.all(|peer| peer.tip.height <= height);
    network.refusals.first().filter(|_| is_blocked).map(|(_, refusal)| *refusal)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn classify(
    height: Height,
    highest: Height,
    lag_max: u64,
    is_tip_known: bool,
    stalled: Option<String>,
) -> SyncState {
    match stalled {
        _ if highest.0.saturating_sub(height.0) > lag_max => SyncState::Behind,
        Some(reason) => SyncState::Stalled(reason),
        None if is_tip_known && height > Height::ZERO => SyncState::Synced,
        None => SyncState::Unknown,
    }
}

/// Why the chain has stalled; `None` if it has not. `age_ms` is the age of the last block.
/// `percent_below_quorum` is the reachable share of the voting power if that is too small for a
/// quorum; the stall is then reported earlier.
fn stall_reason(
    age_ms: Option<u64>,
    block_ms: u64,
    percent_below_quorum: Option<u64>,
) -> Option<String> {
    let age = age_ms?;
    let seconds = age / 1_000;
    let is_late = age > late_time_ms(block_ms);
    if let Some(percent) = percent_below_quorum.filter(|_| is_late) {
        let cause = missing_power(percent);
        return Some(format!("no block for {seconds} s: {cause}"));
    }
    (age > stall_time_ms(block_ms)).then(|| format!("no block for {seconds} s"))
}

/// Why the first block is missing, if it is late and the reachable voting power is below a quorum.
/// With a quorum, no stall is reported, because the validators may still be running their
/// doppelganger check, during which they do not vote.
fn missing_first_block(
    chain_age_ms: u64,
    block_ms: u64,
    percent_below_quorum: Option<u64>,
) -> Option<String> {
    let is_late = chain_age_ms > late_time_ms(block_ms);
    let percent = percent_below_quorum.filter(|_| is_late)?;
    Some(format!("no block yet: {}", missing_power(percent)))
}

fn missing_power(percent: u64) -> String {
    format!("{percent} % of the voting power is reachable, and blocks need more than two thirds")
}

/// Time without a block after which the next block counts as late.
const fn late_time_ms(block_ms: u64) -> u64 {
    LATE_BLOCKS.saturating_mul(block_ms).saturating_add(LATE_MS)
}

/// Time without a block after which the chain counts as stalled even with a reachable quorum.
const fn stall_time_ms(block_ms: u64) -> u64 {
    let limit = block_ms.saturating_mul(STALL_BLOCKS);
    if limit < STALL_MS_MIN { STALL_MS_MIN } else { limit }
}

#[cfg(test)]
mod tests {
    use palisade_net::{PeerId, PeerInfo, PeerTip, Role};

    use super::*;

    impl SyncReport {
        /// The report of a node that has no block, and whose peers are at `highest`.
        pub(crate) fn without_blocks(highest: Height) -> Self {
            Self {
                state: classify(Height::ZERO, highest, LAG_MAX, true, None),
                height: Height::ZERO,
                highest,
                is_cut_off: false,
                no_peers_code: ErrorCode::CheckPeers,
                refusal: None,
                pruned_below: None,
                commit_age_ms: None,
                start_ms: None,
                block_ms: 500,
            }
        }
    }

    #[test]
    fn a_node_that_does_not_know_the_tip_is_not_synced() {
        let state = |highest, is_tip_known| {
            classify(Height(240), Height(highest), LAG_MAX, is_tip_known, None)
        };
        assert_eq!(state(240, false), SyncState::Unknown);
        assert_eq!(state(242, true), SyncState::Synced);
        assert_eq!(state(2_164, false), SyncState::Behind);
        let stalled = classify(Height(240), Height(240), LAG_MAX, false, Some("x".to_owned()));
        assert_eq!(stalled, SyncState::Stalled("x".to_owned()));
        assert_eq!(classify(Height(0), Height(0), LAG_MAX, true, None), SyncState::Unknown);
    }

    #[test]
    fn stall_time_is_at_least_a_minute() {
        assert_eq!(stall_time_ms(500), 60_000);
        assert_eq!(stall_time_ms(10_000), 200_000);
    }

    #[test]
    fn missing_voting_power_is_reported_early() {
        let reason = |age, percent| stall_reason(Some(age), 500, percent);
        assert_eq!(reason(6_000, Some(50)), None);
        assert!(reason(7_000, Some(50)).unwrap().contains("7 s: 50 %"));
        assert_eq!(reason(60_000, None), None);
        assert_eq!(reason(61_000, None).unwrap(), "no block for 61 s");
        assert_eq!(stall_reason(None, 500, Some(0)), None, "no block yet");
    }

    #[test]
    fn missing_power_is_reported_before_the_first_block() {
        let reason = |age, percent| missing_first_block(age, 500, percent);
        assert_eq!(reason(6_000, Some(40)), None);
        assert_eq!(reason(u64::MAX, None), None);
        let reason = reason(7_000, Some(40)).unwrap();
        assert!(reason.starts_with("no block yet: 40 % of"), "{reason}");
        for (has_peers, code) in [(true, ErrorCode::CheckCommitAge), (false, ErrorCode::CheckPeers)]
        {
            let report = SyncReport {
                state: SyncState::Stalled(reason.clone()),
                is_cut_off: !has_peers,
                ..SyncReport::without_blocks(Height::ZERO)
            };
            assert_eq!(report.describe(), (code, reason.clone()));
        }
    }

    #[test]
    fn a_stranger_that_dials_in_cannot_hide_a_refusal() {
        let refusal_with_stranger = |direction| {
            let stranger = PeerInfo {
                peer: PeerId::random(),
                address: "/ip4/10.0.0.1/tcp/1".parse().unwrap(),
                direction,
                role: Role::Client,
                validator: None,
                further_validators: Vec::new(),
                is_own_sentry: false,
                agent: String::new(),
                tip: PeerTip { height: Height(5_000), ..PeerTip::default() },
                score: 0.0,
                rate_limited: 0,
                topics: 0,
                standing: "open",
            };
            let network = NetworkView {
                unrecognised: vec![stranger],
                refusals: vec![(PeerId::random(), PassRefusal::NoPass)],
                ..NetworkView::default()
            };
            blocking_refusal(&network, Height(7))
        };
        assert_eq!(refusal_with_stranger(Direction::Inbound), Some(PassRefusal::NoPass));
        assert_eq!(refusal_with_stranger(Direction::Outbound), None);
    }
}
