//! Goal: only the exact signed request is accepted, and only once. Errors name the reason. Method:
//! signatures with one fault each, and valid ones of requests that are rejected for other reasons.

use std::sync::Arc;

use palisade_fixtures::node::{PROXY, SingleNode};
use palisade_fixtures::signing::SignedParts;
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::keys::SecretKey;

use crate::authorization::{CLIENT_IP, OCTET_STREAM_HEADER, assert_error};

/// A client of the shared node that signs its requests with the key of a development account.
pub(crate) struct SigningClient {
    pub node: Arc<SingleNode>,
    key: SecretKey,
    chain: ChainId,
    /// Source IP address of the requests.
    source: &'static str,
}

impl SigningClient {
    pub(crate) fn new(account: &str) -> Self {
        Self::at(CLIENT_IP, account)
    }

    /// As [`Self::new`], with an address of its own.
    pub(crate) fn at(source: &'static str, account: &str) -> Self {
        Self::of(SingleNode::shared(), source, account)
    }

    /// As [`Self::at`], for any node.
    pub(crate) fn of(node: Arc<SingleNode>, source: &'static str, account: &str) -> Self {
        let (key, chain) = node.account(account);
        Self { node, key, chain, source }
    }

    /// Signs and sends a request.
    pub(crate) fn request(&self, method: &'static str, target: &str, body: &[u8]) -> (u16, String) {
        let head = self.head(&SignedParts::new(method, &self.node.api, target), body);
        let request = [head.as_bytes(), body].concat();
        self.node.send_raw_from(self.source, &request)
    }

    /// Signs a request, passes its text through `tamper`, and sends the result.
    fn send_with(
        &self,
        signing: &SignedParts,
        body: &[u8],
        tamper: impl Fn(String) -> String,
    ) -> (u16, String) {
        let request = self.head(signing, body) + std::str::from_utf8(body).unwrap();
        self.node.send_raw_from(self.source, tamper(request).as_bytes())
    }

    /// The request line and the headers of a signed request.
    fn head(&self, signing: &SignedParts, body: &[u8]) -> String {
        let signed = signing.headers(&self.key, &self.chain, body);
        let signed = signed.map(|(name, value)| format!("{name}: {value}\r\n"));
        let content_headers = match signing.method {
            "GET" => String::new(),
            _ => format!("{OCTET_STREAM_HEADER}Content-Length: {}\r\n", body.len()),
        };
        format!(
            "{} {} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n{}{content_headers}\r\n",
            signing.method,
            signing.target,
            signing.host,
            signed.concat(),
        )
    }

    /// The signature parameters for uploading `body` as a blob.
    fn signing(&self, body: &[u8]) -> SignedParts {
        SignedParts::new("PUT", &self.node.api, &format!("/v1/blobs/{}", sha256(body)))
    }
}

#[test]
fn changed_and_repeated_requests_are_rejected() {
    let signer = SigningClient::new("client-0");
    let valid = signer.signing(b"chunk");
    assert_eq!(signer.send_with(&valid, b"chunk", |text| text).0, 201);
    assert_error(
        signer.send_with(&valid, b"chunk", |text| text),
        401,
        "auth.replay",
        "repeated request",
    );

    // Text to replace in the signed request, its replacement, and the expected error code.
    let changes: [(&str, &str, &str); 9] = [
        ("\r\n\r\nchunk", "\r\n\r\nchunx", "auth.form"),
        ("PUT /v1/blobs/", "PUT /v1/blobs/0", "auth.bad_signature"),
        (" HTTP/1.1\r\n", "?a=1 HTTP/1.1\r\n", "auth.bad_signature"),
        ("created=1", "created=2", "auth.expired"),
        (";expires", "; expires", "auth.form"),
        ("keyid=", "alg=\"x\";keyid=", "auth.form"),
        ("\"@method\" \"@authority\"", "\"@authority\" \"@method\"", "auth.form"),
        ("signature-input: pal=", "signature-input: pal=(), pal=", "auth.form"),
        ("signature: ", "signature: pal=:AA==:\r\nsignature: ", "auth.form"),
    ];
    for (from, to, code) in changes {
        let response = signer.send_with(&signer.signing(b"chunk"), b"chunk", |text| {
            assert!(text.contains(from), "{from} is not in {text}");
            text.replacen(from, to, 1)
        });
        assert_error(response, 401, code, to);
    }
}

#[test]
fn signature_times_and_keys_are_checked() {
    let signer = SigningClient::new("client-0");
    let now = palisade_clock::unix_seconds();
    for (created, expires) in [(now - 3_600, now + 30), (now, now + 61), (now + 60, now + 90)] {
        let wrong = SignedParts { created, expires, ..signer.signing(b"chunk") };
        assert_error(signer.send_with(&wrong, b"chunk", |text| text), 401, "auth.expired", "times");
    }
    let unauthorised = SigningClient {
        key: SecretKey::from_bytes(&[77; 32]).unwrap(),
        ..SigningClient::new("client-0")
    };
    let response = unauthorised.send_with(&unauthorised.signing(b"chunk"), b"chunk", |text| text);
    assert_error(response, 403, "auth.role", "a key that the chain does not know");
}

