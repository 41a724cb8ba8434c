//! Tests that a model with 64 MiB of weights runs in less than 512 MiB of memory.

use crate::onnx::{Dim, EncodedGraph, FLOAT, node, tensor, value_info};
use crate::support::{as_floats, floats, outputs, run};

/// The peak resident memory of this process.
fn peak_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("a Linux host");
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("a peak");
    line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("KiB") * 1_024
}

#[test]
fn large_weights_run_within_the_memory_of_a_job() {
    let side = 4_096_i64;
    let raw: Vec<u8> =
        std::iter::repeat_n(0.5_f32.to_le_bytes(), 4_096 * 4_096).flatten().collect();
    let graph = EncodedGraph {
        nodes: vec![node("MatMul", &["x", "w"], &["y"])],
        weights: vec![tensor("w", FLOAT, &[side, side], &raw)],
        inputs: vec![value_info("x", FLOAT, &[Dim::Is(1), Dim::Is(side)])],
        outputs: vec![value_info("y", FLOAT, &[Dim::Is(1), Dim::Is(side)])],
    };
    let file = graph.file();
    drop((graph, raw));
    let result = outputs(&run(&file, &[floats(&[1, 4_096], &[1.0; 4_096])]));
    assert!(as_floats(&result[0]).iter().all(|value| *value == 2_048.0));
    let file_bytes = file.len() as u64;
    let peak = peak_bytes();
    assert!(peak < 512 << 20, "peak of {} MiB", peak >> 20);
    assert!(peak > file_bytes, "the peak must include the model file");
}
