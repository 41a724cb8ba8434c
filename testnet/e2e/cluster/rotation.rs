//! Goal: a validator rotates its keys while jobs run, across restarts and without missing a block,
//! and can still be slashed for what its old key signs. Method: only three validators run, so every
//! block needs all three signatures, and the chain stops if the rotating validator does not sign.

use std::collections::BTreeMap;

use palisade_api::jobs::JobStatus;
use palisade_fixtures::cli::{CommandOutput, arg, list, number, text};
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::Cluster;
use palisade_protocol::keys::SecretKey;
use palisade_testnet::home::{KeySource, NodeKeys};

use crate::evidence::{SEED, submit, vote};

const ROTATING: &str = "dave";
const OFFLINE: &str = "bob";
/// Number of blocks from the rotation transaction to the first height of the new keys.
const ACTIVATION_DELAY: u64 = 22;
/// Number of jobs that are submitted before the rotation, and again after it.
const JOBS: usize = 10;
/// Number of rounds that a rotation may cost.
const FAILED_ROUNDS_MAX: u64 = 2;

/// A testnet that accepts evidence long enough for the jobs to end first, and on which a rotation
/// is pending long enough to attempt a second one.
const MANIFEST: &str = r#"
chain_name = "palisade-local-1"
[genesis]
block_time = "500ms"
activation_blocks = 20
evidence_age_blocks = 2_000
unbonding_blocks = 3_000
[node.alice]
[node.bob]
[node.carol]
[node.dave]
"#;

fn home(net: &Cluster) -> std::path::PathBuf {
    net.file(&format!("nodes/{ROTATING}"))
}

/// The public keys in the home, by role.
fn keys(net: &Cluster) -> BTreeMap<String, String> {
    let listed = net.cli.json(&["--home", arg(&home(net)), "keys", "list"]);
    let field = |key: &serde_json::Value, name: &str| text(&key[name]).to_owned();
    let rows = list(&listed["keys"]).iter();
    rows.map(|key| (field(key, "role"), field(key, "public_key"))).collect()
}

/// Kills the node and starts it again, and waits until another block has its signature.
fn restart(net: &Cluster) {
    net.testnet("fault", &["kill", ROTATING]);
    let tip = net.height("alice");
    net.testnet("fault", &["resume", ROTATING]);
    net.wait(&format!("height(alice) >= {}", tip + 2));
}

fn try_rotate(net: &Cluster) -> CommandOutput {
    let home = home(net);
    let api = net.api(ROTATING);
    let args = ["--home", arg(&home), "--api", &api, "validator", "rotate"];
    net.cli.run(&args)
}

/// Sends the rotation, and returns the first height of the new keys.
fn rotate(net: &Cluster) -> u64 {
    let ran = try_rotate(net);
    let sent = ran.document;
    assert_eq!(sent["result"]["applied"], true, "{}", ran.stderr);
    let from = number(&sent["from"]);
    assert_eq!(from, number(&sent["height"]) + ACTIVATION_DELAY);
    from
}

/// Waits until a new job would still be running at `height`.
fn wait_until_shortly_before(net: &Cluster, height: u64) {
    net.wait(&format!("height(alice) >= {}", height - 3));
}

/// Asserts that the validator signed every block from the rotation transaction to `from + 2`, where
/// `from` is the first height of the new keys. Returns the number of failed rounds in that range.
fn assert_signed_throughout(net: &Cluster, from: u64) -> u64 {
    net.wait(&format!("height(alice) > {}", from + 2));
    let validator = net.validator_id(ROTATING);
    let rounds = (from - ACTIVATION_DELAY..=from + 2).map(|height| {
        let block = net.block("alice", height);
        let mut signers = block.signers.iter();
        assert!(signers.any(|id| id.to_text() == validator), "{block:?}");
        u64::from(block.round.0)
    });
    rounds.sum()
}

