//! What decides a validator's share of the power: its bond, and whether the set is full. A preview must
//! predict the validator set that blocks then produce.

use palisade_ledger::staking::StakePreview;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::Amount;

use crate::staking::{activate, registration};
use crate::world::{LedgerWorld, address, transfer_to};

impl LedgerWorld {
    pub(crate) fn state_name(&self, name: &str) -> &'static str {
        self.state.state_name(&self.validator(name), &self.row(name))
    }

    /// Previews and executes a transaction, activates new stake, and compares the two validator sets.
    fn previewed(&mut self, tx: Verified<Tx>) -> StakePreview {
        let Tx { signer, body, .. } = tx.message();
        let preview = self.state.preview_stake(signer.address(), body).unwrap().unwrap();
        self.block(&[tx]);
        self.blocks(self.state.params().activation_blocks);
        let name = self.name_of(&preview.validator);
        if self.state.awaits_heartbeat(&preview.validator) {
            self.block(&[activate(self, &name)]);
        }
        self.blocks(2);
        assert_eq!(self.state.validator_set(self.height()), Some(&preview.after));
        preview
    }
}

#[test]
fn a_validator_outside_a_full_set_is_waiting_as_its_preview_says() {
    let params = Params { validators_max: 3, ..Params::local() };
    let mut world = LedgerWorld::with(params, &[("a", 1_000), ("b", 1_000), ("c", 900)]);
    world.names.push("new".to_owned());
    let id = world.previewed(registration(&world, "new", "rich", 600)).validator;
    assert_eq!(
        (world.state_name("new"), world.state.scheduled_power(&id)),
        ("waiting", Amount::ZERO)
    );
    world.previewed(world.bond_own("rich", Amount::pal(301)));
    assert_eq!(["new", "c"].map(|name| world.state_name(name)), ["active", "waiting"]);
    world.previewed(world.unbond_own("rich", Amount::pal(2)));
    assert_eq!(["new", "c"].map(|name| world.state_name(name)), ["waiting", "active"]);
}

#[test]
fn a_preview_names_whoever_rises_above_a_third() {
    let mut world =
        LedgerWorld::with(Params::local(), &[("a", 100), ("b", 1_100), ("c", 1_000), ("d", 1_000)]);
    let rising = |preview: StakePreview| preview.rising_above_a_third().collect::<Vec<_>>();
    let [a, b] = ["a", "b"].map(|name| world.validator(name));
    assert_eq!(rising(world.previewed(world.bond_own("a/operator", Amount::pal(900)))), []);
    assert_eq!(rising(world.previewed(world.bond_own("a/operator", Amount::pal(1_000)))), [a]);
    assert_eq!(rising(world.previewed(world.unbond_own("a/operator", Amount::pal(1_900)))), [b]);
    let transfer = transfer_to("backer", Amount(1));
    assert!(world.state.preview_stake(address("rich"), &transfer).unwrap().is_none());
}
