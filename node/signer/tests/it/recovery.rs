//! A signer that is killed, hangs, or loses its files.

use std::fs;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use palisade_metrics::Registry;
use palisade_protocol::vote::VoteKind::{Precommit, Prevote};
use palisade_signer_link::{ConsensusKey, LinkMetrics, RemoteSigner};

use crate::fixture::{BLOCK, CHAIN, SignerProcess, assert_refused, prevote, vote};

/// tmkms 249. A token would sign with another nonce each time.
#[test]
fn a_retry_gets_the_same_bytes_also_after_a_kill() {
    let (mut signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    let mut round = || {
        [Prevote, Precommit].map(|kind| node.sign(CHAIN, vote(key, kind, (1, 0), None)).unwrap())
    };
    let signatures = round();
    assert_eq!(round(), signatures);
    signer.restart();
    assert_eq!(round(), signatures);
    assert_refused(node.sign(CHAIN, prevote(key, 1, Some(BLOCK))), "already signed");
}

#[test]
fn a_prevote_whose_request_was_lost_is_signed_once_after_the_precommit() {
    let (mut signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    node.sign(CHAIN, vote(key, Precommit, (1, 0), None)).unwrap();
    node.sign(CHAIN, prevote(key, 1, None)).unwrap();
    signer.restart();
    assert_refused(node.sign(CHAIN, prevote(key, 1, Some(BLOCK))), "already signed");
}

/// tmkms 116, 352 and 389.
#[test]
fn votes_resume_after_the_signer_has_hung() {
    let (signer, public) = SignerProcess::started();
    let metrics = LinkMetrics::new(&Registry::new()).unwrap();
    let remote = RemoteSigner::start(signer.client("first"), CHAIN, metrics).unwrap();
    let key = ConsensusKey::Remote(public, remote.clone());
    let sign = |height| key.sign(&CHAIN, prevote(public, height, None));
    sign(1).unwrap();
    let pid = Pid::from_raw(signer.process.as_ref().unwrap().id().try_into().unwrap());
    kill(pid, Signal::SIGSTOP).unwrap();
    waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
    assert_refused(sign(2), "no answer");
    assert!(remote.problem().is_some());
    kill(pid, Signal::SIGCONT).unwrap();
    palisade_clock::poll(Duration::from_secs(60), || sign(2).ok()).unwrap();
    assert_eq!(remote.problem(), None);
}

/// Web3Signer 493.
#[test]
fn without_its_sign_state_the_signer_needs_a_floor() {
    let (mut signer, key) = SignerProcess::started();
    signer.assert_fails("run", "a signer runs in");
    signer.assert_fails("floor 9", "a signer runs in");
    signer.kill();
    let path = signer.path(&format!("sign-state/{CHAIN}"));
    let mut bytes = fs::read(&path).unwrap();
    bytes[39] ^= 1;
    fs::write(&path, bytes).unwrap();
    signer.assert_fails("run", "exit status: 75");
    fs::remove_file(&path).unwrap();
    signer.assert_fails("run", "palisade-signer floor");
    signer.run("floor 7").unwrap();
    signer.assert_fails("floor 6", "add --lower");
    signer.restart();
    let mut node = signer.client("first");
    assert_refused(node.sign(CHAIN, vote(key, Prevote, (7, 3), None)), "the floor is at height");
    node.sign(CHAIN, prevote(key, 8, None)).unwrap();
}

#[test]
fn a_signature_that_cannot_be_stored_is_not_sent() {
    let (mut signer, key) = SignerProcess::started();
    fs::remove_dir_all(signer.path("sign-state")).unwrap();
    signer.client("first").sign(CHAIN, prevote(key, 1, None)).unwrap_err();
    assert_eq!(signer.process.take().unwrap().wait().unwrap().code(), Some(76));
}

#[test]
fn a_mistyped_floor_is_reported_and_can_be_lowered_to_the_last_vote() {
    let (mut signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    node.sign(CHAIN, prevote(key, 5, None)).unwrap();
    signer.kill();
    signer.run("floor 5000000").unwrap();
    signer.restart();
    assert_refused(node.sign(CHAIN, prevote(key, 6, None)), "the floor is at");
    assert!(node.status(None).unwrap().refusal.unwrap().remedy.contains("--lower"));
    assert_eq!(signer.client("second").status(None).unwrap().refusal, None);
    signer.kill();
    signer.assert_fails("floor 4 --lower", "it has voted at height 5");
    signer.run("floor 5 --lower").unwrap();
    signer.restart();
    assert_refused(node.sign(CHAIN, prevote(key, 5, Some(BLOCK))), "already signed");
    node.sign(CHAIN, prevote(key, 6, None)).unwrap();
    assert_eq!(node.status(None).unwrap().refusal, None);
}
