//! Goal: nodes can join a running chain. An observer, which has no validator keys, follows it and
//! accepts transactions. A node with new keys becomes a validator without a restart.

use palisade_actors::staking::workflow::OwnValidatorState;
use palisade_protocol::digest::{Address, ChainId};
use palisade_protocol::tx::{HostKeys, Registrant, TxBody};
use palisade_protocol::units::Amount;

use crate::cluster::{InProcessCluster, is_signed_by, operator, transfer, wallet};
use crate::node::{JOINER, JOINER_SEED, OBSERVER, key, node_key};

/// Registers the joiner's validator. It must be the first transaction of its operator.
pub(crate) fn joiner_registration(chain: ChainId, bond: Amount) -> TxBody {
    let operator = operator(JOINER_SEED).public().address();
    let registrant = Registrant { chain, operator, nonce: 0 };
    let consensus = key(JOINER_SEED, "consensus");
    let session = key(JOINER_SEED, "session");
    let keys = HostKeys { consensus: &consensus, session: &session };
    let peer_id = node_key(JOINER_SEED).peer_id().to_string();
    TxBody::RegisterValidator(registrant.register("joiner".to_owned(), peer_id, bond, keys))
}

#[test]
fn an_observer_follows_the_chain_and_accepts_transactions() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(3);
    cluster.start_node(OBSERVER);
    cluster.wait_height(8);
    let to = Address([8; 20]);
    cluster.submit(OBSERVER, &wallet(1), transfer(to, Amount::pal(1)));
    cluster.wait_balance([0, OBSERVER], to, Amount::pal(1));
    assert_eq!(cluster.node(OBSERVER).validator_status().state, OwnValidatorState::Unregistered);
    cluster.assert_agreement();
}

#[test]
fn a_registered_node_votes_after_its_activation() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    cluster.start_node(JOINER);
    let consensus = key(JOINER_SEED, "consensus");
    let body = joiner_registration(cluster.genesis.chain_id, Amount::pal(1_000));
    cluster.submit(0, &operator(JOINER_SEED), body);
    cluster.wait(0, "a signature of the new validator", |snapshot| {
        is_signed_by(snapshot, consensus.public())
    });
    cluster.wait(JOINER, "its own activation", |_| {
        cluster.node(JOINER).validator_status().state == OwnValidatorState::Active
    });
    cluster.assert_agreement();
}
