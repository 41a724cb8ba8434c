//! Goal: nodes can join a running chain. An observer, which has no validator keys, follows it and
//! accepts transactions. A node with new keys becomes a validator without a restart.

use palisade_actors::staking::workflow::ValidatorState;
use palisade_protocol::digest::Address;
use palisade_protocol::tx::{HostKeys, Registrant, TxBody};
use palisade_protocol::units::Amount;

use crate::cluster::{Cluster, is_signed_by, operator, transfer, wallet};
use crate::node::{JOINER, JOINER_SEED, OBSERVER, key, node_key};

#[test]
fn an_observer_follows_the_chain_and_accepts_transactions() {
    let mut cluster = Cluster::start(4);
    cluster.wait_height(3);
    cluster.start_node(OBSERVER);
    cluster.wait_height(8);
    let to = Address([8; 20]);
    cluster.submit(OBSERVER, &wallet(1), transfer(to, Amount::pal(1)));
    cluster.wait_balance([0, OBSERVER], to, Amount::pal(1));
    assert_eq!(cluster.node(OBSERVER).validator_status().state, ValidatorState::Unregistered);
    assert!(cluster.node(OBSERVER).heartbeat().is_none(), "an observer cannot sign a heartbeat");
    cluster.assert_agreement();
}

#[test]
fn a_registered_node_votes_after_its_activation() {
    let mut cluster = Cluster::start(4);
    cluster.wait_height(2);
    cluster.start_node(JOINER);
    let (consensus, session) = (key(JOINER_SEED, "consensus"), key(JOINER_SEED, "session"));
    let operator = operator(JOINER_SEED);
    let registrant = Registrant {
        chain: cluster.genesis.chain_id,
        operator: operator.public().address(),
        nonce: 0,
    };
    let keys = HostKeys { consensus: &consensus, session: &session };
    let peer_id = node_key(JOINER_SEED).peer_id().to_string();
    let body = registrant.register("joiner".to_owned(), peer_id, Amount::pal(1_000), keys);
    cluster.submit(0, &operator, TxBody::RegisterValidator(body));
    cluster.wait(0, "a signature of the new validator", |snapshot| {
        is_signed_by(snapshot, consensus.public())
    });
    cluster.wait(JOINER, "its own activation", |_| {
        cluster.node(JOINER).validator_status().state == ValidatorState::Active
    });
    let heartbeat = cluster
        .node(JOINER)
        .heartbeat()
        .expect("a registered validator can sign a heartbeat")
        .unwrap();
    assert!(cluster.node(0).storage().blocks().id(heartbeat.height) == Some(heartbeat.block));
    cluster.assert_agreement();
}
