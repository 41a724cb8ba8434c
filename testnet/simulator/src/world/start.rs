//! Starts and stops simulated nodes. A start recovers the disk, replays the block log into the app,
//! boots the consensus machine and announces the node's tip to its peers.

use palisade_consensus::{BootState, Machine};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::roster::Roster;
use palisade_protocol::units::Height;

use super::{ProcessEvent, WireMessage, World};
use crate::app::{App, DurableBlock, Replay, Violation};
use crate::byzantine::BYZANTINE_INTERVAL;
use crate::node::{RecoveredNode, SimulatedNode};
use crate::plan::SimulatedRole;
use crate::time::Micros;

/// Distance between the first timer epochs of two incarnations of a node. It is large so that a
/// restarted process never reuses the id of an earlier timer.
const EPOCHS_PER_INCARNATION: u64 = 1 << 32;
/// Number of past validator sets that a machine gets at boot, to detect equivocation at past
/// heights. A real node passes more (`PAST_ROSTERS` in `actors`).
const PAST_SETS: u64 = 16;
/// Interval of status messages, as in `net`.
const STATUS_INTERVAL: Micros = Micros::from_ms(10_000);

impl<A: App> World<A> {
    pub(super) fn start(&mut self, node: usize) {
        // Adds the event to the digest of the run.
        self.trace.update_digest(u64::try_from(node).unwrap_or(0));
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        if state.is_up() || state.stopped.is_some() {
            return;
        }
        state.incarnation += 1;
        match state.recover() {
            Ok(recovered) => self.boot(node, recovered),
            Err(reason) => self.stop(node, format!("refuses to start: {reason}")),
        }
    }

    /// Stops a node permanently. Checks invariant H of docs/simulator.md: an honest node with a
    /// good disk never stops.
    pub(super) fn stop(&mut self, node: usize, text: String) {
        self.trace.log(self.now, node, || format!("stops: {text}"));
        if let Some(state) = self.nodes.get_mut(node) {
            state.end_process();
            state.stopped = Some(text.clone());
        }
        if self.plan.role(node) == SimulatedRole::Honest {
            self.fail(Violation::new("H", format!("n{node} stops: {text}")));
        }
    }

    fn boot(&mut self, node: usize, recovered: RecoveredNode) {
        let app = self.with_cx(node, |shared, cx| A::start(shared, cx, &recovered.files));
        let Some(state) = self.nodes.get_mut(node) else {
            return;
        };
        state.app = Some(app);
        let blocks: Vec<_> = state.blocks.values().cloned().collect();
        for (block, certificate) in blocks {
            let committed =
                DurableBlock { block: &block, certificate: &certificate, replay: Replay::Yes };
            if !self.apply(node, &committed) {
                return;
            }
        }
        let Some(boot) = self.boot_config(node, &recovered) else {
            return;
        };
        let tip = boot.committed;
        self.trace.log(self.now, node, || format!("starts after {tip}"));
        match Machine::boot(boot) {
            Ok((machine, effects)) => {
                if let Some(state) = self.nodes.get_mut(node) {
                    state.machine = Some(machine);
                }
                self.checks.progress.process_started(node, self.now);
                self.perform(node, effects);
            }
            Err(halt) => return self.stop(node, halt.to_string()),
        }
        self.with_app(node, |app, shared, cx| app.recovered(shared, cx));
        self.send_hello(node);
        // A twin runs an unmodified machine; its only fault is that another node has its key.
        if self.plan.role(node).is_byzantine() && self.plan.role(node) != SimulatedRole::Twin {
            self.schedule(node, BYZANTINE_INTERVAL, ProcessEvent::ByzantineAction);
        }
    }

    /// Exchanges tips with all peers, as `net` does on connection, and starts the status timer.
    fn send_hello(&mut self, node: usize) {
        let tip = self.nodes.get(node).map(SimulatedNode::tip).unwrap_or_default();
        self.send_all(node, &WireMessage::Hello(tip));
        self.schedule(node, STATUS_INTERVAL, ProcessEvent::Status);
    }

    pub(super) fn broadcast_status(&mut self, node: usize) {
        let tip = self.nodes.get(node).map(SimulatedNode::tip).unwrap_or_default();
        self.send_all(node, &WireMessage::Status(tip));
        self.schedule(node, STATUS_INTERVAL, ProcessEvent::Status);
    }

    fn boot_config(&mut self, node: usize, recovered: &RecoveredNode) -> Option<BootState> {
        let secret = self.consensus_secret(node);
        let state = self.nodes.get_mut(node)?;
        let committed = state.tip();
        let first = committed.minus(PAST_SETS);
        let rosters = state.rosters.range(first..=committed.plus(2));
        state.epoch = state.incarnation * EPOCHS_PER_INCARNATION;
        Some(BootState {
            chain: state.chain,
            committed,
            rosters: rosters.map(|(height, roster)| (*height, roster.clone())).collect(),
            timing: self.timing,
            key: Some(secret.public()),
            last_signed: Some(recovered.last_signed),
            log: recovered.log.clone(),
            epoch: state.epoch,
            // A real node uses a random secret. The incarnation is reproducible, and still gives
            // each restart another order of equally ranked peers.
            peer_order: state.incarnation,
        })
    }

    /// The consensus key with which a node signs the next height.
    pub(crate) fn consensus_secret(&self, node: usize) -> SecretKey {
        let app = self.nodes.get(node).and_then(|node| node.app.as_ref());
        let member = self.plan.member_of(node);
        self.keys.consensus(member, app.map_or(0, App::key_serial))
    }

    /// Gives the machine the key of the next height if a rotation has replaced the current one.
    pub(super) fn update_signer(&mut self, node: usize) {
        let secret = self.consensus_secret(node);
        let state = self.nodes.get_mut(node);
        if let Some(machine) = state.and_then(|state| state.machine.as_mut())
            && machine.next_key() != Some(secret.public())
        {
            machine.replace_key(secret.public());
        }
    }

    /// Applies a decided block to the app, which returns the roster of two heights later. Returns
    /// false if the node is down, or if the app rejects the block, which ends the run.
    pub(super) fn apply(&mut self, node: usize, committed: &DurableBlock<'_>) -> bool {
        let height = committed.certificate.height;
        let roster = self.with_app(node, |app, shared, cx| app.commit(shared, cx, committed));
        match roster {
            Some(Ok(roster)) => {
                if let Some(state) = self.nodes.get_mut(node) {
                    state.rosters.insert(height.plus(2), roster);
                }
            }
            Some(Err(violation)) => {
                self.fail(violation);
                return false;
            }
            None => return false,
        }
        self.check_root(node, height);
        true
    }

    /// The roster (validator set and proposer order) of a height, as a node knows it.
    pub(crate) fn roster_of(&self, node: usize, height: Height) -> Option<&Roster> {
        self.nodes.get(node)?.rosters.get(&height)
    }
}
