//! The workflow of one host, from the draw of a seat to its reveal.

mod answering;
mod any_order;
mod chain;
mod outputs;
mod scheduling;

use protocol::digest::{Address, Digest, JobId, sha256};
use protocol::engine::ENGINE_ONNX;
use protocol::events::Event;
use protocol::job::{JobParams, JobSpec, SeatRef};
use protocol::manifest::ManifestRef;
use protocol::units::{Amount, Fuel, Height};

use super::workflow::{Artifact, Input, Intent, Jobs};
use crate::execution::workflow::RunOrder;

/// The workflow, and the open seats of the newest state.
struct Host {
    jobs: Jobs,
    open: Vec<RunOrder>,
}

impl Host {
    fn new(slots: usize) -> Self {
        Self {
            jobs: Jobs::new(slots, Height(9)),
            open: Vec::new(),
        }
    }

    /// Adds or updates a seat. The workflow learns of it at the next height.
    fn open_seat(&mut self, order: &RunOrder) {
        self.close_seat(&order.seat);
        self.open.push(order.clone());
    }

    /// Removes a seat, because it has sent its transaction or its job has ended.
    fn close_seat(&mut self, seat: &SeatRef) {
        self.open.retain(|open| open.seat != *seat);
    }

    /// Adds a seat and restarts the workflow with it.
    fn seat(&mut self, order: &RunOrder) -> Vec<Intent> {
        self.open_seat(order);
        self.jobs.step(Input::Started(self.open.clone()))
    }

    fn fetched(&mut self, artifact: Artifact, held: bool) -> Vec<Intent> {
        self.jobs.step(Input::Fetched { artifact, held })
    }

    /// Completes the fetches of both files of a seat.
    fn fetch(&mut self, order: &RunOrder) -> Vec<Intent> {
        let mut intents = self.fetched(model(order), true);
        intents.extend(self.fetched(input(order), true));
        intents
    }

    fn height(&mut self, height: u64, events: Vec<Event>) -> Vec<Intent> {
        self.jobs.step(Input::Committed {
            height: Height(height),
            events,
            open: self.open.clone(),
        })
    }
}

/// Creates the order of a seat. Each seat belongs to another job.
fn order(seat: u16, commit_closes: u64) -> RunOrder {
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, sha256(&seat.to_be_bytes())),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: Fuel(1),
        k: 3,
        max_price: Amount(1),
        expiry: Height(99),
    };
    let seat = SeatRef {
        job: JobId(sha256(&seat.to_be_bytes())),
        attempt: 0,
        seat,
    };
    RunOrder {
        seat,
        client: Address([1; 20]),
        spec,
        commit_closes: Height(commit_closes),
        committed: None,
        reveal_closes: None,
    }
}

fn model(order: &RunOrder) -> Artifact {
    Artifact::Model(order.spec.model_root())
}

fn input(order: &RunOrder) -> Artifact {
    Artifact::Input(order.spec.input_root())
}

/// Returns the kinds of the submitted transactions.
fn sent(intents: &[Intent]) -> Vec<&'static str> {
    let kind = |intent: &Intent| match intent {
        Intent::Submit { body, .. } => Some(body.kind().name()),
        _ => None,
    };
    intents.iter().filter_map(kind).collect()
}

fn run(intents: &[Intent]) -> Vec<SeatRef> {
    let seat = |intent: &Intent| match intent {
        Intent::Run(order) => Some(order.seat),
        _ => None,
    };
    intents.iter().filter_map(seat).collect()
}
