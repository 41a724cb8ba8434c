//! Attacks of API clients on the blob store: reading or deleting the files of other clients,
//! exhausting the storage, and getting honest peers penalized.

use protocol::codec::encode;
use protocol::digest::{Digest, sha256};
use protocol::job::input_proof;
use protocol::manifest::{CHUNK_BYTES, ManifestRef};
use protocol::units::Fuel;
use testnet::clock::poll;

use super::clients::upload_public_file;
use super::honest::{honest_net, timed_net};
use super::witness::{get, head, run_attack};
use crate::cli::{list, number};
use crate::client::{Client, DIGITS_FUEL, JobFiles};
use crate::cluster::WAIT_TIMEOUT;
use crate::http::{connect_from, http_exchange};

/// Unsigned uploads are rejected before their body is sent, so they use no memory.
#[test]
fn unsigned_uploads_are_rejected_before_their_body() {
    let net = honest_net();
    let api = net.api("alice");
    run_attack(&net, "127.4.6.1", || {
        let path = format!("/v1/blobs/{}", sha256(b"never sent"));
        let head_only = head(&api, "PUT", &path, CHUNK_BYTES);
        for number in 0..500 {
            let stream = connect_from(&format!("127.4.7.{}", 1 + number / 10), &api);
            let (status, text) = http_exchange(stream, head_only.as_bytes());
            assert_eq!(status, 401, "{text}");
        }
    });
}

#[test]
fn upload_quotas_are_per_account() {
    let net = timed_net();
    let greedy = Client::new(&net.cluster, "operator-alice");
    let other = Client::new(&net.cluster, "client-0");
    run_attack(&net, "127.4.8.1", || {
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
    });
}

/// A job with an invalid signature is rejected before its files are looked up.
#[test]
fn a_forged_job_causes_no_file_lookup() {
    let net = honest_net();
    let api = net.api("alice");
    let client = Client::new(&net.cluster, "client-0");
    let files =
        (ManifestRef::new(1, sha256(b"no model")), ManifestRef::new(1, sha256(b"no input")));
    let (_, job) = client.job_tx(&client.spec(files, Digest::ZERO, Fuel(1)));
    let mut forged = client.sign(job);
    *forged.last_mut().unwrap() ^= 1;
    run_attack(&net, "127.4.9.1", || {
        for path in ["/v1/tx", "/v1/tx/simulate"] {
            let head = head(&api, "POST", path, forged.len());
            let request = [head.as_bytes(), &forged].concat();
            let (_, text) = http_exchange(connect_from("127.4.9.2", &api), &request);
            assert!(text.contains("tx.bad_signature"), "{path}: {text}");
        }
    });
}

/// The manifest root of an input and its owner's proof of possession are public on the chain, but
/// another client cannot use them for its own job. It could otherwise read the input with a model
/// that copies it to the output.
#[test]
fn a_client_cannot_use_the_input_of_another_client() {
    let net = honest_net();
    let digits = JobFiles::digits(&net.cluster);
    let (owner, thief) =
        (Client::new(&net.cluster, "client-0"), Client::new(&net.cluster, "client-1"));
    owner.upload_files(&digits).unwrap();
    let owners_proof = input_proof(&owner.key.public().address(), &digits.bundle);
    let job = thief.submit_job(&thief.spec(digits.references(), owners_proof, DIGITS_FUEL));
    let ended = net.cluster.wait_for_job(&job.unwrap());
    assert_eq!(ended["reason"], "file_missing", "{ended}");
    assert!(number(&ended["cost"]) > 0, "{ended}");
    let mut answers = list(&ended["seats"]).iter().filter_map(|seat| seat["answer"].as_object());
    assert!(answers.all(|answer| answer["outcome"] == "input_not_shown"), "{ended}");
}

/// A manifest with the right file hash and wrong chunk hashes is refused. Otherwise, peers that
/// serve the real chunks would be penalized.
#[test]
fn a_manifest_with_false_chunk_hashes_penalizes_no_peer() {
    let net = honest_net();
    let digits = JobFiles::digits(&net.cluster);
    let client = Client::new(&net.cluster, "client-1");
    let mut forged = digits.model.clone();
    forged.file.chunks = vec![sha256(b"another chunk")];
    let put = client.post("/v1/blobs/manifests?kind=model", &encode(&forged));
    assert_eq!(put.body["code"], "model.refused", "{put:?}");
    net.cluster.wait_until_settled(&[client.submit_digits(&digits)]);
    net.check_unharmed();
}

/// Assembling a file whose last chunk equals another client's whole file does not remove that file.
#[test]
fn assembling_a_file_does_not_delete_another_file() {
    let net = honest_net();
    let victim_file = vec![9; 100];
    let path = format!("/v1/blobs/{}", upload_public_file(&net, "client-2", &victim_file));
    let longer = [vec![8; CHUNK_BYTES], victim_file].concat();
    upload_public_file(&net, "client-3", &longer);
    let api = net.api("alice");
    let (status, text) = http_exchange(connect_from("127.4.12.1", &api), &get(&api, &path));
    assert_eq!(status, 200, "{text}");
    net.check_unharmed();
}
