//! Imports models from Hugging Face or a folder, and keeps them under the user's own names.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use palisade_models::{ImportOptions, ImportSource, InProcess, ModelStore, import};
//! use palisade_sdk::ProgressCallback;
//!
//! let progress: ProgressCallback = Arc::new(|text: &str| eprintln!("{text}"));
//! let source = ImportSource::open("sentence-transformers/all-MiniLM-L6-v2", None, &progress)?;
//! let store = ModelStore::of_user();
//! // `InProcess` has no sandbox, so it is only for a model that you trust.
//! let staged = import(&source, &ImportOptions::default(), &store, &InProcess, &progress)?;
//! store.add("minilm", staged)?;
//! let model = store.load(&store.root_of("minilm")?)?;
//! println!("{}", model.root());
//! # Ok::<(), palisade_sdk::Problem>(())
//! ```
//!
//! ```text
//!                 config.json + safetensors: the recipe builds an encoder or a decoder
//! ImportSource -<                                                                      >- StagedModel -> ModelStore
//!                 an ONNX file: it is kept, or gets pooling, scores or a decoder's ports
//! ```
//! Invariants: the root of a model from safetensors follows from its origin. That of an ONNX
//! file depends only on the contents of its source and, for a text model, on the fuel that the engine
//! charges. Weights are streamed. A name is an alias for a root on this machine, and never comes from a
//! node. It never has the form of a member's listing, so neither can pose as the other.
//!
//! An import never runs a graph, a tokenizer or a template itself, but only through its caller's [`ImportEngine`].
#![forbid(unsafe_code)]

mod engine;
mod import;
mod recompute;
mod runnable;
mod store;
mod trial;

pub use engine::{ImportEngine, InProcess, LoadedModel};
pub use import::{
    ImportOptions, ImportSource, Pooling, Precision, RECIPE, SourceFile, StagedModel, import,
};
pub use recompute::StoredModels;
pub use runnable::{check_runnable, read_runnable};
pub use store::{ModelStore, NamedRoot, WatchedName};
pub use trial::trial_answer;
