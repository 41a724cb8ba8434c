//! Goal: an input of four small numbers cannot be found by trying. Method: run every candidate as a
//! seat would, and look for each hash that follows from it anywhere in the blocks.

use std::collections::{BTreeSet, HashSet};

use palisade_fixtures::client::DIGITS_FUEL;
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::paths::example;
use palisade_protocol::digest::Digest;
use palisade_protocol::job::{JobSecret, input_proof};
use palisade_protocol::tensor::Dtype;
use palisade_runner::{ENGINE_ONNX, RunRequest};
use palisade_sdk::{JobInput, JobOrder, ModelHandle, Wallet, npy};

use super::requests::blocks;

const PRIVATE: [u8; 4] = [3, 0, 2, 1];
/// Each number of a candidate is below this.
const BASE: u8 = 4;

#[test]
fn four_small_numbers_cannot_be_found_by_trying() {
    let net = Cluster::with_jobs("guessing");
    let sdk = net.sdk();
    let wallet = Wallet::dev("client-0").unwrap();
    let model = ModelHandle::read(example("demo/echo.onnx")).unwrap();
    let request_of = |numbers: [u8; 4]| {
        let elements = numbers.into_iter().flat_map(|x| f32::from(x).to_le_bytes()).collect();
        let array = npy::Array { dtype: Dtype::F32, dims: vec![4], elements };
        [model.tensors(vec![(None, array)]).unwrap().into()]
    };
    let requests = request_of(PRIVATE);
    let order = JobOrder::new(&model, &requests).with_fuel_limit(DIGITS_FUEL);
    let mut open = sdk.submit(&wallet, &order).unwrap();
    open.wait_for_block().unwrap();
    let job = open.job();
    // A job is settled only after its trace was revealed.
    net.wait_until_settled(&[job.id.to_string()]);
    let proven = sdk.proven_job(&job.id).unwrap();
    let statement = proven.statement();
    let attester = proven.statement().attesters[0].validator;
    let blocks = blocks(&net, "alice");
    let public: HashSet<&[u8]> = blocks.windows(32).collect();

    let engine = palisade_runner::prepare(ENGINE_ONNX).unwrap();
    let hashes_of = |input: JobInput| -> [(&str, Digest); 8] {
        let request = RunRequest {
            job: job.id,
            model: model.manifest.clone(),
            input: input.manifest.clone(),
            limits: statement.limits,
            protocol: palisade_protocol::engine::ENGINE_PROTOCOL,
            threads: 1,
            host_memory_bytes: u64::MAX,
        };
        let report = engine.run(&request, model.file.to_vec().unwrap(), &input.bundle);
        let answer = report.answer().unwrap();
        let trace = report.trace.unwrap();
        [
            ("file", input.manifest.bundle.sha256),
            ("input proof", input_proof(&wallet.address(), &input.bundle)),
            ("input root", input.root()),
            ("manifest", input.manifest.reference().manifest),
            ("result root", answer.result_root),
            ("seal", trace.seal(&attester)),
            ("trace", trace.0),
            ("trace hash", answer.trace_hash),
        ]
    };
    // Blocks have the hash of the manifest, from which anybody computes the root.
    let is_public = |hash: &Digest| public.contains(&hash.0[..]) || *hash == statement.input_root;
    let search = |secret: JobSecret| -> BTreeSet<([u8; 4], &str)> {
        let candidate = |number: u8| [0, 1, 2, 3].map(|place| number / BASE.pow(place) % BASE);
        let hits = |numbers: [u8; 4]| {
            let input = JobInput::new(&secret, &request_of(numbers), statement.limits).unwrap();
            let hashes = hashes_of(input).into_iter();
            hashes.filter(|(_, hash)| is_public(hash)).map(move |(name, _)| (numbers, name))
        };
        (0..=u8::MAX).map(candidate).flat_map(hits).collect()
    };

    let secret = job.input.secret().unwrap();
    let control =
        ["input proof", "input root", "manifest", "result root", "seal", "trace", "trace hash"];
    assert_eq!(search(secret), control.map(|name| (PRIVATE, name)).into());
    assert!(!public.contains(&secret.0[..]));
    // No secret, that of a later job with the same request, and the salts, which a proof shows.
    let later = sdk.submit(&wallet, &order).unwrap().job().input.secret().unwrap();
    let others =
        [[0; 32], later.0, secret.request_salt(&job.id, 0).0, secret.response_salt(&job.id, 0).0]
            .map(JobSecret);
    for guess in others {
        assert_eq!(search(guess), BTreeSet::new());
    }
}
