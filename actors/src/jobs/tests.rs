//! Tests of the jobs workflow, and their fixtures. Jobs are named by a number, and all use one model.

mod any_order;
mod availability;
mod claims;
mod reports;
mod seats;

use palisade_executor::{RunOrder, RunTimes, SeatResult};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId, sha256};
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::events::Availability;
use palisade_protocol::job::{JobParams, JobSpec, Outcome};
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Lane;
use palisade_protocol::tx::{Report, SeatStatement};
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};

use super::view::{ChainView, ModelChanges, SeatTask, SeatView};
use super::workflow::{Input, Intent, JobsWorkflow};
use crate::blob_fetch::Artifact;

const VALIDATOR: ValidatorId = ValidatorId(Digest([1; 32]));
/// The height at which all jobs start.
const START: u64 = 10;
const DEADLINE: u64 = 40;

/// Ids ascend with their numbers.
fn job(number: u16) -> JobId {
    let mut id = [0; 32];
    id[..2].copy_from_slice(&number.to_be_bytes());
    JobId(Digest(id))
}

fn order(number: u16, lane: Lane, deadline: u64) -> RunOrder {
    let spec = JobSpec {
        model: ManifestRef::new(1, sha256(b"model")),
        engine: ENGINE_ONNX,
        input: ManifestRef::new(1, sha256(&number.to_be_bytes())),
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: Fuel(1),
        max_price: Amount(1),
        priority_fee: Amount::ZERO,
        expiry: Height(99),
        listing: None,
    };
    RunOrder {
        job: job(number),
        client: Address([1; 20]),
        spec,
        protocol: 1,
        lane,
        work: Fuel(100),
        priority: 0,
        model_memory: 256 << 20,
        deadline: Height(deadline),
    }
}

fn seat(number: u16, task: SeatTask) -> SeatView {
    let order = order(number, Lane::Short, DEADLINE);
    SeatView { task, order, started: Height(START), input_due: Height::MAX }
}

fn open(numbers: impl IntoIterator<Item = u16>) -> Vec<SeatView> {
    numbers.into_iter().map(|number| seat(number, SeatTask::Attest)).collect()
}

fn model() -> Artifact {
    Artifact::Model(order(0, Lane::Short, 0).spec.model_root())
}

fn input(number: u16) -> Artifact {
    Artifact::Input { job: job(number), root: order(number, Lane::Short, 0).spec.input_root() }
}

fn result(output: &[u8]) -> SeatResult {
    let trace = Trace(sha256(&[b"trace", output].concat()));
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: sha256(output),
        output_bytes: output.len().try_into().unwrap(),
        fuel: Fuel(1),
        trace_hash: trace.hash(),
    };
    SeatResult { answer, trace, output: output.to_vec(), times: RunTimes::default() }
}

fn stored(number: u16, output: &[u8]) -> Input {
    let SeatResult { answer, trace, .. } = result(output);
    Input::Stored { job: job(number), attested: Some((answer, trace)) }
}

fn attest(output: &[u8]) -> SeatStatement {
    let SeatResult { answer, trace, .. } = result(output);
    SeatStatement::Attest { answer, seal: trace.seal(&VALIDATOR) }
}

fn view(height: u64, availability: Availability, seats: Vec<SeatView>) -> Input {
    Input::Committed(Box::new(ChainView {
        height: Height(height),
        validator: VALIDATOR,
        availability: Some(availability),
        is_report_awaited: availability == Availability::Silent,
        seats,
        block_interval: TimeMs(300),
        report_blocks: 3,
        models: ModelChanges::default(),
        hosts: None,
        claims: Vec::new(),
    }))
}

fn block(height: u64, seats: Vec<SeatView>) -> Input {
    view(height, Availability::Available, seats)
}

/// A workflow with these open seats, whose runs are queued.
fn queued(seats: Vec<SeatView>) -> JobsWorkflow {
    let mut jobs = JobsWorkflow::new();
    for intent in jobs.step(block(START, seats)) {
        let Intent::Fetch(artifact) = intent else { panic!("{intent:?}") };
        jobs.step(Input::Fetched { artifact, held: true });
    }
    jobs
}

/// Ends a run with the output "a" and stores it. Returns the intents that follow.
fn finish(jobs: &mut JobsWorkflow, number: u16) -> Vec<Intent> {
    jobs.step(Input::RunEnded { job: job(number), end: Ok(Box::new(result(b"a"))) });
    jobs.step(stored(number, b"a"))
}

fn report_in(intents: &[Intent]) -> Option<&Report> {
    intents.iter().find_map(|intent| match intent {
        Intent::Report(report) => Some(report),
        _ => None,
    })
}

/// The entries of the report among the intents, with the numbers of their jobs.
fn reported_statements(intents: &[Intent]) -> Vec<(u16, SeatStatement)> {
    let entries = report_in(intents).into_iter().flat_map(|report| &report.entries);
    entries.map(|entry| (number_of(entry.job), entry.statement)).collect()
}

fn number_of(job: JobId) -> u16 {
    u16::from_be_bytes([job.0.0[0], job.0.0[1]])
}
