//! Requests of confused and hostile nodes. Several cases are bugs that other signers have had; the numbers
//! are those of their issues.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread;

use palisade_protocol::signing::Signable;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::VoteKind::{Precommit, Prevote};
use palisade_protocol::vote::{BodyPlace, Proposal};
use palisade_signer_link::{SignerClient, SignerEndpoint};

use crate::fixture::{BLOCK, CHAIN, OTHER_CHAIN, SignerProcess, assert_refused, prevote, vote};

/// tmkms 333, and Horcrux before 3.3.2.
#[test]
fn nil_and_a_block_at_one_step_get_one_signature() {
    let (signer, key) = SignerProcess::started();
    let mut one = signer.client("first");
    let mut other = signer.client("first");
    for (height, first, second) in [(1, None, Some(BLOCK)), (2, Some(BLOCK), None)] {
        one.sign(CHAIN, prevote(key, height, first)).unwrap();
        assert_refused(one.sign(CHAIN, prevote(key, height, second)), "already signed");
    }
    for height in 3..40 {
        thread::scope(|scope| {
            let nil = scope.spawn(|| one.sign(CHAIN, prevote(key, height, None)));
            let block = other.sign(CHAIN, prevote(key, height, Some(BLOCK)));
            assert_ne!(nil.join().unwrap().is_ok(), block.is_ok(), "height {height}");
        });
    }
}

/// tmkms 369.
#[test]
fn the_first_proposal_is_signed_on_a_new_chain_and_on_its_successor() {
    let (mut signer, key) = SignerProcess::started();
    let height = Height(1);
    let round = Round::ZERO;
    let body = BodyPlace::Inline;
    let proposal = Signable::Proposal(Proposal {
        height,
        round,
        pol_round: None,
        block: BLOCK,
        body,
        signer: key,
    });
    let mut node = signer.client("first");
    node.sign(CHAIN, proposal).unwrap();
    node.sign(CHAIN, prevote(key, 9, None)).unwrap();

    signer.kill();
    signer.configure(Some(OTHER_CHAIN));
    signer.run("floor 0").unwrap();
    signer.restart();
    node.sign(OTHER_CHAIN, proposal).unwrap();

    signer.configure(Some(CHAIN));
    signer.restart();
    assert_refused(node.sign(CHAIN, prevote(key, 9, Some(BLOCK))), "already signed");
}

