//! Goal: shares and the counter of rewards give every delegator its due, and nobody gains by rounding. Method:
//! random bonds, unbonds, claims, rewards and slashes, beside a model that has no shares, visits every delegator
//! and computes in exact fractions.

use std::collections::{BTreeMap, VecDeque};

use num_rational::BigRational as Exact;
use palisade_ledger::money::{Compartment, Reason};
use palisade_protocol::digest::Address;
use palisade_protocol::events::Event;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Tx, TxBody, Unbond};
use palisade_protocol::units::{Amount, Shares, TimeMs};
use proptest::prelude::*;

use crate::evidence::double_vote;
use crate::founders::short_hold;
use crate::seats::Conduct;
use crate::staking::unjail;
use crate::world::{World, address};

const DELEGATORS: [&str; 3] = ["rich", "backer", "client-1"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Bond(usize, u64),
    /// This many sevenths of the delegation.
    Unbond(usize, u64),
    Claim(usize),
    Wait,
    WrongResult,
}

fn exact(number: u64) -> Exact {
    Exact::from_integer(number.into())
}

#[derive(Default)]
struct Holding {
    bonded: Exact,
    unbonding: VecDeque<Exact>,
    /// Earned, less claimed.
    rewards: Exact,
}

struct Trial {
    world: World,
    model: BTreeMap<Address, Holding>,
    /// Each conversion may be off by one upal.
    conversions: u64,
}

impl Trial {
    fn assert_close(&self, found: Amount, model: &Exact) {
        let (error, max) = (exact(found.0) - model, exact(self.conversions + 2));
        assert!(
            -max.clone() <= error && error <= max,
            "{found}, and the model has {}",
            model.to_integer()
        );
    }

    /// Applies a block with the validators' reports and this transaction, which may be refused.
    fn block(&mut self, tx: Option<Verified<Tx>>) {
        let (id, before) = (self.world.validator("a"), self.world.fork());
        self.world.select_block(&[tx.into_iter().collect(), self.world.reports()].concat());
        let block = self.world.last.clone().unwrap();
        let (old, new) = (before.row("a").pool, self.world.row("a").pool);
        for event in &block.events {
            self.follow_transaction(event, &before);
        }
        let bonded = self.model.values().fold(exact(0), |sum, it| sum + &it.bonded);
        for reward in block.moves.iter().filter(|it| it.to == Compartment::Unclaimed(id)) {
            for holding in self.model.values_mut() {
                holding.rewards += exact(reward.amount.0) * &holding.bonded / &bonded;
            }
        }
        block.events.iter().for_each(|event| self.follow_end_of_block(event));
        if self.world.moved(Reason::SlashBurn) == 0 {
            // What a sender gained by rounding, the other shares would lose.
            assert!(
                exact(new.tokens.0) * exact(old.shares().0)
                    >= exact(old.tokens.0) * exact(new.shares().0)
            );
        }
        for (delegator, holding) in &self.model {
            let row = self.world.state.delegation(id, *delegator);
            self.assert_close(new.value(row.shares), &holding.bonded);
            self.assert_close(new.rewards_of(&row), &holding.rewards);
        }
        self.world.state.check_invariants().unwrap();
    }

    fn follow_transaction(&mut self, event: &Event, before: &World) {
        match *event {
            Event::Bonded { delegator, amount, .. } => {
                self.model.entry(delegator).or_default().bonded += exact(amount.0)
            }
            Event::RewardsClaimed { delegator, amount, .. } => {
                self.model.get_mut(&delegator).unwrap().rewards -= exact(amount.0)
            }
            Event::Unbonding { validator, delegator, .. } => {
                let [old, new] = [before, &self.world]
                    .map(|it| exact(it.state.delegation(validator, delegator).shares.0));
                let holding = self.model.get_mut(&delegator).unwrap();
                let stays = &holding.bonded * new / old;
                holding.unbonding.push_back(&holding.bonded - &stays);
                holding.bonded = stays;
            }
            _ => return,
        }
        self.conversions += 1;
    }

