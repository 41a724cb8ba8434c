//! Doppelganger protection: after a start, the node first checks that no other host signs with its
//! key.
//!
//! The node follows the chain without signing until other validators have decided ten heights, and for
//! at least five seconds. If it sees a message with its key that this host did not sign, it halts.
//!
//! The check also ends after a quiet minute, in which nothing was committed. Otherwise a cluster in
//! which all nodes start at once would wait forever. The minute restarts at each new
//! height. It also restarts when the first peer reports its height, because a node without peers
//! cannot see commits.

use std::time::Duration;

use palisade_protocol::digest::Digest;
use palisade_protocol::params::FAST_BLOCK_INTERVAL;
use palisade_protocol::signed::Message as _;
use palisade_protocol::signing::SignMark;
use palisade_protocol::units::Round;
use palisade_protocol::vote::CommitCertificate;

use crate::block_interval::StartReason;
use crate::effect::Halt;
use crate::host::CoreHost;
use crate::limits::DOPPELGANGER_QUIET_MS;
use crate::machine::Machine;
use crate::message_pool::PoolMessage;
use crate::timers::TimerKind;

/// Number of heights that others must decide before this node signs.
const HEIGHTS_OBSERVED: u32 = 10;
/// The least time that the observed heights must take. Ten fast blocks could pass while the other host pauses
/// for a second.
const TIME_OBSERVED: Duration = Duration::from_secs(5);

/// A running check.
#[derive(Debug)]
pub(crate) struct DoppelgangerCheck {
    heights_left: u32,
    time_left: Duration,
    /// Sequence number of the current quiet-minute timer. It is stored in the `round` field of the
    /// timer's id, so that a replaced timer is ignored.
    timer_number: Round,
    has_had_peer: bool,
}

impl DoppelgangerCheck {
    pub(crate) const fn new() -> Self {
        Self {
            heights_left: HEIGHTS_OBSERVED,
            time_left: TIME_OBSERVED,
            timer_number: Round::ZERO,
            has_had_peer: false,
        }
    }
}

impl Machine {
    /// Counts a finished height, and ends the check after [`HEIGHTS_OBSERVED`] of them and [`TIME_OBSERVED`].
    ///
    /// A height reached by block sync does not count, because its old votes do not show who signs
    /// now. It also restarts the count, because the heights counted so far may have been old too:
    /// if sync is slower than the block interval, an old height starts as `StartReason::Live`.
    pub(crate) fn count_for_doppelganger_check(&mut self, reason: StartReason) {
        let host = &mut self.host;
        let Some(check) = host.doppelganger_check.as_mut() else {
            return;
        };
        // Each height counts as one block interval, which is the least that they take on average.
        let interval = host.timing.interval_at(host.load);
        let interval = interval.max(Duration::from_millis(FAST_BLOCK_INTERVAL.0));
        match reason {
            StartReason::Live => {
                check.heights_left = check.heights_left.saturating_sub(1);
                check.time_left = check.time_left.saturating_sub(interval);
            }
            StartReason::CatchingUp if check.heights_left > 0 => {
                check.heights_left = HEIGHTS_OBSERVED;
                check.time_left = TIME_OBSERVED;
            }
            // The node has reached the tip. A distant one falls a fast block behind now and then, and
            // would never finish if that restarted the check.
            StartReason::CatchingUp => {}
        }
        if check.heights_left == 0 && check.time_left.is_zero() {
            host.doppelganger_check = None;
        }
    }

    /// Ends the check after a quiet minute: either no other validator runs, or all of them are
    /// waiting like this node. The current height restarts as after a boot, and the core gets the
    /// messages received so far. A node without peers keeps waiting, unless it can commit alone.
    pub(crate) fn end_doppelganger_check(&mut self) {
        if !self.host.sync.has_peers() && !self.host.is_quorum_alone() {
            return self.host.restart_quiet_minute();
        }
        if self.host.doppelganger_check.take().is_none() || self.host.is_decided() {
            return;
        }
        let log = self.host.take_postponed_log();
        // The sign-state may still forbid signing at this height.
        if !self.host.is_silent() {
            self.restart_height(log.unwrap_or_default());
        }
    }

    /// Halts if a message signed with our own key was not signed by this host.
    pub(crate) fn check_own_message(&mut self, message: &PoolMessage) {
        let point = message.point();
        let digest = self.digest_of(message);
        let is_foreign = self.host.last_signed.is_foreign(&SignMark { point, digest });
        // The watermark knows only the last signature. The pool also exposes a second host at
        // earlier rounds and heights.
        if is_foreign || self.host.pool.would_contradict(message) {
            self.host.halt(Halt::OwnKeyElsewhere { key: message.signer(), found: point });
        }
    }

    fn digest_of(&self, message: &PoolMessage) -> Digest {
        match message {
            PoolMessage::Vote(vote) => vote.message.signing_digest(&self.host.chain),
            PoolMessage::Proposal(proposal) => proposal.message.signing_digest(&self.host.chain),
        }
    }
}

impl CoreHost {
    /// Restarts the quiet minute, because the node could not see commits while it had no peer.
    ///
    /// A validator that can commit alone does so only once. It may well have no other peer, and then
    /// anybody could keep its chain from starting by connecting once a minute.
    pub(crate) fn on_first_peer(&mut self) {
        let Some(check) = self.doppelganger_check.as_mut() else {
            return;
        };
        let has_had_peer = std::mem::replace(&mut check.has_had_peer, true);
        if !has_had_peer || !self.is_quorum_alone() {
            self.restart_quiet_minute();
        }
    }

    /// Restarts the timer of the quiet minute. Does nothing unless a check is running.
    pub(crate) fn restart_quiet_minute(&mut self) {
        let Some(check) = self.doppelganger_check.as_mut() else {
            return;
        };
        let previous = check.timer_number;
        check.timer_number = previous.next();
        let timer_number = check.timer_number;
        self.timers.cancel(TimerKind::Doppelganger, previous, &mut self.out);
        let quiet = Duration::from_millis(DOPPELGANGER_QUIET_MS);
        self.set_timer(TimerKind::Doppelganger, timer_number, quiet);
    }

    /// Whether this node's own voting power is a quorum.
    fn is_quorum_alone(&self) -> bool {
        let set = self.set().zip(self.key);
        set.is_some_and(|(set, key)| {
            let power = set.power_of(&key).unwrap_or(0);
            set.roster().set().is_quorum(power)
        })
    }

    /// Returns the reason to halt if the certificate holds a signature of our key of which this host
    /// has no record.
    pub(crate) fn find_foreign_signature(&self, certificate: &CommitCertificate) -> Option<Halt> {
        // Below `signatures_known_from`, an earlier process on this host may have signed without
        // leaving a record, and its signature cannot be told from that of a second host. While it
        // is silent, the node halts in either case, because a false alarm costs only downtime.
        // Once it signs, it skips those heights.
        let should_check = self.is_silent() || certificate.height >= self.signatures_known_from;
        let key = self.key.filter(|_| should_check)?;
        let mut signers = certificate.signatures.iter().map(|part| part.signer);
        signers.find(|signer| *signer == key)?;
        let vote = certificate.vote(key);
        let found = vote.point();
        let digest = vote.signing_digest(&self.chain);
        let is_foreign = self.last_signed.is_foreign(&SignMark { point: found, digest });
        is_foreign.then_some(Halt::OwnKeyElsewhere { key, found })
    }
}
