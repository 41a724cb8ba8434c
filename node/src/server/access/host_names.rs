//! The further names that a node of a local chain accepts in `Host`, so that forwarded ports and
//! containers need no configuration. DNS rebinding needs a name whose address the attacker controls,
//! and nobody can register one of these.

use std::net::IpAddr;

use palisade_http::uri::Authority;

fn name_of(host: &str) -> Option<String> {
    // The parser accepts `user@host` and reports only the host, so the name checked would not be
    // the whole header.
    let authority: Authority = host.parse().ok().filter(|_| !host.contains('@'))?;
    Some(authority.host().to_owned())
}

/// Whether a browser reaches `host` without DNS: it is an IP address or `localhost`, with any port.
pub(crate) fn needs_no_dns(host: &str) -> bool {
    let is_address = |name: &str| name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    name_of(host).is_some_and(|name| name == "localhost" || is_address(&name))
}

/// Whether only the local network can resolve `host`, as with `host.docker.internal` or the name of
/// a Compose service. Other machines there can claim such a name, so it suits only a listener that
/// is open to the network anyway.
pub(crate) fn is_private(host: &str) -> bool {
    name_of(host).is_some_and(|name| !name.contains('.') || name.ends_with(".internal"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_that_can_be_registered_is_accepted() {
        for host in ["localhost", "localhost:9000", "127.0.0.1:1", "[::1]:9000", "172.17.0.1"] {
            assert!(needs_no_dns(host), "{host}");
        }
        for host in ["host.docker.internal:8645", "my_testnet:8645"] {
            assert!(is_private(host) && !needs_no_dns(host), "{host}");
        }
        for host in [
            "",
            "localhost.evil.example",
            "127.0.0.1.evil.example:8645",
            "a.internal.evil.example",
            "evil.example@localhost",
            "evil.:8645",
        ] {
            assert!(!is_private(host) && !needs_no_dns(host), "{host}");
        }
    }
}
