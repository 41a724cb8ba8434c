//! The runs whose chain has named members, and their genesis. In the others, nobody has a name.

use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{
    Genesis, GenesisAccount, GenesisDeposit, GenesisListing, GenesisMember, GenesisModel,
};
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, TimeMs};

use super::scenario::{ScenarioAction, ScenarioJobKind};
use crate::app::START_MS;
use crate::keys::{KeyPurpose, Keyring};
use crate::plan::{SimulatedRole, SimulationPlan};
use crate::rng::Rng;

/// Members act about once a block.
const STEP_MS: usize = 500;
/// Time for which they go on after the other clients, because a vote takes several blocks.
const EXTRA_MS: u64 = 2_000;
/// Balance of the account that can replace an operator's.
const SPARE_BALANCE: Amount = Amount::pal(50);
/// The treasury of a chain for members. A few grants empty it.
pub(super) const TREASURY: Amount = Amount::pal(100);

#[derive(Clone, Copy, Debug)]
pub(super) struct Membership {
    access: Access,
    /// The index of an honest validator that is not in the genesis. Its node runs from the start.
    pub(super) newcomer: Option<usize>,
}

/// The name for the operator of the validator with this index.
pub(super) fn operator_name(index: usize) -> MemberName {
    name(&format!("n{index}.example"))
}

/// A name for members without a node.
pub(super) fn client_name(number: usize) -> MemberName {
    name(&format!("c{number}.example"))
}

pub(super) fn listing_name(member: &MemberName, number: usize) -> ListingName {
    name(&format!("{member}/m{number}"))
}

fn name<N: std::str::FromStr>(text: &str) -> N {
    text.parse().unwrap_or_else(|_| panic!("{text} is not a name"))
}

/// The index of the key that replaces the operator key with this index.
pub(super) const fn spare_operator(plan: &SimulationPlan, index: usize) -> usize {
    plan.members + index
}

/// Lets the first member without a node, whose account is `payer`, list the model of plain jobs.
fn add_listed_model(genesis: &mut Genesis, payer: Address) {
    let model = ScenarioJobKind::Plain.model();
    let time_ms = TimeMs(START_MS);
    let name = listing_name(&client_name(0), 0);
    genesis.listings.push(GenesisListing { name, model: model.model_root(), time_ms });
    let deposit = GenesisDeposit {
        member: Some(client_name(0)),
        payer,
        amount: Amount::pal(1),
        listed_ms: Some(time_ms),
    };
    genesis.models.push(GenesisModel { model, used_ms: time_ms, deposits: vec![deposit] });
}

impl Membership {
    /// A quarter of the runs are for members only, and 15 % are open and have members. It uses a separate random
    /// generator, so that it does not affect the other runs.
    ///
    /// Half of these runs have no byzantine validators besides those of the `SimulationPlan`. Otherwise honest validators
    /// could hardly ever join late or be expelled, because the faulty ones would hold a third without them.
    pub(super) fn draw(plan: &SimulationPlan, byzantine: &mut [bool]) -> Option<Self> {
        if plan.collusion.is_some() {
            return Some(Self { access: Access::Members, newcomer: None });
        }
        let mut rng = Rng::new(plan.seed).fork(u32::from_be_bytes(*b"memb").into());
        let wanted = match rng.below(20) {
            0..5 => Access::Members,
            5..8 => Access::Open,
            _ => return None,
        };
        if rng.chance_permille(500) {
            for (index, is_byzantine) in byzantine.iter_mut().enumerate() {
                *is_byzantine = plan.role(index) != SimulatedRole::Honest;
            }
        }
        let is_safe = |access, absent: Option<usize>| {
            let present = (0..plan.members).filter(|index| Some(*index) != absent);
            let power = |index: usize| if access == Access::Open { plan.power[index] } else { 1 };
            let faulty: u64 = present.clone().filter(|index| byzantine[*index]).map(power).sum();
            3 * faulty < present.map(power).sum::<u64>()
        };
        let access = if is_safe(wanted, None) { wanted } else { Access::Open };
        let last_honest = byzantine.iter().rposition(|is_byzantine| !is_byzantine);
        let newcomer = last_honest.filter(|_| is_safe(access, last_honest));
        Some(Self { access, newcomer })
    }

    /// The times at which members act, if the other clients do so for `span_ms`.
    pub(super) fn steps(span_ms: u64) -> impl Iterator<Item = (u64, ScenarioAction)> {
        (250..span_ms + EXTRA_MS).step_by(STEP_MS).map(|at| (at, ScenarioAction::MembersAct))
    }

    /// Adds the first members and a listed model to a genesis, and takes the newcomer's validator out of it.
    pub(super) fn add_to(self, genesis: &mut Genesis, plan: &SimulationPlan, keys: &Keyring) {
        genesis.params = Params {
            access: self.access,
            // A newcomer must be able to register and activate within a voting period, and a hold lasts two.
            voting_blocks: 6,
            voting_ms: TimeMs(2_500),
            slash_hold_blocks: 12,
            slash_hold_ms: TimeMs(5_000),
            ..genesis.params.clone()
        };
        let client = |index| keys.public(KeyPurpose::Client, index).address();
        let operator = |index| keys.public(KeyPurpose::Operator, index).address();
        let member = |name, account, may_validate, wallets: &[Address]| GenesisMember {
            name,
            account,
            may_validate,
            wallets: wallets.to_vec(),
        };
        // Most accounts that submit jobs or push models have a name. The second member has a right to
        // validate, but no node.
        genesis.members = vec![
            member(client_name(0), client(0), false, &[client(2), client(3)]),
            member(client_name(1), client(1), true, &[client(5), client(6)]),
        ];
        // On an open chain, the first validator has no name.
        let first = usize::from(self.access == Access::Open);
        for index in (first..plan.members).filter(|index| Some(*index) != self.newcomer) {
            genesis.members.push(member(operator_name(index), operator(index), true, &[]));
        }
        add_listed_model(genesis, client(0));
        if self.access == Access::Members {
            genesis.treasury = TREASURY;
        }

        let newcomer = self.newcomer.map(|index| genesis.validators.remove(index));
        for account in &mut genesis.accounts {
            // Each account can pay a bond, so that only the rules for members keep it from registering.
            let own = newcomer.as_ref().filter(|row| row.operator == account.address);
            let bond = own.map_or(genesis.params.self_bond_min, |row| row.self_bond);
            account.balance = account.balance.saturating_add(bond);
        }
        genesis.accounts.extend((0..plan.members).map(|index| GenesisAccount {
            address: operator(spare_operator(plan, index)),
            balance: SPARE_BALANCE,
        }));
    }
}