/// Goal: a hostile node that its client reaches on loopback cannot pass a request on to another
/// host, even if it has announced the id of the node there.
#[test]
fn a_signature_for_loopback_is_refused_from_another_host() {
    let signer = SigningClient::at(PROXY, "client-0");
    let signing = SignedParts::new("GET", &signer.node.api, "/v1/problems/usage");
    let from = |client: &str| {
        let forwarded = format!("\r\nX-Forwarded-For: {client}\r\n");
        signer.send_with(&signing, b"", |text| text.replacen("\r\n", &forwarded, 1))
    };
    assert_error(from("192.0.2.77"), 421, "api.host", "another host");
    assert_eq!(from("127.3.0.4").0, 200);
}

/// Goal: a restart, which empties the table of nonces, allows no replay, even of a signature that is
/// dated ahead.
#[test]
fn a_signature_does_not_outlive_the_process_that_it_names() {
    let before = SingleNode::start();
    let old = SignedParts::new("GET", &before.api, "/v1/problems/usage");
    let signer = SigningClient::of(Arc::new(before.restart()), CLIENT_IP, "client-0");
    let new = SignedParts::new("GET", &signer.node.api, "/v1/problems/usage");
    let replay = SignedParts { node: old.node, created: new.created + 4, ..new.clone() };
    assert_error(signer.send_with(&replay, b"", |text| text), 401, "auth.node", "after a restart");
    assert_eq!(signer.send_with(&new, b"", |text| text).0, 200);
}

#[test]
fn only_one_concurrent_copy_is_accepted() {
    let signer = SigningClient::new("client-1");
    let valid = signer.signing(b"copies");
    let accepted = std::thread::scope(|scope| {
        let copies: Vec<_> = (0..24)
            .map(|_| scope.spawn(|| signer.send_with(&valid, b"copies", |text| text).0))
            .collect();
        let statuses = copies.into_iter().map(|copy| copy.join().unwrap());
        statuses.filter(|status| *status == 201).count()
    });
    assert_eq!(accepted, 1);
}

/// Goal: a private upload looks to everybody as if it did not exist.
#[test]
fn private_blobs_are_reported_missing() {
    let owner = SigningClient::new("client-2");
    let other = SigningClient::new("client-3");
    let body = b"a private input";
    assert_eq!(owner.send_with(&owner.signing(body), body, |text| text).0, 201);
    let stored = format!("/v1/blobs/{}", sha256(body));
    let absent = format!("/v1/blobs/{}", sha256(b"absent"));
    assert_error(owner.request("GET", &stored, b""), 404, "blob.missing", &stored);
    for target in [&stored, &absent] {
        let signed = other.request("GET", target, b"");
        assert_error(signed, 404, "blob.missing", target);
        let unsigned = other.node.request_from(CLIENT_IP, "GET", target, "", b"");
        assert_error(unsigned, 404, "blob.missing", target);
    }
}

/// Goal: a request that is rejected because of its headers does not use up its nonce.
#[test]
fn rejected_head_does_not_use_the_nonce() {
    let signer = SigningClient::new("client-1");
    let valid = signer.signing(b"a head");
    let wrong: [(&str, &str, u16, &str); 3] = [
        ("Content-Length: 6\r\n", "", 411, "api.length_required"),
        ("Length: 6", "Length: 6000000", 413, "api.body_too_large"),
        ("octet-stream", "x-tar", 415, "api.content_type"),
    ];
    for (from, to, status, code) in wrong {
        // The second target also invalidates the signature. The error stays the same, because the
        // headers are checked first.
        for target in ["/v1/blobs/", "/v1/blobs/0"] {
            let response = signer.send_with(&valid, b"a head", |text| {
                let head = text.strip_suffix("a head").unwrap();
                head.replace(from, to).replace("/v1/blobs/", target)
            });
            assert_error(response, status, code, target);
        }
    }
    assert_eq!(signer.send_with(&valid, b"a head", |text| text).0, 201);
}

/// Goal: a client with a wrong clock keeps getting `auth.expired`, not a rate limit error that
/// would hide the cause.
#[test]
fn repeated_failures_keep_their_error() {
    let signer = SigningClient::at("127.3.0.3", "client-1");
    let late = palisade_clock::unix_seconds() - 3_600;
    for _ in 0..100 {
        let wrong = SignedParts { created: late, expires: late + 30, ..signer.signing(b"late") };
        let response = signer.send_with(&wrong, b"late", |text| text);
        assert_error(response, 401, "auth.expired", "repeated request");
    }
}
