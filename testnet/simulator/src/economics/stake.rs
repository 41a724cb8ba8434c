//! Attacks on slashes and rewards, each by the first validator of a chain.

use palisade_protocol::events::Event;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::tx::{Bond, Transfer, TxBody, Unbond};
use palisade_protocol::units::{Amount, Height, Round, TimeMs};
use serde::Serialize;

use super::chain::{ChainSetup, TxSigner};
use super::network::JobNetwork;
use super::play::{FUEL, small_model};
use super::strategy::{AttackerBehaviour, MEMBERS_CLIENT, SeatTactic, ValidatorGroup};
use crate::ledger_app::double_vote;

/// Holds and unbonding last for weeks, so this many blocks stand for a day.
const DAY_BLOCKS: u64 = 8;

/// Amounts are in upal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct SlashRow {
    pub(super) attack: &'static str,
    pub(super) slashes: u64,
    pub(super) operator_loss: i64,
    /// The validator's voting power at the end.
    pub(super) power: u64,
}

/// The shares of a validator whose clock is 950 ms ahead, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct ClockRow {
    pub(super) blocks_permille: u64,
    pub(super) rewards_permille: u64,
}

/// A validator that lies in every seat that it gets, be it by its operator's will or with a stolen session key.
struct Liar {
    name: &'static str,
    access: Access,
    days: u64,
    /// What its operator withdraws first.
    withdrawn: Amount,
}

const LIARS: [Liar; 3] = {
    let open =
        Liar { name: "lie for 50 days", access: Access::Open, days: 50, withdrawn: Amount::ZERO };
    let member = Liar { name: "the same, as a member", access: Access::Members, ..open };
    let withdrawn = Amount::pal(20_000);
    [
        open,
        member,
        Liar { name: "withdraw, lie for 10 days", access: Access::Open, days: 10, withdrawn },
    ]
};

pub(super) fn slashes(seed: u64) -> Result<Vec<SlashRow>, String> {
    let lies = LIARS.iter().map(|liar| liar.play(seed));
    std::iter::once(report_oneself(seed)).chain(lies).collect()
}

/// The network preset, with the periods of stake scaled to [`DAY_BLOCKS`].
fn short_days() -> Params {
    let mut params = Params::network();
    let idle_day_blocks = 86_400_000 / params.idle_block_interval_ms.0;
    for (blocks, time) in [
        (&mut params.unbonding_blocks, &mut params.unbonding_ms),
        (&mut params.evidence_age_blocks, &mut params.evidence_age_ms),
        (&mut params.slash_hold_blocks, &mut params.slash_hold_ms),
    ] {
        *blocks = *blocks * DAY_BLOCKS / idle_day_blocks;
        *time = TimeMs(*blocks * params.block_interval_ms.0);
    }
    params
}

/// Adds stake to the first validator, and waits until it votes.
fn add_stake(network: &mut JobNetwork, amount: Amount) -> Result<(), String> {
    let power = network.chain.state.starting_power();
    let to = network.chain.address(TxSigner::Operator(0));
    network.chain.send(MEMBERS_CLIENT, TxBody::Transfer(Transfer { to, amount }));
    network.add_block()?;
    network.chain.send(TxSigner::Operator(0), TxBody::Bond(Bond { amount }));
    network.add_block()?;
    network.chain.send(TxSigner::Session(0), TxBody::Activate(network.chain.heartbeat(0)));
    network.run_until(|chain| chain.state.starting_power() > power)
}

