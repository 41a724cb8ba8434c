//! Tests of the sequence operators. A model returns a sequence of equally shaped tensors as one
//! stacked tensor, so some tests expect a tensor where the operator yields a sequence.

use crate::error::{ErrorKind, Result};
use crate::testing::{TestNode, graph, model, node, tensor};
use crate::{Budget, Tensor};

fn vector(elements: &[f32]) -> Tensor {
    tensor(&[elements.len()], elements)
}

fn sequence(lists: &[&[f32]]) -> Tensor {
    let lists = lists.iter().map(|elements| vector(elements));
    Tensor::sequence(lists.collect()).unwrap()
}

/// A sequence of three tensors of the lengths 1, 2 and 3, which cannot be stacked.
fn ragged() -> Tensor {
    sequence(&[&[1.0], &[2.0; 2], &[3.0; 3]])
}

fn run(case: TestNode, inputs: Vec<Tensor>) -> Result<Tensor, ErrorKind> {
    let outputs = case.run(inputs.into_iter().map(Some).collect());
    outputs.map(|mut outputs| outputs.remove(0)).map_err(|error| error.kind)
}

/// The shapes of the tensors in an output, whether it is stacked or not.
fn shapes(output: &Tensor) -> Vec<Vec<usize>> {
    match output.tensors() {
        Ok(tensors) => tensors.iter().map(|it| it.dims().to_vec()).collect(),
        Err(_) => vec![output.dims()[1..].to_vec(); output.dims()[0]],
    }
}

#[test]
fn positions_count_from_either_end() {
    let lengths = |operator: &str, inputs: Vec<Tensor>| {
        let output = run(node(operator), inputs);
        output.map(|output| shapes(&output).concat())
    };
    let insert = |at: i64| {
        let inputs = vec![ragged(), vector(&[9.0; 4]), Tensor::scalar(at)];
        lengths("SequenceInsert", inputs)
    };
    let erase = |at: i64| lengths("SequenceErase", vec![ragged(), Tensor::scalar(at)]);
    let at = |at: i64| run(node("SequenceAt"), vec![ragged(), Tensor::scalar(at)]);
    assert_eq!(insert(-3), Ok(vec![4, 1, 2, 3]));
    assert_eq!(insert(-1), Ok(vec![1, 2, 4, 3]));
    assert_eq!(insert(3), Ok(vec![1, 2, 3, 4]));
    assert_eq!(erase(0), Ok(vec![2, 3]));
    assert_eq!(erase(-2), Ok(vec![1, 3]));
    assert_eq!(at(-1), Ok(vector(&[3.0; 3])));
    for out_of_range in [-4, 4, i64::MIN, i64::MAX] {
        assert_eq!(insert(out_of_range), Err(ErrorKind::Trap), "{out_of_range}");
        assert_eq!(erase(out_of_range), Err(ErrorKind::Trap), "{out_of_range}");
    }
    assert_eq!(at(3), Err(ErrorKind::Trap));
    // Without a position, insert appends a tensor and erase removes the last one.
    let inserted = lengths("SequenceInsert", vec![ragged(), vector(&[9.0; 4])]);
    assert_eq!(inserted, Ok(vec![1, 2, 3, 4]));
    assert_eq!(lengths("SequenceErase", vec![ragged()]), Ok(vec![1, 2]));
    let erased = run(node("SequenceErase"), vec![sequence(&[])]);
    assert_eq!(erased, Err(ErrorKind::Trap));
}

#[test]
fn split_takes_one_length_or_a_list_of_lengths() {
    let table = tensor(&[3, 2], [0.0_f32, 1.0, 2.0, 3.0, 4.0, 5.0]);
    let split = |lengths: Option<Tensor>, keepdims: i64| {
        let case = node("SplitToSequence").int("keepdims", keepdims);
        let inputs = [Some(table.clone()), lengths].into_iter().flatten();
        run(case, inputs.collect()).map(|output| shapes(&output))
    };
    let each = |length: i64| Some(Tensor::scalar(length));
    let listed = |lengths: &[i64]| Some(tensor(&[lengths.len()], lengths));
    let rows = vec![vec![1, 2]; 3];
    let lists = vec![vec![2]; 3];
    assert_eq!(split(None, 1), Ok(rows.clone()));
    assert_eq!(split(None, 0), Ok(lists.clone()));
    // PyTorch exports `unbind` like this.
    assert_eq!(split(each(1), 0), Ok(lists));
    assert_eq!(split(listed(&[1, 1, 1]), 0), Ok(rows));
    assert_eq!(split(each(2), 1), Ok(vec![vec![2, 2], vec![1, 2]]));
    assert_eq!(split(each(5), 1), Ok(vec![vec![3, 2]]));
    let uneven = Ok(vec![vec![1, 2], vec![0, 2], vec![2, 2]]);
    assert_eq!(split(listed(&[1, 0, 2]), 1), uneven);
    for wrong in [each(0), each(-1), listed(&[1, 1]), listed(&[4, -1])] {
        assert_eq!(split(wrong.clone(), 1), Err(ErrorKind::Trap), "{wrong:?}");
    }
    let columns = node("SplitToSequence").int("axis", -1).int("keepdims", 0).output(&[table]);
    assert_eq!(columns, tensor(&[2, 3], [0.0_f32, 2.0, 4.0, 1.0, 3.0, 5.0]));
}

