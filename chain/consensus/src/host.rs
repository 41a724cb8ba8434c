//! [`CoreHost`]: all state of the consensus machine outside Malachite's core, such as the watermark,
//! timers, blocks and the write-ahead log queue.
//!
//! It is separate from the core's state so that the handlers in `core_effects` can change it while
//! the core is running.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use palisade_protocol::digest::{BlockId, ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Message as _;
use palisade_protocol::signing::{LastSigned, SignPoint};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use crate::block_interval::BlockInterval;
use crate::context::CoreSet;
use crate::doppelganger::DoppelgangerCheck;
use crate::effect::{ConflictingCommits, Effect, Halt};
use crate::input::ChainLoad;
use crate::limits::POOL_HEIGHTS;
use crate::message_pool::{AddResult, MessagePool, PoolMessage};
use crate::patience::Patience;
use crate::pending_blocks::PendingBlocks;
use crate::replay::PostponedLog;
use crate::schedule::ValidatorSchedule;
use crate::signing::Unsigned;
use crate::sync::BlockSync;
use crate::timers::{RunningTimers, TimerKind, Timing};
use crate::verifier::CachedVerifier;
use crate::wal_queue::{Logging, PendingOutput, WalQueue};

/// Work that the core asked for. It passes new inputs to the core, so it has to wait until the core
/// has finished its current input.
#[derive(Debug)]
pub(crate) enum DeferredWork {
    /// The core has accepted a commit certificate, and now needs the validity of its block.
    Certified { id: BlockId, round: Round },
}

/// Whether inputs come from the write-ahead log or from the driver.
#[derive(Debug)]
pub(crate) enum InputMode {
    Replay {
        /// The digest of each message of this node in the log.
        own: BTreeMap<SignPoint, Digest>,
        /// The round for which the core requested a block. The request waits until replay ends.
        build: Option<Round>,
    },
    Live,
}

#[derive(Debug)]
pub(crate) struct CoreHost {
    pub(crate) chain: ChainId,
    /// This node's consensus key; `None` for an observer.
    pub(crate) key: Option<PublicKey>,
    /// Replaces `key` when the next height starts.
    pub(crate) next_key: Option<PublicKey>,
    pub(crate) unsigned: BTreeMap<SignPoint, Unsigned>,
    /// The last-signed watermark: the highest height, round and step at which this node may have signed.
    pub(crate) last_signed: LastSigned,
    /// From this height on, `last_signed` covers all signatures of this host. If the node started
    /// without a sign-state (the file that records the last signature), this is one above the
    /// height at boot, because an earlier process may have signed at that height. Only
    /// [`Self::find_foreign_signature`] reads it, to detect a second host with our key.
    pub(crate) signatures_known_from: Height,
    /// The node signs nothing up to and including this height, because the sign-state records a
    /// signature that the write-ahead log lacks.
    pub(crate) silent_through: Height,
    pub(crate) doppelganger_check: Option<DoppelgangerCheck>,
    pub(crate) postponed_log: Option<PostponedLog>,
    pub(crate) verifier: CachedVerifier,
    pub(crate) wal: WalQueue,
    pub(crate) timers: RunningTimers,
    pub(crate) timing: Timing,
    pub(crate) blocks: PendingBlocks,
    pub(crate) pool: MessagePool,
    pub(crate) sync: BlockSync,
    pub(crate) schedule: ValidatorSchedule,
    pub(crate) block_interval: BlockInterval,
    pub(crate) patience: Patience,
    pub(crate) load: ChainLoad,
    /// The driver's monotonic clock.
    pub(crate) now: Duration,
    pub(crate) mode: InputMode,
    /// The current height.
    pub(crate) height: Height,
    /// The last height whose block the driver has stored and applied.
    pub(crate) committed: Height,
    /// Commit certificates of the last heights that this node decided since its start.
    pub(crate) decided: BTreeMap<Height, CommitCertificate>,
    /// A verified commit certificate of the current height that arrived before the core decided.
    pub(crate) certified: Option<CommitCertificate>,
    /// Keys that misbehaved at the current height. If a consensus key proposed an invalid block,
    /// its other blocks are ignored unless they have a quorum. If a session key relayed a
    /// certificate with an invalid signature, the further certificates that it relays are ignored.
    pub(crate) refused_signers: BTreeSet<PublicKey>,
    /// The last height and round whose start triggered fetching and validating pending blocks.
    pub(crate) last_review: (Height, Round),
    pub(crate) is_stopped: bool,
    pub(crate) deferred: VecDeque<DeferredWork>,
    /// Effects that the current step returns to the driver.
    pub(crate) out: Vec<Effect>,
}

