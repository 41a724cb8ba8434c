//! Turns a JSON schema, a list of choices or a regular expression into an automaton over bytes, which
//! validators apply while a model generates.
//!
//! ```text
//! Constraint ──► NFA ──► minimal DFA
//! ```
//!
//! - **Sound.** Text after which the automaton [can end](Automaton::can_end) satisfies the constraint. What
//!   cannot be enforced is refused by name, and a client finds that out with [`check`] before it pays.
//! - **Bounded.** Constraints are untrusted. Work and memory are counted in a [`ConstraintBudget`], so every machine
//!   charges the same fuel and refuses the same ones.
#![forbid(unsafe_code)]

mod automaton;
mod budget;
mod constraint;
mod dfa;
mod error;
mod nfa;
mod pattern;
mod schema;
#[cfg(test)]
mod testing;
mod values;

pub use automaton::{Automaton, AutomatonState};
pub use budget::ConstraintBudget;
pub use constraint::{Constraint, check};
pub use error::ConstraintError;
pub use values::{ValueKind, is_name_byte};
