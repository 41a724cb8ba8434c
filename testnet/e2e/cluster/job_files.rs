//! Goal: outputs reach their clients, and a client that withholds files gains nothing and holds up
//! nobody. Method: one testnet with the rules of the network preset, and a full node beside it. Two
//! validators have 15 % of the stake each, so together they stay below a third.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use palisade_api::jobs::{Job, JobState};
use palisade_fixtures::cli::{arg, number, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, first_call, seat_of};
use palisade_fixtures::paths::example;
use palisade_net::Topic;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::envelope::{EnvelopeKind, seal_tx};
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::SMALL_INPUT_BYTES_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::result::Dtype;
use palisade_protocol::signed::{Message as _, Signed};
use palisade_protocol::units::Fuel;
use palisade_sdk::{Input, JobOrder, Model, Wallet, npy};
use serde_json::Value;

use crate::extra_node::ExtraNode;
use crate::hostile::connect_stranger;

const STAKES: [&str; 4] = ["35000 PAL", "35000 PAL", "15000 PAL", "15000 PAL"];
const ACCOMPLICES: [&str; 2] = ["carol", "mallory"];

const MAKE_FULL_NODE: &str = r#"
set -eu
(umask 077 && echo secret > password)
palisade --home host init --chain $1 --genesis-hash $2 --role full --moniker own \
    --listen /ip4/127.0.0.1/udp/0/quic-v1 --peer $3
palisade --home host --password-file password keys new --role peer
"#;

#[test]
fn outputs_are_delivered_and_withheld_files_do_no_harm() {
    let net = Cluster::with_network_rules("files", "job_record_blocks = 10", &STAKES);
    let own_node = ExtraNode::start(&net, MAKE_FULL_NODE);
    let echo = an_output_comes_through_a_full_node(&net, &own_node);
    a_validator_sends_one_transaction_per_block(&net);

    let client = Client::new(&net, "client-2");
    let balance = net.balance("alice", "client-2");
    let missing = submit_jobs_with_missing_files(&net, &client);
    net.wait("metric(alice, \"jobs_records\") >= 2");
    run_other_jobs(&net);
    // The jobs with missing files are never run, so the accomplices do not disturb them.
    accomplices_get_no_result(&net);
    let mut cost = 0;
    for (id, spec, fee) in &missing {
        let job = net.wait_for_job(id);
        assert_eq!((job.state, job.reason.as_deref()), (JobState::Failed, Some("file_missing")));
        let params = &client.genesis.params;
        let price = params.seat_price(params.work_of(spec), 0).0 * first_call(&job).len() as u64;
        assert_eq!((job.cost.unwrap().0, job.burned.0), (price, price), "{job:?}");
        cost += price + fee;
    }
    assert_eq!(net.balance("alice", "client-2"), balance - cost);

    statement_and_output_outlive_the_record(&net, &own_node, &echo);
    net.assert_holds(&["supply_conserved", "none(slash_held, validators)", "slashes == 0"]);
}

#[test]
#[ignore = "speed: a call takes at most ten blocks more than the wait for its files"]
fn jobs_with_missing_files_end_soon_and_delay_no_other() {
    let net = Cluster::with_network_rules("missing-files", "", &STAKES);
    let client = Client::new(&net, "client-2");
    let file_wait = client.genesis.params.file_wait_blocks;
    let missing = submit_jobs_with_missing_files(&net, &client);
    let others = run_other_jobs(&net);
    for (id, ..) in &missing {
        let job = net.wait_for_job(id);
        let end = job.end_height.unwrap().0;
        // At most three calls follow each other, however large the files claim to be.
        assert!(end - job.inclusion_height.0 <= 3 * (file_wait + 10), "{job:?}");
        assert!(others.iter().all(|other| other.end_height.unwrap().0 < end), "{job:?}");
    }
}

/// An input of the model `echo` with this many bytes, which is also its output.
fn echo_array(bytes: usize) -> npy::Array {
    let values = (0..bytes / 4).map(|index| f32::from(u16::try_from(index).unwrap()));
    let elements = values.flat_map(f32::to_le_bytes).collect();
    npy::Array { dtype: Dtype::F32, dims: vec![bytes as u64 / 4], elements }
}

/// Returns the job.
fn an_output_comes_through_a_full_node(net: &Cluster, own_node: &ExtraNode) -> Value {
    let (input, folder) = (net.cli.path("x.npy"), net.cli.path("out"));
    let array = echo_array(8 << 10);
    std::fs::write(&input, npy::write(&array).unwrap()).unwrap();
    let model = example("demo/echo.onnx");
    let submit = ["job", "submit", "--model", arg(&model), "--input", arg(&input), "--watch"];
    let ran =
        net.try_ask_at(&own_node.api, &[&submit[..], &["--output-dir", arg(&folder)]].concat());
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let output = npy::read(&std::fs::read(folder.join("y.npy")).unwrap()).unwrap();
    assert_eq!(output.elements, array.elements);
    ran.document
}

fn statement_and_output_outlive_the_record(net: &Cluster, own_node: &ExtraNode, job: &Value) {
    let id = text(&job["id"]);
    net.wait("metric(bob, \"jobs_records\") == 0");

    let file = net.cli.path("fetched.json");
    for api in [&own_node.api, &net.api("bob")] {
        let fetched = net.try_ask_at(api, &["proof", "fetch", id, "--to", arg(&file)]);
        assert_eq!(fetched.code, 0, "{api}: {}", fetched.stderr);
        let proof = palisade_sdk::read_proof(&file).unwrap();
        assert!(proof.outputs().unwrap()[0].elements == echo_array(8 << 10).elements, "{api}");
        net.cli.json(&["verify", arg(&file), "--checkpoint", api, "--job", id]);
        std::fs::remove_file(&file).unwrap();
    }
}