/// tmkms 323.
#[test]
fn a_late_request_is_refused_and_the_connection_stays() {
    let (signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    node.sign(CHAIN, vote(key, Precommit, (5, 1), None)).unwrap();
    for late in [(5, 0), (4, 7)] {
        assert_refused(node.sign(CHAIN, vote(key, Prevote, late, None)), "already signed");
    }
    node.sign(CHAIN, prevote(key, 6, None)).unwrap();
    assert_eq!(signer.log().matches("node_connected").count(), 1);
}

#[test]
fn a_second_node_is_silent_until_the_next_height() {
    let (mut signer, key) = SignerProcess::started();
    let mut first = signer.client("first");
    let mut second = signer.client("second");
    first.sign(CHAIN, vote(key, Precommit, (1, 0), Some(BLOCK))).unwrap();
    signer.restart();
    assert_refused(second.sign(CHAIN, vote(key, Prevote, (1, 1), None)), "another node");
    second.sign(CHAIN, prevote(key, 2, None)).unwrap();
    assert_refused(first.sign(CHAIN, vote(key, Precommit, (2, 0), None)), "another node");
}

#[test]
fn hostile_requests_leave_the_watermark_unchanged() {
    let (signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    let message = prevote(key, 5, None);
    assert_refused(node.sign(OTHER_CHAIN, message), "it serves chain");
    assert_refused(node.sign(CHAIN, prevote(key, 1 << 63, None)), "too far ahead");
    assert_refused(signer.client("unknown").sign(CHAIN, message), "does not accept this node");

    let address = signer.address;
    let own = signer.tls_key("first");
    let mut deceived =
        SignerClient::new(SignerEndpoint { address, identity: own.identity() }, &own).unwrap();
    assert_refused(deceived.sign(CHAIN, message), "another identity");

    let config = own.client_config(signer.tls_key("identity.key").identity()).unwrap();
    let tls = rustls::ClientConnection::new(config, address.ip().into()).unwrap();
    let mut stream = rustls::StreamOwned::new(tls, TcpStream::connect(address).unwrap());
    stream.write_all(&vec![0xff; 2 + 0xffff]).unwrap();
    assert!(stream.read_exact(&mut [0]).is_err(), "a malformed request was answered");

    let _idle: Vec<_> = (0..300).map(|_| TcpStream::connect(address).unwrap()).collect();
    assert_eq!(node.status(Some(CHAIN)).unwrap().height, Height::ZERO);
    signer.client("second").sign(CHAIN, prevote(key, 1, None)).unwrap();
}

/// A precommit of the last round leaves the same watermark as an operator's floor, which may be lowered.
#[test]
fn a_watermark_that_a_thief_has_moved_leads_to_a_new_home_and_key() {
    let assert_remedy = |text: &str| {
        assert!(text.contains("new signer home and key") && !text.contains("--lower"), "{text}");
    };
    let (mut signer, key) = SignerProcess::started();
    let mut thief = signer.client("first");
    let mut node = signer.client("first");
    for stolen in [(5, Round::MAX.0), (8_000, 0), (9_000, Round::MAX.0)] {
        thief.sign(CHAIN, vote(key, Precommit, stolen, None)).unwrap();
        assert_remedy(&node.sign(CHAIN, prevote(key, 5, None)).unwrap_err().hint);
        assert_remedy(&node.status(None).unwrap().refusal.unwrap().remedy);
    }
    assert_remedy(&thief.sign(CHAIN, prevote(key, 1 << 40, None)).unwrap_err().hint);
    assert_remedy(&signer.log());

    signer.kill();
    assert_remedy(&signer.run("floor 5 --lower").unwrap_err());
    signer.run("floor 9500").unwrap();
    signer.restart();
    assert_remedy(&node.sign(CHAIN, prevote(key, 6, None)).unwrap_err().hint);
}

#[test]
fn without_a_chain_only_possession_is_proven() {
    let (mut signer, key) = SignerProcess::started();
    let mut node = signer.client("first");
    let proof = Signable::Possession { key, operator: key.address(), nonce: 0 };
    assert_refused(node.sign(OTHER_CHAIN, proof), "it serves chain");
    signer.configure(None);
    signer.restart();
    node.sign(OTHER_CHAIN, proof).unwrap();
    assert_refused(node.sign(CHAIN, prevote(key, 1, None)), "no chain yet");
}

#[test]
fn keys_share_the_watermark_and_change_while_the_signer_runs() {
    let (signer, old) = SignerProcess::started();
    let mut node = signer.client("first");
    node.sign(CHAIN, prevote(old, 1, None)).unwrap();
    let new = signer.run("keys new").unwrap().parse().unwrap();
    // Decrypting the new key can take longer than a request may.
    let status =
        palisade_clock::poll(std::time::Duration::from_secs(60), || node.status(None).ok());
    assert!(status.unwrap().keys.contains(&new));
    assert_refused(node.sign(CHAIN, prevote(new, 1, None)), "already signed");
    signer.assert_fails(&format!("keys erase {old}"), "has signed the last vote");
    signer.assert_fails(&format!("keys erase {new}"), "is not retired");
    node.sign(CHAIN, prevote(new, 2, None)).unwrap();
    assert_eq!(node.status(None).unwrap().voting, Some(new));
    assert!(signer.run("keys list").unwrap().contains(&format!("{old} retired")));
    signer.run(&format!("keys erase {old}")).unwrap();
    assert_refused(node.sign(CHAIN, prevote(old, 3, None)), "has no key");
    node.sign(CHAIN, prevote(new, 3, None)).unwrap();
}
