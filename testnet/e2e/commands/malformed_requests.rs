//! Goal: malformed requests are rejected with the documented status and code.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};

use palisade_fixtures::node::{HOST, SingleNode};

fn send(node: &SingleNode, method: &str, path: &str, headers: &str, body: &[u8]) -> (u16, String) {
    node.request_from(HOST, method, path, headers, body)
}

/// Requests a price estimate for a job.
fn estimate(node: &SingleNode, source: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let headers = format!("Content-Type: application/json\r\nContent-Length: {length}\r\n");
    let path = "/v1/jobs/estimate";
    node.request_from(source, "POST", path, &headers, body.as_bytes())
}

/// Asserts the status and the error code of a response, and that its body is a problem document.
fn assert_error(response: (u16, String), status: u16, code: &str) {
    let (actual_status, text) = response;
    assert_eq!(actual_status, status, "{text}");
    assert!(text.contains(&format!("\"code\":\"{code}\"")), "{text}");
    assert!(text.to_ascii_lowercase().contains("application/problem+json"), "{text}");
}

fn assert_oversized_headers_are_rejected(node: &SingleNode) {
    let get_with = |headers: &str| send(node, "GET", "/v1/status", headers, b"");
    let long = |bytes: usize| format!("X-Long: {}\r\n", "a".repeat(bytes));
    assert_eq!(get_with(&long(8_000)).0, 200);
    for bytes in [8_200, 200_000] {
        assert_eq!(get_with(&long(bytes)).0, 431);
    }
    assert_error(node.get(&format!("/v1/status?{}", "a".repeat(2_048))), 431, "api.head_too_large");
    let many: String = (0..47).map(|n| format!("X-{n}: a\r\n")).collect();
    assert_eq!(get_with(&many).0, 431);
}

fn assert_malformed_parameters_are_rejected(node: &SingleNode) {
    assert_eq!(node.get("/v1/models?limit=%31").0, 200);
    for query in
        ["jobs?after=zz", "models?after=zz", "models?limit=%3", "models?limit=9223372036854775808"]
    {
        assert_error(node.get(&format!("/v1/{query}")), 400, "api.bad_request");
    }
    assert_error(node.get("/v1/blocks/99999"), 404, "block.unknown");
    assert_error(node.get("/v1/accounts/pal1x"), 400, "account.malformed");
    assert_error(node.get("/v1/accounts/pal1x/txs"), 400, "account.malformed");
}

#[test]
fn malformed_requests_get_the_documented_errors() {
    let node = SingleNode::start();
    assert_eq!(node.get("/v1/status").0, 200);
    assert_eq!(node.get("/livez").0, 200);
    assert_error(node.get("/v1/nothing"), 404, "api.not_found");
    assert_error(node.get("/metrics"), 404, "api.not_found");
    assert_error(node.get("/v1/admin/bans"), 404, "api.not_found");
    assert_error(node.get("/v1/%73tatus"), 400, "api.bad_request");
    assert_error(node.get("//v1/status"), 400, "api.bad_request");
    assert_error(node.get("/v1/../v1/status"), 400, "api.bad_request");
    let absolute = node.get("http://evil/v1/status");
    assert_error(absolute, 400, "api.bad_request");
    let foreign = "GET /v1/status HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n";
    assert_error(node.send_raw(foreign), 421, "api.host");
    let deletion = send(&node, "DELETE", "/v1/status", "", b"");
    assert_error(deletion, 405, "api.method");

    assert_oversized_headers_are_rejected(&node);
    assert_malformed_parameters_are_rejected(&node);

    let post = |headers: &str, body: &[u8]| send(&node, "POST", "/v1/tx", headers, body);
    assert_error(post("", b""), 411, "api.length_required");
    let chunked = post("Transfer-Encoding: chunked\r\n", b"0\r\n\r\n");
    assert_error(chunked, 411, "api.length_required");
    let long = post("Content-Length: 99999999\r\n", b"");
    assert_error(long, 413, "api.body_too_large");
    let content_type = "Content-Type: application/octet-stream\r\nContent-Length: 3\r\n";
    assert_error(post(content_type, b"abc"), 400, "tx.malformed");
    let get_with_body = send(&node, "GET", "/v1/status", "Content-Length: 3\r\n", b"abc");
    assert_error(get_with_body, 413, "api.body_too_large");

    let zero = "0".repeat(64);
    assert_error(node.get(&format!("/v1/jobs/{zero}")), 404, "job.unknown");
    assert_error(node.get(&format!("/v1/blobs/{zero}")), 404, "blob.missing");
    let model = node.get(&format!("/v1/models/{zero}"));
    assert_error(model, 404, "model.unknown");
    let validator = node.get("/v1/validators/palval1x");
    assert_error(validator, 404, "validator.unknown");
    let put = send(&node, "PUT", &format!("/v1/blobs/{zero}"), content_type, b"abc");
    assert_error(put, 401, "auth.required");
    assert_eq!(node.stop(), Some(0));
}

