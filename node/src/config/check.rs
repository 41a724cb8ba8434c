//! Validates configuration values, also in combination and against the chain.
//!
//! `node check --config-only` and the start of a node use the same checks. An [`InvalidValue`] names its key;
//! [`super::load::LoadedConfig`] knows the line where it was written.

use std::net::{IpAddr, SocketAddr};

use palisade_api::{ErrorCode, Problem};
use palisade_executor::SLOTS_MIN;
use palisade_http::uri::Authority;
use palisade_net::{Multiaddr, NODE_ADDRESSES_MAX};
use palisade_protocol::engine::THREADS_MAX;
use palisade_protocol::genesis::{is_local_name, moniker_is_valid};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::{HOSTS_MAX, MONIKER_BYTES_MAX};
use tracing_subscriber::EnvFilter;

use super::values::parse_multiaddr;
use super::{ApiSection, Config, LimitsSection, MetricsSection};

/// Maximum of the factors in `[limits]`. Multiplied rates that exceed 32 bits saturate.
const FACTOR_MAX: u32 = 1_000;
/// Maximum number of concurrent jobs. Each needs a user id of its own.
pub(crate) const SLOTS_MAX: u16 = 16;
/// Valid values of `sandbox.uid_base`. Ids below 1000 belong to the system. Slot `n` runs its jobs
/// as `uid_base + n`, so the upper bound leaves ids for all slots.
const UID_BASE_RANGE: std::ops::RangeInclusive<u32> = 1_000..=u32::MAX - 1_000;
/// Valid values of `net.uplink`, in bytes per second. The network keeps the rate in 32 bits.
const UPLINK_BYTES_RANGE: std::ops::RangeInclusive<u64> = 1 << 20..=2 << 30;
/// Valid values of `storage.snapshot_interval`, in blocks.
const SNAPSHOT_INTERVAL_RANGE: std::ops::RangeInclusive<u64> = 10..=100_000;
/// The least `sandbox.memory`.
const MEMORY_BYTES_MIN: u64 = 128 << 20;

pub(super) type CheckResult = Result<(), InvalidValue>;

/// An invalid value with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidValue {
    pub code: ErrorCode,
    /// `section.key`, or `section.key[2]` for the third item of a list.
    pub key: String,
    /// Description of the value and of what is allowed.
    pub text: String,
}

impl InvalidValue {
    pub(super) fn new(key: impl Into<String>, text: String) -> Self {
        Self { code: ErrorCode::ConfigInvalid, key: key.into(), text }
    }
}

impl From<InvalidValue> for Problem {
    fn from(value: InvalidValue) -> Self {
        Self::new(value.code, format!("{}: {}", value.key, value.text))
    }
}

