//! Interface to the network: admission of gossip, data served to peers, and sent messages.

pub(crate) mod admission;
pub(crate) mod admitted;
pub(crate) mod ban_audit;
pub(crate) mod genesis_file;
pub(crate) mod manifests;
pub mod output_channel;
pub(crate) mod outputs;
pub(crate) mod passes;
pub(crate) mod peer_proof;
pub(crate) mod routes;
pub(crate) mod sender;
pub(crate) mod served_data;
mod snapshot_offer;
pub(crate) mod statement_fetch;
pub(crate) mod tile_fetch;
