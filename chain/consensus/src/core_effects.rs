//! Handlers of the effects of Malachite's core.
//!
//! The core is a coroutine. While `Machine::step_core` passes it an input, it yields effects such as
//! "sign this vote" or "schedule this timeout", and resumes with the result of each. The handlers
//! here append to the write-ahead log, and queue the [`Effect`]s that the driver performs.

use std::time::Duration;

use arc_malachitebft_core_consensus::{
    LivenessMsg, MisbehaviorEvidence, Resumable, SignedConsensusMsg,
};
use arc_malachitebft_core_types::{
    CommitCertificate as CoreCommit, SignedMessage, Timeout, TimeoutKind,
};
use arc_malachitebft_signing::VerifierExt;
use palisade_protocol::signing::Signable;
use palisade_protocol::units::Round;
use palisade_protocol::vote::{BodyPlace, Certificate};

use crate::context::{
    CoreEffect, CoreInput, CoreProposal, CoreResume, CoreVote, Ctx, SignedProposal, SignedVote,
    our_proposal, our_round, our_vote,
};
use crate::core_record::to_bytes;
use crate::effect::{BroadcastKind, Effect, Halt, OutgoingMessage};
use crate::host::{CoreHost, DeferredWork, InputMode};
use crate::limits::INLINE_BLOCK_BYTES_MAX;
use crate::message_pool::PoolMessage;
use crate::signing::UNSIGNED;
use crate::timers::TimerKind;
use crate::verifier::{commit_from_core, polka_from_core, poll_once, round_from_core};
use crate::wal::ConsensusRecord;
use crate::wal_queue::PendingOutput;

impl CoreHost {
    /// Handles one effect and returns the value with which the core resumes. If the handler cannot
    /// produce that value, as after a refused signature, it returns `CoreResume::Continue`. The
    /// core does not expect that variant there, and stops at once with an error, which halts the
    /// machine permanently (see [`CoreHost::halt`]).
    pub(crate) fn on_effect(&mut self, effect: CoreEffect) -> CoreResume {
        match effect {
            CoreEffect::ScheduleTimeout(timeout, r) => {
                self.schedule_timeout(timeout);
                r.resume_with(())
            }
            CoreEffect::CancelTimeout(timeout, r) => {
                if let Some((kind, round)) = timer_of(timeout) {
                    self.timers.cancel(kind, round, &mut self.out);
                }
                r.resume_with(())
            }
            CoreEffect::CancelAllTimeouts(r) => {
                self.timers.cancel_core_timers(&mut self.out);
                r.resume_with(())
            }
            CoreEffect::StartRound(.., r) => {
                // Without this, the open log batch would grow while this node broadcasts nothing.
                self.wal.close_batch(&mut self.out);
                r.resume_with(())
            }
            CoreEffect::WalAppend(_, input, r) => {
                self.log_input(&input);
                r.resume_with(())
            }
            CoreEffect::SignVote(vote, r) => match self.prepare_vote(vote) {
                Some(signed) => r.resume_with(signed),
                None => CoreResume::Continue,
            },
            CoreEffect::SignProposal(proposal, r) => match self.prepare_proposal(proposal) {
                Some(signed) => r.resume_with(signed),
                None => CoreResume::Continue,
            },
            CoreEffect::PublishConsensusMsg(message, r) => {
                self.publish(message);
                r.resume_with(())
            }
            CoreEffect::PublishLivenessMsg(message, r) => {
                self.publish_liveness(message);
                r.resume_with(())
            }
            CoreEffect::RepublishVote(vote, r) => {
                self.repeat_vote(&vote);
                r.resume_with(())
            }
            CoreEffect::RepublishRoundCertificate(certificate, r) => {
                let certificate = round_from_core(&certificate).map(Certificate::Round);
                self.broadcast_certificate(certificate, BroadcastKind::Again);
                r.resume_with(())
            }
            CoreEffect::GetValue(_, round, _, r) => {
                self.request_block(our_round(round).unwrap_or_default());
                r.resume_with(())
            }
            // Nothing to stream: the block is inlined in the proposal, or peers request it.
            CoreEffect::RestreamProposal(.., r) => r.resume_with(()),
            CoreEffect::Decide(certificate, _, r) => {
                self.decide(&certificate);
                r.resume_with(())
            }
            CoreEffect::Finalize(_, _, evidence, r) => {
                self.pool_core_evidence(&evidence);
                r.resume_with(())
            }
            CoreEffect::CertVerifiedSyncValue(response, _, r) => {
                let round = our_round(response.certificate.round).unwrap_or_default();
                self.deferred.push_back(DeferredWork::Certified {
                    id: response.certificate.value_id,
                    round,
                });
                r.resume_with(())
            }
            // Certificates are verified before the core sees them.
            CoreEffect::CertRejectedSyncValue(.., r) => r.resume_with(()),
            CoreEffect::ExtendVote(.., r) => r.resume_with(None),
            CoreEffect::VerifyVoteExtension(.., r) => r.resume_with(Ok(())),
            other => self.verify_signatures(other),
        }
    }

