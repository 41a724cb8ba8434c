//! Tests of [`BlockSync`], which chooses the peers that a lagging node asks for decided blocks.

use protocol::digest::BlockId;
use protocol::units::Round;

use super::*;

fn peer(name: &str) -> Peer {
    Peer::new(name.as_bytes())
}

/// An answer of `count` blocks, whose content these tests ignore.
fn blocks(count: usize) -> Vec<CertifiedBlock> {
    let certificate = CommitCertificate {
        height: Height(0),
        round: Round(0),
        block: BlockId::ZERO,
        signatures: Vec::new(),
    };
    let block = Arc::from([0_u8].as_slice());
    vec![CertifiedBlock { block, certificate }; count]
}

/// Sends requests until no peer is left, and returns the peers in their order.
fn request_from_all(sync: &mut BlockSync, from: Height) -> Vec<Peer> {
    std::iter::from_fn(|| sync.start_request(from)).collect()
}

#[test]
fn only_peers_that_claim_the_height_are_asked() {
    let mut sync = BlockSync::new(0);
    sync.record_tip(&peer("a"), Height(4));
    assert_eq!(sync.start_request(Height(5)), None);
    assert_eq!(sync.start_request(Height(4)), Some(peer("a")));
    assert_eq!(sync.start_request(Height(4)), None, "a peer has at most one pending request");
}

/// Goal: a peer whose answer is late, short or empty is ranked below a peer that answers in full
/// and in time.
#[test]
fn peers_are_ranked_by_what_they_delivered() {
    type Answer = fn(&mut BlockSync, Height);
    let bad_answers: [Answer; 3] = [
        |sync, from| {
            (0..SYNC_LATE_TICKS).for_each(|_| sync.tick());
            assert!(sync.finish_request(&peer("slow"), from, &blocks(64)));
        },
        |sync, from| assert!(sync.finish_request(&peer("slow"), from, &blocks(1))),
        |sync, from| assert!(sync.finish_request(&peer("slow"), from, &[])),
    ];
    for answer in bad_answers {
        let mut sync = BlockSync::new(0);
        let from = Height(10);
        sync.record_tip(&peer("slow"), Height(5_000));
        assert_eq!(sync.start_request(from), Some(peer("slow")));
        answer(&mut sync, from);
        for name in ["slow", "good"] {
            sync.record_tip(&peer(name), Height(5_000));
        }
        assert_eq!(sync.start_request(from), Some(peer("good")));
        assert!(sync.finish_request(&peer("good"), from, &blocks(64)));
        assert_eq!(sync.additional_requests(from), 1, "one reliable peer is enough");
        assert_eq!(sync.start_request(from), Some(peer("good")));
        assert_eq!(sync.additional_requests(from), 0);
    }
}

/// Goal: no peer can choose an id that is always asked first. Method: vary the secret that breaks
/// ties between peers, which differs at each start of a node.
#[test]
fn no_peer_id_always_comes_first() {
    let names: Vec<Peer> = (0..4_u8).map(|n| Peer::new(&[n])).collect();
    let first = |secret: u64| {
        let mut sync = BlockSync::new(secret);
        names.iter().for_each(|name| sync.record_tip(name, Height(9)));
        request_from_all(&mut sync, Height(1)).first().cloned()
    };
    for name in &names {
        assert!((0..200).any(|secret| first(secret).as_ref() == Some(name)));
    }
}

/// Goal: a peer whose answer was lost is asked again later.
#[test]
fn a_lost_request_does_not_block_the_next() {
    let mut sync = BlockSync::new(0);
    sync.record_tip(&peer("a"), Height(9));
    assert_eq!(sync.start_request(Height(1)), Some(peer("a")));
    (1..SYNC_LOST_TICKS).for_each(|_| sync.tick());
    assert_eq!(sync.start_request(Height(1)), None);
    sync.tick();
    assert_eq!(sync.start_request(Height(1)), Some(peer("a")));
}

#[test]
fn peer_records_are_bounded() {
    let mut sync = BlockSync::new(0);
    (0..10_000_u32).for_each(|n| sync.record_tip(&Peer::new(&n.to_be_bytes()), Height(9)));
    assert_eq!(sync.peers.len(), SYNC_PEERS_MAX);
    sync.remove_peer(&sync.any_peer(3).unwrap());
    assert_eq!(sync.peers.len(), SYNC_PEERS_MAX - 1);
}
