//! Determines the IP address of a client. `X-Forwarded-For` is honoured only from trusted proxies.

use std::net::IpAddr;

use palisade_http::header::{HeaderMap, HeaderName};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The address for which a request is rate-limited. This is `peer`, the remote address of the
/// connection, unless `peer` is one of the `trusted` proxies and forwards another address.
pub(crate) fn client(peer: IpAddr, headers: &HeaderMap, trusted: &[IpAddr]) -> IpAddr {
    // A dual-stack socket reports an IPv4 client as `::ffff:a.b.c.d`. Both forms must count as one
    // address.
    let peer = peer.to_canonical();
    let is_trusted =
        |address: &IpAddr| trusted.iter().any(|proxy| proxy.to_canonical() == *address);
    if !is_trusted(&peer) {
        return peer;
    }
    let lines: Vec<&str> = headers
        .get_all(FORWARDED_FOR)
        .iter()
        .map(|value| value.to_str().unwrap_or_default())
        .collect();
    // Each proxy appends the address of its own peer, so the list is read from the right. The first
    // untrusted address is the client, which could have forged all entries further to the left.
    let mut client = peer;
    for text in lines.iter().rev().flat_map(|line| line.rsplit(',')) {
        let Ok(address) = text.trim().parse::<IpAddr>() else {
            // Skipping a malformed entry would reach those that the client has written itself.
            return peer;
        };
        client = address.to_canonical();
        if !is_trusted(&client) {
            break;
        }
    }
    client
}

#[cfg(test)]
mod tests {
    use palisade_http::header::HeaderValue;

    use super::*;

    /// Goal: a client cannot choose the address that its requests are counted for.
    #[test]
    fn rightmost_untrusted_address_is_the_client() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let trusted = [ip("127.0.0.1"), ip("10.0.0.9")];
        let rows: [(&str, &[&str], &str); 13] = [
            ("127.0.0.1", &["192.0.2.1"], "192.0.2.1"),
            ("::ffff:127.0.0.1", &["192.0.2.1"], "192.0.2.1"),
            ("127.0.0.1", &["6.6.6.6, 192.0.2.1"], "192.0.2.1"),
            ("127.0.0.1", &["6.6.6.6", "192.0.2.1"], "192.0.2.1"),
            ("127.0.0.1", &["6.6.6.6, 192.0.2.1,10.0.0.9"], "192.0.2.1"),
            ("127.0.0.1", &["garbage, 2001:db8::1"], "2001:db8::1"),
            ("127.0.0.1", &["10.0.0.9"], "10.0.0.9"),
            // If the header is missing or malformed, the request counts for the proxy itself.
            ("127.0.0.1", &[], "127.0.0.1"),
            ("127.0.0.1", &[""], "127.0.0.1"),
            ("127.0.0.1", &["6.6.6.6, unknown"], "127.0.0.1"),
            ("127.0.0.1", &["6.6.6.6, "], "127.0.0.1"),
            // The header of an untrusted peer is ignored, even if the peer is on this host.
            ("192.0.2.7", &["6.6.6.6"], "192.0.2.7"),
            ("127.0.0.2", &["6.6.6.6"], "127.0.0.2"),
        ];
        for (peer, lines, expected) in rows {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, HeaderValue::from_str(line).unwrap());
            }
            let found = client(ip(peer), &headers, &trusted);
            assert_eq!(found, ip(expected), "{peer} {lines:?}");
        }
    }
}