#[test]
fn splitting_a_huge_empty_tensor_exceeds_the_memory_limit() {
    let long = Tensor::new([1 << 62, 0], Vec::<f32>::new()).unwrap();
    let result = run(node("SplitToSequence"), vec![long]);
    assert_eq!(result, Err(ErrorKind::MemoryExceeded));
}

#[test]
fn sequences_are_joined_along_an_axis_or_a_new_one() {
    let join = |tensors: Tensor, axis: i64, new_axis: i64| {
        let case = node("ConcatFromSequence").int("axis", axis);
        run(case.int("new_axis", new_axis), vec![tensors])
    };
    let pairs = || sequence(&[&[0.0, 1.0], &[2.0, 3.0], &[4.0, 5.0]]);
    let all = [0.0_f32, 1.0, 2.0, 3.0, 4.0, 5.0];
    assert_eq!(join(pairs(), -1, 0), Ok(tensor(&[6], all)));
    assert_eq!(join(pairs(), -2, 1), Ok(tensor(&[3, 2], all)));
    let transposed = tensor(&[2, 3], [0.0_f32, 2.0, 4.0, 1.0, 3.0, 5.0]);
    assert_eq!(join(pairs(), 1, 1), Ok(transposed.clone()));
    assert_eq!(join(pairs(), -1, 1), Ok(transposed));
    assert_eq!(join(ragged(), 0, 0).unwrap().dims(), [6]);
    for (tensors, axis, new_axis) in
        [(pairs(), 1, 0), (pairs(), 2, 1), (ragged(), 0, 1), (sequence(&[]), 0, 0)]
    {
        let result = join(tensors, axis, new_axis);
        assert_eq!(result, Err(ErrorKind::Trap), "{axis} {new_axis}");
    }
}

#[test]
fn sequence_map_runs_its_body_on_each_tensor() {
    let body = graph("a b", vec![node("Add").wired("a b", "sum")], "sum");
    let map = |inputs| run(node("SequenceMap").graph("body", body.clone()), inputs);
    let sums = sequence(&[&[11.0], &[12.0; 2], &[13.0; 3]]);
    assert_eq!(map(vec![ragged(), vector(&[10.0])]), Ok(sums));
    let doubled = sequence(&[&[2.0], &[4.0; 2], &[6.0; 3]]);
    assert_eq!(map(vec![ragged(), ragged()]), Ok(doubled));
    let shorter = vec![ragged(), sequence(&[&[1.0]])];
    assert_eq!(map(shorter), Err(ErrorKind::Trap));
    assert_eq!(map(vec![ragged()]), Err(ErrorKind::BadModel));
}

#[test]
fn sequence_map_rejects_an_omitted_input_even_if_the_body_never_runs() {
    let body = graph("a b c", vec![node("Sum").wired("a b c", "sum")], "sum");
    let inputs = vec![Some(sequence(&[])), None, Some(vector(&[1.0]))];
    let outputs = node("SequenceMap").graph("body", body).run(inputs);
    assert_eq!(outputs.unwrap_err().kind, ErrorKind::BadModel);
}

#[test]
fn random_numbers_differ_between_tensors() {
    let draw = node("RandomUniformLike").wired("x", "y");
    let map = node("SequenceMap").graph("body", graph("x", vec![draw], "y"));
    let drawn = run(map, vec![sequence(&[&[0.0; 2], &[0.0; 2]])]).unwrap();
    let numbers = drawn.elements::<f32>().unwrap();
    assert_ne!(numbers[..2], numbers[2..]);
}

