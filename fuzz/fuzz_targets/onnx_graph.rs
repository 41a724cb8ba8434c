//! Graphs of random operators, attributes and inputs run or give an error, within their budget.
#![no_main]

#[path = "../../onnx/tests/it/choices.rs"]
mod choices;
#[path = "../../onnx/tests/it/graphs.rs"]
mod graphs;
mod onnx_budget;
#[path = "../../onnx/src/proto.rs"]
mod proto;

use prost::Message;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let (model, inputs) = graphs::model(&mut choices::Choices(bytes));
    onnx_budget::run_within_budget(model.encode_to_vec(), inputs);
});
