//! Goal: outputs reach their clients, and a client that withholds files gains nothing and holds up
//! nobody. Method: one testnet with the rules of the network preset, and a full node beside it. Two
//! validators have 15 % of the stake each, so together they stay below a third.

use std::collections::{BTreeMap, BTreeSet};

use palisade_api::jobs::{FailureReason, Job};
use palisade_fixtures::cli::{arg, number, text};
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, first_call, seat_of};
use palisade_fixtures::paths::example;
use palisade_net::Topic;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::envelope::{EnvelopeKind, seal_tx};
use palisade_protocol::job::{Blame, DeclineReason, JobSpec};
use palisade_protocol::limits::SMALL_INPUT_BYTES_MAX;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::signed::{Message as _, Signed};
use palisade_protocol::tensor::Dtype;
use palisade_sdk::{JobOrder, ModelHandle, OpenOrder, Wallet, npy};
use serde_json::Value;

use crate::extra_node::ExtraNode;
use crate::hostile::connect_unstaked_peer;

const STAKES: [&str; 4] = ["35000 PAL", "35000 PAL", "15000 PAL", "15000 PAL"];
const ACCOMPLICES: [&str; 2] = ["carol", "dave"];
/// Number of jobs in a flood with missing files.
const MISSING: u8 = 48;

const MAKE_FULL_NODE: &str = r#"
set -eu
(umask 077 && echo secret > password)
palisade --home host init --chain $1 --genesis-hash $2 --role full --moniker own \
    --listen /ip4/127.0.0.1/udp/0/quic-v1 --peer $3
palisade --home host --password-file password keys new --role peer
"#;

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn outputs_are_delivered_and_withheld_files_do_no_harm() {
    let net = Cluster::with_network_rules("files", "job_record_blocks = 10", &STAKES);
    let own_node = ExtraNode::start(&net, MAKE_FULL_NODE);
    let echo = an_output_comes_through_a_full_node(&net, &own_node);
    a_validator_sends_one_transaction_per_block(&net);

    accomplices_get_no_result(&net);
    statement_and_output_outlive_the_record(&net, &own_node, &echo);
    net.assert_holds(&["supply_conserved", "none(slash_held, validators)", "slashes == 0"]);
}

#[test]
fn jobs_for_models_that_were_never_uploaded_are_refused() {
    let net = Cluster::with_network_rules("missing-models", "", &[]);
    let client = Client::new(&net, "client-2");
    let digits = JobFiles::digits(&net);
    let absent: Vec<_> =
        (0..MISSING).map(|number| digits.with_model_file(vec![number; 100])).collect();
    let refusal = |files: &JobFiles| {
        let refused = client.post_job(&client.spec_of(files, DIGITS_FUEL), files).unwrap_err();
        text(&refused.body["code"]).to_owned()
    };
    for files in &absent {
        assert_eq!(refusal(files), "model.not_registered");
        assert_eq!(client.register(&files.model, &files.file).status, 202);
    }
    for files in &absent {
        net.wait_until("the mempool knows the deposit", || refusal(files) == "model.not_ready");
    }
    // These models hold up neither another model nor its job.
    let echo = JobFiles::read("demo/echo.onnx", echo_array(16));
    net.register(&echo.model, &echo.file);
    net.wait_until_settled(&[Client::new(&net, "client-0").submit_digits(&echo)]);
}

#[test]
#[ignore = "long: two calls wait for the inputs"]
fn long_jobs_without_inputs_are_charged_and_another_job_passes_them() {
    let net = Cluster::with_network_rules("missing-inputs", "", &[]);
    let client = Client::new(&net, "client-2");
    let digits = JobFiles::digits(&net);
    let balance = net.balance("alice", "client-2");
    let missing = submit_jobs_without_inputs(&net, &client, &digits);
    let other = Client::new(&net, "client-0").submit_digits(&digits);
    let other = net.wait_until_settled(&[other]).remove(0);
    assert_eq!(other.seats[0].called_height, other.inclusion_height, "{other:?}");
    let blocks = |job: &Job| job.end_height.unwrap().0 - job.inclusion_height.0;
    let mut cost = 0;
    let mut longest = 0;
    for (id, spec, fee) in &missing {
        let job = net.wait_for_job(id);
        assert_eq!(job.reason, Some(FailureReason::InputMissing), "{job:?}");
        let seats = first_call(&job).len().try_into().unwrap();
        let price = client.genesis.params.blame_price(spec, Blame::Input, seats).0;
        assert_eq!((job.cost.unwrap().0, job.burned.0), (price, price), "{job:?}");
        cost += price + fee;
        longest = blocks(&job).max(longest);
    }
    assert_eq!(net.balance("alice", "client-2"), balance - cost);
    println!(
        "the other job took {} blocks; those without inputs {longest} and {cost} upal",
        blocks(&other)
    );
}

/// An input of the model `echo` with this many bytes, which is also its output.
fn echo_array(bytes: usize) -> npy::Array {
    let values = (0..bytes / 4).map(|index| f32::from(u16::try_from(index).unwrap()));
    let elements = values.flat_map(f32::to_le_bytes).collect();
    npy::Array { dtype: Dtype::F32, dims: vec![bytes as u64 / 4], elements }
}

