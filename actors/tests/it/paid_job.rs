//! Goal: a job is completed and paid. Its committee downloads model and input from the node that
//! accepted them, each member (*seat*) commits to its result and reveals it, and the escrow pays
//! the seats. Other tests use the helpers of this file to submit jobs.

use ledger::execution::{Output, Reveal, SeatState};
use protocol::codec::encode;
use protocol::engine::ENGINE_ONNX;
use protocol::events::Event;
use protocol::job::{JobParams, JobSpec, Outcome, input_proof};
use protocol::manifest::{
    DimSpec, FileDigest, InputManifest, InputSpec, InputTensor, MANIFEST_VERSION, ModelKind,
    ModelManifest, OutputSpec,
};
use protocol::result::Dtype;
use protocol::tx::{SubmitJob, TxBody};
use protocol::units::{Amount, Fuel};

use crate::cluster::{Cluster, wallet};
use crate::fake::LONG_OUTPUT_BYTE;

/// A dummy model file. It is larger than one chunk, so that it has to be assembled.
fn model_file() -> Vec<u8> {
    (0..300_000_u32).map(|n| u8::try_from(n % 251).unwrap()).collect()
}

fn model(file: &[u8]) -> ModelManifest {
    let dims = vec![DimSpec::Fixed(4)];
    ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Onnx,
        name: "sum".to_owned(),
        licence: "Apache-2.0".to_owned(),
        file: FileDigest::of(file),
        inputs: vec![InputSpec { name: "x".to_owned(), dtype: Dtype::U8, dims }],
        outputs: vec![OutputSpec { name: "sum".to_owned(), dtype: Some(Dtype::U8), rank: Some(1) }],
    }
}

fn input(bundle: &[u8]) -> InputManifest {
    InputManifest {
        version: MANIFEST_VERSION,
        inputs: vec![InputTensor {
            name: "x".to_owned(),
            dtype: Dtype::U8,
            dims: vec![4],
            offset: 0,
        }],
        bundle: FileDigest::of(bundle),
    }
}

/// Uploads a file and its encoded manifest to a node.
fn upload(cluster: &Cluster, index: usize, file: &[u8], manifest: Vec<u8>) {
    let node = cluster.node(index);
    cluster.runtime.block_on(async {
        for chunk in file.chunks(protocol::manifest::CHUNK_BYTES) {
            let claimed = protocol::digest::sha256(chunk);
            node.put_chunk(claimed, chunk.to_vec()).await.unwrap();
        }
        let put = node.put_manifest(manifest).await.unwrap();
        assert_eq!(put.missing, []);
    });
}

/// Submits a job with three seats to the first node. Returns the amount that it locks in escrow.
pub(crate) fn submit(cluster: &Cluster) -> Amount {
    submit_with(cluster, 1, [1, 2, 3, 4])
}

/// As [`submit`], for the wallet with the seed `client`, and with `bundle` as the input.
pub(crate) fn submit_with(cluster: &Cluster, client: u8, bundle: [u8; 4]) -> Amount {
    submit_with_terms(cluster, client, bundle, (3, Fuel(2_000_000_000)))
}

/// As [`submit_with`], with `k` seats and this fuel limit.
pub(crate) fn submit_with_terms(
    cluster: &Cluster,
    client: u8,
    bundle: [u8; 4],
    (k, fuel_limit): (u16, Fuel),
) -> Amount {
    let file = model_file();
    let (model, input) = (model(&file), input(&bundle));
    upload(cluster, 0, &file, encode(&model));
    upload(cluster, 0, &bundle, encode(&input));
    let max_price = Amount::pal(2);
    let spec = JobSpec {
        model: model.reference(),
        engine: ENGINE_ONNX,
        input: input.reference(),
        input_proof: input_proof(&wallet(client).public().address(), &bundle),
        params: JobParams::default(),
        fuel_limit,
        k,
        max_price,
        expiry: cluster.node(0).snapshot().height.plus(100),
    };
    let body = TxBody::SubmitJob(SubmitJob { spec, sponsor: None });
    cluster.submit(0, &wallet(client), body);
    max_price
}

/// Whether the event ends a job whose result is not disputed.
pub(crate) fn is_job_end(event: &Event) -> bool {
    matches!(event, Event::Settled { .. } | Event::Failed { .. } | Event::Expired { .. })
}

#[test]
fn a_job_is_run_revealed_and_paid() {
    let cluster = Cluster::start(4);
    cluster.wait_height(2);
    let locked = submit(&cluster);
    let (_, settled) = cluster.wait_event(1, "the end of the job", is_job_end);
    let Event::Settled { job, outcome, .. } = settled else { panic!("{settled:?}") };
    assert_eq!(outcome, Outcome::Ok);
    let snapshot = cluster.node(1).snapshot();
    let head = snapshot.state.jobs.get(&job).unwrap();
    let amounts = &head.amounts;
    assert_eq!(amounts.locked, locked);
    assert_eq!(amounts.held, Amount::ZERO);
    assert!(amounts.paid > Amount::ZERO && amounts.refunded > Amount::ZERO);
    cluster.assert_agreement();
}

const JOBS: u8 = 30;

/// Goal: the node that accepted a job fetches its long output from the seats, because the client
/// will request it there.
#[test]
fn the_node_that_accepted_a_job_fetches_its_output() {
    let cluster = Cluster::start(4);
    cluster.wait_height(2);
    let own = cluster.validator(0);
    // Each committee has three of the four nodes. The probability that the first node is in all
    // committees is below 1 in 5,000.
    for client in 1..=JOBS {
        submit_with(&cluster, client, [LONG_OUTPUT_BYTE, 2, 3, client]);
    }
    cluster.wait_settled(1, JOBS);
    let snapshot = cluster.node(1).snapshot();
    let mut heads = snapshot.state.jobs.iter();
    let (job, head) = heads
        .find(|(_, head)| head.seats.iter().all(|holder| holder.validator != own))
        .expect("a committee without the first node");
    let seat = protocol::job::SeatRef { job: *job, attempt: head.attempt, seat: 0 };
    let SeatState::Revealed(Reveal { output: Output::Blob { sha256, size }, .. }) =
        snapshot.state.seats.get(&seat).unwrap().state
    else {
        panic!("a long output is a blob");
    };
    let node = cluster.node(0);
    let stored_size = || actors::blobs::length(node.storage(), sha256);
    cluster.wait(0, "the output", |_| stored_size() == Some(size));
}
