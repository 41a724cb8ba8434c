//! Property tests on mutated and random models: loading and running never panics, allocates a
//! bounded amount of memory, and gives the same result on any number of threads.

use palisade_onnx::{Budget, Limits, Model, Tensor};
use palisade_onnx_fixtures::allocation::measured;
use palisade_onnx_fixtures::choices::Choices;
use palisade_onnx_fixtures::graphs;
use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;

use crate::files;

const FUEL: u64 = 2_000_000;
const MEMORY: u64 = 4 << 20;

/// Loads and runs a file on one thread and on three; outputs, errors and budgets must be identical.
fn run(file: &[u8], inputs: &[Tensor]) {
    let limits = Limits { memory: MEMORY, ..Limits::default() };
    let run_on = |threads| {
        let mut budget = Budget::new(FUEL, MEMORY).on_threads(threads);
        let outputs =
            Model::load(file, &limits).and_then(|model| model.run(inputs.to_vec(), &mut budget));
        (format!("{outputs:?}"), budget.fuel_used(), budget.peak_bytes())
    };
    let (single_threaded, peak) = measured(|| run_on(1));
    assert!(peak < 16 << 20, "{peak} bytes were allocated");
    assert_eq!(single_threaded, run_on(3));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn mutated_files_run_or_fail_cleanly(changes in vec((any::<prop::sample::Index>(), 0..5_u8, any::<u8>()), 1..5)) {
        let mut file = files::model(files::graph()).encode_to_vec();
        for (position, change, byte) in changes {
            let at = position.index(file.len());
            match change {
                0 => file[at] = byte,
                1 => file[at] ^= 1 << (byte % 8),
                2 => file.insert(at, byte),
                3 if at > 0 => drop(file.remove(at)),
                _ => file.truncate(at + 1),
            }
        }
        run(&file, &[Tensor::new([1, 2], vec![1.0_f32, -2.0]).unwrap()]);
    }

    #[test]
    fn random_graphs_run_or_fail_cleanly(bytes in vec(any::<u8>(), 0..400)) {
        let (model, inputs) = graphs::model(&mut Choices(&bytes));
        run(&model.encode_to_vec(), &inputs);
    }
}
