//! Tests of block validation: the checks of header and body, and the determinism of the state root.

use palisade_ledger::{BlockInvalid, verify_body};
use palisade_protocol::block::{Body, Header, OwnResults};
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::world::LedgerWorld;

const NO_RESULTS: OwnResults = OwnResults { root: Digest::ZERO, set: Digest::ZERO };

type HeaderChange = fn(&mut Header);
type IsExpectedError = fn(&BlockInvalid) -> bool;

#[test]
fn every_header_field_is_checked() {
    let mut world = LedgerWorld::new();
    world.blocks(3);
    let header = world.header(&[]);
    assert!(world.state.apply(&header, &[]).is_ok());
    // The valid header is 500 ms after its parent; the allowed range is 1 ms to 60 s.
    let rows: [(&str, HeaderChange, IsExpectedError); 12] = [
        ("version", |h| h.results = Some(NO_RESULTS), |e| matches!(e, BlockInvalid::Version(2))),
        ("height", |h| h.height = Height(9), |e| matches!(e, BlockInvalid::Height { .. })),
        ("repeated height", |h| h.height = Height(3), |e| matches!(e, BlockInvalid::Height { .. })),
        ("parent", |h| h.parent = Digest::ZERO, |e| matches!(e, BlockInvalid::Parent { .. })),
        ("same time", |h| h.time_ms.0 -= 500, |e| matches!(e, BlockInvalid::Time { .. })),
        ("past", |h| h.time_ms = TimeMs(0), |e| matches!(e, BlockInvalid::Time { .. })),
        ("future", |h| h.time_ms.0 += 59_501, |e| matches!(e, BlockInvalid::Time { .. })),
        ("root", |h| h.state_root = sha256(b""), |e| matches!(e, BlockInvalid::StateRoot { .. })),
        ("blocks", |h| h.history.size += 1, |e| matches!(e, BlockInvalid::History { .. })),
        ("history", |h| h.history.root.0[0] ^= 1, |e| matches!(e, BlockInvalid::History { .. })),
        ("set", |h| h.next_set = sha256(b""), |e| matches!(e, BlockInvalid::NextSet { .. })),
        (
            "builder",
            |h| h.builder = ValidatorId::ZERO,
            |e| matches!(e, BlockInvalid::Builder(ValidatorId::ZERO)),
        ),
    ];
    for (name, change, expected) in rows {
        let mut changed = header;
        change(&mut changed);
        let error = world.state.apply(&changed, &[]).unwrap_err();
        assert!(expected(&error), "{name}: {error:?}");
    }
    let mut edge = header;
    edge.time_ms.0 += 59_500;
    let edge = world.signed(edge);
    assert!(world.state.apply(&edge, &[]).is_ok(), "a minute is allowed");
}

#[test]
fn a_header_of_protocol_2_states_its_own_results_and_signers() {
    let mut world = LedgerWorld::new().current();
    let job = world.submit(world.spec("m"));
    let reports = world.reports();
    let header = world.header(&reports);
    let own = header.results.unwrap();
    let refusal = |results| {
        world.state.apply(&world.signed(Header { results, ..header }), &reports).unwrap_err()
    };
    assert_eq!(refusal(None), BlockInvalid::Version(1));
    let of_empty_block = world.header(&[]).results;
    assert!(matches!(refusal(of_empty_block), BlockInvalid::Results { .. }));
    let other_set = Some(OwnResults { set: Digest::ZERO, ..own });
    assert!(matches!(refusal(other_set), BlockInvalid::OwnSet { .. }));
    world.block(&reports);
    assert_eq!(world.only_statement().job, job);
    assert!(header.proves_own_results() && own.root == world.last.unwrap().results_root);
}

#[test]
fn headers_link_to_their_parent_and_carry_its_state_root() {
    let mut world = LedgerWorld::new();
    let first = world.header(&[]);
    assert_eq!(first.parent, world.chain().0);
    assert_eq!(first.state_root, world.state.root());
    world.block(&[]);
    let second = world.header(&[]);
    assert_eq!(second.parent, first.id().0);
    assert_ne!(second.state_root, first.state_root, "the head is part of the state");
    assert_eq!(world.state.clamp_time(TimeMs(0)).0, second.time_ms.0 - 499);
    assert_eq!(world.state.clamp_time(TimeMs::MAX).0, second.time_ms.0 - 500 + 60_000);
}

