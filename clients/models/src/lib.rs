//! Imports models from Hugging Face or a folder, and keeps them under the user's own names.
//!
//! ```text
//! Source -> import -> ImportedModel -> Store
//!              |- embedding:  pooling is appended to the graph
//!              |- generation: the decoder is wrapped in a Loop that samples
//!              |- fuel:       trial runs give the formula in the card
//! ```
//! Invariants: the root of a model depends only on the contents of its source and, for a text model, on
//! the fuel that the engine charges. A name is an alias for a root on this machine, and never comes
//! from a node.
//!
//! It is not a tokenizer. A model's [`TextConfig`] fixes which one belongs to it, and the
//! [`Card`](palisade_proof::Card) in its manifest fixes what its tokens mean.
#![forbid(unsafe_code)]

mod import;
mod runnable;
mod store;
mod text_config;
mod vocabulary;

pub use import::{ImportOptions, ImportedModel, Kind, Pooling, Source, import};
pub use runnable::read_runnable;
pub use store::{Entry, Store};
pub use text_config::{ChatTemplate, TextConfig};
pub use vocabulary::vocabulary_of;
