//! Goal: the upload of a large model survives interruptions, and ends whatever a node says. Method: a
//! fake node, and a model that is one chunk repeated.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::sha256;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_sdk::{ModelHandle, PushOrder};
use palisade_sdk_fixtures::fake_node::{FakeNode, FakeResponse, example_model};
use serde_json::json;

use crate::payments::{TwoNodes, wallet};

const CHUNKS: usize = 33;

fn large_model() -> ModelHandle {
    let ModelHandle { mut manifest, .. } = example_model("demo/echo");
    manifest.file.size = (CHUNKS * CHUNK_BYTES) as u64;
    manifest.file.chunks = vec![sha256(&vec![0; CHUNK_BYTES]); CHUNKS];
    ModelHandle { manifest, file: vec![0; CHUNKS * CHUNK_BYTES].into(), listing: None }
}

fn error(code: ErrorCode) -> FakeResponse {
    let problem = Problem::new(code, "test");
    (problem.status, serde_json::to_vec(&problem).unwrap())
}

/// Makes the node ask for `missing(stored)` chunks, and answer the tenth as if it had restarted.
/// Returns the number of stored chunks.
fn take_chunks(node: &FakeNode, missing: fn(usize) -> usize) -> Arc<AtomicUsize> {
    let stored = Arc::new(AtomicUsize::new(0));
    let requests = AtomicUsize::new(0);
    let hash = sha256(&vec![0; CHUNK_BYTES]).to_string();
    let counted = stored.clone();
    let listed = stored.clone();
    node.lie(&format!("{hash}?model="), move |_, _| {
        if requests.fetch_add(1, SeqCst) == 9 {
            return error(ErrorCode::BlobMissing);
        }
        counted.fetch_add(1, SeqCst);
        (201, Vec::new())
    });
    node.edit("palisade.manifest/1", move |answer| {
        answer["missing"] = json!(vec![&hash; missing(listed.load(SeqCst))]);
    });
    node.edit("palisade.registry_entry/1", |entry| entry["state"] = json!("pending"));
    stored
}

fn push(net: &TwoNodes, model: &ModelHandle) -> Result<(), ErrorCode> {
    let pushed = net.client(&[&net.nodes[0]]).push_model(&wallet(), model, PushOrder::default());
    pushed.map(drop).map_err(|problem| problem.code)
}

#[test]
fn an_upload_resumes_and_waits_for_the_assembly() {
    let net = TwoNodes::start();
    let stored = take_chunks(&net.nodes[0], |stored| CHUNKS - stored);
    let offers = AtomicUsize::new(0);
    net.nodes[0].lie("manifests?model=", move |_, response| match offers.fetch_add(1, SeqCst) {
        1 => error(ErrorCode::ApiUnreachable),
        3 => error(ErrorCode::BlobAssembling),
        _ => response,
    });
    assert_eq!(push(&net, &large_model()), Ok(()));
    assert_eq!((stored.load(SeqCst), net.included().len()), (CHUNKS, 1));
}

#[test]
fn a_node_that_keeps_asking_for_chunks_is_given_up() {
    let net = TwoNodes::start();
    take_chunks(&net.nodes[0], |_| 1);
    assert_eq!(push(&net, &large_model()), Err(ErrorCode::BlobMissing));
}

#[test]
fn a_file_that_has_changed_is_not_published() {
    let net = TwoNodes::start();
    take_chunks(&net.nodes[0], |_| 1);
    let changed = ModelHandle { file: vec![1; CHUNKS * CHUNK_BYTES].into(), ..large_model() };
    assert_eq!(push(&net, &changed), Err(ErrorCode::FileUnreadable));
    assert!(!net.nodes[0].state().requests.iter().any(|request| request.starts_with("put")));
}

#[test]
fn no_fee_is_paid_without_the_file_or_without_space_for_it() {
    let net = TwoNodes::start();
    take_chunks(&net.nodes[0], |_| 1);
    let absent = ModelHandle { file: Vec::new().into(), ..large_model() };
    assert_eq!(push(&net, &absent), Err(ErrorCode::BlobMissing));
    net.nodes[0].lie("manifests", |_, _| error(ErrorCode::BlobNoSpace));
    assert_eq!(push(&net, &large_model()), Err(ErrorCode::BlobNoSpace));
    assert!(net.included().is_empty());
}