/// Returns the job.
fn an_output_comes_through_a_full_node(net: &Cluster, own_node: &ExtraNode) -> Value {
    let input = net.cli.path("x.npy");
    let folder = net.cli.path("out");
    let array = echo_array(8 << 10);
    std::fs::write(&input, npy::write(&array).unwrap()).unwrap();
    let model = example("demo/echo.onnx");
    let submit = ["run", arg(&model), "--input", arg(&input)];
    let ran =
        net.try_ask_at(&own_node.api, &[&submit[..], &["--output-dir", arg(&folder)]].concat());
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let output = npy::read(&std::fs::read(folder.join("y.npy")).unwrap()).unwrap();
    assert_eq!(output.elements, array.elements);
    ran.document
}

fn statement_and_output_outlive_the_record(net: &Cluster, own_node: &ExtraNode, job: &Value) {
    let id = text(&job["id"]);
    let model = text(&job["model_root"]);
    net.wait("metric(bob, \"jobs_records\") == 0");

    let file = net.cli.path("fetched.json");
    for api in [&own_node.api, &net.api("bob")] {
        let fetched = net.try_ask_at(api, &["job", "watch", id, "--proof", arg(&file)]);
        assert_eq!(fetched.code, 0, "{api}: {}", fetched.stderr);
        let proof = palisade_sdk::read_proof(&file).unwrap();
        assert!(proof.outputs().unwrap()[0].elements == echo_array(8 << 10).elements, "{api}");
        net.cli.json(&["verify", arg(&file), "--checkpoint", api, "--job", id, "--model", model]);
        std::fs::remove_file(&file).unwrap();
    }
}

/// One account sends a burst of jobs with the SDK. The events of the jobs name the transactions that
/// carried their attestations and traces.
fn a_validator_sends_one_transaction_per_block(net: &Cluster) {
    const JOBS: usize = 40;
    let sdk = net.sdk();
    let wallet = Wallet::dev("client-1").unwrap();
    let model = ModelHandle::read(example("digits/digits.onnx")).unwrap();
    let requests = [model.read_request(example("digits/samples/digit-00.npy")).unwrap()];
    let order = JobOrder::new(&model, &requests).with_fuel_limit(DIGITS_FUEL);
    let orders: Vec<_> = (0..JOBS).map(|_| sdk.submit(&wallet, &order).unwrap()).collect();
    let id = |order: OpenOrder<'_>| order.wait().unwrap().answer().unwrap().job().to_string();
    let ids: Vec<_> = orders.into_iter().map(id).collect();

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

/// Submits jobs whose inputs do not exist, and waits until they run. A node would refuse them at its API,
/// so a peer gossips them. Returns id, spec and transaction fee of each.
fn submit_jobs_without_inputs(
    net: &Cluster,
    client: &Client,
    model: &JobFiles,
) -> Vec<(String, JobSpec, u64)> {
    let peer = connect_unstaked_peer(net, 77, "127.184.7.1");
    let mut jobs = Vec::new();
    let mut envelopes = Vec::new();
    for number in 0..MISSING {
        let bytes = if number < 2 { client.genesis.params.input_bytes_max } else { 100 };
        let input = ManifestRef::new(bytes, sha256(&[number]));
        let spec = client.spec((model.model.reference(), input), Digest::ZERO, DIGITS_FUEL);
        let (_, mut tx) = client.job_tx(&spec);
        tx.nonce += u64::from(number);
        let id = spec.job_id(&client.chain, &client.key.public().address(), tx.nonce);
        jobs.push((id.to_string(), spec, tx.fee.0));
        let bytes = encode(&tx);
        let until = tx.valid_until;
        let signed = Signed::sign(tx, &client.key, &client.chain);
        let signer = signed.message.signer();
        envelopes.push(seal_tx(EnvelopeKind::Tx, &bytes, signer, until, &signed.signature));
    }
    let last = &jobs.last().unwrap().0;
    // A message is lost if it is published before the node has announced its topics.
    net.wait_until("the jobs are in a block", || {
        for envelope in &envelopes {
            let _is_queued = peer.handle.publish(Topic::Tx, envelope.clone()).is_ok();
        }
        client.get(&format!("/v1/jobs/{last}")).status == 200
    });
    net.wait_for_start(last);
    jobs
}

/// The client uploads its input only to two validators, which attest the same wrong result.
fn accomplices_get_no_result(net: &Cluster) {
    // An input of this size is not pushed to the seats.
    let files = JobFiles::read("demo/echo.onnx", echo_array(SMALL_INPUT_BYTES_MAX));
    let clients = ACCOMPLICES.map(|node| {
        net.testnet("fault", &["byzantine", node, "--profile", "accomplice"]);
        let client = Client::at(net, "client-3", node);
        client.upload_files(&files).unwrap();
        client
    });
    let id = clients[0].submit_uploaded(&files, DIGITS_FUEL).unwrap();
    let job = net.wait_for_job(&id);
    assert_eq!(job.reason, Some(FailureReason::InputMissing));
    let answers = ACCOMPLICES.map(|node| seat_of(&job, node).unwrap().answer);
    assert!(answers[0].is_some() && answers[0] == answers[1], "{job:?}");
    for honest in ["alice", "bob"] {
        assert_eq!(
            seat_of(&job, honest).unwrap().declined,
            Some(DeclineReason::InputMissing),
            "{job:?}"
        );
    }
    assert!(job.cost.unwrap().0 > 0 && job.paid.0 == 0, "{job:?}");
    let proven = net.sdk().proven_job(&id.parse().unwrap()).unwrap();
    assert!(proven.statement().run.is_none() && !proven.has_outputs(), "{proven:?}");
}