    /// Handles the effects that ask for the verification of signatures.
    fn verify_signatures(&mut self, effect: CoreEffect) -> CoreResume {
        use arc_malachitebft_core_consensus::ConsensusMsg;
        let verifier = &self.verifier;
        let ctx = &Ctx;
        let resume = match effect {
            CoreEffect::VerifySignature(signed, key, r) => {
                let is_valid = match &signed.message {
                    // See `signing`. This is no failed verification, for which a relay would be blamed.
                    own if signed.signature == UNSIGNED && self.is_own(&key) => {
                        matches!(own, ConsensusMsg::Proposal(_))
                    }
                    ConsensusMsg::Vote(vote) => {
                        verifier.is_valid_vote(vote, &key, &signed.signature)
                    }
                    ConsensusMsg::Proposal(proposal) => {
                        verifier.is_valid_proposal(proposal, &key, &signed.signature)
                    }
                };
                return r.resume_with(is_valid);
            }
            CoreEffect::VerifyCommitCertificate(certificate, set, params, r) => {
                poll_once(verifier.verify_commit_certificate(ctx, &certificate, &set, params))
                    .map(|result| r.resume_with(result))
            }
            CoreEffect::VerifyExtendedCommitCertificate(certificate, set, params, policy, r) => {
                poll_once(verifier.verify_extended_commit_certificate(
                    ctx,
                    &certificate,
                    &set,
                    params,
                    policy,
                ))
                .map(|result| r.resume_with(result))
            }
            CoreEffect::VerifyPolkaCertificate(certificate, set, params, r) => {
                poll_once(verifier.verify_polka_certificate(ctx, &certificate, &set, params))
                    .map(|result| r.resume_with(result))
            }
            CoreEffect::VerifyRoundCertificate(certificate, set, params, r) => {
                poll_once(verifier.verify_round_certificate(ctx, &certificate, &set, params))
                    .map(|result| r.resume_with(result))
            }
            _ => None,
        };
        resume.unwrap_or_else(|| {
            self.halt(Halt::Invariant("an effect of the core has no handler"));
            CoreResume::Continue
        })
    }

    fn schedule_timeout(&mut self, timeout: Timeout) {
        if let Some((kind, round)) = timer_of(timeout) {
            // The precommit timeout waits for votes that might still decide the round. Later rounds keep it
            // in any case, so that rounds cannot fail in an endless fast loop.
            let is_futile =
                kind == TimerKind::Precommit && round == Round::ZERO && self.has_nil_quorum(round);
            let after = if is_futile { Duration::ZERO } else { self.timing.timeout(kind, round) };
            self.set_timer(kind, round, after);
        }
    }

    /// Whether more than two thirds of the power have precommitted to nil, so that the round has failed.
    fn has_nil_quorum(&self, round: Round) -> bool {
        let Some(set) = self.set() else { return false };
        let signers = self.pool.precommitters(self.height, round, None);
        let power = signers.filter_map(|key| set.power_of(&key)).fold(0, u64::saturating_add);
        set.roster().set().is_quorum(power)
    }

    /// Appends an input of the core to the open batch of the write-ahead log.
    ///
    /// Nothing is appended during replay, when the inputs come from the log, or once the height is
    /// decided, because the core signs nothing more there. [`CoreHost::log_own`] has logged an own proposal.
    fn log_input(&mut self, input: &CoreInput) {
        let is_own =
            matches!(input, CoreInput::Proposal(proposal) if proposal.signature == UNSIGNED);
        if is_own || self.is_decided() || matches!(self.mode, InputMode::Replay { .. }) {
            return;
        }
        match to_bytes(input) {
            Some(bytes) => self.wal.append(ConsensusRecord::Input { height: self.height, bytes }),
            None => self.halt(Halt::Invariant("a logged input cannot be encoded")),
        }
    }

    fn prepare_vote(&mut self, vote: CoreVote) -> Option<SignedVote> {
        self.log_own(Signable::Vote(vote.to_protocol()?))?;
        Some(SignedMessage::new(vote, UNSIGNED))
    }

    /// Chooses whether the block is inlined. That choice is signed with the proposal.
    fn prepare_proposal(&mut self, mut proposal: CoreProposal) -> Option<SignedProposal> {
        let block = self
            .blocks
            .get(self.height, proposal.value.0)
            .and_then(|pending| pending.block.as_ref());
        if block.is_some_and(|block| block.len() <= INLINE_BLOCK_BYTES_MAX) {
            proposal.place = BodyPlace::Inline;
        }
        self.log_own(Signable::Proposal(proposal.to_protocol()?))?;
        Some(SignedMessage::new(proposal, UNSIGNED))
    }

