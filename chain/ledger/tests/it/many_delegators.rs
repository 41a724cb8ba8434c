//! Goal: the cost of a block does not depend on the number of delegators. The rows are asserted; the times are
//! printed, and mean something only without debug assertions, which scan the state after each block:
//! `cargo test --release -p palisade-ledger many_delegators -- --nocapture`.

use std::time::{Duration, Instant};

use palisade_ledger::State;
use palisade_ledger::money::Reason;
use palisade_ledger::staking::{Delegation, Validator};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::sha256;
use palisade_protocol::units::{Amount, Shares};

use crate::world::{World, address};

/// The state in which the delegation of `rich` to mallory belongs to this many accounts.
fn divided(world: &World, count: u32) -> State {
    let (id, mut row): (_, Validator) = (world.validator("mallory"), world.row("mallory"));
    let whole = world.state.delegation(id, address("rich"));
    let part = encode(&Delegation { shares: Shares(whole.shares.0 / u64::from(count)), ..whole });
    row.pool.delegations += u64::from(count - 1);
    let key = |kind: u8, owner: &[u8]| [&[2, kind], id.as_ref(), owner].concat();
    let mut leaves: std::collections::BTreeMap<_, _> = world.state.leaves().collect();
    leaves.extend([(key(0, &[]), encode(&row)), (key(6, address("rich").as_ref()), part.clone())]);
    leaves.extend(
        (1..count).map(|index| (key(6, &sha256(&index.to_be_bytes()).0[..20]), part.clone())),
    );
    State::from_leaves(&world.genesis, leaves).unwrap()
}

#[expect(clippy::disallowed_methods, reason = "the times are only printed")]
fn median(work: impl Fn()) -> Duration {
    let mut times = [(); 9].map(|()| {
        let started = Instant::now();
        work();
        started.elapsed()
    });
    times.sort();
    times[4]
}

#[test]
fn a_block_touches_the_same_rows_with_10_and_with_100_000_delegators() {
    let mut world = World::new().rewarding();
    world.back("rich", "mallory", 400);
    world.contradict("mallory");
    let until = world.state.held_slashes.first().unwrap().1.until.height;
    world.step_until(|world| world.height().next() == until);
    let [few, many] = [10, 100_000].map(|count| {
        let mut world = World { state: divided(&world, count), ..world.fork() };
        let txs = [world.claim("rich", "mallory")];
        let mut headers =
            (0..4).map(|round| world.header_of_round(palisade_protocol::units::Round(round), &txs));
        let header = headers.find(|header| header.builder == world.validator("mallory")).unwrap();
        let block = median(|| drop(world.state.apply(&header, &txs).unwrap()));
        let scan = median(|| world.state.check_invariants().unwrap());
        world.last = world.state.apply(&header, &txs).ok();
        assert!(
            world.moved(Reason::Reward) > 0
                && world.moved(Reason::Claim) > 0
                && world.moved(Reason::SlashBurn) > Amount::pal(49).0
        );
        let rows: Vec<_> =
            world.last.unwrap().changes.into_iter().map(|change| change.key).collect();
        println!(
            "{count} delegators: {} rows, block {block:?}, invariant scan {scan:?}",
            rows.len()
        );
        rows
    });
    assert_eq!(few, many);
}
