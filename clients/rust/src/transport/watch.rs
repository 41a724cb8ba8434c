//! [`NodeWatch`]: leaves a node that has stopped answering, without waiting for the timeouts of its requests.
//!
//! The time of a request tells nothing, because an upload or a job may take long. So while anything waits for a
//! node that is quiet, a thread asks it for its status, which a running node answers at once:
//!
//! ```text
//! quiet for 0.4 s -> no status in 0.6 s -> another node answers -> left: its requests end, new ones fail at once
//!                                                                     -> it answers again: it can be used again
//! ```
//! An ended request fails with `api.unreachable`, like one whose answer was lost. A payment is therefore sent
//! again as it is, and never signed anew. No node is left unless another is seen to answer, so a slow network or a
//! busy client changes nothing.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use palisade_api::endpoints::{Endpoint as _, GetStatus};
use palisade_clock::Deadline;
use parking_lot::{Mutex, MutexGuard};
use ureq::Agent;

use super::known_nodes::KnownNodes;
use super::response::{RESPONSE_BYTES_MAX, read_body};

/// With [`PROBE_TIMEOUT`], this leaves a second to repeat a request, if a frozen node is to cost at most 2 s.
const QUIET_MAX: Duration = Duration::from_millis(400);
const PROBE_TIMEOUT: Duration = Duration::from_millis(600);
/// Clients with one address share its rate limit, which their probes must not use up.
const QUIET_MAX_WHEN_LIMITED: Duration = Duration::from_secs(5);
/// For the probes of a node that was left. Each leaves a connection in the queue of a frozen node.
const RETURN_TIMEOUT: Duration = Duration::from_secs(20);

/// The connections to each known node, and what is known about its answers.
pub(super) struct NodeWatch {
    nodes: Arc<KnownNodes>,
    links: Vec<Link>,
    new_agent: Box<dyn Fn() -> Agent + Send + Sync>,
}

struct Link {
    /// Its requests are never ended early.
    patient: Agent,
    state: Mutex<LinkState>,
}

struct LinkState {
    /// It is shut down while the node is left.
    agent: Agent,
    waiters: usize,
    probe_at: Deadline,
    has_thread: bool,
}

enum ProbeResult {
    Status(u16),
    /// Requests fail as quickly, and their callers then choose another node.
    Failure,
    Silence,
}

/// Keeps a node under watch until it is dropped.
#[derive(Debug)]
pub(crate) struct Watching {
    watch: Arc<NodeWatch>,
    position: usize,
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.watch.state(self.position).waiters -= 1;
    }
}

impl fmt::Debug for NodeWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeWatch").finish_non_exhaustive()
    }
}

impl NodeWatch {
    pub(super) fn new(
        nodes: Arc<KnownNodes>,
        new_agent: impl Fn() -> Agent + Send + Sync + 'static,
    ) -> Self {
        let link = |_| {
            let probe_at = Deadline::after(QUIET_MAX);
            let state = LinkState { agent: new_agent(), waiters: 0, probe_at, has_thread: false };
            Link { patient: new_agent(), state: Mutex::new(state) }
        };
        let links = (0..nodes.count()).map(link).collect();
        Self { nodes, links, new_agent: Box::new(new_agent) }
    }

    fn state(&self, position: usize) -> MutexGuard<'_, LinkState> {
        self.links[position].state.lock()
    }

    /// For requests that end when their node is left.
    pub(super) fn agent(&self, position: usize) -> Agent {
        self.state(position).agent.clone()
    }

    /// For requests that nobody would repeat at another node.
    pub(super) fn patient_agent(&self, position: usize) -> Agent {
        // An only node is never left, and needs no second set of connections.
        if self.links.len() == 1 {
            self.agent(position)
        } else {
            self.links[position].patient.clone()
        }
    }

    pub(super) fn begin(self: &Arc<Self>, position: usize) -> Watching {
        let mut state = self.state(position);
        if state.waiters == 0 {
            state.probe_at = Deadline::after(QUIET_MAX);
        }
        state.waiters += 1;
        if !state.has_thread && self.links.len() > 1 {
            let watch = Arc::downgrade(self);
            let thread = std::thread::Builder::new().name("palisade-watch".to_owned());
            state.has_thread = thread.spawn(move || Self::run(&watch, position)).is_ok();
        }
        Watching { watch: Arc::clone(self), position }
    }

    pub(super) fn note_answer(&self, position: usize) {
        self.state(position).probe_at = Deadline::after(QUIET_MAX);
    }

    /// The thread of one node. It does not keep the transport alive.
    fn run(watch: &Weak<Self>, position: usize) {
        while let Some(pause) = watch.upgrade().and_then(|watch| watch.step(position)) {
            std::thread::sleep(pause);
        }
    }

    /// Returns the pause before the next step; `None` if the thread is to end.
    fn step(&self, position: usize) -> Option<Duration> {
        if self.nodes.is_left(position) {
            if !matches!(self.probe(position, RETURN_TIMEOUT), ProbeResult::Silence) {
                self.state(position).agent = (self.new_agent)();
                self.nodes.readmit(position);
                self.note_answer(position);
            }
            return Some(Duration::ZERO);
        }
        let mut state = self.state(position);
        if state.waiters == 0 {
            state.has_thread = false;
            return None;
        }
        if !state.probe_at.passed() {
            return Some(state.probe_at.remaining());
        }
        drop(state);
        match self.probe(position, PROBE_TIMEOUT) {
            ProbeResult::Status(429) => return Some(QUIET_MAX_WHEN_LIMITED),
            ProbeResult::Status(_) | ProbeResult::Failure => self.note_answer(position),
            ProbeResult::Silence => self.leave(position),
        }
        Some(Duration::ZERO)
    }

    /// Leaves a silent node for the next one that answers, if there is one.
    fn leave(&self, position: usize) {
        // An answer to any request may have arrived in the meantime.
        let is_quiet = || self.state(position).probe_at.passed();
        let count = self.links.len();
        let others = (1..count).map(|steps| (position + steps) % count);
        let mut others = others.take_while(|_| is_quiet()).filter(|it| !self.nodes.is_left(*it));
        let answers =
            |other: &usize| matches!(self.probe(*other, PROBE_TIMEOUT), ProbeResult::Status(200));
        // The choice changes first, so that the ended requests are repeated at the other node.
        if let Some(other) = others.find(answers)
            && is_quiet()
            && self.nodes.leave(position, other)
        {
            self.agent(position).shutdown();
        }
    }

    fn probe(&self, position: usize, timeout: Duration) -> ProbeResult {
        let url = format!("{}{}", self.nodes.url(position), GetStatus::PATH);
        let request = self.links[position].patient.get(url).config().timeout_global(Some(timeout));
        match request.build().call() {
            Ok(response) => {
                let status = response.status().as_u16();
                // Only a connection whose response was read can be used again.
                drop(read_body(response, RESPONSE_BYTES_MAX));
                ProbeResult::Status(status)
            }
            Err(ureq::Error::Timeout(_)) => ProbeResult::Silence,
            Err(_) => ProbeResult::Failure,
        }
    }
}
