//! Goal: `model list` and `model show` find every model, even if the list has several pages.
//! Method: upload one tiny file under more names than fit on a page.

use palisade_fixtures::command::stdout;
use palisade_fixtures::manifests;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::{FileDigest, ModelKind, ModelManifest};

use crate::request_signatures::SigningClient;

/// More than the 100 models that fit on one page.
const MODELS: usize = 120;

fn manifest(number: usize) -> ModelManifest {
    let file = FileDigest::of(b"tiny");
    manifests::model(&format!("many-{number}"), ModelKind::Probe, file)
}

#[test]
fn every_model_is_listed() {
    let signer = SigningClient::new("client-0");
    let chunk = format!("/v1/blobs/{}", sha256(b"tiny"));
    assert_eq!(signer.request("PUT", &chunk, b"tiny").0, 201);
    for number in 0..MODELS {
        let manifest = encode(&manifest(number));
        let (status, text) = signer.request("POST", "/v1/blobs/manifests", &manifest);
        assert_eq!(status, 200, "{text}");
    }

    let listed = stdout(&signer.node.client(&["model", "list"]));
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let rows = listed["models"].as_array().unwrap();
    for number in 0..MODELS {
        let root = manifest(number).root().to_string();
        assert!(rows.iter().any(|row| row["root"] == root), "{number}");
    }
    // A model on the last page is also found by its root.
    let last = rows.last().unwrap();
    let root = last["root"].as_str().unwrap();
    let shown = stdout(&signer.node.client(&["model", "show", root]));
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["name"], last["name"]);
}
