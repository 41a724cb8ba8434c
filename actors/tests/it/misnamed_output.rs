//! Goal: the client gets a job's output even if one committee member reveals the right result with
//! a wrong hash of the output's blob. Method: one validator does so in all its reveals. The outputs
//! must still arrive at the node that accepted the jobs.

use actors::byzantine::{ByzantineContext, ByzantineProfile};
use ledger::execution::{Output, Reveal, SeatState};
use protocol::digest::{Digest, sha256};
use protocol::job::SeatRef;
use protocol::result::root_of_blob;
use protocol::tx::{RevealResult, RevealedOutput, TxBody};

use crate::cluster::Cluster;
use crate::fake::LONG_OUTPUT_BYTE;
use crate::paid_job;

/// Byzantine profile that replaces the blob hash in each reveal.
#[derive(Debug)]
struct WrongBlobHash;

impl ByzantineProfile for WrongBlobHash {
    fn name(&self) -> &'static str {
        "misnames"
    }

    fn seat_message(&self, mut body: TxBody, _: &ByzantineContext) -> Vec<TxBody> {
        if let TxBody::RevealResult(RevealResult {
            output: RevealedOutput::Blob { sha256: hash, .. },
            ..
        }) = &mut body
        {
            *hash = sha256(hash.as_ref());
        }
        vec![body]
    }
}

/// For each decided job: the root of its result, and the blob hashes that its seats revealed.
fn revealed_outputs(cluster: &Cluster) -> Vec<(Digest, Vec<Digest>)> {
    let state = cluster.node(0).snapshot().state.clone();
    let of_job = |(job, head): (&_, &ledger::jobs::JobHead)| {
        let result_root = head.answer?.result_root;
        let hashes = (0_u16..).zip(&head.seats).filter_map(|(seat, _)| {
            let (job, attempt) = (*job, head.attempt);
            match state.seats.get(&SeatRef { job, attempt, seat })?.state {
                SeatState::Revealed(Reveal { output: Output::Blob { sha256, .. }, .. }) => {
                    Some(sha256)
                }
                _ => None,
            }
        });
        Some((result_root, hashes.collect()))
    };
    state.jobs.iter().filter_map(of_job).collect()
}

const JOBS: u8 = 8;

#[test]
fn a_wrongly_revealed_output_hash_does_not_hide_the_output() {
    let cluster = Cluster::start_byzantine(1, WrongBlobHash);
    for client in 1..=JOBS {
        paid_job::submit_with(&cluster, client, [LONG_OUTPUT_BYTE, 2, 3, client]);
    }
    cluster.wait_settled(0, JOBS);
    let jobs = revealed_outputs(&cluster);
    assert_eq!(jobs.len(), usize::from(JOBS));
    let node = cluster.node(0);
    for (result_root, hashes) in jobs {
        let has_output = |blob: &Digest| {
            let bytes = actors::blobs::read(node.storage(), *blob);
            bytes.is_some_and(|bytes| root_of_blob(&bytes) == Ok(result_root))
        };
        cluster.wait(0, "the output", |_| hashes.iter().any(has_output));
        let found = hashes.iter().find(|blob| has_output(blob)).unwrap();
        let output = cluster.runtime.block_on(node.output(*found, result_root));
        assert_eq!(root_of_blob(&output.unwrap()), Ok(result_root));
        let other = cluster.runtime.block_on(node.output(*found, *found));
        assert!(other.is_err(), "a blob that is not the agreed result");
    }
}
