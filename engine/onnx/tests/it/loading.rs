//! Tests that loading keeps one copy of the weights, also of those that two operators share.

use std::io::Cursor;
use std::process::Command;

use palisade_onnx::{Budget, ErrorKind, Image, Limits, Model, Tensor};
use palisade_onnx_fixtures::allocation::measured;
use prost::Message;

use crate::files::{constant, graph, model, node};
use crate::proto;

const MIB: usize = 1 << 20;
/// Bytes in a row of the table.
const WIDTH: i64 = 1_024;

fn raw(name: &str, dims: &[i64], data_type: i32, bytes: Vec<u8>) -> proto::TensorProto {
    proto::TensorProto { data_type, raw_data: bytes.into(), ..constant(name, dims, &[]) }
}

/// Gathers the rows `ids` of the table `gathered`, and multiplies them by the table `w` inside an `If`. If the
/// names differ, there are two equal tables.
fn embedding_and_head(rows: i64, bits: i64, gathered: &str) -> proto::GraphProto {
    let steps = WIDTH * 8 / bits;
    let count = usize::try_from(rows).unwrap();
    let named = |name: &str| proto::AttributeProto { name: name.to_owned(), ..Default::default() };
    let value = |name: &str| proto::ValueInfoProto { name: name.to_owned(), r#type: None };
    let quantized = |node: proto::NodeProto, more: &[(&str, i64)]| {
        let ints = [&[("bits", bits), ("block_size", steps)], more].concat();
        let attribute =
            ints.into_iter().map(|(name, i)| proto::AttributeProto { i, ..named(name) });
        proto::NodeProto {
            domain: "com.microsoft".to_owned(),
            attribute: attribute.collect(),
            ..node
        }
    };
    let head =
        quantized(node("MatMulNBits", &["rows", "w", "s"], &["p"]), &[("K", steps), ("N", rows)]);
    let branch =
        proto::GraphProto { node: vec![head], output: vec![value("p")], ..Default::default() };
    let branches = ["then_branch", "else_branch"]
        .map(|name| proto::AttributeProto { g: Some(branch.clone()), ..named(name) });
    let length = count * usize::try_from(WIDTH).unwrap();
    let mut numbers = Vec::from_iter(0..251_u8).repeat(length / 251 + 1);
    numbers.truncate(length);
    let table = raw("w", &[rows, 1, WIDTH], 2, numbers);
    let copy = (gathered != "w")
        .then(|| proto::TensorProto { name: gathered.to_owned(), ..table.clone() });
    let constants = [
        table,
        constant("s", &[rows, 1], &vec![0.5; count]),
        raw("shape", &[2], 7, [rows, WIDTH].map(i64::to_le_bytes).concat()),
        raw("yes", &[], 9, vec![1]),
    ];
    proto::GraphProto {
        node: vec![
            node("Reshape", &[gathered, "shape"], &["flat"]),
            quantized(node("GatherBlockQuantized", &["flat", "ids", "s"], &["rows"]), &[]),
            proto::NodeProto { attribute: branches.into(), ..node("If", &["yes"], &["y"]) },
        ],
        initializer: constants.into_iter().chain(copy).collect(),
        input: vec![value("ids")],
        output: vec![value("rows"), value("y")],
        ..Default::default()
    }
}

fn file(graph: proto::GraphProto) -> Vec<u8> {
    let mut model = model(graph);
    model
        .opset_import
        .push(proto::OperatorSetIdProto { domain: "com.microsoft".to_owned(), version: 1 });
    model.encode_to_vec()
}

/// No memory is left for folding, as with a large model.
fn limits(memory: u64) -> Limits {
    Limits { memory, folding_fuel: 1 << 40, folding_memory: 0, ..Limits::default() }
}

#[test]
fn a_tied_table_is_stored_once_and_gives_the_same_values() {
    for bits in [4, 8] {
        let open = |gathered, memory| {
            let mut image = Vec::new();
            let model = Model::load(file(embedding_and_head(500, bits, gathered)), &limits(memory));
            model.unwrap().write_image(&mut image).unwrap();
            (image.len() / 500_000, Image::new(Image::leak(&image)).unwrap().open().unwrap())
        };
        let run = |model: &Model, ids: [i64; 4]| {
            let ids = Tensor::new([2, 2], ids.to_vec()).unwrap();
            model.run(vec![ids], &mut Budget::new(1 << 30, 1 << 30)).map_err(|error| error.kind)
        };
        let (copies, untied) = open("copy", 1 << 30);
        assert_eq!(copies, 2);
        let expected = run(&untied, [0, 17, 499, -2]).unwrap();
        // The second limit leaves no memory to pack the table.
        for memory in [1 << 30, 600_000] {
            let (copies, tied) = open("w", memory);
            assert_eq!((copies, tied.bytes() / 500_000), (1, 1));
            assert_eq!(run(&tied, [0, 17, 499, -2]).unwrap(), expected);
            assert_eq!(run(&tied, [0, 0, 0, 500]), Err(ErrorKind::Trap));
        }
    }
}

#[test]
fn a_check_reads_no_weights_and_agrees_with_loading() {
    // The type, the number of elements, the memory limit, and the verdict on a weight of one MiB.
    for (data_type, elements, memory, expected) in [
        (1, 1 << 18, 3 << 19, None),
        (1, 1 << 17, 3 << 19, Some(ErrorKind::BadModel)),
        (8, 1 << 18, 3 << 19, Some(ErrorKind::BadModel)),
        (99, 1 << 18, 3 << 19, Some(ErrorKind::UnsupportedType)),
        (22, (1 << 21) - 1, 3 << 20, None),
        (22, 1 << 21, 3 << 19, Some(ErrorKind::LimitExceeded)),
    ] {
        let mut graph = graph();
        graph.initializer.push(raw("w", &[elements], data_type, vec![1; MIB]));
        let file = file(graph);
        let limits = limits(memory);
        let (checked, peak) = measured(|| Model::check(Cursor::new(&file), &limits).unwrap());
        assert!(peak < MIB / 4, "{peak}");
        assert_eq!(checked, Model::load(&file, &limits).map(drop));
        assert_eq!(checked.err().map(|error| error.kind), expected);
    }
}

#[test]
fn weights_do_not_count_against_the_memory_of_a_run() {
    let mut graph = graph();
    graph.initializer.push(raw("w", &[1 << 18], 1, vec![0; MIB]));
    graph.node.push(node("Shape", &["w"], &["length"]));
    let model = Model::load(file(graph), &Limits::default()).unwrap();
    assert!(model.bytes() > 1 << 20);
    model.run(vec![Tensor::scalar(1.0_f32)], &mut Budget::new(1 << 30, 1 << 10)).unwrap();
}

fn status_mib(field: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.split_whitespace().next().unwrap().parse::<usize>().unwrap() >> 10
}

/// Goal: even the largest tensors never exist twice. Method: a process of its own loads a tied table and an
/// f32 tensor of 128 MiB each into an image in its memory, and the kernel counts its pages.
#[test]
fn model_and_image_together_take_little_more_than_the_file() {
    const ISOLATED_VAR: &str = "PALISADE_TEST_ALONE";
    if std::env::var_os(ISOLATED_VAR).is_none() {
        let name = "loading::model_and_image_together_take_little_more_than_the_file";
        let mut process = Command::new(std::env::current_exe().unwrap());
        let output = process.args(["--exact", name]).env(ISOLATED_VAR, "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("1 passed"), "{text}");
    }
    let mut graph = embedding_and_head(1 << 17, 8, "w");
    graph.initializer.push(raw("floats", &[1 << 25], 1, vec![1; 128 * MIB]));
    graph.node.push(node("Gather", &["floats", "ids"], &["some"]));
    let file = file(graph);
    // Resets the peak, see proc_pid_clear_refs(5).
    std::fs::write("/proc/self/clear_refs", "5").unwrap();
    let before = status_mib("VmRSS:");
    let mut image = Vec::with_capacity(300 * MIB);
    Model::load(&file, &limits(1 << 30)).unwrap().write_image(&mut image).unwrap();
    let peak = status_mib("VmHWM:") - before;
    let image = image.len() / MIB;
    assert!((256..260).contains(&image) && peak < image + 80, "{peak} MiB for {image} MiB");
}
