//! Gossip of signed messages.

pub(crate) mod filter;
pub(crate) mod seen_cache;
pub(crate) mod settings;
pub(crate) mod topic;
pub(crate) mod tx_bundle;
pub(crate) mod verify;
pub(crate) mod vote_slots;
