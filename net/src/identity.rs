//! Who a node is: its key, its role, and the proof that it belongs to a validator. Nodes show each
//! other role and proof in the [`handshake`].

pub(crate) mod handshake;
pub(crate) mod node_key;
pub(crate) mod peer_proof;
pub(crate) mod role;
pub(crate) mod validator_peers;
