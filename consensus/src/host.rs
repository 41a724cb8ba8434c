//! State of the machine besides Malachite's core. The core's effects change it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::digest::{BlockId, ChainId, Digest};
use protocol::keys::{PublicKey, Signature};
use protocol::signed::Message as _;
use protocol::signing::{LastSigned, SignMark, SignPoint};
use protocol::units::{Height, Round};
use protocol::vote::CommitCertificate;

use crate::block_interval::BlockInterval;
use crate::context::CoreSet;
use crate::doppelganger::DoppelgangerCheck;
use crate::effect::{ConflictingCommits, Effect, Halt};
use crate::input::Load;
use crate::limits::POOL_HEIGHTS;
use crate::message_pool::{AddResult, MessagePool, PoolMessage};
use crate::pending_blocks::PendingBlocks;
use crate::schedule::ValidatorSchedule;
use crate::signer::Signer;
use crate::sync::BlockSync;
use crate::timers::{TimerKind, Timers, Timing};
use crate::verifier::CachedVerifier;
use crate::wal_queue::{Logging, PendingOutput, WalQueue};

/// Work that the core asked for and that has to wait until it returns.
#[derive(Debug)]
pub(crate) enum DeferredWork {
    /// The core has accepted a commit certificate, whose block still needs a verdict.
    Certified { id: BlockId, round: Round },
}

/// Whether inputs come from the write-ahead log or from the driver.
#[derive(Debug)]
pub(crate) enum Mode {
    /// `own` are the points at which the log holds a message of this node, `build` is the round for
    /// which the core requested a block.
    Replay {
        own: BTreeSet<SignPoint>,
        build: Option<Round>,
    },
    Live,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) chain: ChainId,
    pub(crate) signer: Option<Signer>,
    /// Replaces `signer` when the next height starts.
    pub(crate) next_signer: Option<Signer>,
    pub(crate) last_signed: LastSigned,
    /// From this height on, `last_signed` covers all signatures of this host. Without a sign-state, an
    /// earlier process may have signed at the height of the start.
    pub(crate) signatures_known_from: Height,
    /// The key signs nothing up to this height: the sign-state says that more was signed than the log holds.
    pub(crate) silent_through: Height,
    pub(crate) doppelganger_check: Option<DoppelgangerCheck>,
    pub(crate) verifier: CachedVerifier,
    pub(crate) wal: WalQueue,
    pub(crate) timers: Timers,
    pub(crate) timing: Timing,
    pub(crate) blocks: PendingBlocks,
    pub(crate) pool: MessagePool,
    pub(crate) sync: BlockSync,
    pub(crate) schedule: ValidatorSchedule,
    pub(crate) block_interval: BlockInterval,
    pub(crate) load: Load,
    pub(crate) mode: Mode,
    /// The height worked on.
    pub(crate) height: Height,
    pub(crate) committed: Height,
    /// Commit certificates of the last heights that this node decided since its start.
    pub(crate) decided: BTreeMap<Height, CommitCertificate>,
    /// A verified certificate of this height, before its block was decided.
    pub(crate) certified: Option<CommitCertificate>,
    /// Consensus keys that proposed an invalid block, and session keys that relayed an invalid signature.
    /// Until the next height their blocks without a quorum and their certificates are ignored.
    pub(crate) refused_signers: BTreeSet<PublicKey>,
    /// The height and round in which missing and unvalidated blocks were last reviewed.
    pub(crate) last_review: (Height, Round),
    pub(crate) is_stopped: bool,
    pub(crate) deferred: VecDeque<DeferredWork>,
    pub(crate) out: Vec<Effect>,
}

impl Host {
    /// The set of the height worked on.
    pub(crate) fn set(&self) -> Option<&CoreSet> {
        self.schedule.get(self.height)
    }

    /// Whether the node follows without signing, like an observer: the sign-state forbids this
    /// height, or the doppelganger check is not over.
    pub(crate) fn is_silent(&self) -> bool {
        self.height <= self.silent_through || self.doppelganger_check.is_some()
    }

    /// Whether this node signs, and therefore logs, at the height worked on.
    pub(crate) fn logging(&self) -> Logging {
        if self.signer.is_some() && !self.is_silent() {
            Logging::On
        } else {
            Logging::Off
        }
    }

    pub(crate) fn is_decided(&self) -> bool {
        self.decided.contains_key(&self.height)
    }

    /// Stops for good; only the first reason is reported.
    pub(crate) fn halt(&mut self, reason: Halt) {
        if !self.is_stopped {
            self.is_stopped = true;
            self.out.push(Effect::Halt(reason));
        }
    }

    /// Stops for good, because two blocks of one height are certified.
    pub(crate) fn halt_for_fork(&mut self, first: CommitCertificate, second: CommitCertificate) {
        if !self.is_stopped {
            self.is_stopped = true;
            let commits = Box::new(ConflictingCommits { first, second });
            self.out.push(Effect::Fork(commits));
        }
    }

    pub(crate) fn key(&self) -> Option<PublicKey> {
        self.signer.as_ref().map(Signer::public)
    }

    pub(crate) fn is_own(&self, key: &PublicKey) -> bool {
        self.key().as_ref() == Some(key)
    }

    /// Signs a digest and raises the last-signed watermark. Halts the machine if the watermark forbids the
    /// signature.
    pub(crate) fn sign(&mut self, point: SignPoint, digest: Digest) -> Option<Signature> {
        let mark = SignMark { point, digest };
        if let Err(refused) = self.last_signed.advance(&mark) {
            self.halt(refused.into());
            return None;
        }
        let Some(signer) = &self.signer else {
            self.halt(Halt::Invariant("an observer was asked to sign"));
            return None;
        };
        let signature = signer.sign(&digest);
        self.verifier
            .cache_valid(digest, signer.public(), signature);
        self.wal.record_signature(mark);
        Some(signature)
    }

    /// Does what [`CommitCertificate::verify`] does, with the signature cache.
    pub(crate) fn is_valid_commit(&self, certificate: &CommitCertificate) -> bool {
        let Some(set) = self.schedule.get(certificate.height) else {
            return false;
        };
        let parts = &certificate.signatures;
        let is_ordered = parts
            .iter()
            .zip(parts.iter().skip(1))
            .all(|(a, b)| a.signer < b.signer);
        let power = parts.iter().try_fold(0_u64, |sum, part| {
            let power = set.power_of(&part.signer)?;
            let digest = certificate.vote(part.signer).signing_digest(&self.chain);
            let is_good =
                self.verifier
                    .is_valid_signature(Some(digest), &part.signer, &part.signature);
            is_good.then(|| sum.saturating_add(power))
        });
        is_ordered && power.is_some_and(|power| set.roster().set().is_quorum(power))
    }

    /// Adds a verified message to the pool, and reports equivocation if it contradicts another. One that
    /// contradicts our own comes from a second host with our key. It is left out, so that
    /// `Machine::check_own_message` still finds the contradiction when the message itself arrives.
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

    pub(crate) fn set_timer(&mut self, kind: TimerKind, round: Round, after: std::time::Duration) {
        self.timers.set(kind, round, after, &mut self.out);
    }

    pub(crate) fn queue_output(&mut self, output: PendingOutput) {
        self.wal.queue_output(output, &mut self.out);
    }
}
