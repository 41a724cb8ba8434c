//! The simulated world: nodes, links and the event loop.
//!
//! `World::run` handles events in the order of virtual time and injects the faults of the `SimulationPlan`.
//! New faults begin only before the global stabilisation time (GST), apart from those of byzantine
//! nodes. At GST the world fixes a goal height. The run succeeds when all honest nodes have reached
//! it and the clients have finished. It fails when an invariant is violated or time runs out.
//! docs/simulator.md lists the invariants by their short names, such as `L1`.

mod apps;
mod deliver;
mod faults;
mod perform;
mod signer;
mod start;
mod wire;

use std::sync::Arc;

use palisade_consensus::{Input, TimerId, Timing};
use palisade_protocol::units::Height;

use super::app::{App, Violation};
use super::byzantine::ByzantineState;
use super::invariants::AgreementChecks;
use super::keys::{KeyPurpose, Keyring};
use super::node::SimulatedNode;
use super::plan::{SimulatedRole, SimulationPlan};
use super::rng::Rng;
use super::time::{EventQueue, Micros};
use super::trace::{EventTrace, Tracing};
pub(crate) use wire::{DecodedGossip, WireMessage};

/// Number of blocks that the honest nodes must add to their highest tip after GST.
const BLOCKS_AFTER_GST: u64 = 3;
/// Longest time after GST until all honest nodes reach the goal height.
const GOAL_TIMEOUT: Micros = Micros::from_ms(90_000);
/// Extra time for open jobs to finish once the goal height is reached. Jobs advance with blocks,
/// which a silent validator or a slow clock delays.
const JOBS_TIMEOUT: Micros = Micros::from_ms(60_000);

/// An event of one node process; dropped if that process has ended.
#[derive(Debug, Clone)]
pub(crate) enum ProcessEvent {
    /// A timer of the consensus machine.
    Timer(TimerId),
    /// The oldest pending disk sync completes.
    Disk,
    /// A delayed input for the consensus machine, such as the result of validating a block.
    Input(Box<Input>),
    /// A timer of the app, with its token.
    App(u64),
    /// The node broadcasts its tip.
    Status,
    ByzantineAction,
}

#[derive(Debug, Clone)]
pub(crate) enum SimulationEvent {
    Deliver {
        from: usize,
        to: usize,
        wire: WireMessage,
    },
    Process {
        node: usize,
        incarnation: u64,
        event: ProcessEvent,
    },
    /// The crash with this index in `SimulationPlan::crashes`.
    Crash(usize),
    /// The node with this index starts or restarts.
    Start(usize),
    /// A timer of the simulated clients, with its token.
    ClientTimer(u64),
    /// A client's message arrives at the node `to`.
    Submit {
        to: usize,
        bytes: Arc<[u8]>,
    },
}

/// Numbers of events, messages and bytes in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SimulationCounts {
    pub events: u64,
    /// Messages sent between nodes.
    pub messages: u64,
    /// Encoded size of these messages.
    pub bytes: u64,
}

#[derive(Debug)]
pub(crate) struct World<A: App> {
    pub(crate) plan: SimulationPlan,
    pub(crate) keys: Keyring,
    pub(crate) shared: A::SharedState,
    pub(crate) nodes: Vec<SimulatedNode<A>>,
    pub(crate) byzantine: Vec<ByzantineState>,
    pub(crate) queue: EventQueue<SimulationEvent>,
    pub(crate) now: Micros,
    pub(crate) rng: Rng,
    /// Randomness of the apps and clients. Links, disks and byzantine roles draw from `rng`.
    pub(crate) app_rng: Rng,
    pub(crate) trace: EventTrace,
    pub(crate) checks: AgreementChecks,
    pub(crate) violation: Option<Violation>,
    pub(crate) counts: SimulationCounts,
    pub(crate) timing: Timing,
    /// Events between two checks of invariant B (the consensus machine stays within its size limits); 1 with up to
    /// 31 validators.
    pub(crate) size_check_every: u64,
    /// The height that every honest node must reach; fixed at GST.
    goal: Option<Height>,
}

