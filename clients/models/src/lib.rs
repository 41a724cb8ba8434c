//! Imports models from Hugging Face or a folder, and keeps them under the user's own names.
//!
//! ```text
//!           config.json + safetensors: the recipe builds an encoder or a decoder
//! Source -<                                                                      >- Staged -> Store
//!           an ONNX file: it is kept, or gets pooling or a sampling loop
//! ```
//! Invariants: the root of a model from safetensors follows from the origin in its card. That of an ONNX
//! file depends only on the contents of its source and, for a text model, on the fuel that the engine
//! charges. Weights are streamed. A name is an alias for a root on this machine, and never comes from a
//! node.
//!
//! It is not a tokenizer. A model's [`TextConfig`] fixes which one belongs to it, and the
//! [`Card`](palisade_proof::Card) in its manifest fixes what its tokens mean.
#![forbid(unsafe_code)]

mod codec;
mod import;
mod runnable;
mod store;
mod text_config;
mod vocabulary;

pub use codec::{
    Aggregation, Continuation, Entity, Generation, Label, Sampling, ScoredToken, TextCodec,
};
pub use import::{
    ImportOptions, ImportedModel, Kind, Pooling, RECIPE, Source, SourceFile, Staged, import,
};
pub use palisade_text::TextSettings;
pub use runnable::{check_runnable, read_runnable};
pub use store::{Entry, Store};
pub use text_config::{Batching, TextConfig};
pub use vocabulary::vocabulary_of;
