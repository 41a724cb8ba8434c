//! Goal: `palisade model run` runs a model without a node.

use std::path::Path;

use serde_json::Value;

use super::run;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/demo");

#[test]
fn model_runs_without_a_node() {
    let dir = tempfile::tempdir().unwrap();
    let model = format!("{EXAMPLES}/echo.onnx");
    let input = format!("x={EXAMPLES}/echo-x.npy");
    let args =
        ["model", "run", &model, "--input", &input, "--output-dir", "out", "--output", "json"];
    let output = run(dir.path(), &args);
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["schema"], "palisade.model-run/1");
    assert!(report["fuel"].as_u64().unwrap() > 0 && report["memory_bytes"].as_u64().unwrap() > 0);
    assert!(report["seat_price"].as_str().unwrap().parse::<u64>().unwrap() > 0);
    // The model echoes its input, so the output file ends with the same tensor data.
    let path = dir.path().join(report["files"][0].as_str().unwrap());
    let input_bytes = std::fs::read(Path::new(EXAMPLES).join("echo-x.npy")).unwrap();
    assert!(std::fs::read(path).unwrap().ends_with(&input_bytes[input_bytes.len() - 8..]));

    let without_input = run(dir.path(), &["model", "run", &model]);
    let stderr = String::from_utf8_lossy(&without_input.stderr).into_owned();
    assert!(!without_input.status.success() && stderr.contains("input.refused"), "{stderr}");
}
