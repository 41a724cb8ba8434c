//! [`Limits`]: what the clients of one listener may take.

use std::net::IpAddr;
use std::time::Duration;

/// The limits of a listener. The defaults suit one with few clients, such as a port for metrics.
/// [`Duration::MAX`] turns off the timeout of handlers or of responses.
#[derive(Clone, Debug)]
pub struct Limits {
    pub connections_max: usize,
    pub admission: Admission,
    /// Maximum size of the request line and the headers, at least 8 KiB. It is also the size of a
    /// connection's buffers. A larger head, or one with more headers, gets status 431.
    pub head_bytes_max: usize,
    pub headers_max: usize,
    /// How much of a refused request is read and discarded, so that its client gets the error.
    pub discarded_bytes_max: u64,
    /// A transfer has made progress when it has moved this much, so a trickle counts as stalled.
    pub progress_bytes: usize,
    /// Whether a client that has closed its sending side is still answered. Otherwise it counts as
    /// gone, and the future of its handler is dropped.
    pub allows_half_close: bool,
    /// Time for the TLS handshake and the head of the first request.
    pub opening_timeout: Duration,
    /// Time from a response until the head of the next request is complete.
    pub idle_timeout: Duration,
    /// Time that a handler may take before it reads the body, and again afterwards.
    pub handler_timeout: Duration,
    /// Time that a body may go without progress, in either direction.
    pub stall_timeout: Duration,
    /// Time for sending a whole response, unless it is an event stream.
    pub response_timeout: Duration,
    /// Time that open requests get to finish when the server stops.
    pub stop_timeout: Duration,
}

/// Who gets a connection when there are too many. A *network* is an IPv4 address or an IPv6 /64.
#[derive(Clone, Debug)]
pub enum Admission {
    /// For public listeners. Networks get equal shares, and one that has used up its share is refused.
    ByNetwork {
        /// Maximum number of busy connections of one network.
        per_network_max: usize,
        /// These forward the requests of many clients, so `per_network_max` does not apply to them.
        trusted_proxies: Vec<IpAddr>,
    },
    /// For listeners whose owner may share an address with an attacker. A new connection is always
    /// accepted, in place of an old one that is not
    /// [authenticated](crate::ConnectionHandle::authenticate).
    Always,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 32,
            admission: Admission::Always,
            head_bytes_max: 8 << 10,
            headers_max: 48,
            discarded_bytes_max: 512 << 10,
            progress_bytes: 64 << 10,
            allows_half_close: true,
            opening_timeout: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(15),
            handler_timeout: Duration::from_secs(45),
            stall_timeout: Duration::from_secs(60),
            response_timeout: Duration::from_secs(60),
            stop_timeout: Duration::from_secs(2),
        }
    }
}
