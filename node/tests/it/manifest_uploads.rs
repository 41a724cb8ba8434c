//! Goal: a manifest gives no access to data that its sender has not uploaded. Method: refer to
//! another client's file by its hash, and assemble large files from one small chunk.

use protocol::codec::encode;
use protocol::digest::{Digest, sha256};
use protocol::manifest::{CHUNK_BYTES, FileDigest, ModelKind};

use crate::manifests;
use crate::request_signatures::Signer;

/// An account, with an address that no other test uses.
fn client(account: &str) -> Signer {
    Signer::at("127.3.1.1", account)
}

fn put(client: &Signer, chunk: &[u8]) {
    let (status, text) = client.ask("PUT", &format!("/v1/blobs/{}", sha256(chunk)), chunk);
    assert_eq!(status, 201, "{text}");
}

/// Names a file, and expects these chunks to be missing.
fn claim(client: &Signer, manifest: &[u8], missing: &[Digest]) {
    let (status, text) = client.ask("POST", "/v1/blobs/manifests", manifest);
    let missing: Vec<String> = missing.iter().map(|key| format!("\"{key}\"")).collect();
    let expected = format!("\"missing\":[{}]", missing.join(","));
    assert!(status == 200 && text.contains(&expected), "{text}");
}

fn model(file: FileDigest) -> Vec<u8> {
    encode(&manifests::model("claimed", ModelKind::Probe, file))
}

#[test]
fn manifest_needs_uploaded_chunks() {
    let (owner, other) = (client("client-0"), client("client-1"));
    let bytes = b"an input that is nobody else's";
    let file = FileDigest::of(bytes);
    let input = encode(&manifests::input(file.clone()));
    put(&owner, bytes);
    claim(&owner, &input, &[]);
    let path = format!("/v1/blobs/{}", file.sha256);
    let manifest = model(file.clone());
    claim(&other, &manifest, &file.chunks);
    let (status, text) = other.ask("GET", &path, b"");
    assert_eq!(status, 404, "{text}");
    // After uploading the bytes, this client may use the file and make it public.
    put(&other, bytes);
    claim(&other, &manifest, &[]);
    assert_eq!(other.ask("GET", &path, b"").0, 200);
}

#[test]
fn repeated_chunks_count_with_the_file_size() {
    let client = client("client-2");
    let chunk = vec![5; CHUNK_BYTES];
    put(&client, &chunk);
    claim(&client, &model(FileDigest::of(&chunk.repeat(290))), &[]);
    // If the file had been assembled, its wrong hash would have been reported instead.
    let large = FileDigest {
        sha256: sha256(b"never assembled"),
        size: 2_048 * CHUNK_BYTES as u64,
        chunks: vec![sha256(&chunk); 2_048],
    };
    let (status, text) = client.ask("POST", "/v1/blobs/manifests", &model(large));
    assert!(status == 429 && text.contains("blob.quota"), "{text}");
}

/// Other files can be stored with the manifest of a model, but they are no models.
#[test]
fn only_models_are_listed() {
    let client = client("client-3");
    let graph = [8, 8, 58, 2, 10, 0];
    for (bytes, is_model) in [(&b"some text"[..], false), (&graph, true)] {
        put(&client, bytes);
        let manifest = manifests::model("text", ModelKind::Onnx, FileDigest::of(bytes));
        claim(&client, &encode(&manifest), &[]);
        let search = format!("/v1/search?q={}", manifest.root());
        let (status, text) = client.ask("GET", &search, b"");
        assert_eq!(status, 200, "{text}");
        assert_eq!(text.contains("\"kind\":\"model\""), is_model, "{text}");
    }
}

/// A chunk may hold the bytes of a manifest. Its hash is no model root, so it does not show them to everybody.
#[test]
fn a_chunk_is_no_model() {
    let client = client("client-3");
    let chunk = model(FileDigest::of(b"a file that nobody has"));
    put(&client, &chunk);
    let (status, text) = client.ask("GET", &format!("/v1/models/{}", sha256(&chunk)), b"");
    assert!(status == 404 && text.contains("model.unknown"), "{text}");
}
