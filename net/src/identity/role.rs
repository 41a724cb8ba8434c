//! Roles that nodes have in the network.
//!
//! The role determines which peers a node connects to. Every node also dials its static peers,
//! which its configuration lists. Known peers come from the address book (`crate::peers::address_book`).
//!
//! | role | accepts connections from | dials |
//! |---|---|---|
//! | validator | anyone | validators and some known peers |
//! | validator behind sentries | its sentries | its sentries |
//! | sentry | anyone | validators and some known peers |
//! | full | anyone | some known peers |
//! | client | nobody (the node gives it no public listener) | some known peers |
//! | seed | anyone, for a minute each | nobody (the node gives it no static peers) |

use std::fmt;

palisade_protocol::codec::byte_enum! {
    /// The role of a node. A peer states its role in the handshake; validators and sentries have to
    /// prove theirs with a [`PeerProof`](crate::PeerProof).
    Role, "unknown role" {
        Validator = 0, "validator";
        /// Public node in front of validators that connect to their sentries only.
        Sentry = 1, "sentry";
        /// Forwards gossip and serves blocks.
        Full = 2, "full";
        /// Follows the chain and submits transactions, but accepts no connections.
        Client = 3, "client";
        /// Gives new nodes the addresses of other peers. It neither follows the chain nor gossips.
        Seed = 4, "seed";
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
