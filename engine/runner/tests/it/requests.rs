//! A job is a list of requests: each runs alone, within its own limits.

use palisade_protocol::job::Outcome;
use palisade_protocol::job_files::{RESPONSE_BYTES_MIN, RequestLimits, decode_output};
use palisade_protocol::limits::REQUESTS_MAX;
use palisade_protocol::units::Fuel;
use palisade_requests::cost::REQUEST_FUEL;
use palisade_requests::{RequestError, Response};

use crate::limits::{echo, opening_fuel};
use crate::onnx::{ints, node, x_to_y_graph};
use crate::support::{
    LIMITS, TestJob, error, floats, fuel, invalid, manifest_of, outcome, request,
};

const EXHAUSTED: RequestError = RequestError::FuelExhausted { needed: None };

/// Checks that each response and its fuel are those of a job of its own, and returns the errors.
pub(crate) fn assert_each_runs_alone(job: &TestJob) -> Vec<Option<RequestError>> {
    let together = job.run();
    let setup = fuel(&job.run_on(b""));
    let records = decode_output(together.result.blob()).unwrap();
    let mut errors = Vec::new();
    let mut total = setup;
    for (request, record) in job.requests.iter().zip(records) {
        let alone = TestJob { requests: vec![request.clone()], ..job.clone() }.run();
        assert_eq!(decode_output(alone.result.blob()).unwrap()[0].bytes, record.bytes);
        total += fuel(&alone) - setup;
        errors.push(error(&alone));
    }
    assert_eq!(fuel(&together), total);
    errors
}

/// Method: the model draws random numbers, which shared state would change, and traps on an odd length.
#[test]
fn a_response_is_the_same_alone_and_among_requests_that_fail() {
    let nodes = vec![
        node("RandomUniformLike", &["x"], &["noise"]),
        node("Add", &["x", "noise"], &["sum"]),
        node("Reshape", &["sum", "pairs"], &["y"]),
    ];
    let file = x_to_y_graph(nodes, vec![ints("pairs", &[-1, 2])]).file();
    let model = manifest_of(&file);
    let requests = [200, 3, 200, 200, 200, 200, 200, 2]
        .map(|count| request(&model, &[floats(&[count as u64], &vec![0.5; count])], &[]));
    let mut job = TestJob::new((model, file), &requests);
    job.requests[2].0.fuel = Fuel(20_000);
    job.requests[3].0.memory_bytes = 100;
    job.requests[4].0.response_bytes = RESPONSE_BYTES_MIN;
    job.requests[5].1.insert(1, b' ');
    let bytes = job.run().responses().unwrap()[0].to_bytes().len() as u64;
    let expected = [
        None,
        Some(RequestError::ModelTrap),
        Some(EXHAUSTED),
        Some(RequestError::MemoryExceeded),
        Some(RequestError::ResponseTooLarge { bytes }),
        Some(RequestError::Malformed),
        None,
        None,
    ];
    assert_eq!(assert_each_runs_alone(&job), expected);
    assert!(job.run().remark.starts_with("request 1: Reshape"));

    let all = job.requests.clone();
    for (positions, expected) in
        [([0, 1], Outcome::Ok), ([1, 2], Outcome::RequestsFailed), ([2, 4], Outcome::LimitsTooLow)]
    {
        job.requests = positions.map(|at| all[at].clone()).into();
        assert_eq!(outcome(&job.run()), expected, "{positions:?}");
    }
}

#[test]
fn tensors_that_the_model_does_not_take_are_an_error() {
    for (from, to) in [("\"x\"", "\"z\""), ("[0]", "[0,2]"), ("f32", "i32")] {
        let mut job = echo(0);
        job.requests[0].1 = String::from_utf8_lossy(&job.requests[0].1).replace(from, to).into();
        assert_eq!(error(&job.run()), invalid("/tensors"), "{to}");
    }
}

#[test]
fn nothing_runs_unless_the_input_is_valid_and_fits_the_job() {
    let mut valid = echo(4);
    valid.requests.push(valid.requests[0].clone());
    valid.limits = RequestLimits::total(valid.requests.iter().map(|(limits, _)| *limits));
    assert_eq!(error(&valid.run()), None);
    let changes: [fn(&mut TestJob); 5] = [
        |job| job.limits.fuel.0 -= 1,
        |job| job.limits.output_bytes -= 1,
        |job| job.limits.memory_bytes -= 1,
        |job| job.requests[1].0.fuel.0 = u64::MAX,
        |job| job.requests[1].0.response_bytes = RESPONSE_BYTES_MIN - 1,
    ];
    let too_high = changes.map(|change| {
        let mut job = valid.clone();
        change(&mut job);
        job.run()
    });
    let bundle = valid.bundle();
    let malformed =
        [&bundle[..31], &bundle[32..], &bundle[..bundle.len() - 1]].map(|part| valid.run_on(part));
    for report in too_high.iter().chain(&malformed) {
        assert_eq!(
            (outcome(report), fuel(report)),
            (Outcome::InputRefused, opening_fuel(&valid.file))
        );
    }
}

#[test]
fn a_request_that_lacks_fuel_only_because_of_its_job_gets_no_response() {
    let mut job = echo(4);
    let setup = opening_fuel(&job.file);
    let too_little = fuel(&job.run()) - setup - 1;
    job.requests[0].0.fuel = Fuel(too_little);
    job.limits.fuel = Fuel(setup + too_little);
    assert_eq!(error(&job.run()), Some(EXHAUSTED));
    job.requests[0].0.fuel.0 += 1;
    assert_eq!(outcome(&job.run()), Outcome::FuelExhausted);
}

#[test]
fn the_errors_of_requests_without_fuel_are_paid_for_by_their_job() {
    let limits = RequestLimits { fuel: Fuel(0), ..RequestLimits::share_of(LIMITS, REQUESTS_MAX) };
    let mut job =
        TestJob { requests: vec![(limits, Vec::new()); REQUESTS_MAX as usize], ..echo(4) };
    let report = job.run();
    assert_eq!(report.responses().unwrap(), vec![Response::Error(EXHAUSTED); job.requests.len()]);
    assert_eq!(fuel(&report), opening_fuel(&job.file) + u64::from(REQUESTS_MAX) * REQUEST_FUEL);
    job.limits.fuel = Fuel(fuel(&report) - 1);
    assert_eq!(outcome(&job.run()), Outcome::FuelExhausted);
}

/// The JSON is no request, so the error shows whether it was parsed.
#[test]
fn json_is_parsed_only_with_fuel_and_memory_for_its_length() {
    let mut job = echo(4);
    job.requests[0].1 = format!("{{\"a\":[{}0]}}", "[[0]],".repeat(10_000)).into();
    assert_eq!(error(&job.run()), Some(RequestError::Malformed));
    job.requests[0].0.memory_bytes = 8 << 20;
    assert_eq!(error(&job.run()), Some(RequestError::MemoryExceeded));
    job.requests[0].0.fuel = Fuel(3_000_000);
    assert_eq!(error(&job.run()), Some(EXHAUSTED));
}
