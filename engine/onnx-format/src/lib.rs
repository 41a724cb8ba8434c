//! The ONNX file format: its protobuf messages, and a decoder for files that are not trusted.
//!
//! The engine, `palisade-onnx`, and the clients both read files with this crate, so they agree on a
//! model's inputs and outputs. It knows no operators: the engine may refuse a file that decodes.
//!
//! ```no_run
//! use palisade_onnx_format::{decode, dims_of, graph_of, inputs_of};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let memory_bytes = 1 << 30;
//! let model = decode(std::fs::read("model.onnx")?.into(), memory_bytes)?;
//! for input in inputs_of(graph_of(&model)?) {
//!     println!("{}: {:?}", input.name, dims_of(input));
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Reading order: [`proto`], [`decode`], [`decode_structure`], `declarations`, [`plan_inlining`].
#![forbid(unsafe_code)]

mod declarations;
mod error;
mod external;
pub mod proto;
mod structure;
mod wire;

pub use declarations::{Dim, dims_of, element_type_of, graph_of, inputs_of};
pub use error::FormatError;
pub use external::{ExternalData, InlinedPart, plan_inlining};
pub use structure::{Structure, decode_stream, decode_structure};
pub use wire::{count_varints, decode, varint};
