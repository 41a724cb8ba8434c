//! Calls from the `World` into a node's application (`App`).
//!
//! During a call the app collects effects in its `AppContext`: timers, messages and disk writes. The
//! world performs them after the call has returned.

use std::sync::Arc;

use palisade_consensus::Input;
use palisade_protocol::units::Height;

use super::{ProcessEvent, SimulationEvent, WireMessage, World};
use crate::app::{App, AppContext, AppEffect, MessageSender, Violation};
use crate::plan::Crash;
use crate::time::Micros;

impl<A: App> World<A> {
    /// Calls a node's app and performs its effects. `None` if the node is down.
    pub(crate) fn with_app<R>(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut A, &mut A::SharedState, &mut AppContext<'_>) -> R,
    ) -> Option<R> {
        let mut app = self.nodes.get_mut(node)?.app.take()?;
        let load = app.load();
        let result = self.with_cx(node, |shared, cx| call(&mut app, shared, cx));
        if app.load() != load {
            self.schedule(node, Micros(0), ProcessEvent::Input(Box::new(Input::Load(app.load()))));
        }
        if let Some(node) = self.nodes.get_mut(node) {
            node.app = Some(app);
        }
        Some(result)
    }

    /// Runs `call` with the shared state and a node's `AppContext`, then performs its effects.
    pub(crate) fn with_cx<R>(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut A::SharedState, &mut AppContext<'_>) -> R,
    ) -> R {
        let mut cx = AppContext {
            now: self.now,
            node,
            plan: &self.plan,
            keys: &self.keys,
            rng: &mut self.app_rng,
            trace: &mut self.trace,
            effects: Vec::new(),
        };
        let result = call(&mut self.shared, &mut cx);
        for effect in cx.effects {
            self.perform_app_effect(node, effect);
        }
        result
    }

    fn perform_app_effect(&mut self, node: usize, effect: AppEffect) {
        match effect {
            AppEffect::Timer { after, token } => {
                self.schedule(node, after, ProcessEvent::App(token))
            }
            AppEffect::Broadcast { bytes } => self.send_all(node, &WireMessage::App(bytes)),
            AppEffect::Write { file, bytes, token } => {
                if let Some(state) = self.nodes.get_mut(node) {
                    state.append_app_record(file, &bytes, token);
                }
                self.start_idle_disk(node);
            }
            AppEffect::ClientTimer { after, token } => {
                self.queue.put(self.now.plus(after), SimulationEvent::ClientTimer(token));
            }
            AppEffect::Submit { to, bytes } => {
                let delay = Micros(self.rng.between(500, 5_000));
                self.queue.put(self.now.plus(delay), SimulationEvent::Submit { to, bytes });
            }
            AppEffect::Crash { node, kind } => {
                self.queue.put(self.now, SimulationEvent::Crash(self.plan.crashes.len()));
                self.plan.crashes.push(Crash { at: self.now, node, downtime: Micros(0), kind });
            }
            AppEffect::Start { node } => self.queue.put(self.now, SimulationEvent::Start(node)),
            AppEffect::Fail(violation) => self.fail(violation),
        }
    }

    pub(super) fn app_timer(&mut self, node: usize, token: u64) {
        self.trace.update_digest(token);
        self.with_app(node, |app, shared, cx| app.timer(shared, cx, token));
    }

    pub(super) fn app_message(&mut self, to: usize, from: MessageSender, bytes: &Arc<[u8]>) {
        self.with_app(to, |app, shared, cx| app.message(shared, cx, from, bytes));
    }

    pub(super) fn submitted(&mut self, to: usize, bytes: &Arc<[u8]>) {
        self.app_message(to, MessageSender::Client, bytes);
    }

    /// Fires a timer of the clients. They belong to no node, so they use the context of node 0.
    pub(super) fn client_timer(&mut self, token: u64) {
        self.trace.update_digest(token);
        self.with_cx(0, |shared, cx| A::client_timer(shared, cx, token));
    }

    /// Checks invariant R of docs/simulator.md: all nodes have the same state root at a height.
    pub(super) fn check_root(&mut self, node: usize, height: Height) {
        let Some(root) = self.nodes.get(node).and_then(|n| n.app.as_ref()).map(App::root) else {
            return;
        };
        self.trace.update_digest_with(&root);
        let first = *self.checks.roots.entry(height).or_insert(root);
        if first != root {
            let text = format!("n{node} has state root {root} after {height}, others {first}");
            self.fail(Violation::new("R", text));
        }
    }
}
