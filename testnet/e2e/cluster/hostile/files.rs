//! Attacks of API clients on the blob store: reading or deleting the files of other clients,
//! exhausting the storage, and getting honest peers penalized.

use palisade_clock::poll;
use palisade_fixtures::cli::list;
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{NAMES, WAIT_TIMEOUT};
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::manifests;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::job::{Outcome, input_proof};
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest, ManifestRef, ModelKind};
use palisade_protocol::units::Fuel;

use super::clients::upload_public_file;
use super::honest::HonestNet;
use super::honest_jobs::settle_during;
use super::witness::{ResponseTimes, get, head, run_attack};

/// Unsigned uploads are rejected before their body is sent, so they use no memory.
#[test]
fn unsigned_uploads_are_rejected_before_their_body() {
    upload_without_signature(&HonestNet::start());
}

fn upload_without_signature(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    run_attack(net, "127.4.6.1", || {
        let path = format!("/v1/blobs/{}", sha256(b"never sent"));
        let head_only = head(&api, "PUT", &path, CHUNK_BYTES);
        for number in 0..500 {
            let stream = connect_from(&format!("127.4.7.{}", 1 + number / 10), &api);
            let (status, text) = http_exchange(stream, head_only.as_bytes());
            assert_eq!(status, 401, "{text}");
        }
    })
}

#[test]
#[ignore = "needs a core of its own"]
fn upload_quotas_are_per_account() {
    exceed_upload_quota(&HonestNet::start());
}

fn exceed_upload_quota(net: &HonestNet) -> ResponseTimes {
    let greedy = Client::new(&net.cluster, "operator-alice");
    let other = Client::new(&net.cluster, "client-0");
    run_attack(net, "127.4.8.1", || {
        let mut stored = 0;
        for number in 0..400_u32 {
            let mut chunk = vec![0; CHUNK_BYTES];
            chunk[..4].copy_from_slice(&number.to_le_bytes());
            let answer = poll(WAIT_TIMEOUT, || {
                let answer = greedy.upload(&chunk);
                (answer.body["code"] != "api.rate").then_some(answer)
            });
            let answer = answer.unwrap();
            if answer.status != 201 {
                assert_eq!(answer.body["code"], "blob.quota", "{answer:?}");
                break;
            }
            stored += CHUNK_BYTES;
        }
        // The quota is the testnet's largest model (64 MiB), its largest input (4 MiB), and 4 MiB
        // extra.
        assert_eq!(stored, 72 << 20);
        assert_eq!(other.upload(b"another's").status, 201);
    })
}

/// A job with an invalid signature is rejected before its files are looked up.
#[test]
fn a_forged_job_causes_no_file_lookup() {
    submit_forged_job(&HonestNet::start());
}

fn submit_forged_job(net: &HonestNet) -> ResponseTimes {
    let api = net.api("alice");
    let client = Client::new(&net.cluster, "client-0");
    let files =
        (ManifestRef::new(1, sha256(b"no model")), ManifestRef::new(1, sha256(b"no input")));
    let (_, job) = client.job_tx(&client.spec(files, Digest::ZERO, Fuel(1)));
    let mut forged = client.sign(job);
    *forged.last_mut().unwrap() ^= 1;
    run_attack(net, "127.4.9.1", || {
        for path in ["/v1/tx", "/v1/tx/simulate"] {
            let head = head(&api, "POST", path, forged.len());
            let request = [head.as_bytes(), &forged].concat();
            let (_, text) = http_exchange(connect_from("127.4.9.2", &api), &request);
            assert!(text.contains("tx.bad_signature"), "{path}: {text}");
        }
    })
}

/// The manifest root of an input and its owner's proof of possession are public on the chain, but
/// another client cannot use them for its own job. It could otherwise read the input with a model
/// that copies it to the output.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_client_cannot_use_the_input_of_another_client() {
    let net = HonestNet::start();
    let digits = JobFiles::digits(&net.cluster);
    let owner = Client::new(&net.cluster, "client-0");
    let thief = Client::new(&net.cluster, "client-1");
    owner.upload_files(&digits).unwrap();
    let owners_proof = input_proof(&owner.key.public().address(), &digits.bundle);
    let job = thief.submit_job(&thief.spec(digits.references(), owners_proof, DIGITS_FUEL));
    let ended = net.cluster.wait_for_job(&job.unwrap());
    assert_eq!(ended.reason.map(|reason| reason.name()), Some("input_missing"), "{ended:?}");
    assert!(ended.cost.unwrap().0 > 0, "{ended:?}");
    let mut answers = ended.seats.iter().filter_map(|seat| seat.answer);
    assert!(answers.all(|answer| answer.outcome == Outcome::InputNotShown), "{ended:?}");
    net.check_unharmed();
}

