//! Goal: a node recovers votes that it has missed in gossip. It does so with `voteset` requests, in
//! which two peers exchange the messages of a round.

use std::time::Duration;

use palisade_net::{Clock, Rate};
use palisade_net_fixtures::support::{TestPeer, TestTransport, cluster, config, vote};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::units::{Height, Round};

#[test]
fn one_request_exchanges_votes_in_both_directions() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let requester_vote = vote(1, 5, 3, b"block");
    let responder_vote = vote(2, 5, 3, b"block");
    nodes[0].world.rounds.lock().insert((5, 3), vec![seal_vote(&requester_vote)]);
    nodes[1].world.rounds.lock().insert((5, 3), vec![seal_vote(&responder_vote)]);
    nodes[0].handle.exchange_votes(Height(5), Round(3)).unwrap();
    assert_eq!(nodes[1].next_vote(), requester_vote.message, "the request carries a vote");
    assert_eq!(nodes[0].next_vote(), responder_vote.message, "the response carries a vote");
    nodes[0].wait_count("p2p_pull_repairs_total", &[], 1.0);
}

#[test]
fn votes_above_the_rate_limit_of_their_signer_are_requested_later() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let mut guest = config(2, TestTransport::Quic);
    // A manual clock makes the rate limits independent of the speed of the machine.
    let clock = Clock::manual();
    guest.clock = clock.clone();
    guest.limits.consensus.signer_messages = Rate::per_second(1, 1);
    let mut guest = TestPeer::join(guest, &host);
    host.wait_for_peers(1);
    guest.wait_for_peers(1);
    for round in 0..3 {
        let vote = vote(1, 5, round, b"block");
        host.world.rounds.lock().insert((5, round), vec![seal_vote(&vote)]);
        host.broadcast_vote(&vote);
    }
    guest.wait_metric("p2p_rate_limited_total", &[("scope", "signer")], |count| count >= 2.0);
    // Requested votes count against the signer's limit, too: one per second is accepted.
    let mut rounds = vec![guest.next_vote().round.0];
    for _ in 0..2 {
        clock.advance(Duration::from_secs(1));
        rounds.push(guest.next_vote().round.0);
    }
    rounds.sort_unstable();
    assert_eq!(rounds, [0, 1, 2]);
    guest.wait_count("p2p_pull_repairs_total", &[], 2.0);
}
