//! A fake node and its chain, for the tests of this crate and of the command line.
#![expect(missing_debug_implementations, reason = "tests do not print their fixtures")]

pub mod chain;
pub mod example;
pub mod fake_node;
