//! Goal: a job is completed and paid. Its seats download model and input from the node that accepted
//! them, attest their results and reveal the trace, and the escrow pays them. Other tests use the
//! helpers of this file to submit jobs.

use palisade_protocol::codec::encode;
use palisade_protocol::deposit::{NameHash, file_proof};
use palisade_protocol::digest::Address;
use palisade_protocol::engine::ENGINE_ONNX;
use palisade_protocol::events::Event;
use palisade_protocol::job::{JobParams, JobSpec, Outcome, input_proof};
use palisade_protocol::job_files::root_of_output;
use palisade_protocol::manifest::{
    DimSpec, FileDigest, InputManifest, InputSpec, MANIFEST_VERSION, ManifestRef, ModelKind,
    ModelManifest, OutputSpec,
};
use palisade_protocol::tensor::Dtype;
use palisade_protocol::tx::{RegisterModel, SubmitJob, TxBody};
use palisade_protocol::units::{Amount, Fuel};
use palisade_storage::blobs::ChunkSender;

use crate::cluster::{InProcessCluster, WALLETS, wallet};

/// A dummy model file. It is larger than one chunk, so that it has to be assembled.
pub(crate) fn model_file() -> Vec<u8> {
    (0..300_000_u32).map(|n| u8::try_from(n % 251).unwrap()).collect()
}

pub(crate) fn model(file: &[u8]) -> ModelManifest {
    let dims = vec![DimSpec::Fixed(4)];
    ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Onnx,
        name: "sum".to_owned(),
        licence: "Apache-2.0".to_owned(),
        origin: None,
        card: Vec::new(),
        file: FileDigest::of(file),
        inputs: vec![InputSpec { name: "x".to_owned(), dtype: Dtype::U8, dims }],
        outputs: vec![OutputSpec { name: "sum".to_owned(), dtype: Some(Dtype::U8), rank: Some(1) }],
    }
}

/// Uploads a file and its encoded manifest to a node.
pub(crate) fn upload(cluster: &InProcessCluster, index: usize, file: &[u8], manifest: Vec<u8>) {
    let blobs = cluster.node(index).storage().blobs().clone();
    let sender = ChunkSender::Client(Address([7; 20]));
    for chunk in file.chunks(palisade_protocol::manifest::CHUNK_BYTES) {
        blobs.put_chunk(sender, palisade_protocol::digest::sha256(chunk), chunk).unwrap();
    }
    assert_eq!(blobs.put_manifest(sender, &manifest).unwrap().1, []);
}

/// Makes a deposit on a model, with a proof of the dummy model's file for the member with this seed.
pub(crate) fn registration(model: ManifestRef, member_seed: u8) -> TxBody {
    let member = NameHash::of(&format!("node-{member_seed}.example").parse().unwrap());
    let file_proof = file_proof(&member, &model_file());
    TxBody::RegisterModel(RegisterModel { model, file_proof, max_price: Amount::pal(1) })
}

/// Uploads the dummy model to a node and registers it, unless it is registered. Waits until all running
/// nodes see that the deposit counts, and all running founders as holders.
pub(crate) fn push_model(cluster: &InProcessCluster, index: usize) {
    let file = model_file();
    let model = model(&model_file());
    if cluster.node(index).snapshot().state.models.contains(&model.root()) {
        return;
    }
    upload(cluster, index, &file, encode(&model));
    let payer = wallet(WALLETS);
    cluster.submit(index, &payer, registration(model.reference(), 1));
    let running = |count| (0..count).filter(|index: &usize| cluster.nodes[*index].is_some());
    let founders = running(cluster.genesis.validators.len()).count();
    for index in running(cluster.nodes.len()) {
        cluster.wait(index, "the holders of the model", |snapshot| {
            let state = &snapshot.state;
            state.models.get(&model.root()).is_some_and(|it| it.holders.len() >= founders)
                && state.check_right_to_run(payer.public().address(), model.root()).is_ok()
        });
    }
}

/// Submits a job to the first node. Returns the amount that it locks in escrow.
pub(crate) fn submit(cluster: &InProcessCluster) -> Amount {
    submit_with(cluster, 1, [1, 2, 3, 4])
}

/// As [`submit`], for the wallet with the seed `client`, and with `tensor` as the input.
pub(crate) fn submit_with(cluster: &InProcessCluster, client: u8, tensor: [u8; 4]) -> Amount {
    // The job secret.
    let bundle = [&[client; 32][..], &tensor].concat();
    let model = model(&model_file());
    let input = InputManifest::of(&bundle);
    push_model(cluster, 0);
    upload(cluster, 0, &bundle, encode(&input));
    let max_price = Amount::pal(2);
    let spec = JobSpec {
        model: model.reference(),
        engine: ENGINE_ONNX,
        input: input.reference(),
        input_proof: input_proof(&wallet(client).public().address(), &bundle),
        params: JobParams::default(),
        fuel_limit: Fuel(2_000_000_000),
        max_price,
        priority_fee: Amount::ZERO,
        expiry: cluster.node(0).snapshot().height.plus(100),
        listing: None,
    };
    let body = TxBody::SubmitJob(SubmitJob { spec });
    cluster.submit(0, &wallet(client), body);
    max_price
}

/// Waits for the start of the first job, and returns the nodes that were called, in order.
pub(crate) fn first_call(cluster: &InProcessCluster) -> [usize; 2] {
    let (_, called) =
        cluster.wait_event(0, "a call", |event| matches!(event, Event::Called { .. }));
    let Event::Called { validators, .. } = called else { unreachable!() };
    let index = |id| (0..4).find(|index| cluster.validator(*index) == id).unwrap();
    <[_; 2]>::try_from(validators).unwrap().map(index)
}

/// Whether the event ends a job whose result is not disputed.
pub(crate) fn is_job_end(event: &Event) -> bool {
    matches!(event, Event::Settled { .. } | Event::Failed { .. } | Event::Expired { .. })
}

#[test]
fn a_job_is_run_attested_and_paid() {
    let cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    let locked = submit(&cluster);
    let (_, settled) = cluster.wait_event(1, "the end of the job", is_job_end);
    let Event::Settled { job, .. } = settled else { panic!("{settled:?}") };
    let snapshot = cluster.node(1).snapshot();
    let head = snapshot.state.jobs.get(&job).unwrap();
    let answer = head.answer.unwrap();
    assert_eq!(answer.outcome, Outcome::Ok);
    assert!(head.seats.len() == 2 && head.seats.iter().all(|seat| seat.paid > Amount::ZERO));
    for index in first_call(&cluster) {
        let output = cluster.node(index).storage().attestations().find(&job).unwrap().unwrap();
        assert_eq!(output.client, wallet(1).public().address());
        assert_eq!(root_of_output(&output.read().unwrap()), Ok(answer.result_root));
    }
    let amounts = &head.amounts;
    assert_eq!(amounts.locked, locked);
    assert_eq!(amounts.held, Amount::ZERO);
    assert!(amounts.paid > Amount::ZERO && amounts.refunded > Amount::ZERO);
    cluster.assert_agreement();
}
