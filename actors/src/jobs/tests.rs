//! Tests of the jobs workflow, and their shared fixtures. The workflow serves this validator's
//! *seats*, its places in job committees, from the draw of a committee to the reveal of the result.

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

/// The workflow under test, and the seats that are open on the chain: those that still have to
/// commit or to reveal.
struct Host {
    jobs: Jobs,
    open: Vec<RunOrder>,
}

impl Host {
    /// Creates a host that can run `slots` models at a time and has processed height 9.
    fn new(slots: usize) -> Self {
        Self { jobs: Jobs::new(slots, Height(9)), open: Vec::new() }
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

    /// Opens a seat and passes all open seats to the workflow, as the node does at its start.
    fn start_seat(&mut self, order: &RunOrder) -> Vec<Intent> {
        self.open_seat(order);
        self.jobs.step(Input::Started(self.open.clone()))
    }

    fn fetched(&mut self, artifact: Artifact, held: bool) -> Vec<Intent> {
        self.jobs.step(Input::Fetched { artifact, held })
    }

    /// Completes the fetches of both files of a seat.
    fn fetch_files(&mut self, order: &RunOrder) -> Vec<Intent> {
        let mut intents = self.fetched(model(order), true);
        intents.extend(self.fetched(input(order), true));
        intents
    }

    /// Passes a committed block with these events to the workflow.
    fn new_block(&mut self, height: u64, events: Vec<Event>) -> Vec<Intent> {
        self.jobs.step(Input::Committed { height: Height(height), events, open: self.open.clone() })
    }
}

/// Creates the order to run a seat. Each seat number has its own job and input; all share one
/// model.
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
    let seat = SeatRef { job: JobId(sha256(&seat.to_be_bytes())), attempt: 0, seat };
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

/// Returns the seats whose runs are started.
fn started(intents: &[Intent]) -> Vec<SeatRef> {
    let seat = |intent: &Intent| match intent {
        Intent::Run(order) => Some(order.seat),
        _ => None,
    };
    intents.iter().filter_map(seat).collect()
}
