//! Tests of the limits on fuel (the metered cost of a run), memory and output length, of the
//! selection of outputs, and of requests that do not match their files.

use palisade_model_files::npy::{Array, read};
use palisade_onnx::{Image, Limits, Model};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::manifest::{ModelKind, ModelManifest};
use palisade_protocol::tensor::Dtype;
use palisade_protocol::units::Fuel;
use palisade_requests::RequestError;
use palisade_requests::cost::RESPONSE_BYTE_FUEL;
use palisade_runner::{RefusalReason, RunnerResult};

use crate::onnx::{Dim, FLOAT, STRING, node, value_info};
use crate::support::{
    TestJob, declined, engine, error, floats, fuel, invalid, outputs, refusal, response, run,
};

const ECHO: &[u8] = include_bytes!("../../../../examples/demo/echo.onnx");
const SPIN: &[u8] = include_bytes!("../../../../examples/demo/spin.onnx");
const SPIN_X: &[u8] = include_bytes!("../../../../examples/demo/spin-x.npy");

pub(crate) fn echo(count: usize) -> TestJob {
    TestJob::of(ECHO, &[floats(&[count as u64], &vec![1.0; count])], &[])
}

/// The fuel of a job that ends before its first request.
pub(crate) fn opening_fuel(file: &[u8]) -> u64 {
    let mut image = Vec::new();
    Model::load(file, &Limits::default()).unwrap().write_image(&mut image).unwrap();
    Image::new(Image::leak(&image)).unwrap().fuel()
}

/// The demo model `spin` uses about 10^9 fuel, which takes about one second on an average host.
#[test]
fn spin_costs_about_a_second_of_fuel() {
    let report = run(SPIN, &[read(SPIN_X).unwrap()]);
    let fuel = fuel(&report);
    assert!((950_000_000..1_050_000_000).contains(&fuel), "{fuel}");
    assert_eq!(outputs(&report)[0].dims, [1]);
}

/// A run succeeds with exactly the fuel it needs. With less, it fails and is charged the limit.
#[test]
fn fuel_limit_is_exact() {
    let needed = fuel(&echo(4).run());
    assert_eq!(outputs(&echo(4).with_fuel(needed).run())[0].dims, [4]);
    for limit in [needed - 1, 7] {
        let report = echo(4).with_fuel(limit).run();
        let expected =
            RunnerResult::Failed { outcome: Outcome::FuelExhausted, code: 0, fuel: Fuel(limit) };
        assert_eq!(report.result, expected);
    }
}

