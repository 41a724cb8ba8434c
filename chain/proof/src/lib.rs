//! Proofs: files that show anybody which model gave which answer, and their verifier.
//!
//! ```text
//! checkpoint -> block -> statement -> model root  -> name, card -> tokens of the vocabulary
//!                                  -> result root -> outputs
//!                                  -> input root  -> inputs, job secret -> the client's note
//! ```
//! Each item authenticates the next by SHA-256, so the checkpoint is all that a recipient trusts. The
//! format and the rules are specified in `docs/reference/proof-format.md`. The verifier in
//! JavaScript is held to the same test vectors as this one.
//!
//! Start with [`Proof`] and [`verify()`]. A [`Report`] is safe to print: all text in it is escaped,
//! and it says nothing about a job that is not proven. The crate performs no I/O and keeps no state.
#![forbid(unsafe_code)]
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

mod card;
mod caveat;
mod content;
mod escape;
mod failure;
mod file;
mod fuel;
mod note;
mod origin;
mod proof;
mod reader;
pub mod report;
mod steering;
mod tensors;
mod text;
mod verify;
mod vocabulary;

pub use card::{Activation, Card, Head, Task, ports};
pub use escape::escape;
pub use failure::{Failure, Part, Verdict};
pub use file::PROOF_BYTES_MAX;
pub use fuel::{FuelFormula, FuelTerm, InputAxis};
pub use note::Note;
pub use origin::{Origin, Precision, SourceFile};
pub use proof::{Proof, Tensor};
pub use report::Report;
pub use tensors::SCORES_MAX;
pub use verify::{Expected, ExpectedModel, verify};
pub use vocabulary::{Token, Vocabulary};
