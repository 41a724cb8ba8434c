//! Tests of the jobs workflow with outputs that are too long for a reveal transaction. The host
//! stores such an output as a blob and reveals only its hash and size.

use protocol::digest::sha256;
use protocol::limits::INLINE_OUTPUT_BYTES_MAX;
use protocol::tx::{RevealedOutput, TxBody};

use super::answering::{committed, order, revealing, running, saved_commit};
use super::{Host, sent};
use crate::jobs::workflow::Intent;

#[test]
fn a_long_output_is_revealed_as_a_blob() {
    let mut host = running(&order());
    let output = vec![3; INLINE_OUTPUT_BYTES_MAX + 1];
    let intents = host.run_ended(Ok(&output));
    assert_eq!(stored(&intents), [&output]);
    let commit = saved_commit(&intents);
    host.output_stored();
    host.commit_saved(true);
    host.open_seat(&revealing(commit, 16));
    let intents = host.new_block(11, vec![]);
    let Intent::Submit { body, .. } = &intents[0] else { panic!("{intents:?}") };
    let TxBody::RevealResult(reveal) = &**body else { panic!("{body:?}") };
    let size = u64::try_from(output.len()).unwrap();
    assert_eq!(reveal.output, RevealedOutput::Blob { sha256: sha256(&output), size });
}

/// Returns the outputs that the workflow stores.
fn stored(intents: &[Intent]) -> Vec<&Vec<u8>> {
    let outputs = intents.iter().filter_map(|intent| match intent {
        Intent::StoreOutput { bytes, .. } => Some(bytes),
        _ => None,
    });
    outputs.collect()
}

/// A host at height 11 whose output is not stored yet, and its intents at that height. The reveal
/// window closes at height 16.
fn host_with_unstored_output(output: &[u8]) -> (Host, Vec<Intent>) {
    let mut host = running(&order());
    let commit = saved_commit(&host.run_ended(Ok(output)));
    host.commit_saved(true);
    host.open_seat(&committed(commit));
    host.new_block(10, vec![]);
    host.open_seat(&revealing(commit, 16));
    let intents = host.new_block(11, vec![]);
    (host, intents)
}

/// Goal: an output is stored even if the queue of storage was full at first.
#[test]
fn an_output_is_stored_before_its_reveal_after_a_full_queue() {
    let output = vec![3; INLINE_OUTPUT_BYTES_MAX + 1];
    let (mut host, intents) = host_with_unstored_output(&output);
    assert_eq!(stored(&intents), [&output], "the write is retried");
    assert!(sent(&intents).is_empty(), "the reveal waits for the write");
    let intents = host.new_block(12, vec![]);
    assert_eq!(stored(&intents), [&output]);
    let intents = host.output_stored();
    assert_eq!(sent(&intents), ["reveal_result"], "sent as soon as the output is stored");
    assert!(stored(&host.new_block(13, vec![])).is_empty());
    assert_eq!(host.output_stored(), [], "a second confirmation is ignored");
}

/// Goal: a seat reveals even if its output can never be stored.
#[test]
fn an_output_that_is_never_stored_is_revealed_in_time() {
    let output = vec![3; INLINE_OUTPUT_BYTES_MAX + 1];
    let (mut host, _) = host_with_unstored_output(&output);
    let before_deadline = host.new_block(13, vec![]);
    assert!(sent(&before_deadline).is_empty());
    let intents = host.new_block(14, vec![]);
    assert_eq!(sent(&intents), ["reveal_result"]);
    assert_eq!(stored(&intents), [&output], "the write is still retried");
}