impl Config {
    /// Checks the values and, if the name of the chain is known, whether they suit it. Values that
    /// depend on the role, such as `net.sentries`, are left to `check_role`.
    pub fn check(&self, chain_name: Option<&str>) -> CheckResult {
        check_moniker(&self.node.moniker)
            .map_err(|text| InvalidValue::new("node.moniker", text))?;
        let checkpoint = self.node.parsed_checkpoint();
        checkpoint.map_err(|error| InvalidValue::new("node.checkpoint", error.to_string()))?;
        let is_local_chain = chain_name.is_some_and(is_local_name);
        self.check_api(is_local_chain)?;
        let metrics = &self.metrics;
        // Off loopback, the metrics use the API's TLS certificate unless `allow_plain` is set.
        let may_leave_loopback = metrics.allow_plain || self.api.certificate.is_some();
        check_listener("metrics.listen", metrics.listen, may_leave_loopback, is_local_chain)?;
        check_each("net.listen", &self.net.listen, |text| listen_address(text).map(drop))?;
        check_each("net.persistent", &self.net.persistent, check_static_peer)?;
        let announce = self.net.announce.as_deref().unwrap_or_default();
        check_each("net.announce", announce, check_announced)?;
        if announce.len() > NODE_ADDRESSES_MAX {
            let text =
                format!("{} addresses, at most {NODE_ADDRESSES_MAX} allowed", announce.len());
            return Err(InvalidValue::new("net.announce", text));
        }
        check_each("net.exempt", &self.net.exempt, |text| {
            let parsed: Result<IpAddr, _> = text.parse();
            parsed.map(drop).map_err(|error| format!("{text:?}: {error}"))
        })?;
        if is_local_chain {
            check_listeners_on_loopback(&self.net.listen)?;
        }
        check_ports_differ(&self.api, metrics, &self.net.listen)?;
        check_factors(&self.limits)?;
        if !UPLINK_BYTES_RANGE.contains(&self.net.uplink.0) {
            let text = format!("{}, 1MiB to 2GiB allowed", self.net.uplink);
            return Err(InvalidValue::new("net.uplink", text));
        }
        let interval = self.storage.snapshot_interval;
        if !SNAPSHOT_INTERVAL_RANGE.contains(&interval) {
            let text = format!("{interval}, 10 to 100000 allowed");
            return Err(InvalidValue::new("storage.snapshot_interval", text));
        }
        self.check_sandbox()?;
        if let Some(workers) = &self.workers
            && !(1..=HOSTS_MAX).contains(&workers.hosts_max)
        {
            let text = format!("{}, 1 to {HOSTS_MAX} allowed", workers.hosts_max);
            return Err(InvalidValue::new("workers.hosts_max", text));
        }
        EnvFilter::try_new(&self.log.filter).map(drop).map_err(|error| {
            let text = format!("{:?}: {error}; as in \"info,palisade_net=debug\"", self.log.filter);
            InvalidValue::new("log.filter", text)
        })
    }

    fn check_sandbox(&self) -> CheckResult {
        let slots = self.sandbox.slots;
        if !(SLOTS_MIN..=SLOTS_MAX).contains(&slots) {
            let text = format!("{slots}, {SLOTS_MIN} to {SLOTS_MAX} allowed");
            return Err(InvalidValue::new("sandbox.slots", text));
        }
        // Zero stands for all memory of the host.
        if (1..MEMORY_BYTES_MIN).contains(&self.sandbox.memory.0) {
            let text = format!("{}, at least 128MiB needed", self.sandbox.memory);
            return Err(InvalidValue::new("sandbox.memory", text));
        }
        if self.sandbox.threads > THREADS_MAX {
            let text = format!("{}, at most {THREADS_MAX} allowed", self.sandbox.threads);
            return Err(InvalidValue::new("sandbox.threads", text));
        }
        check_each("sandbox.allow_degraded", &self.sandbox.allow_degraded, |name| {
            let layers =
                palisade_sandbox::Degradation::ALL.map(palisade_sandbox::Degradation::allow_name);
            match layers.contains(&name) {
                true => Ok(()),
                false => Err(format!("{name:?} is not one of: {}", layers.join(", "))),
            }
        })?;
        let first = self.sandbox.uid_base;
        if UID_BASE_RANGE.contains(&first) {
            return Ok(());
        }
        let text =
            format!("{first}, {} to {} allowed", UID_BASE_RANGE.start(), UID_BASE_RANGE.end());
        Err(InvalidValue::new("sandbox.uid_base", text))
    }

    /// Checks the values of `[api]`. A local chain is a development chain, whose nodes may only
    /// listen on loopback.
    fn check_api(&self, is_local_chain: bool) -> CheckResult {
        let api = &self.api;
        if api.certificate.is_some() != api.private_key.is_some() {
            let text = "certificate and private_key must be set together";
            return Err(InvalidValue::new("api.certificate", text.to_owned()));
        }
        let may_leave_loopback = api.allow_plain || api.certificate.is_some();
        check_listener("api.listen", api.listen, may_leave_loopback, is_local_chain)?;
        if let Some(listen) = api.admin_listen {
            self.check_admin_listener(listen, is_local_chain)?;
        }
        check_each("api.authorities", &api.authorities, check_authority)?;
        check_each("api.auditors", &api.auditors, check_public_key)?;
        check_each("api.operators", &api.operators, check_public_key)
    }

