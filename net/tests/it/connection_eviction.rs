//! Goal: a peer cannot protect its connection from eviction by sending transactions, which cost
//! nothing to sign. A node evicts an inbound connection when a new peer arrives at its connection
//! limit.

use palisade_net::{ConsensusEvent, Topic};
use palisade_net_fixtures::support::{TestPeer, TestTransport, config, next, unstaked};
use palisade_net_fixtures::transfers::transfer;

use crate::forged_envelopes::connect_unstaked;

/// The host has capacity for two peers. When a third connects, the oldest is evicted although it has
/// sent a transaction.
#[test]
fn transactions_do_not_protect_from_eviction() {
    let mut host = config(1, TestTransport::Quic);
    host.connections.established_in = 2;
    let mut host = TestPeer::start(host);
    let mut first = connect_unstaked(&host, 50);
    first.publish(Topic::Tx, transfer(100, 0));
    next(&mut host.events.tx, "the transaction", Some);
    let _second = connect_unstaked(&host, 51);
    let _third = TestPeer::join(unstaked(52, TestTransport::Quic), &host);
    first.next("the first peer is evicted", |event| {
        matches!(event, ConsensusEvent::PeerDown { .. }).then_some(())
    });
}
