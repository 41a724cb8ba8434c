//! The workflow under a simulated clock, with workers that the tests play.

mod any_order;
mod capacity;
mod claims;
mod results;
mod slow_workers;

use std::collections::BTreeSet;

use palisade_protocol::attestation::Trace;
use palisade_protocol::digest::Address;
use palisade_protocol::job::Outcome;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::params::Lane;
use palisade_protocol::units::Fuel;

use super::*;
use crate::fixtures::{job, order, result};
use crate::messages::{LEASE_MS, PrivateBytes, ResultPart, Welcome, WorkerHeartbeat};

const CONFORMANCE: Digest = Digest([7; 32]);
const HOSTS_MAX: u16 = 8;

fn model() -> Digest {
    order(0).spec.model_root()
}

fn heartbeat() -> WorkerHeartbeat {
    WorkerHeartbeat {
        conformance: Some(CONFORMANCE),
        slots: 2,
        memory_bytes: 4 << 30,
        is_warm: true,
        seats: Vec::new(),
        models: Some(vec![model()]),
        catalog: Digest::ZERO,
    }
}

/// The parts of a valid result with a response of this many bytes.
fn parts(number: u8, bytes: usize) -> Vec<ResultPart> {
    let SeatResult { answer, trace, times, output } = result(bytes);
    let part = |(chunk, offset): (&[u8], u64)| ResultPart {
        job: job(number),
        answer,
        trace,
        times,
        offset,
        output: PrivateBytes(chunk.to_vec()),
    };
    output.chunks(CHUNK_BYTES).zip((0..).step_by(CHUNK_BYTES)).map(part).collect()
}

fn finish(number: u8) -> Ask {
    Ask::Finish(parts(number, 1).remove(0))
}

struct DispatchHarness {
    workflow: Dispatch,
    now: u64,
    /// What each living worker sends before every tick.
    workers: BTreeMap<u8, WorkerHeartbeat>,
    /// All intents so far.
    log: Vec<Intent>,
}

impl DispatchHarness {
    /// A node that has just connected, and has not heard its workers yet.
    fn starting(workers: u8) -> Self {
        let workers = (0..workers).map(|worker| (worker, heartbeat())).collect();
        let mut pool =
            Self { workflow: Dispatch::new(HOSTS_MAX), now: 0, workers, log: Vec::new() };
        pool.require(CONFORMANCE, &[(model(), 1)]);
        pool
    }

    /// A node past its start, with seats numbered from zero.
    fn new(workers: u8, seats: u8) -> Self {
        let mut pool = Self::starting(workers);
        pool.wait(5_000);
        (0..seats).for_each(|number| pool.run(order(number)));
        pool
    }

    fn step(&mut self, input: Input) -> Vec<Intent> {
        let intents = self.workflow.step(self.now, input);
        self.log.extend(intents.clone());
        intents
    }

    fn require(&mut self, conformance: Digest, models: &[(Digest, u64)]) {
        let models = models.iter().copied().collect();
        self.step(Input::Require(Requirements { conformance, models, urgent: Vec::new() }));
    }

    /// A block after which these seats have used half of their time.
    fn make_urgent(&mut self, numbers: &[u8]) -> Vec<Intent> {
        let models = [(model(), 1)].into();
        let urgent = numbers.iter().copied().map(job).collect();
        self.step(Input::Require(Requirements { conformance: CONFORMANCE, models, urgent }))
    }

    fn run(&mut self, order: RunOrder) {
        self.step(Input::Run(Box::new(order)));
    }

    /// Checks that a request gets exactly one reply. A read from the disk gives an empty chunk.
    fn ask(&mut self, worker: u8, ask: Ask) -> NodeReply {
        let id = WorkerId { name: format!("w{worker}"), instance: 1 };
        let intents = self.step(Input::Asked(id, Box::new(ask)));
        let mut replies = intents.into_iter().filter_map(|intent| match intent {
            Intent::Reply(reply) => Some(reply),
            Intent::Read(_) => Some(NodeReply::Chunk { size: 0, bytes: PrivateBytes(Vec::new()) }),
            _ => None,
        });
        let reply = replies.next().unwrap();
        assert_eq!(replies.next(), None);
        reply
    }

    fn welcome(&mut self, worker: u8) -> Welcome {
        match self.ask(worker, Ask::Heartbeat(self.workers[&worker].clone())) {
            NodeReply::Welcome(welcome) => welcome,
            other => panic!("{other:?}"),
        }
    }

    fn worker(&mut self, worker: u8) -> &mut WorkerHeartbeat {
        self.workers.entry(worker).or_insert_with(heartbeat)
    }

    /// Returns whether the claim is granted. The worker then names it in its heartbeats.
    fn claim(&mut self, worker: u8, number: u8) -> bool {
        let is_granted =
            matches!(self.ask(worker, Ask::Claim(job(number))), NodeReply::Granted { .. });
        self.worker(worker).seats.extend(is_granted.then_some(job(number)));
        is_granted
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / TICK_MS {
            self.now += TICK_MS;
            for (worker, heartbeat) in self.workers.clone() {
                self.ask(worker, Ask::Heartbeat(heartbeat));
            }
            self.step(Input::Tick);
        }
    }

    /// The seats that have ended, each with the reason for which it was declined.
    fn ends(&self) -> Vec<(u8, Option<DeclineReason>)> {
        let end = |intent: &Intent| match intent {
            Intent::Ended { job, end } => Some((job.0.0[0], end.as_ref().err().copied())),
            _ => None,
        };
        self.log.iter().filter_map(end).collect()
    }
}

fn tickets(intents: &[Intent]) -> Vec<u8> {
    let number = |intent: &Intent| match intent {
        Intent::Publish(ticket) => Some(ticket.order.job.0.0[0]),
        _ => None,
    };
    intents.iter().filter_map(number).collect()
}
