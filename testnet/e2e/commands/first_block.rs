//! Goal: if a node has no block yet, `status --check` reports the cause: too little voting power is
//! online, or the genesis time is in the future. Method: run one of four validators, with a genesis
//! time in the past and in the future.

use palisade_clock::wall;
use palisade_fixtures::command::{assert_contains, problem};
use palisade_fixtures::node::{SingleNode, make_home_with_validators};

const HOUR_MS: u64 = 3_600_000;

#[test]
fn cause_of_a_missing_first_block_is_named() {
    let now_ms = wall().0;
    for (genesis_ms, code, cause) in [
        (now_ms - HOUR_MS, "check.peers", "25 % of the voting power"),
        (now_ms + HOUR_MS, "check.sync", "the chain starts at 2"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        make_home_with_validators(dir.path(), 4, genesis_ms);
        let node = SingleNode::start_in(dir, &[]);
        let checked = node.client(&["status", "--check"]);
        let problem = problem(&checked);
        assert_eq!(problem.code.as_str(), code, "{problem}");
        assert_contains(&problem.detail, cause);
        assert_eq!(checked.status.code(), Some(8));
    }
}
