//! Sets up the SDK for a command: its nodes, genesis, keys and database come from the options, the home
//! or a local testnet.

pub(crate) mod checkpoint;
pub(crate) mod discovery;
pub(crate) mod migration;
pub(crate) mod node_client;
pub(crate) mod records;
mod settings;
#[cfg(test)]
mod tests;
pub(crate) mod user;
