//! Goal: after all validators have rotated their keys, old proofs still verify, and the retired keys
//! prove nothing to a recipient or a paying client. Method: the first keys of a testnet follow from its
//! seed, so the test has them although the nodes have erased them.

use palisade_fixtures::cli::{arg, number};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_protocol::block::Header;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::light_client::TrustedHeader;
use palisade_protocol::signed::Signed;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{CertificateSignature, CommitCertificate};
use palisade_sdk::proof::Proof;
use palisade_testnet::home::{KeySource, NodeKeys};

use super::honest_jobs::settle_during;
use crate::evidence::SEED;

fn certify_with_retired_keys(header: &Header, chain: &ChainId) -> CommitCertificate {
    let height = header.height;
    let round = Round::ZERO;
    let block = header.id();
    let mut certificate = CommitCertificate { height, round, block, signatures: Vec::new() };
    for name in NAMES {
        let operator = SecretKey::from_bytes(&[9; 32]).unwrap();
        let key = NodeKeys::make(KeySource::Dev(SEED), name, operator).unwrap().consensus;
        let signature = Signed::sign(certificate.vote(key.public()), &key, chain).signature;
        certificate.signatures.push(CertificateSignature { signer: key.public(), signature });
    }
    certificate.signatures.sort_by_key(|part| part.signer);
    certificate
}

/// Rotates one validator after the other, and waits until all have replaced their key files. Returns
/// the first height of each new key.
fn rotate_all(net: &Cluster) -> [u64; 4] {
    let home = |name| net.file(&format!("nodes/{name}"));
    let heights = NAMES.map(|name| {
        let args = ["--api", &net.api(name), "validator", "rotate"];
        number(&net.cli.json(&[&["--home", arg(&home(name))], &args[..]].concat())["from"])
    });
    net.wait_until("new keys", || NAMES.iter().all(|name| !home(name).join("keys/next").exists()));
    heights
}

/// Runs a job, and saves its proof with the command line.
fn save_proof(net: &Cluster, file: &str) -> Proof {
    let job = net.submit_digits("digit-02.npy", &[]).id;
    net.ask("alice", &["job", "watch", &job, "--proof", file]);
    palisade_sdk::read_proof(&net.cli.path(file)).unwrap()
}

#[test]
fn retired_keys_cannot_forge_a_proof() {
    let net = Cluster::with_jobs("retired");
    let old = save_proof(&net, "old.json");
    settle_during(&net, || rotate_all(&net));
    save_proof(&net, "new.json");
    let statement = Statement { input_root: Digest::ZERO, ..old.statement().clone() };
    let forged = Proof::new(statement, old.path().clone()).unwrap();
    std::fs::write(net.cli.path("forged.json"), forged.to_bytes()).unwrap();
    net.ask("alice", &["job", "watch", &old.statement().job.to_string(), "--proof", "again.json"]);

    let cache = || {
        let files = std::fs::read_dir(net.cli.path(".local/state/palisade/trusted")).unwrap();
        files.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect::<Vec<_>>()
    };
    let before = cache();
    let model = old.statement().model_root.to_string();
    let codes = ["old", "forged", "new", "old", "forged", "again"].map(|name| {
        let file = format!("{name}.json");
        net.cli.run(&["verify", &file, "--model", &model, "--checkpoint", &net.api("alice")]).code
    });
    assert_eq!((codes, cache()), ([0, 8, 0, 0, 8, 0], before));

    let genesis = net.genesis();
    let sdk = net.sdk();
    let trusted = sdk.catch_up().unwrap();
    let newest = sdk.transport().light_block(None).unwrap();
    for height in [2, 1 << 40].map(Height) {
        let header = Header { height, history: forged.checkpoint(), ..newest.header };
        let certificate = certify_with_retired_keys(&header, &genesis.chain_id);
        TrustedHeader::of_genesis(&genesis).verify(&header, &certificate).unwrap();
        trusted.verify(&header, &certificate).unwrap_err();
    }
}