impl CoreHost {
    /// The validator set of the current height.
    pub(crate) fn set(&self) -> Option<&CoreSet> {
        self.schedule.get(self.height)
    }

    /// Whether the node follows without signing, like an observer: the sign-state forbids this
    /// height, or the doppelganger check is not over.
    pub(crate) fn is_silent(&self) -> bool {
        self.height <= self.silent_through || self.doppelganger_check.is_some()
    }

    /// Whether this node signs, and therefore logs, at the current height.
    pub(crate) fn logging(&self) -> Logging {
        if self.key.is_some() && !self.is_silent() { Logging::On } else { Logging::Off }
    }

    pub(crate) fn is_decided(&self) -> bool {
        self.decided.contains_key(&self.height)
    }

    /// Stops the machine permanently. Only the first reason is reported.
    pub(crate) fn halt(&mut self, reason: Halt) {
        if !self.is_stopped {
            self.is_stopped = true;
            self.out.push(Effect::Halt(reason));
        }
    }

    /// Stops the machine permanently, because two blocks of one height have commit certificates.
    pub(crate) fn halt_for_fork(&mut self, first: CommitCertificate, second: CommitCertificate) {
        if !self.is_stopped {
            self.is_stopped = true;
            let commits = Box::new(ConflictingCommits { first, second });
            self.out.push(Effect::Fork(commits));
        }
    }

    pub(crate) fn is_own(&self, key: &PublicKey) -> bool {
        self.key.as_ref() == Some(key)
    }

    /// Verifies a certificate like [`CommitCertificate::verify`], but uses the signature cache.
    pub(crate) fn is_valid_commit(&self, certificate: &CommitCertificate) -> bool {
        let Some(set) = self.schedule.get(certificate.height) else {
            return false;
        };
        let parts = &certificate.signatures;
        // Strictly ascending keys rule out that a signer is counted twice.
        let is_ordered = parts.iter().zip(parts.iter().skip(1)).all(|(a, b)| a.signer < b.signer);
        let power = parts.iter().try_fold(0_u64, |sum, part| {
            let power = set.power_of(&part.signer)?;
            let digest = certificate.vote(part.signer).signing_digest(&self.chain);
            let is_valid =
                self.verifier.is_valid_signature(Some(digest), &part.signer, &part.signature);
            is_valid.then(|| sum.saturating_add(power))
        });
        is_ordered && power.is_some_and(|power| set.roster().set().is_quorum(power))
    }

    /// Adds a verified message to the pool, and reports equivocation if it contradicts another
    /// message.
    ///
    /// A message that contradicts our own comes from a second host with our key. It is not added,
    /// so that `Machine::check_own_message` still finds the contradiction when a peer gossips that
    /// message. Messages older than [`POOL_HEIGHTS`] are not added either. Both cases return
    /// `Duplicate`, so that the caller does not pass the message to the core.
    pub(crate) fn add_to_pool(&mut self, message: PoolMessage) -> AddResult {
        let contradicts_own =
            self.is_own(&message.signer()) && self.pool.would_contradict(&message);
        if contradicts_own || message.point().height < self.height.minus(POOL_HEIGHTS) {
            return AddResult::Duplicate;
        }
        let added = self.pool.add(message);
        if let AddResult::Equivocation(pair) = &added {
            self.out.push(Effect::Equivocation((**pair).clone()));
        }
        added
    }

    pub(crate) fn set_timer(&mut self, kind: TimerKind, round: Round, after: Duration) {
        self.timers.set(kind, round, after, &mut self.out);
    }

    pub(crate) fn queue_output(&mut self, output: PendingOutput) {
        self.wal.queue_output(output, &mut self.out);
    }
}