impl<A: App> World<A> {
    pub(crate) fn new(plan: SimulationPlan, tracing: Tracing) -> Self {
        let keys = Keyring::new(plan.seed, plan.setup.signatures);
        let mut app_rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"apps").into());
        let shared = A::shared(&plan, &keys, &mut app_rng);
        let chain = A::chain(&shared);
        let rosters = A::first_rosters(&shared);
        let new_node = |node: usize| {
            let key = keys.public(KeyPurpose::Consensus, plan.member_of(node));
            let mut node = SimulatedNode::new(chain, key, rosters.clone());
            node.init();
            node
        };
        let nodes = (0..plan.nodes()).map(new_node).collect();
        let mut world = Self {
            nodes,
            shared,
            byzantine: (0..plan.nodes()).map(|_| ByzantineState::default()).collect(),
            queue: EventQueue::default(),
            now: Micros(0),
            rng: Rng::new(plan.seed).fork(u32::from_be_bytes(*b"netw").into()),
            app_rng,
            trace: EventTrace::new(plan.seed, tracing),
            checks: AgreementChecks::new(&plan, &keys, chain),
            violation: None,
            counts: SimulationCounts::default(),
            timing: Timing::from(&crate::genesis::cluster_params()),
            size_check_every: u64::try_from(plan.members / 16).unwrap_or(1).max(1),
            goal: None,
            keys,
            plan,
        };
        world.schedule_starts_and_crashes();
        world
    }

    fn schedule_starts_and_crashes(&mut self) {
        // Token 0 starts the clients.
        self.queue.put(Micros(0), SimulationEvent::ClientTimer(0));
        for node in 0..self.plan.nodes() {
            if self.plan.role(node) != SimulatedRole::Silent {
                // Under `FaultProfile::Calm` all nodes start at 0, because a late node misses messages.
                let latest_us = if self.checks.is_calm() { 1 } else { 50_000 };
                let at = Micros(self.rng.below(latest_us));
                self.queue.put(at, SimulationEvent::Start(node));
            }
        }
        for (index, crash) in self.plan.crashes.iter().enumerate() {
            self.queue.put(crash.at, SimulationEvent::Crash(index));
            self.queue.put(crash.at.plus(crash.downtime), SimulationEvent::Start(crash.node));
        }
    }

    /// Runs until `is_done` holds, an invariant is violated or time runs out. Stops without a
    /// verdict if faulty validators come to hold a third of the voting power.
    pub(crate) fn run(&mut self) {
        let limit = self.plan.gst.plus(GOAL_TIMEOUT);
        while self.violation.is_none() {
            if A::is_inconclusive(&self.shared) {
                return;
            }
            if self.is_done() {
                self.check_end();
                return;
            }
            match self.queue.take() {
                Some((at, event))
                    if at <= limit
                        || (at <= limit.plus(JOBS_TIMEOUT) && self.has_reached_goal()) =>
                {
                    self.now = at;
                    self.counts.events += 1;
                    self.handle(event);
                }
                _ => return self.report_stall(),
            }
        }
    }

    fn handle(&mut self, event: SimulationEvent) {
        self.trace.update_digest(self.now.0);
        match event {
            SimulationEvent::Deliver { from, to, wire } => self.deliver(from, to, &wire),
            SimulationEvent::Process { node, incarnation, event } => {
                if self.nodes.get(node).is_some_and(|node| node.incarnation == incarnation) {
                    self.handle_process_event(node, event);
                }
            }
            SimulationEvent::Crash(index) => self.crash(index),
            SimulationEvent::Start(node) => self.start(node),
            SimulationEvent::ClientTimer(token) => self.client_timer(token),
            SimulationEvent::Submit { to, bytes } => self.submitted(to, &bytes),
        }
    }

    fn handle_process_event(&mut self, node: usize, event: ProcessEvent) {
        match event {
            ProcessEvent::Timer(id) => self.timer(node, id),
            ProcessEvent::Disk => self.complete_sync(node),
            ProcessEvent::Input(input) => self.step(node, *input),
            ProcessEvent::App(token) => self.app_timer(node, token),
            ProcessEvent::Status => self.broadcast_status(node),
            ProcessEvent::ByzantineAction => self.act_byzantine(node),
        }
    }

    /// Schedules an event of a node's current process.
    pub(crate) fn schedule(&mut self, node: usize, after: Micros, event: ProcessEvent) {
        if let Some(incarnation) = self.nodes.get(node).map(|node| node.incarnation) {
            let event = SimulationEvent::Process { node, incarnation, event };
            self.queue.put(self.now.plus(after), event);
        }
    }

    /// Sends a message over a link, which may delay, duplicate or lose it.
    pub(crate) fn send(&mut self, from: usize, to: usize, wire: WireMessage) {
        self.counts.messages += 1;
        self.counts.bytes += wire.encoded_len();
        let is_stable = self.now >= self.plan.gst;
        let links = if is_stable { self.plan.after } else { self.plan.before };
        let is_lost = !is_stable
            && (self.plan.is_cut(self.now, from, to)
                || self.rng.chance_permille(links.loss_permille));
        if is_lost {
            return;
        }
        if links.duplicate_permille > 0 && self.rng.chance_permille(links.duplicate_permille) {
            let delay = Micros(self.rng.between(links.delay_min.0, links.delay_max.0));
            let wire = wire.clone();
            self.queue.put(self.now.plus(delay), SimulationEvent::Deliver { from, to, wire });
        }
        let delay = Micros(self.rng.between(links.delay_min.0, links.delay_max.0));
        self.queue.put(self.now.plus(delay), SimulationEvent::Deliver { from, to, wire });
    }

    pub(crate) fn send_all(&mut self, from: usize, wire: &WireMessage) {
        for to in (0..self.nodes.len()).filter(|to| *to != from) {
            self.send(from, to, wire.clone());
        }
    }

    /// Ends the run with a violation. If there are several, the first one is reported.
    pub(crate) fn fail(&mut self, violation: Violation) {
        // The log line concerns the whole run, so it gets an index that no node has.
        let node = self.plan.nodes();
        self.trace.log(self.now, node, || {
            format!("VIOLATION {}: {}", violation.invariant, violation.detail)
        });
        self.violation.get_or_insert(violation);
    }

    /// Whether the honest nodes have reached the goal and accuse the same keys of equivocation, and
    /// the clients have finished. The first call after GST fixes the goal.
    fn is_done(&mut self) -> bool {
        if self.now < self.plan.gst {
            return false;
        }
        let tips = |world: &Self| -> Vec<Height> {
            world.plan.honest().filter_map(|n| world.nodes.get(n)).map(SimulatedNode::tip).collect()
        };
        let Some(goal) = self.goal else {
            let highest = tips(self).into_iter().max().unwrap_or_default();
            self.goal = Some(highest.plus(BLOCKS_AFTER_GST).max(Height(self.plan.setup.heights)));
            return false;
        };
        tips(self).into_iter().all(|tip| tip >= goal)
            && A::is_done(&self.shared)
            && self.differing_accusation().is_none()
    }

    /// The first honest node that has not reached the goal.
    fn first_behind_goal(&self) -> Option<usize> {
        let goal = self.goal.unwrap_or_default();
        let mut honest = self.plan.honest();
        honest.find(|n| self.nodes.get(*n).is_none_or(|n| n.tip() < goal))
    }

    /// Whether consensus has reached its goal, so that only jobs can be unfinished.
    fn has_reached_goal(&self) -> bool {
        self.first_behind_goal().is_none() && self.differing_accusation().is_none()
    }

    /// Fails a run that is out of time or events, and names the condition that it did not meet.
    fn report_stall(&mut self) {
        let goal = self.goal.unwrap_or_default();
        let violation = match (self.first_behind_goal(), self.differing_accusation()) {
            (Some(node), _) => {
                let tips: Vec<u64> = self.nodes.iter().map(|node| node.tip().0).collect();
                Violation::new("L1", format!("n{node} did not reach {goal}: tips {tips:?}"))
            }
            (None, Some(violation)) => violation,
            (None, None) => {
                let unfinished = A::describe_unfinished(&self.shared);
                Violation::new("L1", format!("the clients still wait for: {unfinished}"))
            }
        };
        self.fail(violation);
    }

    fn check_end(&mut self) {
        if let Err(violation) = A::check_end(&mut self.shared) {
            self.fail(violation);
        }
    }

    /// The lowest tip of the honest nodes.
    pub(crate) fn lowest_honest_tip(&self) -> u64 {
        let tips = self.plan.honest().filter_map(|n| self.nodes.get(n)).map(SimulatedNode::tip);
        tips.min().unwrap_or_default().0
    }
}
