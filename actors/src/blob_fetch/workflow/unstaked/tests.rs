//! Goal: whatever a hundred unstaked peers do, a fetch takes as long as without them.

use palisade_net::FetchFailure;

use super::super::simulation::{
    FetchSimulation, HOLDER, LACKS, PeerBehaviour, SILENT, ms, slow_holder,
};
use super::super::tests::PATIENCE;
use super::*;

const HOSTILE: [PeerBehaviour; 6] = [
    SILENT,
    PeerBehaviour { delay: ms(240), ..LACKS },
    PeerBehaviour { delay: ms(490), ..LACKS },
    PeerBehaviour { failure: FetchFailure::Busy, ..LACKS },
    PeerBehaviour { delay: ms(490), ..slow_holder(490) },
    PeerBehaviour { delay: ms(490), ..slow_holder(4_000) },
];

/// Returns when the search for an input has ended, and whether with all chunks.
fn search(validators: &[PeerBehaviour], unstaked: &[PeerBehaviour]) -> (Duration, bool) {
    let mut net = FetchSimulation::new(validators, unstaked);
    let input = net.fetch_input(1, 8);
    net.run_until_end(input, 60).unwrap()
}

#[test]
fn unstaked_peers_do_not_delay_a_file_that_a_validator_or_another_peer_has() {
    for (validators, honest) in [([LACKS, LACKS, HOLDER], LACKS), ([LACKS; 3], HOLDER)] {
        let (usual, is_held) = search(&validators, &[honest]);
        assert!(is_held && usual <= ms(200), "{usual:?}");
        for hostile in HOSTILE {
            let unstaked = [vec![hostile; 100], vec![honest]].concat();
            assert_eq!(search(&validators, &unstaked), (usual, true), "{hostile:?}");
        }
    }
}

#[test]
fn unstaked_peers_do_not_prolong_the_search_for_a_missing_file() {
    for hostile in &HOSTILE[..4] {
        assert_eq!(
            search(&[LACKS; 3], &[*hostile; 100]),
            (PATIENCE.wait.time, false),
            "{hostile:?}"
        );
    }
    assert_eq!(search(&[LACKS; 3], &HOSTILE[5..]), (PATIENCE.wait.time, false));
}