/// A validator grows from 3 % to 35 % of the power. Before anybody can prove that it signs twice with that
/// share, it reports itself for the first height.
fn report_oneself(seed: u64) -> Result<SlashRow, String> {
    let bonds = [10_000, 100_000, 100_000, 100_000].map(Amount::pal).to_vec();
    let setup = ChainSetup { params: short_days(), ..ChainSetup::new(seed, bonds) };
    let mut network = JobNetwork::new(setup, 1, AttackerBehaviour::HONEST)?;
    add_stake(&mut network, Amount::pal(150_000))?;
    let wealth_before = network.attacker_wealth();
    let chain = &mut network.chain;
    let key = chain.keys.consensus(0, 0);
    let evidence =
        double_vote((key.public(), &key), &chain.state.chain_id(), Height(1), Round::ZERO);
    chain.send(MEMBERS_CLIENT, TxBody::SubmitEvidence(evidence));
    network.add_block()?;
    let slashes = network.chain.state.held_slashes.len() as u64;
    network.run_until(|chain| chain.state.held_slashes.is_empty())?;
    let operator_loss = wealth_before - network.attacker_wealth();
    let power = power_of_first(&network);
    Ok(SlashRow { attack: "double-sign, report first", slashes, operator_loss, power })
}

fn power_of_first(network: &JobNetwork) -> u64 {
    network.chain.state.scheduled_power(&network.chain.validators[0]).0
}

impl Liar {
    /// A job arrives in every second block. The last slash is executed before the row is taken.
    fn play(&self, seed: u64) -> Result<SlashRow, String> {
        let (members, bonds) = ValidatorGroup::One.bonds(7);
        let params = Params { access: self.access, ..short_days() };
        let setup = ChainSetup { params, ..ChainSetup::new(seed, bonds) };
        let conduct = AttackerBehaviour { behaviour: SeatTactic::Lie, ..AttackerBehaviour::HONEST };
        let mut network = JobNetwork::new(setup, members, conduct)?;
        network.publish(TxSigner::Ordinary, &[small_model()])?;
        if self.withdrawn > Amount::ZERO {
            network
                .chain
                .send(TxSigner::Operator(0), TxBody::Unbond(Unbond { amount: self.withdrawn }));
        }

        let lying_blocks = self.days * DAY_BLOCKS;
        let last_block = lying_blocks + network.chain.state.params().unbonding_blocks;
        let mut row = SlashRow { attack: self.name, slashes: 0, operator_loss: 0, power: 0 };
        for block in 0..last_block {
            if block < lying_blocks && block.is_multiple_of(2) {
                network.chain.submit(TxSigner::Ordinary, network.chain.spec(small_model(), FUEL));
            }
            for event in network.add_block()? {
                if let Event::Slashed { amount, .. } = event {
                    row.slashes += 1;
                    row.operator_loss += amount.0.cast_signed();
                }
            }
        }
        Ok(SlashRow { power: power_of_first(&network), ..row })
    }
}

/// One of four validators stamps its blocks 950 ms ahead. The others use their clocks, as far as the time of
/// the last block allows.
pub(super) fn clock_ahead(seed: u64) -> Result<ClockRow, String> {
    const BLOCKS: u64 = 1_000;
    let (members, bonds) = ValidatorGroup::One.bonds(4);
    let setup =
        ChainSetup { reward_pool: Amount::pal(100_000_000), ..ChainSetup::new(seed, bonds) };
    let mut network = JobNetwork::new(setup, members, AttackerBehaviour::HONEST)?;
    let before = network.chain.state.clone();
    let wealth_before = network.attacker_wealth();
    let mut built = 0;
    for block in 1..=BLOCKS {
        let is_own = u64::from(network.chain.builder()? == 0);
        let clock =
            before.head().time_ms.0 + block * before.params().block_interval_ms.0 + 950 * is_own;
        network.interval =
            TimeMs(clock.saturating_sub(network.chain.state.head().time_ms.0).max(1));
        network.add_block()?;
        built += is_own;
    }
    let paid = before.pools().reward_pool.0 - network.chain.state.pools().reward_pool.0;
    let earned = (network.attacker_wealth() - wealth_before).unsigned_abs();
    Ok(ClockRow {
        blocks_permille: 1_000 * built / BLOCKS,
        rewards_permille: 1_000 * earned / paid,
    })
}
