//! Drives the consensus state machine of each node: gives it inputs and performs its effects on the
//! simulated network, disk and clock.
//!
//! The invariants of docs/simulator.md are checked as the effects occur. Byzantine nodes run the
//! same machine, and hooks such as `alter_outgoing` and `corrupt_block` change what they send.
//! These hooks do nothing for an honest node.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use palisade_consensus::{
    BroadcastKind, Effect, Input, OutgoingMessage, TimerId, TimerKind, WalSeq,
};
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use super::deliver::{encode_gossip, node_of};
use super::{ProcessEvent, WireMessage, World};
use crate::app::{App, DurableBlock, Replay, Violation};
use crate::invariants::check_sizes;
use crate::keys::KeyPurpose;
use crate::node::CompletedSync;
use crate::time::Micros;
use crate::trace::EventTrace;
use crate::trace::effect::describe;

impl<A: App> World<A> {
    /// Gives an input to a node's machine and performs the effects. Does nothing if it is down.
    pub(crate) fn step(&mut self, node: usize, input: Input) {
        let Some(machine) = self.nodes.get_mut(node).and_then(|n| n.machine.as_mut()) else {
            return;
        };
        machine.set_time(Duration::from_micros(self.now.0));
        let effects = machine.step(input);
        // Invariant B: the machine stays within its size limits. With a hundred validators the
        // check takes as long as the step itself, so large runs skip it for some events.
        let is_due = self.counts.events.is_multiple_of(self.size_check_every);
        if is_due && let Err(text) = check_sizes(machine) {
            self.fail(Violation::new("B", format!("n{node}: {text}")));
        }
        self.perform(node, effects);
    }

    /// Fires a consensus timer. Checks invariant T: a timer of an earlier height or process has no effect.
    pub(super) fn timer(&mut self, node: usize, id: TimerId) {
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        let is_stale = id.epoch < state.epoch;
        let Some(machine) = state.machine.as_mut() else {
            return;
        };
        machine.set_time(Duration::from_micros(self.now.0));
        let effects = machine.step(Input::Timeout(id));
        if is_stale && !effects.is_empty() {
            let text = format!("n{node} acted on {id:?} of an earlier height: {effects:?}");
            return self.fail(Violation::new("T", text));
        }
        self.perform(node, effects);
    }

    pub(crate) fn perform(&mut self, node: usize, effects: Vec<Effect>) {
        for effect in effects {
            add_to_digest(&mut self.trace, &effect);
            self.trace.log(self.now, node, || describe(&effect));
            self.perform_one(node, effect);
        }
    }

