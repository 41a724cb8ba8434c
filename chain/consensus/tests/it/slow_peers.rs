//! Tests of block sync with peers that answer correctly but slowly: one block per request, after
//! 1.7 s.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_consensus::Input;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

use crate::node::NodeBehaviour;
use crate::world::{ConsensusWorld, InjectedFaults, peer};

const BLOCKS: u64 = 200;
/// The node that has to catch up; all others have the blocks.
const AWAY: usize = 3;
const NODES: usize = 12;

type DecidedBlocks = BTreeMap<Height, (Arc<[u8]>, CommitCertificate)>;

fn faults() -> InjectedFaults {
    InjectedFaults { disk_ms: 1, ..InjectedFaults::default() }
}

/// Returns the milliseconds that node `AWAY` needs to fetch `chain` if the `slow` peers answer
/// slowly.
fn catch_up(seed: u64, chain: &DecidedBlocks, slow: impl IntoIterator<Item = usize>) -> u64 {
    let mut world = ConsensusWorld::new(NODES, seed, faults());
    world.slow.extend(slow);
    // As a validator, the node would halt: the certificates contain votes of its own key.
    world.nodes[AWAY].role = NodeBehaviour::Observer;
    world.boot(AWAY);
    for node in (0..NODES).filter(|node| *node != AWAY) {
        world.nodes[node].blocks = chain.clone();
        let peer = peer(node);
        let tip = Height(BLOCKS);
        world.step(AWAY, Input::Status { peer, tip });
    }
    assert!(world.run_until(400_000, |w| w.tip(AWAY) == Height(BLOCKS)));
    world.now
}

/// Goal: a node syncs at least a hundred blocks per second, whether none, one or all but one of its
/// peers are slow.
#[test]
fn slow_peers_do_not_delay_catching_up() {
    let mut source = ConsensusWorld::new(4, 95, faults());
    source.boot_all();
    assert!(source.run_until(400_000, |w| w.tip(0) >= Height(BLOCKS)));
    let mut chain = source.nodes[0].blocks.clone();
    chain.retain(|height, _| *height <= Height(BLOCKS));
    for chosen in [0, 5, 11] {
        let undisturbed = catch_up(96, &chain, []);
        let one_slow = catch_up(96, &chain, [chosen]);
        let one_fast = catch_up(96, &chain, (0..NODES).filter(|node| *node != chosen));
        let took = [undisturbed, one_slow, one_fast];
        let is_fast = took.iter().all(|ms| *ms <= BLOCKS * 10);
        assert!(is_fast, "{took:?} ms for {BLOCKS} blocks");
    }
}
