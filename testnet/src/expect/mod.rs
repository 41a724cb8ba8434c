//! Expression language for conditions on a testnet, such as `height > 10 && !jailed(alice)`.
//!
//! `testnet wait` uses it.
//! docs/reference/expect.md lists the functions.
//!
//! ```text
//! or   := and ("||" and)*          and := not ("&&" not)*
//! not  := "!" not | cmp | "(" or ")"
//! cmp  := term (("=="|"!="|"<"|"<="|">"|">=") term)?
//! term := integer | "5 PAL" | "2s" | "\"text\"" | name ["(" args ")"]
//! ```
//! Logic is three-valued: a node that cannot be reached yields *unknown*, which is not true.

mod eval;
mod lexer;
mod names;
mod parser;

pub(crate) use eval::evaluate;
pub use eval::{NetView, TermValue, Truth};
pub use names::KnownNames;
pub(crate) use names::nearest;
pub(crate) use parser::parse;
pub use parser::{ComparisonOperator, Expr, Term};

use thiserror::Error;

/// A syntax error or an unknown name in an expression.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("column {column}: {problem}")]
pub struct ExpectError {
    /// Column of the error, counted from 1.
    pub column: usize,
    /// Description of the error, with a suggestion for misspelt names.
    pub problem: String,
}

impl ExpectError {
    fn at(column: usize, problem: impl Into<String>) -> Self {
        Self { column, problem: problem.into() }
    }
}