    fn check_admin_listener(&self, listen: SocketAddr, is_local_chain: bool) -> CheckResult {
        let key = "api.admin_listen";
        if self.api.certificate.is_none() {
            let text = "needs certificate and private_key: palisade node certs creates them";
            return Err(InvalidValue::new(key, text.to_owned()));
        }
        for (section, other) in [("api", self.api.listen), ("metrics", self.metrics.listen)] {
            if conflict(listen, other) {
                let text = format!("{listen} is also the address of {section}.listen");
                return Err(InvalidValue::new(key, text));
            }
        }
        // The admin listener always uses TLS.
        let may_leave_loopback = true;
        check_listener(key, listen, may_leave_loopback, is_local_chain)
    }
}

/// Checks that `listen` is a loopback address, unless `may_leave_loopback` is set (the listener
/// uses TLS, or the configuration allows plaintext). Local chains accept only loopback addresses.
fn check_listener(
    key: &str,
    listen: SocketAddr,
    may_leave_loopback: bool,
    is_local_chain: bool,
) -> CheckResult {
    let invalid = |code, text| InvalidValue { code, key: key.to_owned(), text };
    if listen.ip().is_loopback() {
        return Ok(());
    }
    if !may_leave_loopback {
        let text = format!("{listen} is off loopback and not encrypted");
        return Err(invalid(ErrorCode::ConfigPlain, text));
    }
    match is_local_chain {
        true => {
            let text = format!("{listen} is off loopback, which local chains do not allow");
            Err(invalid(ErrorCode::ConfigChain, text))
        }
        false => Ok(()),
    }
}

/// Checks an expected `Host` header: a name or an address, with the port unless it is the default.
fn check_authority(text: &str) -> Result<(), String> {
    let parsed: Result<Authority, _> = text.parse();
    match parsed {
        Ok(authority) if !text.contains('@') && !authority.host().is_empty() => Ok(()),
        _ => Err(format!(
            "{text:?} is not a Host header: write name, or name:port if clients send a port"
        )),
    }
}

fn check_public_key(text: &str) -> Result<(), String> {
    let parsed: Result<PublicKey, _> = text.parse();
    parsed.map(drop).map_err(|_| {
        format!(
            "{text:?} is not a public key: copy its 66 hex digits from palisade --output json keys list"
        )
    })
}

/// Applies `rule` to each item of the list `key`. The error names the first invalid item.
pub(super) fn check_each(
    key: &str,
    values: &[String],
    rule: impl Fn(&str) -> Result<(), String>,
) -> CheckResult {
    for (index, value) in values.iter().enumerate() {
        rule(value).map_err(|text| InvalidValue::new(format!("{key}[{index}]"), text))?;
    }
    Ok(())
}

/// Checks a moniker by the rule of the chain, because validators register with it.
fn check_moniker(text: &str) -> Result<(), String> {
    match moniker_is_valid(text) {
        true => Ok(()),
        false => Err(format!(
            "{} bytes: 1 to {MONIKER_BYTES_MAX} allowed, none of them a control character",
            text.len()
        )),
    }
}

/// Parses the `--moniker` argument.
pub fn parse_moniker(text: &str) -> Result<String, String> {
    check_moniker(text).map(|()| text.to_owned())
}

/// Parses the `--peer` argument.
pub fn parse_peer(text: &str) -> Result<String, String> {
    check_static_peer(text).map(|()| text.to_owned())
}

/// Checks that all peer listeners are on loopback, as local (development) chains require.
fn check_listeners_on_loopback(listen: &[String]) -> CheckResult {
    for (index, text) in listen.iter().enumerate() {
        let is_off_loopback = |address: SocketAddr| !address.ip().is_loopback();
        if listen_address(text).is_ok_and(is_off_loopback) {
            return Err(InvalidValue {
                code: ErrorCode::ConfigChain,
                key: format!("net.listen[{index}]"),
                text: format!("{text} is off loopback, which local chains do not allow"),
            });
        }
    }
    Ok(())
}