    /// Own messages are sent when their signatures arrive. That leaves the proposal of another validator,
    /// which the core passes on when it locks on it in a late round.
    fn publish(&mut self, message: SignedConsensusMsg<Ctx>) {
        if let SignedConsensusMsg::Proposal(proposal) = message
            && let Some(signed) = our_proposal(&proposal).filter(|it| it.signature != UNSIGNED)
        {
            let message = self.outgoing_proposal(signed);
            self.queue_output(PendingOutput::Broadcast(message, BroadcastKind::First));
        }
    }

    fn publish_liveness(&mut self, message: LivenessMsg<Ctx>) {
        let certificate = match message {
            LivenessMsg::Vote(vote) => return self.repeat_vote(&vote),
            LivenessMsg::PolkaCertificate(polka) => polka_from_core(&polka).map(Certificate::Polka),
            LivenessMsg::SkipRoundCertificate(round) => {
                round_from_core(&round).map(Certificate::Round)
            }
        };
        self.broadcast_certificate(certificate, BroadcastKind::First);
    }

    fn repeat_vote(&mut self, vote: &SignedVote) {
        // A vote that still waits for its signature is sent when that arrives.
        if let Some(signed) = our_vote(vote).filter(|it| it.signature != UNSIGNED) {
            self.queue_output(PendingOutput::Broadcast(
                OutgoingMessage::Vote(signed),
                BroadcastKind::Again,
            ));
        }
    }

    fn broadcast_certificate(&mut self, certificate: Option<Certificate>, delivery: BroadcastKind) {
        if let Some(certificate) = certificate {
            self.queue_output(PendingOutput::Broadcast(
                OutgoingMessage::Certificate(certificate),
                delivery,
            ));
        }
    }

    /// Asks the driver to build a block. During replay the request is deferred, because the log may
    /// already hold a proposal for the round.
    fn request_block(&mut self, round: Round) {
        match &mut self.mode {
            InputMode::Replay { build, .. } => *build = Some(round),
            InputMode::Live => self.out.push(Effect::Build { height: self.height, round }),
        }
    }

    /// Records the core's decision and queues the commit of its block. Halts instead if another
    /// block of this height has a certificate, or if the certificate holds a precommit that another
    /// host signed with our key.
    fn decide(&mut self, certificate: &CoreCommit<Ctx>) {
        let Some(certificate) = commit_from_core(certificate) else {
            return self.halt(Halt::Invariant("the core's certificate is malformed"));
        };
        if let Some(other) = self.certified.take_if(|other| other.block != certificate.block) {
            return self.halt_for_fork(other, certificate);
        }
        let pending = self.blocks.get(self.height, certificate.block);
        let Some(block) = pending.and_then(|pending| pending.block.clone()) else {
            return self.halt(Halt::Invariant("a decided block is missing"));
        };
        if let Some(reason) = self.find_foreign_signature(&certificate) {
            return self.halt(reason);
        }
        // Peers may need our precommit, and the process may end with the commit, as for an upgrade.
        self.request_signatures();
        self.patience.decide(self.now);
        self.decided.insert(self.height, certificate.clone());
        self.queue_output(PendingOutput::Commit(block, certificate));
    }

    /// Adds the equivocations that the core collected (up to three pairs per validator) to the
    /// message pool, which reports those that it did not know.
    fn pool_core_evidence(&mut self, evidence: &MisbehaviorEvidence<Ctx>) {
        for (_, pairs) in evidence.votes.iter() {
            let votes = pairs.iter().flat_map(|(a, b)| [a, b]);
            for vote in votes.filter_map(our_vote) {
                self.add_to_pool(PoolMessage::Vote(vote));
            }
        }
        for (_, pairs) in evidence.proposals.iter() {
            let proposals = pairs.iter().flat_map(|(a, b)| [a, b]);
            for proposal in proposals.filter_map(our_proposal) {
                self.add_to_pool(PoolMessage::Proposal(proposal));
            }
        }
    }
}

/// The timer for a timeout of the core; `None` for `FinalizeHeight`, which is never scheduled.
fn timer_of(timeout: Timeout) -> Option<(TimerKind, Round)> {
    let kind = match timeout.kind {
        TimeoutKind::Propose => TimerKind::Propose,
        TimeoutKind::Prevote => TimerKind::Prevote,
        TimeoutKind::Precommit => TimerKind::Precommit,
        TimeoutKind::Rebroadcast => TimerKind::Rebroadcast,
        TimeoutKind::FinalizeHeight(_) => return None,
    };
    Some((kind, our_round(timeout.round)?))
}

/// The core's timeout for a timer; `None` for timers that the core did not schedule.
pub(crate) fn timeout_of(kind: TimerKind, round: Round) -> Option<Timeout> {
    let round = arc_malachitebft_core_types::Round::new(round.0);
    match kind {
        TimerKind::Propose => Some(Timeout::propose(round)),
        TimerKind::Prevote => Some(Timeout::prevote(round)),
        TimerKind::Precommit => Some(Timeout::precommit(round)),
        TimerKind::Rebroadcast => Some(Timeout::rebroadcast(round)),
        _ => None,
    }
}
