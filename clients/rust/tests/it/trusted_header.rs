//! Goal: a paying client follows the validators, and is not deceived by their retired keys. Method: a
//! clone of the chain is a fork, for which the keys of that moment sign.

use std::fs;
use std::path::PathBuf;

use palisade_api::ErrorCode;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::TimeMs;
use palisade_sdk::{Client, Transport};
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::{self, agreed, genesis};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain};

use crate::jobs::run;
use crate::payments::TwoNodes;

const HOUR_MS: u64 = 3_600_000;

fn rotated(times: u32) -> TwoNodes {
    let net = TwoNodes::start();
    (0..times).for_each(|_| net.chain.lock().rotate_keys());
    net
}

fn cache_file(net: &TwoNodes) -> PathBuf {
    net.state_dir().join(format!("trusted/{}-genesis", genesis().chain_id))
}

#[test]
fn a_new_client_follows_twelve_rotations_and_proofs_stay_small() {
    let net = rotated(12);
    let node = &net.nodes[0];
    let client = net.client(&[&net.nodes[0]]);
    let new = run(&client);
    let requests = node.state().requests.iter().filter(|it| it.contains("/light-blocks/")).count();
    assert!((12..=12 * 7).contains(&requests), "{requests} of about 400 blocks");
    let old = client.proven_job(&agreed().job()).unwrap();
    assert_eq!(old.statement(), agreed().statement());
    for proof in [new.proven().proof(), old.proof()] {
        assert!(proof.to_bytes().len() < agreed().proof().to_bytes().len() + 1_000);
    }
}

#[test]
fn a_rotation_during_the_wait_does_not_cost_the_result() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    client.catch_up().unwrap();
    let mut chain = net.chain.lock();
    chain.rotate_keys();
    let job = example::submit(&mut chain);
    chain.run_jobs(false);
    drop(chain);
    for job in [job, agreed().job()] {
        client.wait(&job, |_| {}).unwrap();
    }
}

#[test]
fn the_last_block_of_a_validator_set_does_not_make_a_client_ask_for_a_checkpoint() {
    let net = TwoNodes::start();
    let client = net.impatient_client(&[&net.nodes[0]]);
    let old = client.catch_up().unwrap();
    net.chain.lock().begin_rotation();
    while client.catch_up().unwrap().set() == old.set() {
        net.chain.lock().idle(1);
    }
    assert_eq!(client.catch_up().unwrap_err().code, ErrorCode::ApiNotReady);
    net.chain.lock().idle(1);
    client.catch_up().unwrap();
}

#[test]
fn retired_keys_prove_nothing_to_a_client_that_has_caught_up() {
    let net = rotated(1);
    let honest = &net.nodes[0];
    net.client(&[honest]).catch_up().unwrap();
    let saved = fs::read(cache_file(&net)).unwrap();
    // The forged job is below the trusted header, or above it.
    for blocks in [1, 60] {
        let mut fork = example::chain();
        fork.idle(blocks);
        let job = example::submit(&mut fork);
        fork.run_jobs(false);
        let block = fork.blocks[example::chain().blocks.len()].clone();
        let forger = FakeNode::start(&SharedChain::new(fork));
        TwoNodes::start()
            .client(&[&forger])
            .proven_job(&job)
            .expect("the genesis alone is deceived");

        let client = || net.impatient_client(&[&forger, honest]);
        assert_eq!(client().proven_job(&job).unwrap_err().code, ErrorCode::ProofFalse);
        assert_eq!(client().check_certified(&block).unwrap_err().code, ErrorCode::ProofFalse);
        let alone = net.pay(&net.client(&[&forger]));
        assert_eq!(alone.unwrap_err().code, ErrorCode::CheckpointNeeded);
    }
    assert_eq!(fs::read(cache_file(&net)).unwrap(), saved);
    let old_block = net.chain.lock().blocks[1].clone();
    net.client(&[honest]).check_certified(&old_block).unwrap();
}

#[test]
fn a_certificate_alone_does_not_show_that_a_block_is_committed() {
    let net = TwoNodes::start();
    let client = net.impatient_client(&[&net.nodes[0]]);
    let newest = net.chain.lock().blocks.last().unwrap().clone();
    assert_eq!(client.check_certified(&newest).unwrap_err().code, ErrorCode::HistoryUnknown);
    net.chain.lock().idle(1);
    client.check_certified(&newest).unwrap();
}

#[test]
fn a_node_that_hides_the_rotation_is_passed_over() {
    let net = rotated(1);
    let hiding = FakeNode::start(&SharedChain::default());
    let trusted = net.client(&[&hiding, &net.nodes[0]]).catch_up().unwrap();
    assert_eq!(trusted.height(), net.chain.lock().state.height());
}

#[test]
fn a_pruned_node_gets_no_payment_until_the_client_can_verify_its_results() {
    let net = rotated(2);
    let [pruned, archive] = &net.nodes;
    let checkpoint = net.chain.lock().checkpoint();
    pruned.state().pruned_below = checkpoint.size - 5;
    assert_eq!(net.pay(&net.client(&[pruned])).unwrap_err().code, ErrorCode::CheckpointNeeded);
    assert!(pruned.state().requests.iter().all(|line| line.starts_with("get")));
    for client in [
        net.client(&[pruned, archive]),
        net.client(&[pruned]).with_checkpoint(checkpoint.into()),
        net.client(&[pruned]).with_checkpoint(archive.url.parse().unwrap()),
    ] {
        let new_user = tempfile::tempdir().unwrap();
        run(&client.with_state_dir(new_user.path()));
    }
}