/// Goal: requests that a proxy and the server could split differently are rejected, and the
/// connection is closed (request smuggling).
#[test]
fn request_smuggling_is_rejected() {
    let node = SingleNode::shared();
    let length = |text: &str| format!("Content-Length:{text}\r\n");
    let two = length(" 2");
    let content_type = "Content-Type: application/json\r\n";
    let heads = [
        format!("{two}Transfer-Encoding: chunked\r\n"),
        format!("{two}{}", length(" 3")),
        format!("{two}{two}{}", length(" 3")),
        length(" +2"),
        length(" 2,2"),
        format!("{two}X-Folded: a\r\n b\r\n"),
        "Content-Length : 2\r\n".to_owned(),
        "Transfer-Encoding: xchunked\r\n".to_owned(),
        "Transfer-Encoding: chunked, identity\r\n".to_owned(),
        format!("{two}Host: {}\r\n", node.api),
    ];
    for head in heads {
        let request = format!(
            "POST /v1/jobs/estimate HTTP/1.1\r\nHost: {0}\r\n{content_type}{head}\r\n{{}}\
             GET /v1/genesis HTTP/1.1\r\nHost: {0}\r\nConnection: close\r\n\r\n",
            node.api
        );
        let mut stream = node.connect("127.5.0.1");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        // A server that closes with unread data resets the connection, so a read error is expected.
        // The bytes received before it are the response.
        drop(stream.read_to_end(&mut response));
        let text = String::from_utf8_lossy(&response);
        assert!(text.starts_with("HTTP/1.1 4"), "{head:?}: {text}");
        assert!(!text.contains("chain_name"), "{head:?}: {text}");
    }
    let without_host = "GET /v1/status HTTP/1.1\r\nConnection: close\r\n\r\n";
    assert_eq!(node.send_raw(without_host).0, 400);
}

/// A client that resumes an event stream from a height that the node has not reached gets a
/// `behind` event.
#[test]
fn a_resumed_stream_names_the_height_of_a_node_that_is_behind() {
    let node = SingleNode::shared();
    let mut stream = node.connect("127.5.0.4");
    let request = format!(
        "GET /v1/events HTTP/1.1\r\nHost: {}\r\nLast-Event-ID: 4000000000-1\r\n\r\n",
        node.api
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    // An idle stream has only comments.
    let first = lines.find(|line| line.starts_with("event: ") || line == ": still here");
    assert_eq!(first.as_deref(), Some("event: behind"));
    let data = lines.next().unwrap();
    assert!(data.starts_with("data: {\"newest\":"), "{data}");
}

#[test]
fn jobs_that_nobody_can_run_have_no_price() {
    let node = SingleNode::shared();
    for (field, status, code) in [
        ("\"model_bytes\":1000000000000", 400, "api.bad_request"),
        ("\"input_bytes\":1000000000000", 400, "api.bad_request"),
        ("\"output_bytes\":1000000000000", 400, "api.bad_request"),
    ] {
        let body = format!("{{\"fuel_limit\":1000,{field}}}");
        assert_error(estimate(&node, "127.5.0.5", &body), status, code);
    }
}

/// Pipelined requests are answered in order. Each counts against the rate limit, so some responses
/// may be 429.
#[test]
fn pipelined_requests_are_answered_in_order() {
    let node = SingleNode::shared();
    let mut stream = node.connect("127.5.0.2");
    let get_request = |path: &str, close: &str| {
        format!("GET {path} HTTP/1.1\r\nHost: {}\r\n{close}\r\n", node.api)
    };
    let codes = ["tx.unknown", "usage", "internal"];
    let mut requests: String = (0..999)
        .map(|number| get_request(&format!("/v1/problems/{}", codes[number % 3]), ""))
        .collect();
    requests.push_str(&get_request("/v1/nothing", "Connection: close\r\n"));
    let mut writer = stream.try_clone().unwrap();
    let sending = std::thread::spawn(move || writer.write_all(requests.as_bytes()));
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    sending.join().unwrap().unwrap();
    let responses: Vec<&str> = response.split("HTTP/1.1 ").skip(1).collect();
    assert_eq!(responses.len(), 1_000);
    for (number, response) in responses[..999].iter().enumerate() {
        let expected = format!("\"code\":\"{}\"", codes[number % 3]);
        assert!(
            response.contains(&expected) || response.starts_with("429"),
            "{number}: {response}"
        );
    }
    assert!(responses[999].starts_with("404") || responses[999].starts_with("429"));
}

/// Goal: requests that fail before they have a route count against the rate limit too.
#[test]
fn early_errors_are_rate_limited() {
    let node = SingleNode::shared();
    for (source, path) in [("127.5.0.6", "/x"), ("127.5.0.7", "//")] {
        let mut stream = node.connect(source);
        let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", node.api);
        let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map(Result::unwrap);
        // The requests are pipelined, so that they exceed the limit on a busy machine too.
        let is_limited = (0..100).any(|_| {
            stream.write_all(request.repeat(200).as_bytes()).unwrap();
            let statuses = lines.by_ref().filter(|line| line.contains("HTTP/1.1 "));
            statuses.take(200).any(|line| line.contains("HTTP/1.1 429"))
        });
        assert!(is_limited, "{path}");
    }
}

#[test]
fn json_bodies_are_parsed_strictly() {
    let node = SingleNode::shared();
    let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
    for body in [
        deep.as_str(),
        "{\"fuel_limit\":1,\"fuel_limit\":2}",
        "{\"fuel_limit\":1,\"more\":2}",
        "{\"fuel_limit\":NaN}",
        "{\"fuel_limit\":1e3}",
        "{\"fuel_limit\":\"1\"}",
        "{\"fuel_limit\":1}x",
        "",
    ] {
        assert_error(estimate(&node, "127.5.0.3", body), 400, "api.bad_request");
    }
}
