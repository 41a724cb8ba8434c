//! The evidence actor stores, gossips and reports evidence of equivocation until the validator is
//! slashed. The evidence is a pair: two conflicting votes or proposals signed with the same key.

pub(crate) mod actor;
pub(crate) mod effects;
pub mod pairs;
pub mod workflow;

#[cfg(test)]
mod tests;
