//! The earnings that blocks attribute to accounts add up to what the state has paid and taken.

use std::collections::BTreeMap;

use palisade_protocol::digest::Address;
use palisade_protocol::earnings::EarningKind::{
    self, Commission, Compensation, Rewards, Seats, Slash,
};
use palisade_protocol::tx::{SetPayout, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::evidence::double_vote;
use crate::founders::short_hold;
use crate::world::{World, address};

fn sums(world: &World) -> BTreeMap<(Address, EarningKind), u64> {
    let mut sums = BTreeMap::new();
    for earning in &world.earnings {
        *sums.entry((earning.owner, earning.kind)).or_default() += earning.amount.0;
    }
    sums
}

#[test]
fn earnings_belong_to_the_operator_and_reach_its_payout_address() {
    let mut world = World::new().rewarding();
    let (operator, treasury) = (address("alice/operator"), address("treasury"));
    world.block(&[world.wallet("alice/operator", TxBody::SetPayout(SetPayout { to: treasury }))]);
    let job = world.submit_to(&["alice"]);
    world.run(job);
    world.step_until(|world| world.rewards("alice/operator", "alice") > Amount::ZERO);
    world.block(&[world.claim("alice/operator", "alice")]);

    let (sums, totals) = (sums(&world), world.row("alice").earnings);
    assert_eq!(sums[&(operator, Seats)], totals.seats.0);
    assert_eq!(sums[&(operator, Commission)], totals.commission.0);
    assert!(sums[&(operator, Rewards)] > 0);
    let received = world.earnings.iter().filter(|it| it.paid_to == treasury);
    assert_eq!(
        received.fold(Amount::ZERO, |sum, it| sum.saturating_add(it.amount)),
        world.balance("treasury")
    );
}

#[test]
fn the_operator_alone_bears_a_wrong_result() {
    let mut world = World::with_params(short_hold());
    world.back("client-0", "mallory", 300);
    world.slash_for_wrong_result("mallory");
    let sums = sums(&world);
    assert_eq!(sums[&(address("mallory/operator"), Slash)], Amount::pal(50).0);
    assert_eq!(sums.keys().filter(|(_, kind)| *kind == Slash).count(), 1);
}

#[test]
fn a_slash_for_double_signing_is_divided_by_shares_to_the_last_upal() {
    let mut world = World::with_params(short_hold());
    world.block(&[world.delegate("client-0", "mallory", Amount(7_000_001))]);
    world.block(&[world.delegate("client-1", "mallory", Amount(13_000_003))]);
    world.block(&[world.undelegate("client-1", "mallory", Amount::pal(3))]);
    world.block(&[double_vote(&world, "mallory", Height(2))]);
    let (_, held) = world.state.held_slashes.first().unwrap();
    let slashed = held.amount.0;
    world.end_holds();

    let sums = sums(&world);
    let losses =
        ["mallory/operator", "client-0", "client-1"].map(|name| sums[&(address(name), Slash)]);
    assert_eq!(losses[0] + losses[1] + losses[2], slashed);
    assert!(sums.keys().any(|(_, kind)| *kind == Compensation));
    assert!(losses[1].abs_diff(7_000_001 - world.stake("client-0", "mallory").0) <= 1);
}
