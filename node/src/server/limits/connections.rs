//! Limits the connections of the node's listeners, and the memory for large HTTP bodies.
//!
//! Each kind of body has its own budget, so that unauthenticated clients cannot starve requests
//! that need an account or a job.

use palisade_http::{Admission, CONNECTIONS_PER_NETWORK, Connections, Limits, MemoryBudget};
use palisade_protocol::genesis::Genesis;
use palisade_protocol::limits::OUTPUT_BYTES_MAX;

use super::rate_limits::LOCAL_FACTOR;
use crate::config::Config;

/// Maximum number of connections of the public listener, and of each other TCP listener.
pub(crate) const PUBLIC_MAX: usize = 384;
pub(crate) const PRIVATE_MAX: usize = 32;

pub(crate) const UNSIGNED_BODIES: MemoryBudget =
    MemoryBudget { name: "unsigned request bodies", bytes: 4 << 20 };
pub(crate) const SIGNED_BODIES: MemoryBudget =
    MemoryBudget { name: "signed request bodies", bytes: 6 << 20 };
pub(crate) const RESPONSES: MemoryBudget =
    MemoryBudget { name: "unread responses", bytes: 12 << 20 };
/// For responses with the output of a job.
pub(crate) const OUTPUTS: MemoryBudget = MemoryBudget { name: "unread outputs", bytes: 20 << 20 };

const _: () = assert!(OUTPUTS.bytes as u64 > OUTPUT_BYTES_MAX);

/// The connections of a TCP listener. On a local chain all clients share one address, which therefore
/// may have more of them.
pub(crate) fn for_tcp(connections_max: usize, config: &Config, genesis: &Genesis) -> Connections {
    let factor = if genesis.is_local() { LOCAL_FACTOR as usize } else { 1 };
    let admission = Admission::ByNetwork {
        per_network_max: CONNECTIONS_PER_NETWORK * factor,
        trusted_proxies: config.api.trusted_proxies.clone(),
    };
    Connections::new(Limits { connections_max, admission, ..Limits::default() })
}

/// The connections of the admin socket, which only the node's own user can reach.
pub(crate) fn for_admin_socket() -> Connections {
    // `dispatch` has its own time limits for handlers, and allows a change more time than a read.
    let handler_timeout = std::time::Duration::MAX;
    Connections::new(Limits { connections_max: PUBLIC_MAX, handler_timeout, ..Limits::default() })
}
