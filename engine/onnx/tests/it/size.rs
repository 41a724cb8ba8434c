//! Tests that loading a file takes a bounded amount of memory and stack, even if a small file
//! decodes to a large or deeply nested protobuf message.

use palisade_onnx::{Limits, Model};
use palisade_onnx_fixtures::allocation::measured;
use prost::Message;

use crate::files::{constant, model, node, value_info};
use crate::proto;

/// Encodes nested fields with the numbers in `path`. The innermost field has this `content` and is
/// repeated `times` times.
fn nested(path: &[u8], content: &[u8], times: usize) -> Vec<u8> {
    let (field, outer) = path.split_last().unwrap();
    let mut message = framed(*field, content).repeat(times);
    for field in outer.iter().rev() {
        message = framed(*field, &message);
    }
    message
}

/// A length-delimited protobuf field (wire type 2).
fn framed(field: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut number in [usize::from(field) << 3 | 2, content.len()] {
        while number >= 0x80 {
            bytes.push(u8::try_from(number & 0x7f).unwrap() | 0x80);
            number >>= 7;
        }
        bytes.push(u8::try_from(number).unwrap());
    }
    bytes.extend(content);
    bytes
}

/// Repeated fields of an ONNX file: a description, the path of field numbers from `ModelProto`, and
/// the content of one entry.
const REPEATED_FIELDS: &[(&str, &[u8], &[u8])] = &[
    ("nodes", &[7, 1], &[]),
    ("constants", &[7, 5], &[]),
    ("inputs", &[7, 11], &[]),
    ("outputs", &[7, 12], &[]),
    ("types of inputs", &[7, 11], &[0x12, 2, 0x0a, 0]),
    ("sparse constants", &[7, 15], &[]),
    ("operator sets", &[8], &[]),
    ("functions", &[25], &[]),
    ("nodes of a function", &[25, 7], &[]),
    ("defaults of a function", &[25, 11], &[]),
    ("inputs of a function", &[25, 4], b"x"),
    ("inputs of a node", &[7, 1, 1], &[]),
    ("outputs of a node", &[7, 1, 2], b"x"),
    ("attributes", &[7, 1, 5], &[]),
    ("tensors in attributes", &[7, 1, 5], &[0x2a, 0]),
    ("graphs in attributes", &[7, 1, 5], &[0x32, 2, 0x0a, 0]),
    ("integers of an attribute", &[7, 1, 5, 8], &[0; 8]),
    ("texts of an attribute", &[7, 1, 5, 9], &[]),
    ("dimensions of a constant", &[7, 5, 1], &[1; 8]),
    ("integers of a constant", &[7, 5, 7], &[1; 8]),
    ("texts of a constant", &[7, 5, 6], &[]),
    ("declared dimensions", &[7, 11, 2, 1, 2, 1], &[]),
];

#[test]
fn memory_is_a_small_multiple_of_the_file() {
    for (name, path, entry) in REPEATED_FIELDS {
        for times in [1 << 16, 1 << 18] {
            let file = nested(path, entry, times);
            // The decoder's limit (`BASE_MEMORY` and `MEMORY_PER_FILE_BYTE` in `onnx-format`), doubled
            // for the spare capacity of growing lists.
            let allowed = 2 * ((32 << 20) + 8 * file.len());
            let load = || Model::load(file, &Limits::default()).err();
            let (_, peak) = measured(load);
            assert!(peak < allowed, "{times} {name}: {peak} bytes");
        }
    }
}

#[test]
fn deeply_nested_messages_are_rejected() {
    let mut graph = Vec::new();
    // A graph in an attribute of a node of a graph, and so on.
    for _ in 0..10_000 {
        graph = framed(1, &framed(5, &framed(6, &graph)));
    }
    let error = Model::load(framed(7, &graph), &Limits::default()).unwrap_err();
    assert_eq!(error.kind, palisade_onnx::ErrorKind::LimitExceeded);
}

/// Packing pads a matrix to panels of 16 columns, so the 4 MiB of weights of this one-unit layer
/// would take 64 MiB.
#[test]
fn weights_are_packed_only_within_the_memory_limit() {
    let graph = proto::GraphProto {
        node: vec![node("RNN", &["x", "w", "r"], &["y"])],
        initializer: vec![
            constant("w", &[1, 1, 1 << 20], &vec![0.5; 1 << 20]),
            constant("r", &[1, 1, 1], &[0.5]),
        ],
        input: vec![value_info("x")],
        output: vec![value_info("y")],
        ..Default::default()
    };
    let file = model(graph).encode_to_vec();
    let limits = Limits { memory: 32 << 20, ..Limits::default() };
    let (loaded, peak) = measured(|| Model::load(file, &limits));
    assert!(loaded.is_ok() && peak < 32 << 20, "{peak} bytes");
}
