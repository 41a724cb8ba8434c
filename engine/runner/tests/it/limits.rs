//! Tests of the limits on fuel (the metered cost of a run), memory and output length, of the
//! selection of outputs, and of requests that do not match their files.

use palisade_model_files::npy::{Array, read};
use palisade_onnx::{Image, Limits, Model};
use palisade_protocol::job::{DeclineReason, Outcome};
use palisade_protocol::tensor::Dtype;
use palisade_protocol::units::Fuel;
use palisade_runner::report::MEMORY_EXCEEDED;
use palisade_runner::{RefusalReason, RunnerResult};

use crate::onnx::{Dim, FLOAT, STRING, node, value_info};
use crate::support::{declined, engine, floats, fuel, manifest_of, outputs, refusal, request, run};

const ECHO: &[u8] = include_bytes!("../../../../examples/demo/echo.onnx");
const SPIN: &[u8] = include_bytes!("../../../../examples/demo/spin.onnx");
const SPIN_X: &[u8] = include_bytes!("../../../../examples/demo/spin-x.npy");

/// The fuel of a job that ends before its first node.
fn opening_fuel(file: &[u8]) -> u64 {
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
    let (mut request, bytes) = request(manifest_of(ECHO), vec![(None, floats(&[4], &[1.0; 4]))]);
    let needed = fuel(&engine().run(&request, ECHO.to_vec(), &bytes));
    request.fuel_limit = Fuel(needed);
    assert_eq!(fuel(&engine().run(&request, ECHO.to_vec(), &bytes)), needed);
    request.fuel_limit = Fuel(needed - 1);
    for limit in [needed - 1, 7] {
        request.fuel_limit = Fuel(limit);
        let report = engine().run(&request, ECHO.to_vec(), &bytes);
        let expected =
            RunnerResult::Failed { outcome: Outcome::FuelExhausted, code: 0, fuel: Fuel(limit) };
        assert_eq!(report.result, expected);
    }
}

