//! Pushing and removing models over and over, on an open chain. The attacker gets each deposit back, so only the
//! fee can make this cost it more than the downloads cost the validators.
//!
//! A download is assumed to cost a validator [`RUN_COST_PERMILLE`] of `byte_price_per_mib`. Everything else
//! favours the attacker: its uploads are free, its own validators download nothing, and the fees that the honest
//! validators earn are not set against their cost.

use palisade_protocol::tx::{RemoveModel, TxBody};
use palisade_protocol::units::Amount;
use serde::Serialize;

use super::RUN_COST_PERMILLE;
use super::chain::{ChainSetup, TxSigner, model};
use super::downloads::FAST_SOURCE;
use super::network::JobNetwork;
use super::strategy::{AttackerBehaviour, ValidatorGroup};

const VALIDATORS: usize = 16;
const MIB: u64 = 1 << 20;
/// The attacker pushes this many models, one after the other. The registry is then almost empty, which makes
/// the fee as low as it can be.
const ROUNDS: u64 = 16;
const MODEL_MIB: u64 = 64;
/// A real reward pool is paid out over years. With this, each block pays a hundredth of it, so that the
/// attacker's validators have got their whole part of the fees when the measurement ends.
const REWARD_DIVISOR: u64 = 25;
/// What the pool may still hold then.
const POOL_REST: Amount = Amount(1_000);

#[derive(Debug, Clone, Copy)]
pub(super) struct ChurnAttack {
    pub(super) name: &'static str,
    /// The attacker's validators, if it has any.
    group: Option<ValidatorGroup>,
    /// What the chain charges for sending a MiB to one validator, in thousandths of the preset's price.
    pub(super) price_permille: u64,
}

pub(super) const ATTACKS: [ChurnAttack; 3] = {
    let outsider = ChurnAttack { name: "without a validator", group: None, price_permille: 1_000 };
    [
        outsider,
        ChurnAttack {
            name: "with a third of them",
            group: Some(ValidatorGroup::Third),
            ..outsider
        },
        // The fee counts validators and the rewards follow the stake, so this gets most back for each download.
        ChurnAttack {
            name: "a third of the stake in one",
            group: Some(ValidatorGroup::ThirdUnsplit),
            ..outsider
        },
    ]
};

/// Amounts are in upal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct ChurnRow {
    pub(super) attack: &'static str,
    /// The fees of the attacker's models and transactions.
    pub(super) paid: i64,
    /// The same, less the block rewards of its validators.
    pub(super) loss: i64,
    /// What the downloads cost all honest validators together.
    pub(super) honest_cost: i64,
}

impl ChurnAttack {
    pub(super) fn play(&self, seed: u64) -> Result<ChurnRow, String> {
        let (members, bonds) = self.group.unwrap_or(ValidatorGroup::One).bonds(VALIDATORS);
        let members = self.group.map_or(0, |_| members);
        let honest_validators = (bonds.len() - members) as u64;
        let mut setup = ChainSetup::new(seed, bonds);
        let mib_price = setup.params.byte_price_per_mib;
        setup.params.byte_price_per_mib = mib_price.share(self.price_permille, 1_000);
        setup.params.reward_divisor = REWARD_DIVISOR;
        let mut network = JobNetwork::new(setup, members, AttackerBehaviour::HONEST)?;
        let attacker = network.chain.address(TxSigner::Attacker(0));
        let balance_before = network.chain.state.balance(&attacker);
        let wealth_before = network.attacker_wealth();

        for number in 0..ROUNDS {
            let model = model(MODEL_MIB * MIB, number);
            let root = model.model_root();
            network.chain.register(TxSigner::Attacker(0), model);
            network.hosts.downloads.offer(model, FAST_SOURCE);
            network.run_until(|chain| chain.state.is_ready(&root))?;
            network
                .chain
                .send(TxSigner::Attacker(0), TxBody::RemoveModel(RemoveModel { model: root }));
            network.run_until(|chain| chain.state.models.is_empty())?;
        }
        network.run_until(|chain| chain.state.pools().reward_pool <= POOL_REST)?;

        let paid = balance_before.saturating_sub(network.chain.state.balance(&attacker));
        let all_downloads = mib_price.share(honest_validators * network.hosts.downloads.bytes, MIB);
        Ok(ChurnRow {
            attack: self.name,
            paid: paid.0.cast_signed(),
            loss: wealth_before - network.attacker_wealth(),
            honest_cost: all_downloads.share(RUN_COST_PERMILLE, 1_000).0.cast_signed(),
        })
    }
}

impl ChurnRow {
    pub(super) fn violation(&self) -> Option<String> {
        (self.loss <= self.honest_cost).then(|| {
            format!(
                "{}: pushing and removing costs the validators more than the attacker",
                self.attack
            )
        })
    }
}
