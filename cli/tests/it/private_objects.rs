//! Fixture for the tests in `roles`: blobs and jobs of different accounts on one node, which only
//! their owners, auditors and operators may read.

use std::time::Duration;

use protocol::codec::encode;
use protocol::digest::sha256;
use protocol::engine::ENGINE_ONNX;
use protocol::genesis::Genesis;
use protocol::job::{JobParams, JobSpec, input_proof};
use protocol::keys::SecretKey;
use protocol::manifest::{FileDigest, InputManifest, ModelKind, ModelManifest};
use protocol::signed::Signed;
use protocol::tx::{SubmitJob, Tx, TxBody};
use protocol::units::{Fuel, Height};
use testnet::clock::poll;

use crate::manifests;
use crate::secure_node::{Caller, SecureNode};

/// More seats than the chain has validators, so that no committee can be drawn.
const SEATS: u16 = 3;

/// Ids of private objects, each with the name of the caller that it belongs to.
pub(crate) struct Objects {
    blobs: Vec<(&'static str, String)>,
    jobs: Vec<(&'static str, String)>,
}

impl Objects {
    /// The ids to request from a route, each with whether the object belongs to `caller`. For a
    /// route without private objects, returns one id that does not exist.
    pub(crate) fn for_route(&self, method: &str, path: &str, caller: &str) -> Vec<(String, bool)> {
        let objects = match (method, path) {
            ("GET", "/v1/blobs/{}") => &self.blobs,
            ("GET", "/v1/jobs/{}/output") => &self.jobs,
            _ => return vec![("0".repeat(64), false)],
        };
        let objects = objects.iter();
        objects.map(|(owner, id)| (id.clone(), *owner == caller)).collect()
    }
}

/// Uploads one blob each as `client` and `validator`, and submits one job each as `client` and
/// `other`.
pub(crate) fn create_objects(
    node: &SecureNode,
    client: &Caller<'_>,
    validator: &Caller<'_>,
    other: &SecretKey,
) -> Objects {
    let blobs = [client, validator].map(|owner| {
        let bytes = format!("an input of {}", owner.name);
        let id = sha256(bytes.as_bytes()).to_string();
        let put = node.request(owner, "PUT", &format!("/v1/blobs/{id}"), bytes.as_bytes());
        assert_eq!(put.0, 201, "{}", put.1);
        (owner.name, id)
    });
    let (model, input) = upload_files(node, client);
    let client_key = client.key.unwrap();
    let jobs = [(client.name, client_key), ("another client", other)];
    Objects {
        blobs: blobs.to_vec(),
        jobs: jobs.map(|(owner, key)| (owner, submit_job(node, key, &model, &input))).to_vec(),
    }
}

/// Uploads the model and the input of a job, and returns their manifests. The contents are
/// arbitrary, because the job never runs.
fn upload_files(node: &SecureNode, owner: &Caller<'_>) -> (ModelManifest, InputManifest) {
    let (file, input_file) = (b"a model", b"its input");
    let model = manifests::model("private", ModelKind::Onnx, FileDigest::of(file));
    let input = manifests::input(FileDigest::of(input_file));
    let files: [(&[u8], Vec<u8>); 2] = [(file, encode(&model)), (input_file, encode(&input))];
    for (bytes, manifest) in files {
        let path = format!("/v1/blobs/{}", sha256(bytes));
        assert_eq!(node.request(owner, "PUT", &path, bytes).0, 201);
        let (status, text) = node.request(owner, "POST", "/v1/blobs/manifests", &manifest);
        assert!(status == 200 && text.contains("\"missing\":[]"), "{text}");
    }
    (model, input)
}

/// Submits a job as the first transaction of an account, waits until a block includes it, and
/// returns the job's id.
fn submit_job(
    node: &SecureNode,
    key: &SecretKey,
    model: &ModelManifest,
    input: &InputManifest,
) -> String {
    let genesis = std::fs::read(node.node.dir.path().join("net/genesis.toml")).unwrap();
    let params = Genesis::parse(&genesis).unwrap().params;
    let client = key.public().address();
    let fuel_limit = Fuel(1_000);
    let spec = JobSpec {
        model: model.reference(),
        engine: ENGINE_ONNX,
        input: input.reference(),
        input_proof: input_proof(&client, b"its input"),
        params: JobParams::of(&params),
        fuel_limit,
        k: SEATS,
        max_price: params.price_min(SEATS, fuel_limit),
        expiry: Height(900),
    };
    let job = spec.job_id(&node.chain, &client, 0).to_string();
    let sponsor = None;
    let body = TxBody::SubmitJob(SubmitJob { spec, sponsor });
    let tx = Tx::of_account(key.public(), 0, Height(500), body);
    let signed = Signed::sign(tx, key, &node.chain);
    let id = signed.tx_id(&node.chain);
    let anonymous = Caller::public("anybody", None, &[]);
    let (status, text) = node.request(&anonymous, "POST", "/v1/tx", &signed.to_bytes());
    assert_eq!(status, 202, "{text}");
    // The status of the transaction names the job, while it is pending and afterwards.
    let job_field = format!("\"job\":\"{job}\"");
    let included = poll(Duration::from_secs(60), || {
        let (_, text) = node.request(&anonymous, "GET", &format!("/v1/tx/{id}"), b"");
        assert!(text.contains(&job_field), "{text}");
        text.contains("\"status\":\"included\"").then_some(())
    });
    assert!(included.is_some(), "job {job} was not included");
    job
}
