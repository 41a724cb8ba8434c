//! Goal: blocks that are too large for a proposal message are fetched, validated and committed.
//! Method: forty wallets send sixteen transfers each while only two of four nodes run, so that no
//! block is committed. Then the other two nodes start.

use palisade_protocol::digest::Address;
use palisade_protocol::units::{Amount, Height};

use crate::cluster::{InProcessCluster, WALLETS, transfer, wallet};

const TRANSFERS_PER_WALLET: u64 = 16;
/// Maximum length of a gossip message. A longer block cannot be inlined in its proposal.
const GOSSIP_MESSAGE_BYTES_MAX: usize = 48 << 10;

#[test]
fn large_blocks_are_fetched_separately() {
    let mut cluster = InProcessCluster::new(4);
    cluster.start_node(0);
    cluster.start_node(1);
    let to = Address([9; 20]);
    for nonce in 0..TRANSFERS_PER_WALLET {
        for seed in 1..=WALLETS {
            let index = usize::from(seed) % 2;
            cluster.submit_with_nonce(index, &wallet(seed), nonce, transfer(to, Amount(1)));
        }
    }
    cluster.start_node(2);
    cluster.start_node(3);
    let sum = Amount(TRANSFERS_PER_WALLET * u64::from(WALLETS));
    cluster.wait_balance(0..4, to, sum);
    cluster.assert_agreement();
    let tip = cluster.node(0).snapshot().height;
    let blocks = cluster.node(0).storage().blocks();
    let longest = (1..=tip.0)
        .filter_map(|height| blocks.block(Height(height)).unwrap())
        .map(|stored| stored.block.len())
        .max();
    assert!(longest > Some(GOSSIP_MESSAGE_BYTES_MAX), "the longest block has {longest:?} bytes");
}
