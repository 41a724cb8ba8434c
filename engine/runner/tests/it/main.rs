//! Integration tests of the runner with valid, unusual and malicious models.

mod bad_files;
mod big_model;
mod conformance;
mod decisions;
mod digits;
mod entry;
mod generation;
mod groups;
mod limits;
mod many_tensors;
mod mutated_models;
mod onnx;
mod protocols;
mod requests;
mod support;
mod text;
mod trace;
mod undeclared;
mod wine;
