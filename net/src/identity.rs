//! Who a node is: its key, its role, its signed addresses, and the proof that it belongs to a
//! validator.

pub(crate) mod node_address;
pub(crate) mod node_key;
pub(crate) mod pass;
pub(crate) mod peer_proof;
pub(crate) mod peer_record;
pub(crate) mod role;
