//! The earnings that blocks attribute to accounts add up to what the state has paid and taken.

use std::collections::BTreeMap;

use palisade_protocol::digest::Address;
use palisade_protocol::earnings::EarningKind::{self, Blocks, Compensation, Seats, Slash};
use palisade_protocol::tx::{SetPayout, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::evidence::double_vote;
use crate::founders::short_hold;
use crate::world::{LedgerWorld, address};

fn sums(world: &LedgerWorld) -> BTreeMap<(Address, EarningKind), u64> {
    let mut sums = BTreeMap::new();
    for earning in &world.earnings {
        *sums.entry((earning.owner, earning.kind)).or_default() += earning.amount.0;
    }
    sums
}

#[test]
fn earnings_belong_to_the_operator_and_reach_its_payout_address() {
    let mut world = LedgerWorld::new().rewarding();
    let operator = address("alice/operator");
    let payout = address("payout");
    world.block(&[world.wallet("alice/operator", TxBody::SetPayout(SetPayout { to: payout }))]);
    let job = world.submit_to(&["alice"]);
    world.run(job);
    world.blocks(4);

    let sums = sums(&world);
    let totals = world.row("alice").earnings;
    assert_eq!(sums[&(operator, Seats)], totals.seats.0);
    assert_eq!(sums[&(operator, Blocks)], totals.blocks.0);
    let received = world.earnings.iter().filter(|it| it.paid_to == payout);
    assert_eq!(
        received.fold(Amount::ZERO, |sum, it| sum.saturating_add(it.amount)),
        world.balance("payout")
    );
}

#[test]
fn a_wrong_result_is_a_loss_of_the_operator() {
    let mut world = LedgerWorld::with_params(short_hold());
    world.slash_for_wrong_result("mallory");
    let sums = sums(&world);
    assert_eq!(sums[&(address("mallory/operator"), Slash)], Amount::pal(50).0);
    assert_eq!(sums.keys().filter(|(_, kind)| *kind == Slash).count(), 1);
}

#[test]
fn a_slash_for_double_signing_is_a_loss_of_the_operator_and_pays_its_reporter() {
    let mut world = LedgerWorld::with_params(short_hold());
    world.blocks(2);
    world.block(&[double_vote(&world, "mallory", Height(2))]);
    world.end_holds();
    let expected = [
        ((address("mallory/operator"), Slash), 562_500_000),
        ((address("rich"), Compensation), 28_125_000),
    ];
    assert_eq!(sums(&world), expected.into());
}