/// Waits until the old keys are replaced, and checks that no file of them is left.
fn assert_old_keys_are_erased(net: &Cluster, before: &BTreeMap<String, String>) {
    let folder = home(net).join("keys");
    net.wait_until("replaced keys", || !folder.join("next").exists());
    let now = keys(net);
    let registered = net.validators("alice")[ROTATING].clone();
    for (role, key) in [
        ("consensus", registered.consensus_pk.to_string()),
        ("session", registered.session_pk.to_string()),
    ] {
        assert_ne!(now[role], before[role], "{role}");
        for entry in std::fs::read_dir(&folder).unwrap() {
            let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
            assert!(!text.contains(&before[role]), "{role}");
        }
        assert_eq!(key, now[role]);
    }
}

#[test]
fn jobs_settle_during_a_rotation() {
    // A proposal gets so long that a round fails only by the rotation, and not on a busy machine.
    let genesis = "[genesis]\npropose_timeout_ms = 10_000";
    let manifest = MANIFEST.replace("[genesis]", genesis);
    let manifest = manifest.replace(&format!("[node.{OFFLINE}]\n"), "");
    let net = Cluster::of_manifest("loaded", &manifest);
    net.wait("height >= 6 && agree");
    let client = Client::new(&net, "client-0");
    let digits = JobFiles::digits(&net);
    let mut jobs = vec![client.submit_digits(&digits)];
    let mut submit_jobs = || jobs.extend((0..JOBS).map(|_| client.submit_digits(&digits)));
    submit_jobs();
    let from = rotate(&net);
    wait_until_shortly_before(&net, from);
    submit_jobs();
    let failed_rounds = assert_signed_throughout(&net, from);
    assert!(failed_rounds <= FAILED_ROUNDS_MAX, "{failed_rounds} rounds have failed");

    net.wait_until_settled(&jobs);
    net.assert_holds(&["none(slashed, validators)", "none(jailed, validators)"]);
}

#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn rotation_misses_no_block_and_old_key_stays_slashable() {
    let net = Cluster::of_manifest("rotation", MANIFEST);
    net.wait("height >= 6 && agree");
    let before = keys(&net);
    net.testnet("fault", &["kill", OFFLINE]);
    let mut jobs = vec![net.submit_digits("digit-02.npy", &[])];
    let from = rotate(&net);
    net.wait(&format!("height({ROTATING}) > {}", from - ACTIVATION_DELAY));
    try_rotate(&net).assert_error(5, "staking.rotation_pending");
    restart(&net);
    wait_until_shortly_before(&net, from);
    jobs.push(net.submit_digits("digit-03.npy", &[]));
    assert_signed_throughout(&net, from);
    for job in &jobs {
        assert_eq!(net.wait_for_job(&job.id).status, JobStatus::Succeeded, "{}", job.id);
    }
    assert_old_keys_are_erased(&net, &before);
    restart(&net);
    assert_statement_verifies(&net, &jobs[1].id);
    net.testnet("fault", &["resume", OFFLINE]);
    net.wait("all(synced, validators) && agree");
    net.assert_holds(&["none(slashed, validators)", "none(jailed, validators)"]);

    // A double vote with the old consensus key, at its last height, is still slashed.
    let chain = net.genesis().chain_id;
    let operator = SecretKey::from_bytes(&[9; 32]).unwrap();
    let old = NodeKeys::make(KeySource::Dev(SEED), ROTATING, operator).unwrap();
    let vote_for = |block: &str| vote(&old.consensus, &chain, from - 1, block);
    let sent = submit(&net, &vote_for("one"), &vote_for("other"));
    assert_eq!(sent.code, 0, "{}", sent.stderr);
    net.wait(&format!("slashed({ROTATING}, double_vote) && tombstoned({ROTATING})"));
    net.assert_holds(&["none(slashed, alice, bob, carol)", "supply_conserved"]);
}

/// Asserts that a client with only the genesis file can verify the statement of a job. To do so, it
/// must follow the change of the validator set to the new key.
fn assert_statement_verifies(net: &Cluster, job: &str) {
    let new_user = palisade_sdk::Client::new(net.sdk().transport().clone(), net.genesis())
        .with_state_dir(&net.cli.path("new-user"));
    new_user.proven_job(&job.parse().unwrap()).unwrap();
}
