//! The staking domain: tracks the status of this node's validator, activates its stake, and tells
//! the network which validators to *admit*: to recognize their peers and protect them from bans.
//!
//! `actor` receives the events of each block, [`workflow`] turns them into intents, and `effects`
//! performs the intents.

pub(crate) mod actor;
pub(crate) mod effects;
pub mod workflow;

#[cfg(test)]
mod tests;
