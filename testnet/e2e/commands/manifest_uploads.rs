//! Goal: a manifest, which describes a file by the hashes of its chunks, gives no access to data
//! that its sender has not uploaded. Method: refer to another client's file by its hash, and
//! describe large files that repeat one small chunk.

use std::sync::Arc;

use palisade_fixtures::manifests;
use palisade_fixtures::node::{HOST, SingleNode};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest, ModelKind};

use crate::request_signatures::SigningClient;

/// A signer for this account, with a source address that only the tests of this file use.
fn client(account: &str) -> SigningClient {
    SigningClient::at("127.3.1.1", account)
}

fn upload_chunk(client: &SigningClient, chunk: &[u8]) {
    let (status, text) = client.request("PUT", &format!("/v1/blobs/{}", sha256(chunk)), chunk);
    assert_eq!(status, 201, "{text}");
}

/// Posts a manifest, and asserts that the node reports exactly these chunks as missing.
fn post_manifest(client: &SigningClient, manifest: &[u8], missing: &[Digest]) {
    let (status, text) = client.request("POST", "/v1/blobs/manifests", manifest);
    let missing: Vec<String> = missing.iter().map(|key| format!("\"{key}\"")).collect();
    let expected = format!("\"missing\":[{}]", missing.join(","));
    assert!(status == 200 && text.contains(&expected), "{text}");
}

fn model_manifest(file: FileDigest) -> Vec<u8> {
    encode(&manifests::model("claimed", ModelKind::Probe, file))
}

#[test]
fn manifest_needs_uploaded_chunks() {
    let owner = client("client-0");
    let other = client("client-1");
    let bytes = b"a secret of thirty-two bytes, and an input that is nobody else's";
    let file = FileDigest::of(bytes);
    let input = encode(&manifests::input(file.clone()));
    upload_chunk(&owner, bytes);
    post_manifest(&owner, &input, &[]);
    let path = format!("/v1/blobs/{}", file.sha256);
    let manifest = model_manifest(file.clone());
    post_manifest(&other, &manifest, &file.chunks);
    let (status, text) = other.request("GET", &path, b"");
    assert_eq!(status, 404, "{text}");
    // After uploading the bytes, this client may use the file and make it public.
    upload_chunk(&other, bytes);
    post_manifest(&other, &manifest, &[]);
    assert_eq!(other.request("GET", &path, b"").0, 200);
}

#[test]
fn only_models_are_public_after_a_restart() {
    let owner = SigningClient::of(Arc::new(SingleNode::start()), HOST, "client-0");
    let model = b"a model";
    let input = b"a secret of thirty-two bytes, and an input";
    upload_chunk(&owner, model);
    post_manifest(&owner, &model_manifest(FileDigest::of(model)), &[]);
    upload_chunk(&owner, input);
    let manifest = manifests::input(FileDigest::of(input));
    post_manifest(&owner, &encode(&manifest), &[]);
    let node = Arc::into_inner(owner.node).unwrap().restart();
    let status = |bytes: &[u8]| node.get(&format!("/v1/blobs/{}", sha256(bytes))).0;
    assert_eq!((status(model), status(input)), (200, 404));
}

#[test]
fn a_repeated_chunk_has_to_be_sent_each_time() {
    let client = client("client-2");
    let chunk = vec![5; CHUNK_BYTES];
    upload_chunk(&client, &chunk);
    let file = FileDigest::of(&chunk.repeat(3));
    post_manifest(&client, &model_manifest(file.clone()), &file.chunks[1..]);
    upload_chunk(&client, &chunk);
    upload_chunk(&client, &chunk);
    post_manifest(&client, &model_manifest(file), &[]);
}

/// An imported text model begins with its tokenizer, so its first chunk has nothing of the graph.
#[test]
fn a_model_with_a_large_tokenizer_is_listed_and_found() {
    let client = client("client-3");
    // In protobuf: IR version 8, metadata of 2^18 bytes, and a graph with one empty node.
    let metadata = [&[114, 0x80, 0x80, 0x10][..], &vec![b'a'; CHUNK_BYTES]].concat();
    let bytes = [&[8, 8][..], &metadata, &[58, 2, 10, 0]].concat();
    for chunk in bytes.chunks(CHUNK_BYTES) {
        upload_chunk(&client, chunk);
    }
    let manifest = manifests::model("sentiment", ModelKind::Onnx, FileDigest::of(&bytes));
    post_manifest(&client, &encode(&manifest), &[]);

    let root = manifest.root();
    let (_, list) = client.request("GET", "/v1/models?limit=100", b"");
    assert!(list.contains("\"name\":\"sentiment\""), "{list}");
    let (_, found) = client.request("GET", &format!("/v1/search?q={root}"), b"");
    assert!(found.contains(&format!("/v1/models/{root}")), "{found}");
}

/// A chunk may hold the bytes of a manifest. The hash of the chunk is not a model root, so the
/// public model route does not reveal the chunk.
#[test]
fn chunk_is_not_served_as_a_model() {
    let client = client("client-3");
    let chunk = model_manifest(FileDigest::of(b"a file that nobody has"));
    upload_chunk(&client, &chunk);
    let (status, text) = client.request("GET", &format!("/v1/models/{}", sha256(&chunk)), b"");
    assert!(status == 404 && text.contains("model.unknown"), "{text}");
}
