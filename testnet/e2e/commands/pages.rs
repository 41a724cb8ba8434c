//! Goal: the explorer's pages are complete without scripts, are small, load nothing from other
//! origins, and escape untrusted names. Method: request every page of the route table, and the
//! pages of a model and a validator whose names contain HTML.

use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::manifests;
use palisade_fixtures::node::SingleNode;
use palisade_fixtures::route_table::rows;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{FileDigest, ModelKind, ModelManifest};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{HostKeys, RegisterModel, Registrant, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_testnet::home::{KeySource, NodeKeys};

use crate::authorization::OCTET_STREAM_HEADER;
use crate::request_signatures::SigningClient;

const CSP_HEADER: &str = "content-security-policy: default-src 'none'; script-src 'self'; \
    style-src 'self'; connect-src 'self'; img-src 'self' data:; frame-ancestors 'none'; \
    base-uri 'none'; form-action 'self'\r\n";
const TIMEOUT: Duration = Duration::from_secs(60);
const HOSTILE: &str = "<img src=x onerror=alert(1)>";
const ESCAPED: &str = "&lt;img src=x onerror=alert(1)&gt;";
/// Peer id of the validator with the hostile name.
const PEER_ID: &str = "16Uiu2HAm";

/// Ids of elements that each page without parameters has. Scripts and browser tests rely on them.
const ELEMENT_IDS: [(&str, &str); 12] = [
    ("/", "height block-interval validators jobs slash-banner health job-rows earnings checkpoint"),
    ("/members", "access member-rows"),
    ("/validators", "validator-rows earnings slash-rows evidence-rows"),
    ("/proposals", "proposal-rows"),
    ("/blocks", "block-rows"),
    ("/jobs", "job-rows"),
    ("/models", "listing-rows registry registry-rows model-rows"),
    ("/docs", "search routes"),
    ("/runbooks", "incident-response halted jobs-failing"),
    ("/search", "search"),
    ("/search?q=%3Cb%3Enothing", "search results cases"),
    ("/blocks/1", "signatures transactions"),
];

/// Source address of the requests, which no other test uses.
const BROWSER: &str = "127.8.0.1";

/// Requests a path as a browser does.
fn browser_get(node: &SingleNode, path: &str) -> (u16, String) {
    node.request_from(BROWSER, "GET", path, "Accept: text/html\r\n", b"")
}

/// Whether a URL in an attribute refers to this node or is an empty `data:` URL. `target` is the
/// HTML from the start of the URL on.
fn is_same_origin(target: &str) -> bool {
    let is_path = target.starts_with('/') && !target.starts_with("//");
    is_path || target.starts_with('?') || target.starts_with("data:,\"")
}

/// Fetches a page and returns its body. Asserts its status, headers and size, that it refers to no
/// other origin, and that it has one element for each of the space-separated `ids`.
fn checked_page(node: &SingleNode, path: &str, status: u16, ids: &str) -> String {
    let (actual_status, text) = browser_get(node, path);
    assert_eq!(actual_status, status, "{path}: {text}");
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let head = format!("{head}\r\n").to_ascii_lowercase();
    assert!(head.contains(CSP_HEADER), "{path}: {head}");
    assert!(head.contains("content-type: text/html"), "{path}: {head}");
    assert!(body.len() < 100_000, "{path}: {} bytes", body.len());
    assert!(body.ends_with("</html>\n") && !body.contains("style=\""));
    for attribute in ["href=\"", "src=\"", "action=\""] {
        for target in body.split(attribute).skip(1) {
            assert!(is_same_origin(target), "{path}: {attribute}{target:.40}");
        }
    }
    for id in ids.split(' ').filter(|id| !id.is_empty()) {
        let count = body.matches(&format!("id=\"{id}\"")).count();
        assert_eq!(count, 1, "{path} must have exactly one #{id}: {body}");
    }
    body.to_owned()
}

/// Checks every page without parameters, and the pages of the first validator and the first job, if
/// there are any.
pub(crate) fn assert_all_pages_are_complete(node: &SingleNode) {
    // The verifier is a program of its own, which `testnet/suite/explorer.py` runs in a browser.
    for row in rows().into_iter().filter(|row| row.path != "/verify") {
        let is_listed = ELEMENT_IDS.iter().any(|(path, _)| *path == row.path);
        assert!(!row.is_page || row.path.contains("{}") || is_listed, "{row:?}");
    }
    for (path, ids) in ELEMENT_IDS {
        checked_page(node, path, 200, ids);
    }
    for (kind, ids) in
        [("validators", "state uptime earned"), ("jobs", "timeline seat-rows escrow")]
    {
        let list = node.json(&format!("/v1/{kind}"));
        for row in list[kind].as_array().unwrap().iter().take(1) {
            checked_page(node, &format!("/{kind}/{}", row["id"].as_str().unwrap()), 200, ids);
        }
    }
}

/// Uploads a model with a hostile name. Returns its root.
fn upload_model(signer: &SigningClient) -> String {
    let file = b"a model with a hostile name";
    let model = ModelManifest {
        licence: HOSTILE.to_owned(),
        ..manifests::model(HOSTILE, ModelKind::Probe, FileDigest::of(file))
    };
    let chunk = format!("/v1/blobs/{}", sha256(file));
    let uploads =
        [("PUT", chunk.as_str(), file.to_vec()), ("POST", "/v1/blobs/manifests", encode(&model))];
    for (method, target, body) in uploads {
        let (status, text) = signer.request(method, target, &body);
        assert!([200, 201].contains(&status), "{text}");
    }
    model.root().to_string()
}

/// Registers a validator with a hostile moniker and waits until the chain has it. It never votes,
/// because it has no node.
fn register_validator(node: &SingleNode) {
    let (operator, chain) = node.account("faucet");
    let keys = NodeKeys::make(KeySource::Dev(7), "hostile", operator).unwrap();
    let signer = keys.operator.public();
    let host = HostKeys { consensus: &keys.consensus, session: &keys.session };
    let registrant = Registrant { chain, operator: signer.address(), nonce: 0 };
    let peer_id = PEER_ID.to_owned();
    let body = registrant.register(HOSTILE.to_owned(), peer_id, Amount::pal(200), host);
    send(node, "faucet", TxBody::RegisterValidator(body));
}

/// Sends the first transaction of an account, and waits until the chain has applied it.
fn send(node: &SingleNode, account: &str, body: TxBody) {
    let (key, chain) = node.account(account);
    let height = node.json("/v1/status")["height"].as_u64().unwrap();
    let tx = Tx::of_account(key.public(), 0, Height(height + 500), body);
    let signed = Signed::sign(tx, &key, &chain);
    let id = signed.tx_id(&chain);
    let body = signed.to_bytes();
    let headers = format!("{OCTET_STREAM_HEADER}Content-Length: {}\r\n", body.len());
    let (status, text) = node.request_from(BROWSER, "POST", "/v1/tx", &headers, &body);
    assert_eq!(status, 202, "{text}");
    let included = || {
        let tx = node.json(&format!("/v1/tx/{id}"));
        (tx["status"] == "included").then_some(tx)
    };
    let tx = poll(TIMEOUT, included).expect("the transaction is included");
    assert_eq!(tx["result"]["applied"], true, "{tx}");
}

#[test]
fn untrusted_names_are_escaped() {
    let signer = SigningClient::new("client-0");
    let node = &*signer.node;
    let root = upload_model(&signer);
    register_validator(node);
    let list = checked_page(node, "/validators", 200, "validator-rows");
    let model = checked_page(node, &format!("/models/{root}"), 200, "inputs outputs");
    let overview = checked_page(node, "/", 200, "earnings");
    for text in [list, model, overview] {
        assert!(text.contains(ESCAPED) && !text.contains("<img"), "{text}");
    }
    let operator = node.account("faucet").0.public().address();
    let account = checked_page(node, &format!("/accounts/{operator}"), 200, "transactions");
    assert!(account.contains("register_validator"), "{account}");
    let no_results = checked_page(node, "/search?q=%22%3E%3Cb%3E", 200, "results");
    assert!(no_results.contains("&quot;&gt;&lt;b&gt;"), "{no_results}");
    // A search with exactly one result redirects to the page of that result.
    for query in ["%3CIMG+src", PEER_ID] {
        let (status, text) = browser_get(node, &format!("/search?q={query}"));
        assert_eq!(status, 303, "{text}");
        let target = text.lines().find_map(|line| line.strip_prefix("location: "));
        assert!(checked_page(node, target.unwrap(), 200, "uptime").contains(ESCAPED));
    }
}

#[test]
fn a_registered_model_has_a_page_and_metrics_without_its_file() {
    let node = SingleNode::start();
    let model = manifests::model("absent", ModelKind::Onnx, FileDigest::of(b"never uploaded"));
    let body = RegisterModel {
        model: model.reference(),
        file_proof: Digest::ZERO,
        max_price: Amount::pal(100),
    };
    send(&node, "client-0", TxBody::RegisterModel(body));
    let path = format!("/models/{}", model.root());
    poll(TIMEOUT, || (browser_get(&node, &path).0 == 200).then_some(())).expect("the registration");
    let page = checked_page(&node, &path, 200, "state held used dropped deposit-rows holder-rows");
    assert!(page.contains(">pending<") && page.contains("does not store the file"), "{page}");
    let list = checked_page(&node, "/models", 200, "registry registry-rows");
    assert!(list.contains(&path) && list.contains("16.7 MB"), "{list}");
    let (status, text) = browser_get(&node, &format!("/search?q={}", model.root()));
    assert!(status == 303 && text.contains(&path), "{text}");
    assert!(node.scrape().contains("registry_used_bytes 16777216\n"));
}

#[test]
fn browsers_get_errors_as_html() {
    let node = SingleNode::shared();
    let zero = "0".repeat(64);
    for (path, status, code) in [
        (format!("/jobs/{zero}"), 404, "job.unknown"),
        (format!("/evidence/{zero}"), 404, "evidence.unknown"),
        (format!("/models/{zero}"), 404, "model.unknown"),
        ("/validators/palval1x".to_owned(), 404, "validator.unknown"),
        ("/blocks/99999999".to_owned(), 404, "block.unknown"),
        ("/accounts/pal1x".to_owned(), 400, "account.malformed"),
        ("/assets/other.css".to_owned(), 404, "api.not_found"),
        ("/no-such-page".to_owned(), 404, "api.not_found"),
    ] {
        let text = checked_page(&node, &path, status, "search");
        assert!(text.contains(&format!("<code>{code}</code>")), "{text}");
    }
    // Clients that do not ask for HTML get JSON errors, even for unknown paths.
    for path in ["/v1/jobs/x", "/no-such-page"] {
        let (status, text) = node.get(path);
        assert!(status == 404 && text.contains("\"code\":"), "{text}");
    }
}

#[test]
fn pages_are_complete_and_assets_are_cacheable() {
    let node = SingleNode::shared();
    poll(TIMEOUT, || (node.get("/v1/blocks/1").0 == 200).then_some(())).expect("a block");
    assert_all_pages_are_complete(&node);
    let text = checked_page(&node, "/", 200, "");
    let files = text.split("\"/assets/").skip(1);
    let files: Vec<&str> = files.map(|rest| rest.split('"').next().unwrap()).collect();
    assert_eq!(files.len(), 2);
    for file in files {
        let (status, text) = browser_get(&node, &format!("/assets/{file}"));
        assert!(status == 200 && text.contains("immutable"), "{file}: {text}");
    }
}
