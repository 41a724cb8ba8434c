//! Goal: a validator whose clock is ahead earns nothing by it. Method: run one node with an offset, and
//! compute its earnings from the timestamps of the blocks before its own.

use palisade_clock::OFFSET_FILE_VARIABLE;
use palisade_fixtures::cli::arg;
use palisade_fixtures::cluster::Cluster;

use crate::extra_node::ExtraNode;

const AHEAD: &str = "dave";

#[test]
#[ignore = "long: 100 blocks"]
fn long_a_timestamp_that_is_ahead_does_not_raise_the_reward_of_its_block() {
    let net = Cluster::up("clock-ahead");
    net.wait("height >= 2 && all(signing, validators)");
    net.testnet("fault", &["kill", AHEAD]);
    let home = net.file(&format!("nodes/{AHEAD}"));
    let offset = net.cli.path("offset");
    std::fs::write(&offset, "950").unwrap();
    let mut command = net.cli.command(&["--home", arg(&home)]);
    command.env(OFFSET_FILE_VARIABLE, offset);
    let _node = ExtraNode::run(&net, command);
    let start = net.height("alice");
    for blocks in [25, 50, 75, 100] {
        net.wait(&format!("height(alice) >= {}", start + blocks));
    }

    let row = &net.validators("alice")[AHEAD];
    let genesis = net.genesis();
    let earned = row.earnings.blocks.0;
    let mut pool = genesis.reward_pool;
    let mut times = vec![genesis.time_ms.0];
    let mut due = 0;
    // The last block that `earned` includes.
    let last = (1..=net.height("alice")).find(|height| {
        let window = &times[times.len().saturating_sub(65)..];
        let intervals = window.len() - 1;
        let mean_ms = (window[intervals] - window[0]) / intervals.max(1) as u64;
        let reward = pool.share(mean_ms.min(2_000), 2_000).share(1, genesis.params.reward_divisor);
        let block = net.block("alice", *height);
        times.push(block.time_ms.0);
        pool = pool.saturating_sub(reward);
        due += if block.builder == row.id { reward.0 } else { 0 };
        due == earned
    });
    assert!(last > Some(start), "earned {earned} until {last:?}, and {due} is due");
}