#[test]
fn bodies_are_decoded_and_verified() {
    let mut world = LedgerWorld::new();
    let good = world.transfer("client-0", "x", Amount(1));
    let bytes = good.to_bytes();
    let verified = verify_body(&world.state, &Body(vec![bytes.clone()])).unwrap();
    world.block(&verified);
    let mut forged = bytes.clone();
    let last = forged.len() - 1;
    forged[last] ^= 1;
    assert_eq!(
        verify_body(&world.state, &Body(vec![bytes.clone(), forged])).unwrap_err(),
        BlockInvalid::Signature { index: 1 }
    );
    let mut longer = bytes;
    longer.insert(100, 0);
    assert!(matches!(
        verify_body(&world.state, &Body(vec![longer])),
        Err(BlockInvalid::Decode { index: 0, .. })
    ));
    let other = LedgerWorld::with(
        palisade_protocol::params::Params::local(),
        &[("alice", 200), ("bob", 200), ("carol", 200)],
    );
    let other_chain_tx = other.transfer("client-0", "x", Amount(1)).to_bytes();
    assert_eq!(
        verify_body(&world.state, &Body(vec![other_chain_tx])).unwrap_err(),
        BlockInvalid::Signature { index: 0 },
        "another chain's transaction"
    );
}

#[test]
fn same_blocks_give_the_same_state() {
    let run = || {
        let mut world = LedgerWorld::new();
        let job = world.submit(world.spec("m"));
        world.run(job);
        (world.state.root(), world.events.clone())
    };
    assert_eq!(run(), run());
}

/// Pins two state roots, so that any change to the encoding of a leaf or to the genesis fails this test.
#[test]
fn golden_roots() {
    let mut world = LedgerWorld::new();
    let genesis_root = world.state.root().to_string();
    let job = world.submit(world.spec("m"));
    world.run(job);
    assert_eq!(
        [genesis_root, world.state.root().to_string()],
        [GENESIS_ROOT, ROOT_AFTER_JOB],
        "the state's encoding or the genesis has changed. Existing chains must keep their roots, so \
         the change needs a new protocol; see docs/internals/releasing.md"
    );
}

#[test]
fn the_book_lists_the_governed_parameters() {
    let page = include_str!("../../../../docs/concepts/governance.md");
    let (_, section) = page.split_once("\n## Parameters\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let rows = section.lines().filter(|line| line.starts_with('|'));
    let mut listed: Vec<&str> = rows.flat_map(|row| row.split('`').skip(1).step_by(2)).collect();
    let mut governed = palisade_protocol::params::Params::GOVERNED.to_vec();
    listed.sort_unstable();
    governed.sort_unstable();
    assert_eq!(listed, governed, "docs/concepts/governance.md differs from Params::GOVERNED");
}

const GENESIS_ROOT: &str = "d720174306456ee9529a12c768a1d8927eaed08a16cd7000ebdce7f18e2b3a2e";
const ROOT_AFTER_JOB: &str = "ec181c5d3348044c8e90ddd9404fe073ffbe337f541dfa8794262b45c38d563f";

#[test]
fn a_chain_that_is_ahead_of_the_clock_goes_on_only_by_the_least_step() {
    let early_by = |world: &LedgerWorld, step: u64| {
        let parent = world.state.head().time_ms.0;
        let header = Header { time_ms: TimeMs(parent + step), ..world.header(&[]) };
        world.state.early_by(&header, TimeMs(parent - 100)).0
    };
    let mut world = LedgerWorld::new();
    assert_eq!(early_by(&world, 1), 101, "the first block waits for the time of the genesis");
    world.blocks(1);
    assert_eq!([1, 2, 500].map(|step| early_by(&world, step)), [0, 102, 600]);
}