/// Parses a multiaddress to listen on: an IP address with a port for TCP or QUIC.
fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let parsed = text.parse().ok();
    let socket = parsed
        .and_then(|address: Multiaddr| {
            let protocols: Vec<&str> = address.protocol_stack().collect();
            match protocols.as_slice() {
                ["ip4" | "ip6", "tcp"] | ["ip4" | "ip6", "udp", "quic-v1"] => parse_multiaddr(text),
                _ => None,
            }
        })
        .map(|(socket, _)| socket);
    socket.ok_or_else(|| {
        format!("{text:?}: write /ip4/ADDRESS/udp/PORT/quic-v1 or /ip4/ADDRESS/tcp/PORT")
    })
}

/// Checks an address that is announced to peers. It must have a DNS name or a specific IP address, and a port.
fn check_announced(text: &str) -> Result<(), String> {
    if let ["", "dns" | "dns4" | "dns6", name, "tcp", port]
    | ["", "dns" | "dns4" | "dns6", name, "udp", port, "quic-v1"] =
        text.split('/').collect::<Vec<_>>()[..]
        && !name.is_empty()
        && port.parse::<std::num::NonZeroU16>().is_ok()
    {
        return Ok(());
    }
    let address = listen_address(text)?;
    if address.ip().is_unspecified() || address.port() == 0 {
        return Err(format!("{text:?}: peers cannot connect to it"));
    }
    Ok(())
}

/// Checks a persistent peer: an IP address or DNS name with a peer id at the end.
pub(super) fn check_static_peer(text: &str) -> Result<(), String> {
    let parsed = text.parse().ok();
    let is_supported = parsed.is_some_and(|address: Multiaddr| {
        let protocols: Vec<&str> = address.protocol_stack().collect();
        let [host, transport @ ..] = protocols.as_slice() else {
            return false;
        };
        ["ip4", "ip6", "dns", "dns4", "dns6"].contains(host)
            && matches!(transport, ["tcp", "p2p"] | ["udp", "quic-v1", "p2p"])
    });
    match is_supported {
        true => Ok(()),
        false => Err(format!(
            "{text:?}: write /ip4/ADDRESS/udp/PORT/quic-v1/p2p/PEER or /dns4/NAME/tcp/PORT/p2p/PEER"
        )),
    }
}

/// Checks that the API, the metrics and the TCP listeners for peers do not collide. Otherwise the
/// node would fail late in its start, as it still does if two QUIC listeners collide.
fn check_ports_differ(api: &ApiSection, metrics: &MetricsSection, peers: &[String]) -> CheckResult {
    if conflict(api.listen, metrics.listen) {
        // Report the key that was set explicitly; the other may have its default.
        let (key, listen, other) = match metrics.listen == MetricsSection::default().listen {
            true => ("api.listen", api.listen, "metrics"),
            false => ("metrics.listen", metrics.listen, "api"),
        };
        let text = format!("{listen} is also the address of {other}.listen");
        return Err(InvalidValue::new(key, text));
    }
    for (index, text) in peers.iter().enumerate() {
        let Some(address) = text.contains("/tcp/").then(|| listen_address(text).ok()).flatten()
        else {
            continue;
        };
        for (section, listen) in [("api", api.listen), ("metrics", metrics.listen)] {
            if conflict(address, listen) {
                let text = format!("{text} is also the address of {section}.listen");
                return Err(InvalidValue::new(format!("net.listen[{index}]"), text));
            }
        }
    }
    Ok(())
}

/// Whether binding both addresses would fail. Port 0 never conflicts: the kernel picks a free port.
fn conflict(a: SocketAddr, b: SocketAddr) -> bool {
    let any_address = a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() != 0 && a.port() == b.port() && (a.ip() == b.ip() || any_address)
}

