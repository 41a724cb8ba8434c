//! Turns a user's files into the model and the input of a job, without the engine.
//!
//! ```no_run
//! use palisade_model_files::{ModelFile, describe, npy};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let file = ModelFile::open("model.onnx")?;
//! // An input axis without a fixed length may have up to 64 elements.
//! let manifest = describe::create_manifest(&file, "digits", "MIT", 64)?;
//! let array = npy::read(&std::fs::read("input.npy")?)?;
//! println!("{} gets the shape {:?}", manifest.inputs[0].name, array.dims);
//! # Ok(())
//! # }
//! ```
//!
//! [`external`] makes one file of an ONNX model and its external data, [`describe`] creates the
//! manifest of that file, and [`npy`] reads and writes tensors. [`folder`] opens the files of a
//! downloaded model without reaching any others. [`FileKind`] recognises a file of another format.
//!
//! A manifest repeats what a file declares. Whether validators can run the model is a question for
//! the engine: see `check_model` in `palisade-runner`.
#![forbid(unsafe_code)]

pub mod describe;
pub mod external;
pub mod folder;
mod kind;
mod model_file;
pub mod npy;

pub use kind::FileKind;
pub use model_file::{ModelFile, ModelReader};