#[test]
fn sequences_pass_through_loop_and_if() {
    let insert = node("SequenceInsert").wired("s x", "longer");
    let keep = node("Identity").wired("longer", "next");
    let body = graph("i going s", vec![insert, keep], "going next");
    let branch = |operator: &str| {
        let mut branch = graph("", vec![node(operator).wired("all", "y")], "y");
        branch.input.clear();
        branch
    };
    let choice = node("If")
        .graph("then_branch", branch("Identity"))
        .graph("else_branch", branch("SequenceErase"));
    let nodes = vec![
        node("SequenceEmpty").wired("", "none"),
        node("Loop").graph("body", body).wired("n _ none", "all"),
        choice.wired("whole", "y"),
    ];
    let model = model(graph("n whole x", nodes, "y"), Vec::new()).unwrap();
    let run = |times: i64, keep_all: bool| {
        let x = vector(&[1.0, 2.0]);
        let inputs = vec![Tensor::scalar(times), Tensor::scalar(keep_all), x];
        let outputs = model.run(inputs, &mut Budget::new(1 << 30, 1 << 30));
        shapes(&outputs.unwrap()[0])
    };
    assert_eq!(run(3, true), vec![vec![2]; 3]);
    assert_eq!(run(3, false), vec![vec![2]; 2]);
    assert!(run(1, false).is_empty());
}

#[test]
fn misplaced_nested_and_mixed_type_sequences_are_rejected() {
    let body = graph("s x", Vec::new(), "s x");
    let scan = node("Scan").int("num_scan_inputs", 1).graph("body", body);
    let one = || vector(&[1.0]);
    let cases = [
        (node("Add"), vec![one(), ragged()]),
        (node("Relu"), vec![ragged()]),
        (scan.outputs(2), vec![ragged(), one()]),
        (node("SequenceLength"), vec![one()]),
        (node("SequenceConstruct"), vec![ragged()]),
        (node("SequenceInsert"), vec![ragged(), ragged()]),
        (node("SequenceInsert"), vec![ragged(), Tensor::scalar(1_i64)]),
    ];
    for (at, (case, inputs)) in cases.into_iter().enumerate() {
        let result = run(case, inputs);
        assert_eq!(result, Err(ErrorKind::UnsupportedType), "case {at}");
    }
}

#[test]
fn shared_elements_are_counted_as_copies() {
    let construct = node("SequenceConstruct").wired("x x x x", "s");
    let length = node("SequenceLength").wired("s", "n");
    let model = model(graph("x", vec![construct, length], "n"), Vec::new()).unwrap();
    let mut budget = Budget::new(1 << 30, 1 << 30);
    let outputs = model.run(vec![vector(&[0.0; 1_000])], &mut budget);
    assert_eq!(outputs, Ok(vec![Tensor::scalar(4_i64)]));
    let peak = budget.peak_bytes();
    // The input of 4,000 bytes and its four copies.
    assert!((5 * 4_000..22_000).contains(&peak), "{peak}");
}

#[test]
fn strings_cost_fuel_whenever_they_are_read_or_copied() {
    let texts = |count: usize| tensor(&[count], vec![String::new(); count]);
    let many = || texts(1 << 14);
    let fuel = |operator: &str, inputs: Vec<Tensor>| {
        let inputs = inputs.into_iter().map(Some).collect();
        node(operator).fuel(inputs)
    };
    // Reading a string's length costs 4 fuel. Each is read twice: as an output of the node and as
    // an output of the graph.
    assert!(fuel("Identity", vec![many()]) > 8 << 14);
    let sequence = Tensor::sequence(vec![many()]).unwrap();
    let at = fuel("SequenceAt", vec![sequence, Tensor::scalar(0_i64)]);
    assert!(at > 12 << 14, "{at}");
    // Each of the 2^10 parts scans all 2^10 strings for the longest.
    let split = fuel("SplitToSequence", vec![texts(1 << 10)]);
    assert!(split > 4 << 20, "{split}");
    // Returning the sequence from the model copies it, at 60 fuel per string.
    let construct = || node("SequenceConstruct");
    let copied = construct().fuel(vec![Some(many())]);
    assert!(copied > 60 << 14, "{copied}");
    let length = node("SequenceLength").wired("s", "n");
    let nodes = vec![construct().wired("x", "s"), length];
    let model = model(graph("x", nodes, "n"), Vec::new()).unwrap();
    let mut budget = Budget::new(1 << 30, 1 << 30);
    model.run(vec![many()], &mut budget).unwrap();
    let constructed = budget.fuel_used();
    assert!(constructed > 4 << 14, "{constructed}");
}

#[test]
fn outputs_are_stacked_if_their_tensors_have_one_shape() {
    let construct = |lists: [&[f32]; 2]| node("SequenceConstruct").output(&lists.map(vector));
    let stacked = construct([&[1.0, 2.0], &[3.0, 4.0]]);
    assert_eq!(stacked, tensor(&[2, 2], [1.0_f32, 2.0, 3.0, 4.0]));
    let uneven = construct([&[f32::from_bits(0xffc0_0001)], &[1.0, 2.0]]);
    let first = uneven.tensors().unwrap()[0].elements::<f32>();
    assert_eq!(first.unwrap()[0].to_bits(), 0x7fc0_0000);
}