fn check_factors(limits: &LimitsSection) -> CheckResult {
    let factors = [
        ("limits.tx_factor", limits.tx_factor),
        ("limits.consensus_factor", limits.consensus_factor),
    ];
    for (key, factor) in factors {
        if !(1..=FACTOR_MAX).contains(&factor) {
            let text = format!("{factor}, 1 to {FACTOR_MAX} allowed");
            return Err(InvalidValue::new(key, text));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::merge;

    const PEER: &str = "/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp";

    /// Parses and checks the text of a configuration file, and returns its first invalid value.
    fn error_in(text: &str, chain_name: Option<&str>) -> Option<InvalidValue> {
        let (config, _) = merge(text, "f", &[]).unwrap();
        config.check(chain_name).err()
    }

    #[test]
    fn default_binds_are_loopback() {
        let config = Config::default();
        assert!(config.api.listen.ip().is_loopback());
        assert!(config.metrics.listen.ip().is_loopback());
        for text in &config.net.listen {
            assert!(listen_address(text).unwrap().ip().is_loopback(), "{text}");
        }
        assert_eq!(config.check(Some("palisade-local-1")), Ok(()));
    }

    /// Goal: commands and health checks on this host can use the URL that a node reports.
    #[test]
    fn url_of_unspecified_address_is_loopback() {
        for (listening, url) in [
            ("0.0.0.0:1", "http://127.0.0.1:1"),
            ("[::]:1", "http://[::1]:1"),
            ("10.0.0.1:1", "http://10.0.0.1:1"),
        ] {
            assert_eq!(ApiSection::default().url(listening.parse().unwrap()), url);
        }
    }

    #[test]
    fn refuses_plain_off_loopback() {
        let mut config = Config::default();
        config.api.listen = "0.0.0.0:8645".parse().unwrap();
        assert_eq!(config.check(None).unwrap_err().code, ErrorCode::ConfigPlain);
        config.api.allow_plain = true;
        assert!(config.check(Some("palisade-1")).is_ok());
        assert_eq!(
            config.check(Some("palisade-local-1")).unwrap_err().code,
            ErrorCode::ConfigChain
        );
        config = Config::default();
        config.metrics.listen = "[::]:9464".parse().unwrap();
        let problem = Problem::from(config.check(None).unwrap_err());
        assert_eq!(problem.exit_code, 78);
        config.api.certificate = Some("chain".into());
        config.api.private_key = Some("key".into());
        assert_eq!(config.check(None), Ok(()));
        assert!(config.metrics_use_tls(config.metrics.listen));
    }

    #[test]
    fn local_chains_listen_for_peers_on_loopback() {
        for address in [
            "/ip4/0.0.0.0/udp/8640/quic-v1",
            "/ip4/0.0.0.0/tcp/8640",
            "/ip4/10.0.0.1/tcp/8640",
            "/ip6/::/udp/8640/quic-v1",
        ] {
            let text = format!("[net]\nlisten = [\"/ip4/127.9.1.1/tcp/1\", \"{address}\"]");
            assert_eq!(error_in(&text, None), None, "{address}");
            let not_local = Some("palisade-compose-1");
            assert_eq!(error_in(&text, not_local), None, "{address}");
            for chain in ["palisade-local-1", "palisade-dev-x"] {
                let invalid = error_in(&text, Some(chain)).unwrap();
                assert_eq!(
                    (invalid.code, invalid.key.as_str()),
                    (ErrorCode::ConfigChain, "net.listen[1]")
                );
            }
        }
    }

    /// Goal: values with which a node would not start are rejected, and the error names their key.
    #[test]
    fn invalid_values_are_reported_by_key() {
        let long = format!("[node]\nmoniker = \"{}\"", "m".repeat(500));
        let addresses = ["/ip4/203.0.113.7/tcp/1"; NODE_ADDRESSES_MAX + 1];
        let too_many = format!("[net]\nannounce = {addresses:?}");
        let rows = [
            (long.as_str(), "node.moniker"),
            (too_many.as_str(), "net.announce"),
            ("[node]\nmoniker = \"\"", "node.moniker"),
            ("[node]\nmoniker = \"a\\u0007b\"", "node.moniker"),
            ("[node]\ncheckpoint = \"9:ab\"", "node.checkpoint"),
            ("[api]\nauthorities = [\"a:1\", \"http://x y\"]", "api.authorities[1]"),
            ("[api]\nauthorities = [\"http://x\"]", "api.authorities[0]"),
            ("[api]\nauthorities = [\"u@x:1\"]", "api.authorities[0]"),
            ("[api]\nauthorities = [\"\"]", "api.authorities[0]"),
            ("[api]\nauditors = [\"02ab\"]", "api.auditors[0]"),
            ("[api]\noperators = [\"client-0\"]", "api.operators[0]"),
            ("[api]\nadmin_listen = \"127.0.0.1:8646\"", "api.admin_listen"),
            ("[api]\nlisten = \"127.0.0.1:9464\"", "api.listen"),
            ("[metrics]\nlisten = \"127.0.0.1:8645\"", "metrics.listen"),
            ("[net]\nuplink = \"1KiB\"", "net.uplink"),
            ("[limits]\ntx_factor = 0", "limits.tx_factor"),
            ("[limits]\nconsensus_factor = 1001", "limits.consensus_factor"),
            ("[sandbox]\nslots = 1", "sandbox.slots"),
            ("[sandbox]\nslots = 17", "sandbox.slots"),
            ("[sandbox]\nthreads = 17", "sandbox.threads"),
            ("[sandbox]\nmemory = \"16MiB\"", "sandbox.memory"),
            ("[sandbox]\nallow_degraded = [\"nope\"]", "sandbox.allow_degraded[0]"),
            ("[sandbox]\nuid_base = 0", "sandbox.uid_base"),
            ("[sandbox]\nuid_base = 4294967295", "sandbox.uid_base"),
            ("[log]\nfilter = \"x=zzz\"", "log.filter"),
        ];
        for (text, key) in rows {
            let invalid = error_in(text, None).unwrap_or_else(|| panic!("accepted: {text}"));
            assert_eq!(
                (invalid.code, invalid.key.as_str()),
                (ErrorCode::ConfigInvalid, key),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_addresses_are_reported_by_key() {
        for (list, address) in [
            ("listen", "garbage"),
            ("listen", "/ip4/127.0.0.1/tcp/8645"),
            ("listen", "/ip4/127.0.0.1/udp/1"),
            ("listen", "/dns4/localhost/tcp/1"),
            ("persistent", "/ip4/10.0.0.1/tcp/1"),
            ("persistent", "/ip4/10.0.0.1/tcp/1/p2p/me"),
            ("persistent", "/dns4/example.org/tcp/1"),
            ("announce", "/ip4/0.0.0.0/tcp/1"),
            ("announce", "/dns4/example.org/tcp/0"),
            ("exempt", "10.0.0.0/8"),
        ] {
            let text = format!("[net]\n{list} = [\"{address}\"]");
            let invalid = error_in(&text, None).unwrap_or_else(|| panic!("accepted: {text}"));
            let expected = (ErrorCode::ConfigInvalid, format!("net.{list}[0]"));
            assert_eq!((invalid.code, invalid.key), expected, "{text}");
        }
    }

    #[test]
    fn valid_values_are_accepted() {
        let peer = format!("[net]\npersistent = [\"/ip4/10.77.1.12/udp/8640/quic-v1{PEER}\"]");
        let named = format!("[net]\npersistent = [\"/dns4/boot.example.org/tcp/8640{PEER}\"]");
        let rows = [
            peer.as_str(),
            named.as_str(),
            "[net]\nannounce = [\"/ip4/203.0.113.7/udp/8640/quic-v1\"]\nallow_private = true",
            "[node]\nmoniker = \"zoë\"",
            "[api]\nauthorities = [\"10.77.3.11:8645\", \"localhost:1\", \"example.org\", \"[::1]:2\"]",
            "[api]\nlisten = \"127.0.0.1:0\"\n[metrics]\nlisten = \"127.0.0.1:0\"",
            "[net]\nlisten = [\"/ip4/127.0.0.1/udp/8645/quic-v1\", \"/ip6/::1/tcp/0\"]",
            "[net]\nlisten = []\nexempt = [\"10.0.0.1\", \"::1\"]",
            "[sandbox]\nallow_degraded = [\"cgroup\", \"landlock-abi\", \"namespaces\"]",
            "[log]\nfilter = \"warn,palisade_net=debug\"",
        ];
        for text in rows {
            assert_eq!(error_in(text, Some("palisade-local-1")), None, "{text}");
        }
    }
}
