//! Turns a JSON schema, a list of choices or a regular expression into an automaton over bytes, which
//! validators apply while a model generates.
//!
//! ```
//! use palisade_constraint::{AutomatonState, Constraint, ConstraintBudget};
//!
//! let choices = Constraint::Choices(vec!["yes".to_owned(), "no".to_owned()]);
//! let automaton = choices.compile(&ConstraintBudget::default()).unwrap();
//!
//! let start = AutomatonState::default();
//! assert_eq!(automaton.after_byte(start, b'm'), None);
//! let after_y = automaton.after_byte(start, b'y').unwrap();
//! assert_eq!(Vec::from_iter(automaton.forced(after_y)), b"es");
//! assert!(!automaton.can_end(after_y));
//! ```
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
mod prices;
mod schema;
#[cfg(test)]
mod testing;
mod values;

pub use automaton::{Automaton, AutomatonState};
pub use budget::ConstraintBudget;
pub use constraint::{Constraint, check};
pub use error::ConstraintError;
pub use values::{ValueKind, is_name_byte};