    fn perform_one(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::SetTimer(id, after) => {
                if id.kind == TimerKind::BlockInterval {
                    self.check_block_interval(node, after.into());
                }
                if let Some(state) = self.nodes.get_mut(node) {
                    state.epoch = state.epoch.max(id.epoch);
                }
                self.schedule(node, Micros::from(after), ProcessEvent::Timer(id));
            }
            // Cancelled timers still fire, to test that the machine tolerates late timeouts.
            Effect::CancelTimer(_) => {}
            Effect::Wal { records, sign_mark, seq } => {
                if let Some(state) = self.nodes.get_mut(node) {
                    state.append_to_wal(records, sign_mark, seq);
                }
                self.start_idle_disk(node);
            }
            Effect::Sign(message) => self.sign(node, message),
            Effect::Broadcast { after, message, delivery } => {
                self.broadcast(node, after, &message, delivery);
            }
            Effect::Commit { after, block, certificate } => {
                self.commit(node, after, block, certificate);
            }
            Effect::FetchBlock { id, peer } => {
                self.check_block_is_due(node, id);
                self.send(node, node_of(&peer), WireMessage::BlockRequest(id));
            }
            Effect::RequestBlocks { peer, from } => {
                self.send(node, node_of(&peer), WireMessage::SyncRequest(from));
            }
            Effect::Build { height, round } => self.build(node, height, round),
            Effect::Validate { height, id, block } => self.validate(node, height, id, &block),
            Effect::Equivocation(pair) => {
                if let Err(violation) = self.checks.check_evidence(node, &pair) {
                    self.fail(violation);
                }
                self.with_app(node, |app, shared, cx| app.equivocation_found(shared, cx, &pair));
            }
            Effect::Fork(conflict) => self.stop(node, format!("fork: {conflict:?}")),
            Effect::Halt(reason) => self.stop(node, reason.to_string()),
        }
    }

    /// Broadcasts a message of a node's machine. The WAL must be durable up to the batch `after`.
    fn broadcast(
        &mut self,
        node: usize,
        after: WalSeq,
        message: &OutgoingMessage,
        delivery: BroadcastKind,
    ) {
        let Some(state) = self.nodes.get(node) else {
            return;
        };
        let durable = state.durable;
        let last_signed = state.last_signed;
        let checked =
            self.checks.check_broadcast(node, (after, durable), last_signed, message, delivery);
        if let Err(violation) = checked {
            return self.fail(violation);
        }
        if self.alter_outgoing(node, message) {
            return;
        }
        self.publish(node, message);
    }

    /// Sends a message to all nodes, unaltered.
    pub(crate) fn publish(&mut self, node: usize, message: &OutgoingMessage) {
        if let Some(wire) = self.to_wire(node, message) {
            self.send_all(node, &wire);
        }
    }

    pub(crate) fn to_wire(&self, node: usize, message: &OutgoingMessage) -> Option<WireMessage> {
        let chain = self.nodes.get(node)?.chain;
        let relay = self.keys.secret(KeyPurpose::Session, self.plan.member_of(node));
        Some(WireMessage::Gossip(Rc::new(encode_gossip(&chain, &relay, message)?)))
    }

    /// Checks a decided block and appends it to the block log. The WAL must be durable up to the
    /// batch `after` (invariant W).
    fn commit(
        &mut self,
        node: usize,
        after: WalSeq,
        block: Arc<[u8]>,
        certificate: CommitCertificate,
    ) {
        let durable = self.nodes.get(node).map(|state| state.durable).unwrap_or_default();
        if durable < after {
            let text = format!("n{node} commits {} before its WAL is durable", certificate.height);
            return self.fail(Violation::new("W", text));
        }
        let roster = self.roster_of(node, certificate.height);
        let set = roster.map(|roster| roster.set().clone());
        let is_honest = !self.plan.role(node).is_byzantine();
        if let Err(violation) =
            self.checks.check_commit(node, is_honest, set.as_ref(), &certificate, &block)
        {
            return self.fail(violation);
        }
        self.check_progress(node, certificate.height);
        self.send_certificate_early(node, &certificate);
        if let Some(state) = self.nodes.get_mut(node) {
            state.append_block(block, certificate);
        }
        self.start_idle_disk(node);
    }

    fn build(&mut self, node: usize, height: Height, round: Round) {
        let built = self.with_app(node, |app, shared, cx| app.build(shared, cx, height, round));
        let Some(block) = built else { return };
        let block = self.corrupt_block(node, block);
        let id = block.id();
        let block = Arc::from(block.to_bytes());
        let delay = Micros(self.rng.between(500, 4_000));
        let input = Input::Built { height, round, id, block };
        self.schedule(node, delay, ProcessEvent::Input(Box::new(input)));
    }

    fn validate(
        &mut self,
        node: usize,
        height: Height,
        id: palisade_protocol::digest::BlockId,
        block: &Arc<[u8]>,
    ) {
        self.check_block_is_due(node, id);
        let validated =
            self.with_app(node, |app, shared, cx| app.validate(shared, cx, height, block));
        let Some(verdict) = validated else { return };
        let verdict = self.approve_invalid_block(node, verdict);
        let delay = Micros(self.rng.between(200, 2_000));
        let input = Input::Verdict { height, id, verdict };
        self.schedule(node, delay, ProcessEvent::Input(Box::new(input)));
    }

    /// Starts the disk if it was idle before the write that was just queued. It syncs one write at a time.
    pub(super) fn start_idle_disk(&mut self, node: usize) {
        if self.nodes.get(node).is_some_and(|state| state.pending_syncs.len() == 1) {
            self.schedule_sync(node);
        }
    }

    fn schedule_sync(&mut self, node: usize) {
        let delay = Micros(self.rng.between(100, self.plan.sync_max.0));
        self.schedule(node, delay, ProcessEvent::Disk);
    }

    /// Completes a node's oldest disk sync and reports it to the machine or the app.
    pub(super) fn complete_sync(&mut self, node: usize) {
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        let Some(completed) = state.complete_sync() else {
            return;
        };
        if !state.pending_syncs.is_empty() {
            self.schedule_sync(node);
        }
        match completed {
            CompletedSync::WalOnly => {}
            CompletedSync::WalBatch(seq) => self.step(node, Input::Durable(seq)),
            CompletedSync::AppFile(token) => {
                self.with_app(node, |app, shared, cx| app.stored(shared, cx, token));
            }
            CompletedSync::Block(block, certificate) => {
                let height = certificate.height;
                let committed =
                    DurableBlock { block: &block, certificate: &certificate, replay: Replay::No };
                // Applying a block yields the validator set of two heights later.
                if self.apply(node, &committed)
                    && let Some(roster) = self.roster_of(node, height.plus(2)).cloned()
                {
                    self.update_signer(node);
                    self.step(node, Input::Committed { height, roster });
                }
            }
        }
    }
}

/// Adds an effect to the digest of the run. The shifts and constants are arbitrary: they only make
/// different effects contribute different values.
fn add_to_digest(trace: &mut EventTrace, effect: &Effect) {
    match effect {
        Effect::SetTimer(id, after) => {
            trace.update_digest(id.epoch << 8 | u64::from(id.round.0));
            trace.update_digest(Micros::from(*after).0);
        }
        Effect::CancelTimer(id) => trace.update_digest(id.epoch << 8 | 1),
        Effect::Wal { records, seq, .. } => {
            trace.update_digest(seq.0 << 16 | u64::try_from(records.len()).unwrap_or(0));
        }
        Effect::Broadcast { after, message, .. } => {
            trace.update_digest(after.0);
            match message {
                OutgoingMessage::Vote(vote) => {
                    let block =
                        vote.message.block.unwrap_or(palisade_protocol::digest::BlockId::ZERO);
                    trace.update_digest_with(&block.0);
                    trace.update_digest(u64::from(vote.message.round.0));
                }
                OutgoingMessage::Proposal(proposal, _) => {
                    trace.update_digest_with(&proposal.message.block.0)
                }
                OutgoingMessage::Certificate(certificate) => {
                    trace.update_digest(certificate.height().0)
                }
            }
        }
        Effect::Commit { certificate, .. } => trace.update_digest_with(&certificate.block.0),
        Effect::FetchBlock { id, .. } | Effect::Validate { id, .. } => {
            trace.update_digest_with(&id.0)
        }
        Effect::Build { height, round } => trace.update_digest(height.0 << 8 | u64::from(round.0)),
        Effect::RequestBlocks { from, .. } => trace.update_digest(from.0),
        Effect::Equivocation(pair) => trace.update_digest(pair.height().0 << 3),
        Effect::Sign(_) => trace.update_digest(4),
        Effect::Fork(_) => trace.update_digest(2),
        Effect::Halt(_) => trace.update_digest(3),
    }
}