/// One account sends a burst of jobs with the SDK. The events of the jobs name the transactions that
/// carried their attestations and traces.
fn a_validator_sends_one_transaction_per_block(net: &Cluster) {
    const JOBS: usize = 40;
    let (sdk, wallet) = (net.sdk(), Wallet::dev("client-1").unwrap());
    let model = Model::read(example("digits/digits.onnx")).unwrap();
    let input = Input::read(&model, example("digits/samples/digit-00.npy")).unwrap();
    let ids = Mutex::new(Vec::new());
    let orders = std::iter::repeat_n(JobOrder::new(&model, &input, DIGITS_FUEL), JOBS);
    let ran = sdk.run_many(&wallet, orders, JOBS, |_, proven| {
        let result = proven.and_then(|proven| sdk.result(&proven, &wallet));
        ids.lock().unwrap().push(result.map(|result| result.job().to_string()));
    });
    ran.unwrap();
    let ids: Vec<_> = ids.into_inner().unwrap().into_iter().map(Result::unwrap).collect();
    assert_eq!(ids.len(), JOBS);

    let mut entries: BTreeMap<(u64, String), Vec<String>> = BTreeMap::new();
    for job in net.wait_until_settled(&ids) {
        net.wait_for_event(&job, "Settled");
        let events = net.job_events(&job.id.to_string());
        for event in events.iter().filter(|event| event["domain"] == "execution") {
            let sender = (number(&event["height"]), text(&event["validator"]).to_owned());
            entries.entry(sender).or_default().extend(event["tx"].as_str().map(str::to_owned));
        }
    }
    for (sender, txs) in &entries {
        assert!(txs.iter().collect::<BTreeSet<_>>().len() <= 1, "{sender:?}: {txs:?}");
    }
    assert!(entries.values().any(|txs| txs.len() > 1), "no report has several entries");
}

/// Submits two jobs that claim the largest files, and waits until they run. A node would refuse them at
/// its API, so a peer gossips them. Returns id, spec and transaction fee of each.
fn submit_jobs_with_missing_files(net: &Cluster, client: &Client) -> [(String, JobSpec, u64); 2] {
    let peer = connect_stranger(net, 77, "127.184.7.1");
    let params = &client.genesis.params;
    [1, 2].map(|number| {
        let model = ManifestRef::new(params.model_bytes_max, sha256(&[number, 0]));
        let input = ManifestRef::new(params.input_bytes_max, sha256(&[number, 1]));
        let spec = client.spec((model, input), Digest::ZERO, Fuel(1));
        let (id, tx) = client.job_tx(&spec);
        let (bytes, until, fee) = (encode(&tx), tx.valid_until, tx.fee.0);
        let signed = Signed::sign(tx, &client.key, &client.chain);
        let signer = signed.message.signer();
        let envelope = seal_tx(EnvelopeKind::Tx, &bytes, signer, until, &signed.signature);
        // A message is lost if it is published before the node has announced its topics.
        net.wait_until("the job is in a block", || {
            let _is_queued = peer.handle.publish(Topic::Tx, envelope.clone()).is_ok();
            client.get(&format!("/v1/jobs/{id}")).status == 200
        });
        net.wait_for_start(&id);
        (id, spec, fee)
    })
}

/// Runs short jobs, and jobs that use the same capacity as the large ones. All must start at once.
fn run_other_jobs(net: &Cluster) -> Vec<Job> {
    let (client, digits) = (Client::new(net, "client-0"), JobFiles::digits(net));
    let limits = [DIGITS_FUEL, DIGITS_FUEL, client.genesis.params.job_fuel_max];
    let jobs = net.wait_until_settled(&limits.map(|fuel| client.submit_small(&digits, fuel)));
    for job in &jobs {
        assert_eq!(job.seats[0].called_height, job.inclusion_height, "{job:?}");
    }
    jobs
}

/// The client uploads its input only to two validators, which attest the same wrong result.
fn accomplices_get_no_result(net: &Cluster) {
    // An input of this size is not pushed to the seats.
    let files = JobFiles::read("demo/echo.onnx", echo_array(SMALL_INPUT_BYTES_MAX));
    let clients = ACCOMPLICES.map(|node| {
        net.testnet("byzantine", &[node, "accomplice"]);
        let client = Client::at(net, "client-3", node);
        client.upload_files(&files).unwrap();
        client
    });
    let id = clients[0].submit_uploaded(&files, DIGITS_FUEL).unwrap();
    let job = net.wait_for_job(&id);
    assert_eq!((job.state, job.reason.as_deref()), (JobState::Failed, Some("file_missing")));
    let answers = ACCOMPLICES.map(|node| seat_of(&job, node).unwrap().answer);
    assert!(answers[0].is_some() && answers[0] == answers[1], "{job:?}");
    for honest in ["alice", "bob"] {
        assert_eq!(
            seat_of(&job, honest).unwrap().declined,
            Some(DeclineReason::FileMissing),
            "{job:?}"
        );
    }
    assert!(job.cost.unwrap().0 > 0 && job.paid.0 == 0, "{job:?}");
    let proven = net.sdk().proven_job(&id.parse().unwrap()).unwrap();
    assert!(proven.statement().run.is_none() && !proven.has_outputs(), "{proven:?}");
}
