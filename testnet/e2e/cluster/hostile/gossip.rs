//! Attacks with gossiped votes and transactions: forged signatures, replays, equivocation and
//! floods. The attacker is a peer of the validator alice.

use palisade_clock::poll;
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_net::{ConsensusEvent, Topic};
use palisade_net_fixtures::support::{TestPeer, chain};
use palisade_net_fixtures::transfers::{bundle, forge, transfer_until};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};

use super::honest::HonestNet;

/// Encodes a prevote that names `signer` and is signed with `key`. The signature is invalid unless
/// `key` belongs to `signer`. Different values of `block` give different block ids.
fn vote(signer: PublicKey, key: &SecretKey, height: u64, block: u32) -> Vec<u8> {
    let message = Vote {
        kind: VoteKind::Prevote,
        height: Height(height),
        round: Round(0),
        block: Some(BlockId(sha256(&block.to_be_bytes()))),
        signer,
    };
    seal_vote(&Signed::sign(message, key, &chain()))
}

/// Publishes a vote. Waits while the queue of the attacker's node is full.
fn publish_vote(attacker: &TestPeer, message: &[u8]) {
    while attacker.handle.publish(Topic::Consensus, message.to_vec()).is_err() {
        std::thread::yield_now();
    }
}

/// Number of messages that bob has rejected. Attackers are connected only to alice, so she must
/// have forwarded them.
fn forwarded_invalid(net: &HonestNet) -> f64 {
    let labels = [("direction", "in"), ("outcome", "rejected")];
    net.metric("bob", "p2p_messages_total", &labels)
}

/// Votes with invalid signatures. Their sender is banned, and none of them is forwarded.
#[test]
fn invalid_vote_signatures_get_the_sender_banned() {
    let net = HonestNet::start();
    let attacker = net.connect_peer(70, "127.184.1.1");
    let labels = [("reason", "bad_signature")];
    let bans = net.metric("alice", "p2p_bans_total", &labels);
    let forwarded_before = forwarded_invalid(&net);
    let victim = net.consensus_key_of("carol");
    let key = HonestNet::faulty_key();
    let height = net.height();
    for block in 0..200 {
        publish_vote(&attacker, &vote(victim, &key, height + 1, block));
    }
    net.wait_metric("p2p_bans_total", &labels, |count| count > bans);
    let detail = format!("Prevote at height {}, round 0: signature does not verify", height + 1);
    net.cluster.wait_until("the log says which check failed, and on what", || {
        let log = std::fs::read_to_string(net.cluster.file("nodes/alice/log.jsonl")).unwrap();
        log.lines().any(|line| line.contains("peer_banned") && line.contains(&detail))
    });
    net.check_unharmed();
    assert_eq!(forwarded_invalid(&net), forwarded_before, "alice forwarded an invalid message");
}

/// One peer sends two valid transactions and a forged one. A second peer sends forged copies of the
/// valid ones, each time together with a new valid transaction. No forgery is forwarded.
#[test]
fn forged_copies_of_transactions_are_not_forwarded() {
    let net = HonestNet::start();
    let forwarded_before = forwarded_invalid(&net);
    let expiry = Height(net.height() + 500);
    let good = |seed| transfer_until(expiry, seed, 0);
    let first = net.connect_peer(74, "127.184.4.1");
    let txs = [good(100), good(101), forge(good(102))];
    first.handle.publish_raw(Topic::Tx, bundle(&txs)).unwrap();
    let labels = [("topic", "tx"), ("outcome", "rejected")];
    net.wait_metric("p2p_messages_total", &labels, |count| count >= 1.0);
    let second = net.connect_peer(75, "127.184.5.1");
    for seed in 103..120 {
        let txs = [forge(good(100)), forge(good(101)), good(seed)];
        second.handle.publish_raw(Topic::Tx, bundle(&txs)).unwrap();
    }
    net.check_unharmed();
    assert_eq!(forwarded_invalid(&net), forwarded_before, "alice forwarded an invalid message");
}

/// Sends old votes of honest validators again and again, which does not lead to a ban.
#[test]
fn replayed_votes_cause_no_ban() {
    let net = HonestNet::start();
    let mut attacker = net.connect_peer(71, "127.184.2.1");
    let received = (0..20).map(|_| {
        attacker.next("a vote", |event| match event {
            ConsensusEvent::Vote { vote, .. } => Some(seal_vote(&vote)),
            _ => None,
        })
    });
    let received: Vec<Vec<u8>> = received.collect();
    net.check_unharmed();
    for _ in 0..20 {
        for old in &received {
            publish_vote(&attacker, old);
        }
    }
    net.check_unharmed();
    let id = attacker.handle.peer_id().to_string();
    let document = net.cluster.ask("alice", &["status", "--peers"]);
    let bans = document["bans"].as_array().unwrap();
    assert!(
        bans.iter().all(|ban| ban["peer_id"] != id.as_str()),
        "banned for valid votes: {document}"
    );
}

/// A peer relays a thousand conflicting votes of one validator. Only this validator is slashed.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn conflicting_votes_slash_only_their_signer() {
    let net = HonestNet::start();
    let attacker = net.connect_peer(72, "127.184.3.1");
    let key = HonestNet::faulty_key();
    let height = net.height();
    for block in 0..1_000 {
        publish_vote(&attacker, &vote(key.public(), &key, height, block));
    }
    let slash = poll(WAIT_TIMEOUT, || net.faulty_slash());
    assert!(slash.is_some(), "{}", net.cluster.logs());
    net.check_unharmed();
}

/// A peer floods alice with well-formed transactions from unfunded accounts. The rate limit
/// applies, and the chain continues.
#[test]
#[ignore = "needs a core of its own"]
fn flood_keeps_finality() {
    let net = HonestNet::start();
    let attacker = net.connect_peer(76, "127.184.6.1");
    let expiry = Height(net.height() + 500);
    let mut txs: Vec<Vec<u8>> = (0..50).map(|seed| transfer_until(expiry, seed, 0)).collect();
    let mut nonces = 1..;
    net.cluster.wait_until("the rate limit applies", || {
        for nonce in nonces.by_ref().take(100) {
            // One new transaction makes a new message, and all of them count against the limit.
            txs[0] = transfer_until(expiry, 0, nonce);
            // Messages dropped by the attacker's own queue do not matter.
            let _dropped = attacker.handle.publish_raw(Topic::Tx, bundle(&txs)).is_err();
        }
        net.metric("alice", "p2p_rate_limited_total", &[("scope", "relayer")]) > 0.0
    });
    net.check_unharmed();
}
