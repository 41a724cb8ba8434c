//! An exact ONNX inference engine: one model and one input give the same bits on every processor.
//!
//! Validators compare the results of a job bit for bit; the `runner` crate runs this engine in
//! their sandbox. Work is measured in fuel, like gas in a blockchain VM (see [`Budget`]).
//!
//! ```no_run
//! use palisade_onnx::{Budget, Limits, Model, Tensor};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let model = Model::load(std::fs::read("model.onnx")?, &Limits::default())?;
//! let input = Tensor::new([1, 3], vec![0.5_f32, -1.0, 2.0])?;
//! // At most ten seconds of work and 2 GiB of tensors.
//! let mut budget = Budget::new(10_000_000_000, 2 << 30);
//! let outputs = model.run(vec![input], &mut budget)?;
//! println!("{:?} for {} fuel", outputs[0].elements::<f32>()?, budget.fuel_used());
//! # Ok(())
//! # }
//! ```
//!
//! ```text
//!   file ──proto──▶ messages ──graph──▶ checked graph ──run──▶ outputs
//!                                 │                       │
//!                     ops: one row per operator     budget: fuel and memory,
//!                     (names, types, fuel)          counted before work is done
//! ```
//!
//! Every result is fully specified, down to the order of each sum (`kernels`) and the polynomial of
//! each function (`math`), so vector width, number of threads and processor cannot change it. The
//! engine does not rewrite the graph in any way that could change a result. Loading a model
//! fails if it uses an operator, operator set or attribute that the tables of `ops` do not list.
//! The types of a node's inputs are checked when it runs.
//!
//! A loaded model can be written as an [`Image`], which other processes map and run.
//!
//! Reading order: [`Model`], [`Tensor`], `operator` and one family of `ops`, `call`, `graph`, `run`,
//! `kernels`.
//!
//! On x86-64, [`Model::run`] needs AVX2 and FMA, and panics without them. Not supported:
//! training, and graph optimisation other than constant folding. Run untrusted models in a process
//! of their own.

mod attributes;
mod budget;
mod buffer;
mod bytes;
mod call;
mod constant;
mod convert;
mod dtype;
mod error;
mod folding;
mod function;
mod graph;
mod image;
mod kernels;
mod lockstep;
mod math;
mod model;
mod names;
mod nan;
mod operator;
mod ops;
mod packing;
mod run;
mod samples;
mod sequence;
mod shape;
mod stack;
mod table;
mod tensor;
#[cfg(test)]
mod testing;
mod weights;
mod widening;

/// The example of the README is compiled as a test.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

use palisade_onnx_format::proto;

pub use budget::Budget;
pub use buffer::Buffer;
pub use dtype::Dtype;
pub use error::{ErrorKind, ModelError};
pub use half::{bf16, f16};
pub use image::Image;
pub use model::{Limits, Model, Run, ValueInfo};
pub use palisade_onnx_format::{Dim, FormatError};
pub use sequence::Sequence;
pub use stack::Stack;
pub use table::operators;
pub use tensor::{Element, Tensor, TensorData};
