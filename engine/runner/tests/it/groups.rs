//! Requests for texts run in groups. Nothing that a validator attests may show that.

use palisade_model_files::npy::Array;
use palisade_protocol::job::Outcome;
use palisade_protocol::job_files::{RequestLimits, decode_output};
use palisade_protocol::units::Fuel;
use palisade_requests::{Dtype, Request, Task};
use palisade_runner::conformance::text_model;
use palisade_runner::{RunRequest, RunnerReport};
use proptest::prelude::*;
use serde_json::json;

use crate::support::{self, TestJob, engine, fuel, outcome};

const TASKS: [Task; 5] = [
    Task::Embedding,
    Task::Classification,
    Task::TokenClassification,
    Task::Reranking,
    Task::Generation,
];
/// No groups, shares that some requests exceed, and room for all.
const HOST_MEMORY_BYTES: [u64; 4] = [0, 1 << 19, 1 << 22, u64::MAX];
/// More than any of these requests needs.
const REQUEST_FUEL: u64 = 1 << 31;

/// A few texts are longer than the context of the encoders.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![20 => "[a-z ]{1,12}", 1 => "[a-z]{40}"]
}

fn request(task: Task) -> impl Strategy<Value = Vec<u8>> {
    let parts = (text(), prop::collection::vec(text(), 1..12), 1..6, 0..12);
    parts.prop_map(move |(text, documents, max_tokens, kind)| {
        let prompt = json!({"text": text});
        let request = match (task, kind) {
            (_, 0) => return b"{".to_vec(),
            (Task::Reranking, _) => json!({"task": task, "query": "?", "documents": documents}),
            (Task::Generation, 1..4) => {
                let format = json!({"choices": ["yes", "no", "not"]});
                json!({"task": task, "prompt": prompt, "max_tokens": 8, "format": format})
            }
            (Task::Generation, _) => {
                json!({"task": task, "prompt": prompt, "max_tokens": max_tokens})
            }
            (Task::TokenClassification, _) => {
                json!({"task": task, "text": text, "aggregation": "simple"})
            }
            _ => json!({"task": task, "text": text}),
        };
        serde_json::from_value::<Request>(request).unwrap().to_bytes()
    })
}

/// Most requests have enough fuel and memory.
fn limits() -> impl Strategy<Value = RequestLimits> {
    let fuel = prop_oneof![8 => Just(REQUEST_FUEL), 1 => 0..4_000_000_u64];
    let memory = prop_oneof![8 => Just(1 << 26), 1 => 0..60_000_u64];
    (fuel, memory).prop_map(|(fuel, memory_bytes)| RequestLimits {
        fuel: Fuel(fuel),
        memory_bytes,
        response_bytes: 8_192,
    })
}

fn job() -> impl Strategy<Value = TestJob> {
    prop::sample::select(&TASKS[..]).prop_flat_map(|task| {
        prop::collection::vec((limits(), request(task)), 2..40).prop_map(move |requests| TestJob {
            requests,
            ..TestJob::new(text_model(task).unwrap(), &[])
        })
    })
}

fn run_with(job: &TestJob, host_memory_bytes: u64, threads: u16) -> RunnerReport {
    let bundle = job.bundle();
    let task = RunRequest { host_memory_bytes, threads, ..job.task(&bundle) };
    engine().run(&task, job.file.clone(), &bundle)
}

fn responses(report: &RunnerReport) -> Vec<Vec<u8>> {
    decode_output(report.result.blob())
        .unwrap()
        .iter()
        .map(|record| record.bytes.to_vec())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn a_job_has_the_same_report_however_it_is_grouped(job in job()) {
        let alone = run_with(&job, 0, 1);
        assert_eq!(responses(&alone).len(), job.requests.len());
        for (bytes, threads) in HOST_MEMORY_BYTES.into_iter().zip(1..) {
            assert_eq!(run_with(&job, bytes, threads), alone, "{bytes} bytes");
        }
    }

    #[test]
    fn a_request_has_the_same_response_and_fuel_beside_any_others(job in job(), turn in 0..40_usize) {
        let job_of = |requests: &[(RequestLimits, Vec<u8>)]| {
            run_with(&TestJob { requests: requests.to_vec(), ..job.clone() }, u64::MAX, 1)
        };
        let mut requests = job.requests.clone();
        requests.rotate_left(turn % job.requests.len());
        let singles = Vec::from_iter(requests.chunks(1).map(job_of));
        let twice = job_of(&[requests[0].clone(), requests[0].clone()]);
        let setup = 2 * fuel(&singles[0]) - fuel(&twice);
        let together = job_of(&requests);
        assert_eq!(responses(&together), Vec::from_iter(singles.iter().flat_map(responses)));
        assert_eq!(fuel(&together) - setup, singles.iter().map(|single| fuel(single) - setup).sum::<u64>());
    }
}

/// Method: requests for tensors need no limit by the card's formula, so theirs can add up to less than the job takes.
#[test]
fn a_job_that_runs_out_of_fuel_within_a_group_ends_as_without_groups() {
    let model = text_model(Task::Embedding).unwrap();
    let ids = Array { dtype: Dtype::I64, dims: vec![1, 2], elements: vec![0; 16] };
    let requests = vec![support::request(&model.0, &[ids], &[]); 8];
    let mut job = TestJob::new(model, &requests);
    job.limits.fuel = Fuel(fuel(&job.run()) - 1);
    job.requests.iter_mut().for_each(|(limits, _)| limits.fuel = Fuel(job.limits.fuel.0 / 8));
    let alone = run_with(&job, 0, 1);
    assert_eq!(outcome(&alone), Outcome::FuelExhausted);
    assert_eq!(run_with(&job, u64::MAX, 1), alone);
}