/// A manifest with the right file hash and wrong chunk hashes is refused. Otherwise, peers that
/// serve the real chunks would be penalized.
#[test]
fn a_manifest_with_false_chunk_hashes_penalizes_no_peer() {
    let net = HonestNet::start();
    let digits = JobFiles::digits(&net.cluster);
    let client = Client::new(&net.cluster, "client-1");
    let mut forged = digits.model.clone();
    forged.file.chunks = vec![sha256(b"another chunk")];
    let put = client.post("/v1/blobs/manifests?kind=model", &encode(&forged));
    assert_eq!(put.body["code"], "model.refused", "{put:?}");
    net.cluster.wait_until_settled(&[client.submit_digits(&digits)]);
    net.check_unharmed();
}

/// The thief knows all hashes of an uploaded input. It names them in the manifest of a model, at the
/// API and in a registration, and alice takes that manifest from its node.
#[test]
#[ignore = "needs a core of its own"]
fn manifests_publish_no_input_and_harm_only_their_senders() {
    let net = HonestNet::start();
    let cluster = &net.cluster;
    let digits = JobFiles::digits(cluster);
    let owner = Client::new(cluster, "client-2");
    let thief = Client::new(cluster, "client-1");
    owner.upload_files(&digits).unwrap();
    let post = |client: &Client, file: &FileDigest| {
        let manifest = manifests::model("claimed", ModelKind::Probe, file.clone());
        client.post("/v1/blobs/manifests", &encode(&manifest)).body
    };
    settle_during(cluster, || {
        let input = &digits.input.bundle;
        assert_eq!(list(&post(&thief, input)["missing"]).len(), 1);
        let claimed = digits.with_model_file(digits.bundle.clone());
        let peer = net.connect_peer(90, "127.4.12.2");
        *peer.world.blob.lock() = encode(&claimed.model);
        assert_eq!(thief.register(&claimed.model, &claimed.file).status, 202);
        cluster.wait_until("alice has the manifest, and asks for its file", || {
            peer.world.accesses.lock().len() >= 2
        });

        // Seven accounts claim that one chunk is another file, and then a file of 2,048 copies.
        let chunk = vec![5; CHUNK_BYTES];
        let repeated = FileDigest {
            sha256: sha256(b"not the content"),
            size: 2_048 * CHUNK_BYTES as u64,
            chunks: vec![sha256(&chunk); 2_048],
        };
        let false_file = FileDigest { sha256: repeated.sha256, ..FileDigest::of(&chunk) };
        let operators = NAMES.map(|name| format!("operator-{name}"));
        for account in
            operators.iter().map(String::as_str).chain(["client-1", "client-3", "faucet"])
        {
            let client = Client::new(cluster, account);
            assert_eq!(client.upload(&chunk).status, 201);
            assert_eq!(post(&client, &false_file)["code"], "model.refused");
            assert_eq!(client.upload(&chunk).status, 201);
            assert_eq!(list(&post(&client, &repeated)["missing"]).len(), 2_047);
        }
        let large: Vec<u8> = (0..40).flat_map(|byte| vec![byte; CHUNK_BYTES]).collect();
        upload_public_file(&net, "client-2", &large);

        assert!(thief.registry_entry(&claimed.model.root()).holders.is_empty());
        for name in NAMES {
            let api = net.api(name);
            let path = format!("/v1/blobs/{}", input.sha256);
            let (status, text) = http_exchange(connect_from("127.4.12.1", &api), &get(&api, &path));
            assert_eq!(status, 404, "{name}: {text}");
        }
    });
    cluster.wait_until_settled(&[owner.submit_uploaded(&digits, DIGITS_FUEL).unwrap()]);
    net.check_unharmed();
}

#[test]
#[ignore = "speed: a p95 of 300 ms for another client"]
fn speed_attacks_on_uploads_do_not_slow_down_other_clients() {
    let net = HonestNet::start();
    upload_without_signature(&net).assert_meet_target();
    submit_forged_job(&net).assert_meet_target();
    exceed_upload_quota(&net).assert_meet_target();
}