#[test]
fn output_limit_is_exact() {
    let mut job = echo(200);
    let bytes = response(&job.run()).to_bytes().len() as u64;
    job.requests[0].0.response_bytes = bytes;
    let completed = job.run();
    assert_eq!(outputs(&completed)[0].dims, [200]);
    job.requests[0].0.response_bytes -= 1;
    let report = job.run();
    assert_eq!(error(&report), Some(RequestError::ResponseTooLarge { bytes }));
    // Outputs that are too long are not encoded.
    assert_eq!(fuel(&report), fuel(&completed) - RESPONSE_BYTE_FUEL * bytes);
    assert!(report.remark.ends_with(r#"limit: "y" 800"#), "{}", report.remark);
}

#[test]
fn any_of_many_outputs_can_be_requested_and_none_is_left_out_silently() {
    let names: Vec<String> = (0..65).map(|layer| format!("present.{layer}.value")).collect();
    let graph = crate::onnx::EncodedGraph {
        nodes: names.iter().map(|name| node("Neg", &["x"], &[name])).collect(),
        inputs: vec![value_info("x", FLOAT, &[Dim::Is(2)])],
        outputs: names.iter().map(|name| value_info(name, FLOAT, &[Dim::Is(2)])).collect(),
        ..Default::default()
    };
    let file = graph.file();
    let arrays = [floats(&[2], &[1.0; 2])];
    let report = run(&file, &arrays);
    assert_eq!(error(&report), invalid("/outputs"));
    assert!(report.remark.starts_with("request 0: 65 outputs, at most 64 allowed"));
    let mut job =
        TestJob::of(&file, &arrays, &Vec::from_iter(names[1..].iter().map(String::as_str)));
    assert_eq!(outputs(&job.run())[63].name, names[64]);
    job.requests[0].0.response_bytes = 512;
    let remark = job.run().remark;
    assert!(remark.ends_with(r#""present.41.value" 8, and 23 more"#), "{remark}");
}

#[test]
fn outputs_come_in_the_order_of_the_job() {
    let graph = crate::onnx::EncodedGraph {
        nodes: vec![node("Neg", &["x"], &["p"]), node("Abs", &["x"], &["q"])],
        inputs: vec![value_info("x", FLOAT, &[Dim::Is(2)])],
        outputs: vec![value_info("p", FLOAT, &[Dim::Is(2)]), value_info("q", FLOAT, &[Dim::Is(2)])],
        ..Default::default()
    };
    let file = graph.file();
    let run_for = |names: &[&str]| TestJob::of(&file, &[floats(&[2], &[1.0, -2.0])], names).run();
    let output_names =
        |report| -> Vec<String> { outputs(&report).into_iter().map(|o| o.name).collect() };
    assert_eq!(output_names(run_for(&[])), ["p", "q"]);
    assert_eq!(output_names(run_for(&["q", "p"])), ["q", "p"]);
    assert_eq!(output_names(run_for(&["q"])), ["q"]);
    for wrong in [&["r"][..], &["p", "p"][..]] {
        assert_eq!(error(&run_for(wrong)), invalid("/outputs"), "{wrong:?}");
    }
}

/// The input strings are invalid UTF-8, so the outcome shows whether the runner decoded them.
#[test]
fn the_memory_limit_is_checked_before_inputs_are_decoded() {
    let declare = |name: &str| vec![value_info(name, STRING, &[Dim::Is(10_000)])];
    let graph = crate::onnx::EncodedGraph {
        nodes: vec![node("Identity", &["x"], &["y"])],
        inputs: declare("x"),
        outputs: declare("y"),
        ..Default::default()
    };
    let file = graph.file();
    let strings = Array {
        dtype: Dtype::String,
        dims: vec![10_000],
        elements: b"\x01\0\0\0\xff".repeat(10_000),
    };
    let mut job = TestJob::of(&file, &[strings], &[]);
    // A string takes five bytes in the request, and 57 when it is decoded.
    let json = palisade_requests::Request::json_len(&job.requests[0].1) as u64;
    job.requests[0].0.memory_bytes = 620_000 + 256 * json;
    assert_eq!(error(&job.run()), invalid("/tensors"));
    job.requests[0].0.memory_bytes -= 1;
    assert_eq!(error(&job.run()), Some(RequestError::MemoryExceeded));
}

/// A file that does not match its manifest is an error of this host, so no outcome is signed.
#[test]
fn wrong_files_are_declined() {
    let bytes = echo(4).bundle();
    let request = echo(4).task(&bytes);
    let mut corrupted = ECHO.to_vec();
    corrupted[0] ^= 1;
    let report = engine().run(&request, corrupted, &bytes);
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
    assert_eq!(report.answer(), None);
    let report = engine().run(&request, ECHO.to_vec(), &bytes[1..]);
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
}

#[test]
fn a_manifest_that_does_not_describe_its_graph_is_refused() {
    let changes: [fn(&mut ModelManifest); 4] = [
        |model| model.inputs[0].name = "z".into(),
        |model| model.outputs[0].name = "z".into(),
        |model| model.kind = ModelKind::Probe,
        |model| model.version += 1,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut job = echo(4);
        change(&mut job.model);
        let report = job.run();
        assert_eq!(refusal(&report), Ok(RefusalReason::BadModel), "change {index}");
        assert_eq!(fuel(&report), opening_fuel(ECHO), "change {index}");
    }
}

#[test]
fn a_graph_with_the_maximum_number_of_nodes_runs() {
    let mut nodes: Vec<_> =
        (0..16_384).map(|i| node("Neg", &[&format!("v{i}")], &[&format!("v{}", i + 1)])).collect();
    nodes[0] = node("Neg", &["x"], &["v1"]);
    nodes[16_383] = node("Neg", &["v16383"], &["y"]);
    let file = crate::onnx::x_to_y_graph(nodes, vec![]).file();
    let report = run(&file, &[floats(&[2], &[1.0, -3.0])]);
    assert_eq!(crate::support::as_floats(&outputs(&report)[0]), [1.0, -3.0]);
}
