//! Goal: a stopped testnet restarts on other addresses if another testnet has taken its own.
//! Method: acquire its address slot, the lock on its range of loopback addresses, while it is down.

use palisade_clock::poll;
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT};
use palisade_testnet::address_slot::AddressSlot;
use palisade_testnet::files::NetDir;

#[test]
fn a_testnet_moves_away_from_taken_addresses() {
    let mut net = Cluster::start("moving", &[]);
    net.wait("height >= 2");
    let address = net.endpoint("bob").p2p.clone();
    let height = net.height("alice");
    net.testnet("down", &[]);
    // The number of the slot is the second byte of the IP address.
    let slot = address.split('.').nth(1).unwrap().parse().unwrap();
    let other = NetDir::at(net.cli.path("other"));
    // The testnet of another test may get the slot first, and holds it until that test ends.
    let _taken = poll(WAIT_TIMEOUT, || AddressSlot::acquire(slot, &other).ok()).unwrap();
    net.start_again(&[]);
    assert_ne!(net.endpoint("bob").p2p, address);
    net.wait(&format!("height > {} && agree", height + 2));
}
