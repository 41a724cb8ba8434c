//! Sets up the SDK for a command: its nodes, genesis and keys come from the options, the home or a
//! local testnet.

pub(crate) mod checkpoint;
pub(crate) mod discovery;
pub(crate) mod node_client;
mod settings;
#[cfg(test)]
mod tests;
