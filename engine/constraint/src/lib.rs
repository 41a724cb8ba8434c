//! Turns a JSON schema, a list of choices or a regular expression into an automaton over a model's
//! tokens, which a job applies while it generates.
//!
//! ```text
//! Constraint ──► NFA over bytes ──► minimal DFA over bytes ──► Automaton over classes of tokens
//! ```
//!
//! - **Sound.** Text that reaches an end token satisfies the constraint. What cannot be enforced is
//!   refused by name.
//! - **Canonical.** The automaton depends only on the set of allowed texts and on the vocabulary, so the
//!   recipient of a proof can derive it again. A released variant of [`Constraint`] must keep its set.
//! - **Bounded.** Constraints and vocabularies are untrusted. Work and memory are counted, so every
//!   machine refuses the same ones.
#![forbid(unsafe_code)]

mod automaton;
mod budget;
mod constraint;
mod dfa;
mod error;
mod json;
mod nfa;
mod pattern;
mod schema;
#[cfg(test)]
mod testing;

pub use automaton::Automaton;
pub use constraint::Constraint;
pub use error::ConstraintError;
pub use json::Json;