#[test]
fn a_header_older_than_the_unbonding_period_proves_nothing() {
    let now = palisade_clock::wall();
    let mut genesis = Genesis { time_ms: TimeMs(now.0 - 2 * HOUR_MS), ..genesis() };
    let net = TwoNodes::start();
    let mut chain = FakeChain::new(genesis.clone());
    let old = chain.checkpoint();
    chain.clock = now;
    (0..120).for_each(|_| chain.append(Vec::new()));
    example::register_models(&mut chain, &genesis);
    let job = example::submit(&mut chain);
    chain.run_jobs(false);
    *net.chain.lock() = chain;
    genesis.params.unbonding_ms = TimeMs(HOUR_MS);
    let node = &net.nodes[0];
    let client = |name: &str| {
        let transport = Transport::new(&[&node.url], Default::default()).unwrap();
        Client::new(transport, Genesis { chain_name: name.to_owned(), ..genesis.clone() })
            .with_state_dir(&net.state_dir().join(name))
    };
    let network = || client("palisade-mainnet-1");
    for expired in [network(), network().with_checkpoint(old.into())] {
        assert_eq!(net.pay(&expired).unwrap_err().code, ErrorCode::CheckpointNeeded);
        assert_eq!(expired.proven_job(&job).unwrap_err().code, ErrorCode::CheckpointNeeded);
    }
    assert!(net.included().is_empty());
    net.pay(&client("palisade-local-1")).unwrap();
    net.pay(&network().with_checkpoint(node.url.parse().unwrap())).unwrap();
    network().proven_job(&job).expect("the new header is cached");
}

#[test]
fn the_cache_moves_only_forward_and_is_rebuilt_if_damaged() {
    let net = rotated(1);
    let behind = FakeNode::start(&SharedChain::default());
    let file = cache_file(&net);
    let slow = net.client(&[&behind]);
    slow.catch_up().unwrap();
    let newest = net.client(&[&net.nodes[0]]).catch_up().unwrap();
    let saved = fs::read(&file).unwrap();
    behind.state().chain.lock().idle(1);
    assert_eq!(slow.catch_up().unwrap_err().code, ErrorCode::CheckpointNeeded);
    assert_eq!(fs::read(&file).unwrap(), saved);

    // A flipped bit in the height still decodes.
    let mut flipped = saved.clone();
    flipped[36] ^= 1;
    for damaged in [&flipped, &saved[..40], &[]] {
        fs::write(&file, damaged).unwrap();
        assert_eq!(net.client(&[&net.nodes[0]]).catch_up().unwrap(), newest);
        assert_ne!(fs::read(&file).unwrap(), damaged);
    }
}

#[test]
fn a_slower_process_does_not_overwrite_a_newer_header() {
    // These headers are recent, so a client does not read the file again before it moves on.
    let time_ms = TimeMs(palisade_clock::wall().0 + HOUR_MS);
    let net = TwoNodes::start();
    let chain = FakeChain::new(Genesis { time_ms, ..genesis() });
    let behind = FakeNode::start(&SharedChain::new(chain.clone()));
    *net.chain.lock() = chain;
    let slow = net.client(&[&behind]);
    slow.catch_up().unwrap();
    net.chain.lock().idle(70);
    net.client(&[&net.nodes[0]]).catch_up().unwrap();
    let saved = fs::read(cache_file(&net)).unwrap();
    behind.state().chain.lock().idle(65);
    slow.catch_up().unwrap();
    assert_eq!(fs::read(cache_file(&net)).unwrap(), saved);
}

#[test]
fn a_false_checkpoint_misleads_only_the_clients_that_name_it() {
    let net = rotated(1);
    let mut fork = example::chain();
    fork.idle(100);
    let forged = fork.checkpoint();
    let forger = FakeNode::start(&SharedChain::new(fork));
    let honest = || net.impatient_client(&[&net.nodes[0]]);
    let unopened = honest().with_checkpoint(forged.into()).catch_up();
    assert_eq!(unopened.unwrap_err().code, ErrorCode::CheckpointNeeded, "the genesis is not used");
    let misled = net.client(&[&forger]).with_checkpoint(forged.into());
    assert_eq!(misled.catch_up().unwrap().history(), forged);
    assert_eq!(honest().catch_up().unwrap().height(), net.chain.lock().state.height());
}

#[test]
fn checkpoints_are_derived_without_trusting_the_node() {
    let net = rotated(1);
    let client = net.impatient_client(&[&net.nodes[0]]);
    let old = agreed().proof().checkpoint();
    let newest = net.chain.lock().blocks.last().unwrap().header.history;
    assert_eq!(client.checkpoint(None).unwrap(), newest);
    assert_eq!(client.checkpoint(Some(old.size)).unwrap(), old);
    assert_eq!(client.checkpoint(Some(1 << 40)).unwrap_err().code, ErrorCode::HistoryUnknown);
    net.nodes[0].edit("palisade.history-path/1", |path| path["leaf"] = "ab".repeat(32).into());
    assert_eq!(client.checkpoint(Some(old.size)).unwrap_err().code, ErrorCode::ProofFalse);
}

#[test]
fn a_cache_that_cannot_be_written_does_not_cost_a_result() {
    let net = TwoNodes::start();
    std::fs::write(net.state_dir().join("trusted"), "").unwrap();
    run(&net.client(&[&net.nodes[0]]));
    assert_eq!(net.included().len(), 1);
}
