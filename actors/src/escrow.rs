//! The escrow actor writes an audit record for each escrow payment from or to this node's operator.
//! It moves no money: the rules of escrow are in `ledger`.

pub(crate) mod actor;
pub(crate) mod effects;
pub mod workflow;

#[cfg(test)]
mod tests;
