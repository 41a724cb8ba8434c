//! Timing invariants of consensus (docs/simulator.md). S: honest nodes start heights one block
//! interval apart on average, and are never more than `EARLY_HEIGHTS` ahead of that. Y: an honest node that learns of an honest peer's higher tip (the height
//! of its last block) catches up within `BEHIND_MAX`.

use std::collections::BTreeMap;

use palisade_protocol::units::Height;

use crate::app::{App, Violation};
use crate::plan::SimulatedRole;
use crate::time::Micros;
use crate::world::World;

/// Maximum time that a node may take to catch up after it has learned of a higher tip. The time
/// starts no earlier than the global stabilisation time (GST), as earlier requests may be lost.
const BEHIND_MAX: Micros = Micros::from_ms(4_000);
const EARLY_HEIGHTS: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct PaceChecks {
    /// The highest height that an honest node has started.
    started: Height,
    /// When the next height would start if none were early.
    next_due: Micros,
    /// For each node, when its process first received each tip from an honest peer.
    peer_tips: BTreeMap<usize, BTreeMap<Height, Micros>>,
    /// Start of each node's process. Its first height starts at once, without a block interval.
    process_starts: BTreeMap<usize, Micros>,
}

impl PaceChecks {
    pub(crate) fn process_started(&mut self, node: usize, now: Micros) {
        self.process_starts.insert(node, now);
        // A process starts with a full bucket.
        self.next_due = now;
        self.peer_tips.remove(&node);
    }

    pub(crate) fn peer_tip_received(&mut self, node: usize, tip: Height, now: Micros) {
        let peer_tips = self.peer_tips.entry(node).or_default();
        peer_tips.entry(tip).or_insert(now);
    }

    /// The time at which a node first learned of a tip above `height`.
    fn behind_since(&self, node: usize, height: Height) -> Option<Micros> {
        let peer_tips = self.peer_tips.get(&node)?;
        peer_tips.range(height.next()..).map(|(_, at)| *at).min()
    }
}

impl<A: App> World<A> {
    /// Checks S when a node starts a height, whatever byzantine nodes send.
    pub(crate) fn check_block_interval(&mut self, node: usize, interval: Micros) {
        let machine = self.nodes.get(node).and_then(|node| node.machine.as_ref());
        let Some(height) = machine.map(palisade_consensus::Machine::height) else {
            return;
        };
        let progress = &mut self.checks.progress;
        if self.plan.role(node) != SimulatedRole::Honest || height <= progress.started {
            return;
        }
        progress.started = height;
        if progress.process_starts.get(&node) == Some(&self.now) {
            return;
        }
        let due = progress.next_due;
        progress.next_due = due.max(self.now).plus(interval);
        if self.now.plus(Micros(EARLY_HEIGHTS * interval.0)) < due {
            let text =
                format!("n{node} starts height {height} at {:?}, long before {due:?}", self.now);
            self.fail(Violation::new("S", text));
        }
    }

    /// Checks Y when a node commits `height`: at most `BEHIND_MAX` has passed since the node
    /// learned of a tip above `height`. A node that never commits again violates L1 instead.
    pub(crate) fn check_progress(&mut self, node: usize, height: Height) {
        if self.plan.role(node) != SimulatedRole::Honest {
            return;
        }
        let Some(since) = self.checks.progress.behind_since(node, height) else {
            return;
        };
        let since = since.max(self.plan.gst);
        if self.now > since.plus(BEHIND_MAX) {
            let text =
                format!("n{node} commits height {height} too late; it has lagged since {since:?}");
            self.fail(Violation::new("Y", text));
        }
    }
}
