//! Attacks on slashes and rewards, each by the first validator of a chain.

use palisade_protocol::events::Event;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{Bond, TxBody, Unbond};
use palisade_protocol::units::{Amount, Height, Round, Shares, TimeMs};
use serde::Serialize;

use super::chain::{ChainSetup, Signer};
use super::network::Network;
use super::play::{FUEL, small_model};
use super::strategy::{Behaviour, Conduct, Group, MEMBERS_CLIENT};
use crate::ledger_app::double_vote;

/// Holds and unbonding last for weeks, so this many blocks stand for a day.
const DAY_BLOCKS: u64 = 8;
/// How long an operator, or the thief of its key, keeps lying.
const LYING_DAYS: u64 = 45;
const DELEGATED: Amount = Amount::pal(50_000);

/// Amounts are in upal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct SlashRow {
    pub(super) attack: &'static str,
    pub(super) slashes: u64,
    pub(super) operator_loss: i64,
    /// Of a delegator that unbonds when the attack begins, if there is one.
    pub(super) delegator: Option<Payout>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct Payout {
    pub(super) loss: i64,
    pub(super) days: u64,
}

/// The shares of a validator whose clock is 950 ms ahead, in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct ClockRow {
    pub(super) blocks_permille: u64,
    pub(super) rewards_permille: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Liar {
    /// Has only the session key, so it cannot leave jail.
    Thief,
    Operator,
}

pub(super) fn slashes(seed: u64) -> Result<Vec<SlashRow>, String> {
    Ok(vec![
        report_oneself(seed)?,
        keep_lying("steal a session key", Liar::Thief, seed)?,
        keep_lying("lie once a fortnight", Liar::Operator, seed)?,
    ])
}

/// The network preset, with the periods of stake scaled to [`DAY_BLOCKS`].
fn short_days() -> Params {
    let mut params = Params::network();
    let idle_day_blocks = 86_400_000 / params.idle_block_interval_ms.0;
    params.jail_wrong_blocks = params.jail_wrong_blocks * DAY_BLOCKS / idle_day_blocks;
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
fn delegate(network: &mut Network, delegator: Signer, amount: Amount) -> Result<(), String> {
    let (validator, power) = (network.chain.validators[0], network.chain.state.starting_power());
    network.chain.send(delegator, TxBody::Bond(Bond { validator, amount }));
    network.add_block()?;
    network.chain.send(Signer::Session(0), TxBody::Activate(network.chain.heartbeat(0)));
    network.run_until(|chain| chain.state.starting_power() > power)
}

/// A validator grows from 3 % to 35 % of the power. Before anybody can prove that it signs twice with that
/// share, it reports itself for the first height.
fn report_oneself(seed: u64) -> Result<SlashRow, String> {
    let bonds = [10_000, 100_000, 100_000, 100_000].map(Amount::pal).to_vec();
    let setup = ChainSetup { params: short_days(), ..ChainSetup::new(seed, bonds) };
    let mut network = Network::new(setup, 1, Conduct::HONEST)?;
    delegate(&mut network, MEMBERS_CLIENT, Amount::pal(150_000))?;
    let (wealth_before, chain) = (network.attacker_wealth(), &mut network.chain);
    let key = chain.keys.consensus(0, 0);
    let evidence =
        double_vote((key.public(), &key), &chain.state.chain_id(), Height(1), Round::ZERO);
    chain.send(MEMBERS_CLIENT, TxBody::SubmitEvidence(evidence));
    network.add_block()?;
    let slashes = network.chain.state.held_slashes.len() as u64;
    network.run_until(|chain| chain.state.held_slashes.is_empty())?;
    let operator_loss = wealth_before - network.attacker_wealth();
    Ok(SlashRow { attack: "double-sign, report first", slashes, operator_loss, delegator: None })
}

/// The validator lies in every seat that it gets, while a job arrives in every second block.
fn keep_lying(attack: &'static str, liar: Liar, seed: u64) -> Result<SlashRow, String> {
    let (members, bonds) = Group::One.bonds(7);
    let setup = ChainSetup { params: short_days(), ..ChainSetup::new(seed, bonds) };
    let conduct = Conduct { behaviour: Behaviour::Lie, ..Conduct::HONEST };
    let mut network = Network::new(setup, members, conduct)?;
    network.publish(Signer::Ordinary, &[small_model()])?;
    delegate(&mut network, Signer::Ordinary, DELEGATED)?;
    let validator = network.chain.validators[0];
    let unbond = Unbond { validator, shares: Shares(DELEGATED.0) };
    network.chain.send(Signer::Ordinary, TxBody::Unbond(unbond));

    let mut row = SlashRow { attack, slashes: 0, operator_loss: 0, delegator: None };
    for block in 0..LYING_DAYS * DAY_BLOCKS {
        let chain = &mut network.chain;
        let jail = chain.state.validators.get(&validator).and_then(|row| row.jail);
        if liar == Liar::Operator && jail.is_some_and(|jail| jail.until <= chain.state.height()) {
            chain.send(Signer::Operator(0), TxBody::Unjail(chain.heartbeat(0)));
        }
        if block.is_multiple_of(2) {
            chain.submit(Signer::Ordinary, chain.spec(small_model(), FUEL));
        }
        for event in network.add_block()? {
            match event {
                Event::SlashHeld { amount, .. } => {
                    row.slashes += 1;
                    row.operator_loss += amount.0.cast_signed();
                }
                Event::Unbonded { amount, .. } => {
                    let loss = DELEGATED.0.cast_signed() - amount.0.cast_signed();
                    row.delegator = Some(Payout { loss, days: block / DAY_BLOCKS });
                }
                _ => {}
            }
        }
    }
    let payout = row.delegator.ok_or_else(|| format!("{attack}: the delegator is not paid out"))?;
    Ok(SlashRow { operator_loss: row.operator_loss - payout.loss, ..row })
}

/// One of four validators stamps its blocks 950 ms ahead. The others use their clocks, as far as the time of
/// the last block allows.
pub(super) fn clock_ahead(seed: u64) -> Result<ClockRow, String> {
    const BLOCKS: u64 = 1_000;
    let (members, bonds) = Group::One.bonds(4);
    let setup =
        ChainSetup { reward_pool: Amount::pal(100_000_000), ..ChainSetup::new(seed, bonds) };
    let mut network = Network::new(setup, members, Conduct::HONEST)?;
    let (before, wealth_before) = (network.chain.state.clone(), network.attacker_wealth());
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
