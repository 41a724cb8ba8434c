//! Goal: a validator's privileges in the network end with its place in the set and its seats, on a
//! connection that stays open. It still follows the chain, and can come back.

use std::collections::HashSet;

use palisade_clock::wall;
use palisade_net::{PeerInfo, Role};
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::tx::{Bond, TxBody, Unbond};
use palisade_protocol::units::Amount;

use crate::cluster::{InProcessCluster, is_signed_by, operator, transfer, wallet, with_chain_id};
use crate::joined::joiner_registration;
use crate::node::{JOINER, JOINER_SEED, OBSERVER, key, node_key};
use crate::paid_job::{first_call, submit};

/// What node `index` knows about the node `other`.
fn row(cluster: &InProcessCluster, index: usize, other: usize) -> Option<PeerInfo> {
    let peer = cluster.node(other).net().peer_id();
    cluster.node(index).network().peers.iter().find(|row| row.peer == peer).cloned()
}

fn withdraw_all(cluster: &InProcessCluster, index: usize) {
    let amount = cluster.genesis.validators[index].self_bond;
    let seed = u8::try_from(index + 1).unwrap();
    cluster.submit(0, &operator(seed), TxBody::Unbond(Unbond { amount }));
}

/// Method: the last validator is behind a sentry, and a newcomer with a higher bond takes its place in the
/// full set. Its return needs its session key's gossip to pass while it has no privileges.
#[test]
fn a_validator_and_its_sentry_are_unstaked_peers_while_it_is_outside_the_set() {
    let mut cluster = InProcessCluster::new(4);
    cluster.genesis.params.validators_max = 4;
    cluster.genesis.validators[3].self_bond = Amount::pal(900);
    cluster.genesis = with_chain_id(&cluster.genesis);
    cluster.configure = |index, config| {
        let peer = |index: usize| node_key(u8::try_from(index + 1).unwrap()).peer_id();
        if index == OBSERVER {
            config.role = Role::Sentry;
            config.private_peers = HashSet::from([peer(3)]);
        } else if index == 3 {
            config.sentries = HashSet::from([peer(OBSERVER)]);
            let sentry = peer(OBSERVER).to_string();
            config.static_peers.retain(|address| address.to_string().ends_with(&sentry));
        }
    };
    for index in [0, 1, 2, JOINER, OBSERVER, 3] {
        cluster.start_node(index);
    }
    let wait_for_role = |role| {
        cluster.wait(0, "the role of the sentry", |_| {
            row(&cluster, 0, OBSERVER).is_some_and(|row| row.role == role)
        })
    };
    wait_for_role(Role::Sentry);
    let registration = joiner_registration(cluster.genesis.chain_id, Amount::pal(950));
    cluster.submit(0, &operator(JOINER_SEED), registration);
    let left = wait_for_role(Role::Full).height;
    cluster.wait_height(left.0 + 2);
    assert!(row(&cluster, 3, OBSERVER).unwrap().is_own_sentry);

    let to = operator(4).public().address();
    let amount = Amount::pal(500);
    cluster.submit(0, &wallet(1), transfer(to, amount));
    cluster.wait(0, "the transfer", |snapshot| snapshot.state.balance(&to) > amount);
    cluster.submit(0, &operator(4), TxBody::Bond(Bond { amount }));
    wait_for_role(Role::Sentry);

    // A certificate has the first votes that form a quorum. This one takes two hops, so it is only
    // sure to be among them if it is needed.
    let id = cluster.validator(3);
    let back = cluster.wait(0, "its return", |now| now.next_validator_set().get(&id).is_some());
    cluster.wait_height(back.height.0);
    cluster.stop_node(1);
    cluster.wait(0, "its vote", |snapshot| is_signed_by(snapshot, key(4, "consensus").public()));
}

/// Method: a validator leaves the set while its run is blocked.
#[test]
fn a_validator_that_has_left_the_set_finishes_its_seat_and_then_is_an_unstaked_peer() {
    let mut cluster = InProcessCluster::start(4);
    cluster.wait_height(2);
    cluster.gates.iter().for_each(|gate| gate.close());
    submit(&cluster);
    let leaving = first_call(&cluster).into_iter().max().unwrap();
    let id = cluster.validator(leaving);
    withdraw_all(&cluster, leaving);
    let left = cluster.wait(0, "the new set", |now| now.next_validator_set().get(&id).is_none());
    cluster.wait_height(left.height.0 + 4);
    assert_eq!(row(&cluster, 0, leaving).unwrap().validator, Some(id));
    cluster.gates.iter().for_each(|gate| gate.open());
    cluster.wait_settled(0, 1);
    let state = cluster.node(0).snapshot().state.clone();
    let (job_id, job) = state.jobs.iter().next().unwrap();
    assert!(job.seat(&id).unwrap().answer().is_some(), "{job:?}");
    cluster.wait(0, "the end of its privileges", |_| {
        row(&cluster, 0, leaving).is_some_and(|row| row.validator.is_none())
    });

    // Its output can still be fetched when the other attester is down.
    let other = first_call(&cluster).into_iter().min().unwrap();
    let asked = (0..4).find(|index| ![leaving, other].contains(index)).unwrap();
    cluster.wait(asked, "the end of its privileges", |_| {
        row(&cluster, asked, leaving).is_some_and(|row| row.validator.is_none())
    });
    cluster.stop_node(other);
    let grant = OutputGrant::sign(&cluster.genesis.chain_id, *job_id, wall(), &wallet(1));
    cluster.runtime.block_on(cluster.node(asked).output(grant)).unwrap();
}
