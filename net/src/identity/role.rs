//! Roles that nodes have in the network.
//!
//! The role determines which peers a node connects to. Every node also dials its static peers,
//! which its configuration lists. Known peers come from the address book (`crate::discovery::address_book`).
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

/// The role of a node. A peer states its role in the handshake; validators and sentries have to
/// prove theirs with a [`PeerProof`](crate::PeerProof).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Role {
    Validator,
    /// Public node in front of validators that connect to their sentries only.
    Sentry,
    /// Forwards gossip and serves blocks.
    Full,
    /// Follows the chain and submits transactions, but accepts no connections.
    Client,
    /// Gives new nodes the addresses of other peers. It neither follows the chain nor gossips.
    Seed,
}

impl Role {
    /// The number on the wire.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Validator => 0,
            Self::Sentry => 1,
            Self::Full => 2,
            Self::Client => 3,
            Self::Seed => 4,
        }
    }

    /// The role with this number on the wire; `None` if the number is unknown.
    #[must_use]
    pub const fn from_code(code: u8) -> Option<Self> {
        match code {
            0 => Some(Self::Validator),
            1 => Some(Self::Sentry),
            2 => Some(Self::Full),
            3 => Some(Self::Client),
            4 => Some(Self::Seed),
            _ => None,
        }
    }

    /// The name in logs and in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Validator => "validator",
            Self::Sentry => "sentry",
            Self::Full => "full",
            Self::Client => "client",
            Self::Seed => "seed",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
