//! Goal: `palisade run --local` runs a model without a node.

use std::path::Path;

use palisade_fixtures::command::run;
use serde_json::Value;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/demo");

#[test]
fn model_runs_without_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let model = format!("{EXAMPLES}/echo.onnx");
    let input = format!("x={EXAMPLES}/echo-x.npy");
    let args =
        ["run", "--local", &model, "--input", &input, "--output-dir", "out", "--output", "json"];
    let output = run(dir.path(), &args);
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["schema"], "palisade.model-run/1");
    assert!(report["fuel"].as_u64().unwrap() > 0 && report["memory_bytes"].as_u64().unwrap() > 0);
    assert!(report["seat_price"].as_str().unwrap().parse::<u64>().unwrap() > 0);
    // The model echoes its input, so the output file ends with the same tensor data.
    let path = dir.path().join(report["results"][0]["files"][0].as_str().unwrap());
    let input_bytes = std::fs::read(Path::new(EXAMPLES).join("echo-x.npy")).unwrap();
    assert!(std::fs::read(path).unwrap().ends_with(&input_bytes[input_bytes.len() - 8..]));

    let without_input = run(dir.path(), &["run", "--local", &model]);
    let stderr = String::from_utf8_lossy(&without_input.stderr).into_owned();
    assert!(!without_input.status.success() && stderr.contains("input.refused"), "{stderr}");
}

/// `wide` returns its input as `y`, and five million copies of its maximum as `wide`.
#[test]
fn outputs_can_be_chosen_and_errors_list_them() {
    let dir = tempfile::tempdir().unwrap();
    let model = format!("{EXAMPLES}/wide.onnx");
    let input = format!("{EXAMPLES}/spin-x.npy");
    let run_with = |options: &[&str]| {
        run(dir.path(), &[&["run", "--local", &model, "--input", &input], options].concat())
    };
    let too_large = r#""y" 4, "wide" 20000000"#;
    let unknown = r#"unknown output "z"; the model has "y", "wide""#;
    for (options, expected) in [(&[][..], too_large), (&["--output-name", "z"], unknown)] {
        let output = run_with(options);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains("--output-name"), "{stderr}");
        assert!(stderr.contains(expected), "{stderr}");
    }
    let output = run_with(&["--output-name", "y", "--output-dir", "out", "--output", "json"]);
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["results"][0]["files"], serde_json::json!(["out/y.npy"]));
}
