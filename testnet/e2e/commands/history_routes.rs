//! The routes for checkpoints, tiles, statements, light blocks and account proofs, on a single node.

use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_api::history::{
    CheckpointBlockResponse, HistoryPathResponse, LightBlockResponse, StateProof,
};
use palisade_clock::poll;
use palisade_fixtures::command::{problem, run_line};
use palisade_fixtures::node::SingleNode;
use palisade_ledger::state_proof::verify_account;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, ChainId, Digest};
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_protocol::merkle::root_of;
use palisade_protocol::units::TimeMs;
use palisade_sdk::proof::audit::Period;
use palisade_sdk::{Transport, TransportOptions};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Connects to a node that has at least three blocks.
fn connect(node: &SingleNode) -> Transport {
    let api =
        Transport::new(&[format!("http://{}", node.api)], TransportOptions::default()).unwrap();
    poll(TIMEOUT, || api.status().ok().filter(|status| status.height.0 >= 3)).unwrap();
    api
}

#[test]
fn paths_tiles_and_blocks_lead_to_the_checkpoint() {
    let node = SingleNode::start();
    let api = connect(&node);
    let checkpoint = |query: &str| -> Checkpoint {
        let line = api.get_text(&format!("/v1/history/checkpoint{query}")).unwrap();
        line.strip_suffix('\n').unwrap().parse().unwrap()
    };
    let header = |height: &str| {
        let path = format!("/v1/light-blocks/{height}");
        api.get::<LightBlockResponse>(&path).unwrap().light_block.header
    };
    assert_eq!(checkpoint("?size=1"), header("2").history);
    for expected in [header("latest").history, api.status().unwrap().checkpoint, checkpoint("")] {
        let size = expected.size;
        let path: HistoryPathResponse =
            api.get(&format!("/v1/history/path?index=1&size={size}")).unwrap();
        assert_eq!(HistoryPath::from(path).checkpoint(), Some(expected));
        let last: CheckpointBlockResponse =
            api.get(&format!("/v1/history/block?size={size}")).unwrap();
        assert_eq!(last.block.checkpoint(), expected);
        assert_eq!(checkpoint(&format!("?size={size}")), expected);
    }
    let tile = api.get_bytes("/v1/history/tile/0/000.p/3").unwrap();
    assert_eq!(root_of(tile.as_chunks().0.iter().copied().map(Digest)), checkpoint("?size=3").root);
}

#[test]
fn requests_beyond_the_history_are_refused() {
    let node = SingleNode::start();
    let api = connect(&node);
    for (path, code) in [
        ("history/checkpoint?size=9000000", ErrorCode::HistoryUnknown),
        ("history/path?index=0&size=9223372036854775807", ErrorCode::HistoryUnknown),
        ("history/path?index=2&size=2", ErrorCode::ApiBadRequest),
        ("history/path?size=2", ErrorCode::ApiBadRequest),
        ("history/block?size=9000000", ErrorCode::HistoryUnknown),
        ("history/block?size=0", ErrorCode::BlockPruned),
        ("history/statements?size=9000000", ErrorCode::HistoryUnknown),
        ("history/statements?size=0", ErrorCode::ApiBadRequest),
        ("history/statements?index=2&size=2", ErrorCode::ApiBadRequest),
        ("history/statements?index=1&before_ms=1&size=2", ErrorCode::ApiBadRequest),
        ("history/tile/0/x001/000", ErrorCode::HistoryUnknown),
        ("history/tile/255/x018/x446/x744/x073/x709/x551/615", ErrorCode::HistoryUnknown),
        ("history/tile/0/0", ErrorCode::ApiBadRequest),
        ("light-blocks/0", ErrorCode::BlockUnknown),
        ("light-blocks/9000000", ErrorCode::BlockUnknown),
    ] {
        assert_eq!(api.get_bytes(&format!("/v1/{path}")).unwrap_err().code, code, "{path}");
    }
}

#[test]
fn a_restarted_node_proves_accounts_and_their_absence() {
    let node = SingleNode::start();
    connect(&node);
    let node = node.restart();
    let api = connect(&node);
    let funded = node.account("client-0").0.public().address();
    for address in [funded, Address([9; 20])] {
        let ask = || match api.get::<StateProof>(&format!("/v1/accounts/{address}/proof")) {
            // On a busy machine, the first block can take longer than the request waits.
            Err(problem) if problem.code == ErrorCode::ApiNotReady => None,
            other => Some(other.unwrap()),
        };
        let StateProof { record, path, light_block, .. } = poll(TIMEOUT, ask).unwrap();
        assert_eq!(record.is_some(), address == funded);
        let root = light_block.header.state_root;
        let path = decode_canonical(&path).unwrap();
        let account = verify_account(&root, &address, record.as_deref(), &path).unwrap();
        assert_eq!(account.balance, api.account(&address).unwrap().balance);
    }
}

/// The node is killed, so its last blocks have not reached the files of statements.
#[test]
fn a_successor_proves_a_period_that_began_on_its_predecessor() {
    let node = SingleNode::start();
    let old_size = connect(&node).status().unwrap().checkpoint.size;
    let dir = node.into_killed();
    let succeeds = |line: &str| {
        let output = run_line(dir.path(), &format!("--home net/nodes/alice {line}"));
        assert!(output.status.success(), "{line}: {output:?}");
    };
    let export = "chain genesis export --name palisade-local-2";
    // Without its sign-state, a node cannot tell whether it has the last block.
    let slots = dir.path().join("net/nodes/alice/data/sign-state/slots");
    let intact = std::fs::read(&slots).unwrap();
    std::fs::write(&slots, "damaged").unwrap();
    let refused = run_line(dir.path(), &format!("--home net/nodes/alice {export}"));
    assert_eq!(problem(&refused).code, ErrorCode::SignStateMissing);
    std::fs::write(&slots, intact).unwrap();
    succeeds(export);
    let hash = ChainId::of_genesis(&std::fs::read(dir.path().join("successor.toml")).unwrap());
    succeeds(&format!("chain genesis adopt successor.toml --genesis-hash {hash}"));

    let node = SingleNode::start_in(dir, &[]);
    let api = connect(&node);
    let newest = api.light_block(None).unwrap().header;
    assert!(newest.history.size > old_size);
    let period = Period { start: TimeMs::ZERO, end: None };
    let proven = api.fetch_period(period, newest.history, |_| {}).unwrap();
    let last = api.light_block(Some(newest.height.previous())).unwrap().header;
    assert_eq!(proven.end(), TimeMs(last.time_ms.0 + 1));
}