    fn follow_end_of_block(&mut self, event: &Event) {
        match *event {
            Event::Slashed { amount, job, .. } => {
                let parts: Vec<_> = self
                    .model
                    .iter_mut()
                    .filter(|(owner, _)| job.is_none() || **owner == address("a/operator"))
                    .flat_map(|(_, it)| it.unbonding.iter_mut().chain([&mut it.bonded]))
                    .collect();
                let total = parts.iter().fold(exact(0), |sum, part| sum + &**part);
                let kept = (&total - exact(amount.0)) / total;
                parts.into_iter().for_each(|part| *part *= &kept);
            }
            Event::Unbonded { delegator, amount, .. } => {
                let due = self.model.get_mut(&delegator).unwrap().unbonding.pop_front().unwrap();
                self.assert_close(amount, &due);
                self.conversions += 1;
            }
            _ => {}
        }
    }

    fn take(&mut self, step: Step) {
        let (world, row) = (&self.world, self.world.row("a"));
        let tx = match step {
            Step::Bond(who, upal) => Some(world.delegate(DELEGATORS[who], "a", Amount(upal))),
            Step::Unbond(who, sevenths) => {
                let validator = world.validator("a");
                let shares = Shares(
                    world.state.delegation(validator, address(DELEGATORS[who])).shares.0 * sevenths
                        / 7,
                );
                Some(world.wallet(DELEGATORS[who], TxBody::Unbond(Unbond { validator, shares })))
            }
            Step::Claim(who) => Some(world.claim(DELEGATORS[who], "a")),
            // After two slashes it still has a third of the power, which `loses_all` needs.
            Step::WrongResult
                if row.self_bond() > Amount::pal(1_400)
                    && world.state.live_jobs().next().is_none()
                    && world.state.held_slashes.is_empty() =>
            {
                Some(world.job_of("client-0", world.spec("m")).1)
            }
            _ => row.jail.map(|_| unjail(world, "a", world.height())),
        };
        self.block(tx);
    }

    fn wait_until(&mut self, condition: impl Fn(&World) -> bool) {
        while !condition(&self.world) {
            self.take(Step::Wait);
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..3_usize, 1_000_000..20_000_000_u64).prop_map(|(who, upal)| Step::Bond(who, upal)),
        2 => (0..3_usize, 1..=7_u64).prop_map(|(who, part)| Step::Unbond(who, part)),
        2 => (0..3_usize).prop_map(Step::Claim),
        2 => Just(Step::Wait),
        1 => Just(Step::WrongResult),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn shares_follow_a_model_in_exact_fractions(
        steps in prop::collection::vec(step(), 20..60),
        loses_all: bool,
    ) {
        run(&steps, loses_all);
    }
}

fn run(steps: &[Step], loses_all: bool) {
    let params = Params {
        unbonding_blocks: 12,
        unbonding_ms: TimeMs(12_000),
        evidence_age_blocks: 10,
        evidence_age_ms: TimeMs(10_000),
        jail_wrong_blocks: 1,
        ..short_hold()
    };
    let mut world = World {
        block_ms: 997,
        ..World::with(params, &[("a", 1_500), ("b", 1_100), ("c", 1_100)]).rewarding()
    };
    world.tell(["a"], Conduct::Wrong(1));
    let own = Holding { bonded: exact(Amount::pal(1_500).0), ..Holding::default() };
    let mut trial = Trial { world, model: [(address("a/operator"), own)].into(), conversions: 0 };
    steps.iter().for_each(|step| trial.take(*step));
    let is_calm = |world: &World| {
        !world.state.has_work()
            && world.state.held_slashes.is_empty()
            && world.state.unbonding.is_empty()
            && world.row("a").jail.is_none()
    };
    trial.wait_until(is_calm);
    if loses_all {
        trial.block(Some(crate::staking::activate(&trial.world, "a")));
        (0..2).for_each(|_| trial.take(Step::Wait));
        trial.block(Some(double_vote(&trial.world, "a", trial.world.height())));
        trial.wait_until(|world| world.state.held_slashes.is_empty());
        assert_eq!(trial.world.row("a").pool.tokens, Amount::ZERO);
    }
    (0..3).for_each(|who| trial.take(Step::Unbond(who, 7)));
    trial.wait_until(is_calm);
    assert_eq!(trial.world.row("a").pool.delegations, u64::from(!loses_all));
}
