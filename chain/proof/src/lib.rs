//! Proofs: files that show anybody which model gave which answer, and their verifier.
//!
//! ```text
//! checkpoint -> block -> statement -> model root  -> name, origin
//!                                  -> result root -> one leaf -> request, response
//! ```
//! Each item authenticates the next by SHA-256, so the checkpoint is all that a recipient trusts. The
//! format and the rules are specified in `docs/reference/proof-format.md`. The verifier in
//! JavaScript is held to the same test vectors as this one.
//!
//! A client makes proofs with [`JobProofs`], and a recipient starts with [`Proof::parse`] and
//! [`verify()`]. A [`Report`] is safe to print, and says nothing about a job that is not proven. The
//! crate performs no I/O and keeps no state. An [`audit`] shows whether many proofs are all there are.
//!
//! The recipient brings the checkpoint and the model that it expects. Neither may come from the sender:
//!
//! ```
//! use palisade_primitives::digest::Digest;
//! use palisade_primitives::history::Checkpoint;
//! use palisade_proof::{Expected, ExpectedModel, Proof, Report, Trusted, verify};
//!
//! fn check(file: &[u8], checkpoint: Checkpoint, model_root: Digest) -> Report {
//!     let proof = match Proof::parse(file) {
//!         Ok(proof) => proof,
//!         Err(failure) => return Report::NotProven(failure),
//!     };
//!     let expected =
//!         Expected { model: Some(ExpectedModel::Root(model_root)), ..Expected::default() };
//!     // If the proof leads to another checkpoint, any node can supply the path to ours.
//!     let find_path = |_index: u64, _checkpoint: &Checkpoint| None;
//!     verify(&proof, &[Trusted::from(checkpoint)], &expected, find_path)
//! }
//! ```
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

pub mod audit;
mod case;
mod content;
mod decision;
mod exchange;
mod failure;
mod file;
mod format;
mod headline;
mod job;
mod json;
mod leaves;
mod marks;
pub mod note;
mod origin;
mod proof;
mod provenance;
pub mod report;
mod rows;
mod tensor;
mod verify;

pub use case::CaseName;
pub use decision::score_text;
pub use failure::{Failure, ProofPart, Verdict};
pub use file::PROOF_BYTES_MAX;
pub use job::JobProofs;
pub use leaves::{Halves, JobLeaves, ProofBuilder, RequestHalf, ResponseHalf};
pub use marks::escape;
pub use origin::import_command;
pub use palisade_primitives::tensor::Tensor;
pub use proof::Proof;
pub use report::Report;
pub use verify::{Expected, ExpectedModel, Trusted, verify};
