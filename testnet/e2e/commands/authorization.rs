//! Goal: a client without credentials gets only public access, whatever its address and headers
//! are. Method: send an unauthenticated request from this host to each row of the route table.

use palisade_fixtures::node::{PROXY, SingleNode};
use palisade_fixtures::route_table::{RouteRow, rows};

/// Source address of an ordinary client, which the node has no reason to trust.
pub(crate) const CLIENT_IP: &str = "127.3.0.1";
pub(crate) const OCTET_STREAM_HEADER: &str = "Content-Type: application/octet-stream\r\n";

/// Asserts the status and the error code of a response. `context` is printed on failure.
pub(crate) fn assert_error(
    (status, text): (u16, String),
    expected_status: u16,
    code: &str,
    context: &str,
) {
    assert_eq!(status, expected_status, "{context}: {text}");
    assert!(text.contains(&format!("\"code\":\"{code}\"")), "{context}: {text}");
}

#[test]
fn unauthenticated_requests_are_bounded() {
    let node = SingleNode::shared();
    let rows = rows();
    let is_public =
        |path: &str| rows.iter().any(|row| row.listener == "Public" && row.path == path);
    for row in &rows {
        let method = row.method;
        let path = &row.path_to(&"0".repeat(64));
        let context = format!("{method} {path}");
        if row.listener != "Public" {
            let (status, _) = node.request_from(CLIENT_IP, method, path, "", b"");
            assert!(
                status == 404 || is_public(&row.path),
                "{context} is served by the public listener"
            );
            continue;
        }
        if row.method != "GET" {
            assert_cross_site_requests_are_rejected(&node, row, &context);
        }
        if !row.is_for("Anyone") {
            let length = format!("Content-Length: 65536\r\n{OCTET_STREAM_HEADER}");
            let headers = if row.takes_body { length.as_str() } else { "" };
            // The test sends no body, and the server must not wait for it.
            let response = node.request_from(CLIENT_IP, method, path, headers, b"");
            assert_error(response, 401, "auth.required", &context);
        } else if row.takes_body {
            assert_invalid_bodies_are_rejected(&node, row, &context);
        } else {
            let (status, text) = node.request_from(CLIENT_IP, method, path, "", b"");
            // The health probes (`/livez`, `/healthz`, `/readyz`) may answer 503.
            assert!(status < 500 || path.ends_with('z'), "{context}: {text}");
            assert!(text.len() < 2 << 20, "{context}: {} bytes", text.len());
        }
    }
}

fn assert_cross_site_requests_are_rejected(node: &SingleNode, row: &RouteRow, context: &str) {
    for header in ["Origin: http://evil.example", "Origin: null", "Sec-Fetch-Site: cross-site"] {
        let headers = format!("{header}\r\nContent-Length: 2\r\n{OCTET_STREAM_HEADER}");
        let path = row.path_to(&"0".repeat(64));
        let response = node.request_from(CLIENT_IP, row.method, &path, &headers, b"{}");
        assert_error(response, 403, "api.cross_site", context);
    }
}

fn assert_invalid_bodies_are_rejected(node: &SingleNode, row: &RouteRow, context: &str) {
    let cases = [
        (OCTET_STREAM_HEADER, 411, "api.length_required"),
        ("Transfer-Encoding: chunked\r\n", 411, "api.length_required"),
        ("Content-Length: 10000000\r\n", 413, "api.body_too_large"),
        ("Content-Length: 2\r\n", 415, "api.content_type"),
        ("Content-Type: text/plain\r\nContent-Length: 2\r\n", 415, "api.content_type"),
    ];
    for (headers, status, code) in cases {
        let response = node.request_from(CLIENT_IP, row.method, &row.path, headers, b"");
        assert_error(response, status, code, context);
    }
    let headers = format!("Content-Length: 2\r\n{OCTET_STREAM_HEADER}");
    let (status, text) = node.request_from(CLIENT_IP, row.method, &row.path, &headers, b"{}");
    assert!((400..500).contains(&status), "{context}: {text}");
}

/// Goal: only a trusted proxy can set the client address with `X-Forwarded-For`. Method: open six
/// event streams with different values of the header. The node allows four streams per client
/// address; unlike a rate limit, this limit does not depend on timing.
#[test]
fn only_trusted_proxies_set_the_client_address() {
    let node = SingleNode::shared();
    let open = |source: &str, client: usize| {
        use std::io::{Read as _, Write as _};
        let mut stream = node.connect(source);
        let request = format!(
            "GET /v1/events HTTP/1.1\r\nHost: {}\r\nX-Forwarded-For: 6.6.6.6, 192.0.2.{client}\r\n\r\n",
            node.api
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        (stream, String::from_utf8_lossy(&status).into_owned())
    };
    let forged: Vec<_> = (0..6).map(|client| open("127.3.0.2", client)).collect();
    let rate_limited = forged.iter().filter(|(_, status)| status.ends_with("429"));
    assert_eq!(rate_limited.count(), 2);
    let forwarded: Vec<_> = (0..6).map(|client| open(PROXY, client)).collect();
    assert!(forwarded.iter().all(|(_, status)| status.ends_with("200")));
}
