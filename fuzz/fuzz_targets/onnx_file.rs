//! ONNX files: any bytes load or give an error, and those without inputs run within their budget.
#![no_main]

mod onnx_budget;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    onnx_budget::run_within_budget(bytes.to_vec(), Vec::new());
});
