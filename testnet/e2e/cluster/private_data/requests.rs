//! Requests to all listeners of a node, whose responses are returned byte for byte.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU8, Ordering};

use palisade_fixtures::cli::number;
use palisade_fixtures::client::{Client, get};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};
use palisade_fixtures::http::connect_from;
use palisade_fixtures::signing::SignedParts;
use palisade_protocol::digest::JobId;
use palisade_protocol::output_grant::OutputGrant;

#[derive(Clone, Copy)]
pub(super) enum CallerKind<'a> {
    Anonymous,
    /// Signs its requests.
    Account(&'a Client),
    /// Uses the admin socket.
    Operator,
    /// Uses the listener for metrics.
    Monitor,
}

impl CallerKind<'_> {
    /// The name of its listener in the route table.
    pub(super) const fn listener(self) -> &'static str {
        match self {
            Self::Anonymous | Self::Account(_) => "Public",
            Self::Operator => "Admin",
            Self::Monitor => "Metrics",
        }
    }
}

pub(super) fn grant(client: &Client, job: JobId) -> OutputGrant {
    OutputGrant::sign(&client.chain, job, palisade_clock::wall(), &client.key)
}

pub(super) fn grant_header(grant: &OutputGrant) -> String {
    format!("Palisade-Output-Grant: {}\r\n", hex::encode(palisade_protocol::codec::encode(grant)))
}

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// Sends a `GET` with further header lines.
fn send(
    net: &Cluster,
    node: &str,
    caller: CallerKind<'_>,
    path: &str,
    lines: &str,
) -> impl Read + use<> {
    // Each address has a rate limit of its own.
    static SOURCE: AtomicU8 = AtomicU8::new(0);
    let endpoint = net.endpoint(node);
    let url = if matches!(caller, CallerKind::Monitor) { &endpoint.metrics } else { &endpoint.api };
    let host = url.split('/').nth(2).unwrap();
    let mut head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{lines}");
    if let CallerKind::Account(client) = caller {
        let signed = SignedParts::new("GET", host, path).headers(&client.key, &client.chain, &[]);
        head.extend(signed.map(|(name, value)| format!("{name}: {value}\r\n")));
    }
    let mut stream: Box<dyn Stream> = match caller {
        CallerKind::Operator => Box::new(
            UnixStream::connect(net.file(&format!("nodes/{node}/run/admin.sock"))).unwrap(),
        ),
        _ => {
            let source = format!("127.68.0.{}", SOURCE.fetch_add(1, Ordering::Relaxed));
            Box::new(connect_from(&source, host))
        }
    };
    stream.write_all(format!("{head}\r\n").as_bytes()).unwrap();
    stream
}

/// Returns the status and the whole response. Repeats a request that meets a limit.
pub(super) fn fetch(
    net: &Cluster,
    node: &str,
    caller: CallerKind<'_>,
    path: &str,
    lines: &str,
) -> (u16, Vec<u8>) {
    let attempt = || {
        let mut response = Vec::new();
        send(net, node, caller, path, lines).read_to_end(&mut response).unwrap();
        let status: u16 = std::str::from_utf8(&response[9..12]).unwrap().parse().unwrap();
        let is_busy = String::from_utf8_lossy(&response).contains("\"code\":\"api.overloaded\"");
        (status != 429 && !(status == 503 && is_busy)).then_some((status, response))
    };
    poll(WAIT_TIMEOUT, attempt).unwrap_or_else(|| panic!("{node} is too busy for {path}"))
}

/// The stream of events from the first block until this many jobs are settled.
pub(super) fn events(net: &Cluster, node: &str, caller: CallerKind<'_>, jobs: usize) -> Vec<u8> {
    let mut stream = send(net, node, caller, "/v1/events", "Last-Event-ID: 0-0\r\n");
    let mut events = Vec::new();
    let mut part = vec![0; 64 << 10];
    while String::from_utf8_lossy(&events).matches("\"name\":\"Settled\"").count() < jobs {
        let read = stream.read(&mut part).unwrap();
        assert!(read > 0, "{}", String::from_utf8_lossy(&events));
        events.extend_from_slice(&part[..read]);
    }
    events
}

/// All blocks of a node, in their canonical encoding.
pub(super) fn blocks(net: &Cluster, node: &str) -> Vec<u8> {
    let block = |height: u64| {
        let path = format!("/v1/blocks/{height}");
        let accept = "Accept: application/octet-stream\r\n";
        let (status, response) = fetch(net, node, CallerKind::Anonymous, &path, accept);
        assert_eq!(status, 200, "{path}");
        response
    };
    let height = number(&get(&net.api(node), "/v1/status").body["height"]);
    (1..=height).flat_map(block).collect()
}
