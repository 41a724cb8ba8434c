//! Tests that a validator's earnings go to its payout address, and its stake to its operator.

use palisade_protocol::tx::{SetPayout, TxBody};
use palisade_protocol::units::Amount;

use crate::world::{LedgerWorld, address};

#[test]
fn earnings_go_to_the_payout_address_and_stake_to_the_operator() {
    let mut world = LedgerWorld::new();
    let names: Vec<String> =
        world.state.validators.iter().map(|(id, _)| world.name_of(id)).collect();
    let set_payout = TxBody::SetPayout(SetPayout { to: address("payout") });
    let not_operator = world.wallet("client-0", set_payout.clone());
    assert_eq!(world.refused(not_operator).code(), "staking.not_operator");
    for name in &names {
        let tx = world.wallet(&format!("{name}/operator"), set_payout.clone());
        world.block(&[tx]);
    }
    let of_operators = |world: &LedgerWorld| -> Vec<Amount> {
        names.iter().map(|name| world.balance(&format!("{name}/operator"))).collect()
    };
    let before = of_operators(&world);
    let payout = world.balance("payout");

    let job = world.submit(world.spec("job"));
    world.run(job);
    let paid = world.head(job).amounts.paid;
    assert!(paid > Amount::ZERO);
    // The builder's half of the submission's fee comes on top.
    assert!(world.balance("payout") > payout.saturating_add(paid));
    assert_eq!(of_operators(&world), before);

    let amount = Amount::pal(10);
    let unbond = world.unbond_own("alice/operator", amount);
    world.block(&[unbond]);
    let before = world.balance("alice/operator");
    world.step_until(|world| world.unbonding("alice").is_empty());
    assert_eq!(world.balance("alice/operator"), before.saturating_add(amount));
}