#[test]
fn output_limit_is_exact() {
    let (mut request, bytes) = request(manifest_of(ECHO), vec![(None, floats(&[4], &[1.0; 4]))]);
    // The limit includes the padding.
    request.out_bytes = 256;
    let completed = engine().run(&request, ECHO.to_vec(), &bytes);
    assert_eq!(outputs(&completed)[0].dims, [4]);
    request.out_bytes -= 1;
    let report = engine().run(&request, ECHO.to_vec(), &bytes);
    // Outputs that are too long are not encoded.
    let fuel_used = fuel(&completed) - 8 * 256;
    let expected =
        RunnerResult::Failed { outcome: Outcome::OutputTooLarge, code: 0, fuel: Fuel(fuel_used) };
    assert_eq!(report.result, expected);
    assert_eq!(report.remark, r#"the outputs take 256 bytes, 255 allowed: "y" 16"#);
}

#[test]
fn any_of_many_outputs_can_be_requested_and_none_is_left_out_silently() {
    let names: Vec<String> = (0..65).map(|layer| format!("present.{layer}.value")).collect();
    let graph = crate::onnx::Graph {
        nodes: names.iter().map(|name| node("Neg", &["x"], &[name])).collect(),
        inputs: vec![value_info("x", FLOAT, &[Dim::Is(2)])],
        outputs: names.iter().map(|name| value_info(name, FLOAT, &[Dim::Is(2)])).collect(),
        ..Default::default()
    };
    let file = graph.file();
    let (mut request, bytes) = request(manifest_of(&file), vec![(None, floats(&[2], &[1.0; 2]))]);
    assert_eq!(request.model.outputs.len(), 65);
    let report = engine().run(&request, file.clone(), &bytes);
    assert_eq!(refusal(&report), Ok(RefusalReason::OutputMismatch));
    assert_eq!(report.remark, "65 outputs, at most 64 allowed");
    request.outputs = names[1..].to_vec();
    assert_eq!(outputs(&engine().run(&request, file.clone(), &bytes))[63].name, names[64]);
    request.out_bytes = 100;
    let remark = engine().run(&request, file, &bytes).remark;
    assert!(remark.ends_with(r#""present.41.value" 8, and 23 more"#), "{remark}");
}

#[test]
fn outputs_come_in_the_order_of_the_job() {
    let graph = crate::onnx::Graph {
        nodes: vec![node("Neg", &["x"], &["p"]), node("Abs", &["x"], &["q"])],
        inputs: vec![value_info("x", FLOAT, &[Dim::Is(2)])],
        outputs: vec![value_info("p", FLOAT, &[Dim::Is(2)]), value_info("q", FLOAT, &[Dim::Is(2)])],
        ..Default::default()
    };
    let file = graph.file();
    let (mut request, bytes) =
        request(manifest_of(&file), vec![(None, floats(&[2], &[1.0, -2.0]))]);
    let mut run_for = |outputs: &[&str]| {
        request.outputs = outputs.iter().map(|name| (*name).to_owned()).collect();
        engine().run(&request, file.clone(), &bytes)
    };
    let output_names =
        |report| -> Vec<String> { outputs(&report).into_iter().map(|o| o.name).collect() };
    assert_eq!(output_names(run_for(&[])), ["p", "q"]);
    assert_eq!(output_names(run_for(&["q", "p"])), ["q", "p"]);
    assert_eq!(output_names(run_for(&["q"])), ["q"]);
    for wrong in [&["r"][..], &["p", "p"][..]] {
        assert_eq!(refusal(&run_for(wrong)), Ok(RefusalReason::OutputMismatch), "{wrong:?}");
    }
}

/// The input strings are invalid UTF-8, so the outcome shows whether the runner decoded them.
#[test]
fn the_memory_limit_is_checked_before_inputs_are_decoded() {
    let declare = |name: &str| vec![value_info(name, STRING, &[Dim::Is(10_000)])];
    let graph = crate::onnx::Graph {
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
    let (mut request, bytes) = request(manifest_of(&file), vec![(None, strings)]);
    // A decoded string takes 56 bytes of overhead plus its length, here one byte.
    request.mem_bytes = 570_000;
    let report = engine().run(&request, file.clone(), &bytes);
    assert_eq!(refusal(&report), Ok(RefusalReason::ShapeMismatch));
    request.mem_bytes -= 1;
    let report = engine().run(&request, file.clone(), &bytes);
    let expected = RunnerResult::Failed {
        outcome: Outcome::ModelTrap,
        code: MEMORY_EXCEEDED,
        fuel: Fuel(opening_fuel(&file)),
    };
    assert_eq!(report.result, expected);
}

/// A file that does not match its manifest is an error of this host, so no outcome is signed.
#[test]
fn wrong_files_are_declined() {
    let (request, bytes) = request(manifest_of(ECHO), vec![(None, floats(&[4], &[1.0; 4]))]);
    let mut corrupted = ECHO.to_vec();
    corrupted[0] ^= 1;
    let report = engine().run(&request, corrupted, &bytes);
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
    assert_eq!(report.answer(), None);
    let report = engine().run(&request, ECHO.to_vec(), &bytes[1..]);
    assert_eq!(declined(&report), Some(DeclineReason::Unavailable));
}

/// Honest nodes do not send such requests, but the refusal must still be an answer.
#[test]
fn invalid_requests_are_refused() {
    let (valid, bytes) = request(manifest_of(ECHO), vec![(None, floats(&[4], &[1.0; 4]))]);
    assert_eq!(valid.input.inputs[0].dims, [4]);
    type Change = fn(&mut palisade_runner::RunRequest);
    let changes: [(Change, RefusalReason); 6] = [
        (|r| r.input.inputs[0].name = "z".into(), RefusalReason::ShapeMismatch),
        (|r| r.input.inputs[0].dims = vec![2, 2], RefusalReason::ShapeMismatch),
        (|r| r.input.inputs[0].dims = vec![5], RefusalReason::ShapeMismatch),
        (
            |r| r.input.inputs[0].dtype = palisade_protocol::tensor::Dtype::I32,
            RefusalReason::ShapeMismatch,
        ),
        (|r| r.model.outputs[0].name = "z".into(), RefusalReason::OutputMismatch),
        (|r| r.model.kind = palisade_protocol::manifest::ModelKind::Probe, RefusalReason::BadModel),
    ];
    for (index, (change, expected)) in changes.into_iter().enumerate() {
        let mut request = valid.clone();
        change(&mut request);
        let report = engine().run(&request, ECHO.to_vec(), &bytes);
        assert_eq!(refusal(&report), Ok(expected), "change {index}");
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
