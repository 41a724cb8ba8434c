//! Delegation: power, rewards, commission, and the slashes that reach delegators.

use palisade_ledger::TxError;
use palisade_ledger::money::Reason;
use palisade_protocol::events::Event;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{ClaimRewards, SetCommission, Tx, TxBody};
use palisade_protocol::units::{Amount, Height, Round};

use crate::evidence::double_vote;
use crate::seats::Conduct;
use crate::staking::activate;
use crate::world::{World, address};

impl World {
    /// With a reward pool that pays one PAL for the first two seconds.
    pub(crate) fn rewarding(self) -> Self {
        self.founded(|genesis| genesis.reward_pool = Amount::pal(1_000_000))
    }

    pub(crate) fn stake(&self, account: &str, validator: &str) -> Amount {
        let id = self.validator(validator);
        self.row(validator)
            .pool
            .value(self.state.slashable_shares(id, &self.state.delegation(id, address(account))))
    }

    pub(crate) fn rewards(&self, account: &str, validator: &str) -> Amount {
        self.row(validator)
            .pool
            .rewards_of(&self.state.delegation(self.validator(validator), address(account)))
    }

    pub(crate) fn claim(&self, account: &str, validator: &str) -> Verified<Tx> {
        self.wallet(
            account,
            TxBody::ClaimRewards(ClaimRewards { validator: self.validator(validator) }),
        )
    }

    /// Delegates, and steps until the stake has power.
    pub(crate) fn back(&mut self, account: &str, validator: &str, pal: u64) {
        self.block(&[self.delegate(account, validator, Amount::pal(pal))]);
        self.block(&[activate(self, validator)]);
        self.blocks(2);
    }

    /// Lets a validator attest a wrong result, whose slash is then held.
    pub(crate) fn contradict(&mut self, name: &str) {
        self.tell([name], Conduct::Wrong(1));
        let job = self.submit_to(&[name]);
        self.run(job);
        self.tell([name], Conduct::Honest);
        assert!(self.state.held_slashes_of(&self.validator(name)).next().is_some());
    }

    /// What the last block has moved for this reason, in upal.
    pub(crate) fn moved(&self, reason: Reason) -> u64 {
        let moves = self.last.iter().flat_map(|block| &block.moves);
        moves.filter(|it| it.reason == reason).fold(0, |sum, it| sum + it.amount.0)
    }
}

#[test]
fn delegated_stake_has_power_after_a_heartbeat_and_up_to_twenty_times_the_operators() {
    let mut world = World::with(Params::local(), &[("small", 200), ("large", 20_000)]);
    world.block(&[world.delegate("rich", "small", Amount::pal(1_000))]);
    assert_eq!(world.row("small").active_stake, Amount::pal(200));
    // A further delegation does not void a heartbeat that is on its way.
    let heartbeat = activate(&world, "small");
    world.block(&[world.delegate("rich", "small", Amount::pal(1_000))]);
    world.block(std::slice::from_ref(&heartbeat));
    assert_eq!(world.row("small").active_stake, Amount::pal(2_200));
    world.block(&[world.delegate("rich", "small", Amount::pal(2_500))]);
    assert_eq!(world.refused(heartbeat).code(), "staking.stale_heartbeat", "a copy");
    world.block(&[activate(&world, "small")]);
    for power in [4_000, 2_400, 0] {
        assert_eq!(world.row("small").active_stake, Amount::pal(power));
        assert!(!world.row("small").awaits_heartbeat(world.height(), world.state.params()));
        world.block(&[
            world.unbond_own("small/operator", world.row("small").self_bond().min(Amount::pal(80)))
        ]);
    }
    assert_eq!(world.refused(world.delegate("rich", "small", Amount::pal(1))), TxError::Exited);
    world.block(&[world.undelegate("rich", "small", Amount::pal(4_500))]);
    world.step_until(|world| world.state.unbonding.is_empty());
    assert_eq!(
        (world.row("small").pool.tokens, world.row("small").pool.delegations),
        (Amount::ZERO, 0)
    );
    assert!(world.balance("rich") > Amount::pal(4_999));
}

#[test]
fn nobody_moves_the_stake_or_rewards_of_another() {
    let mut world = World::new().rewarding();
    world.back("rich", "alice", 500);
    world.blocks(20);
    for (account, pal) in [("client-0", 1), ("alice/operator", 1_001)] {
        assert_eq!(
            world.refused(world.undelegate(account, "alice", Amount::pal(pal))).code(),
            "staking.not_bonded"
        );
    }
    assert_eq!(world.refused(world.claim("client-0", "alice")), TxError::NoRewards);
    assert_eq!(world.stake("rich", "alice"), Amount::pal(500));
}

#[test]
fn a_block_earns_by_the_interval_before_it_up_to_two_seconds() {
    for (block_ms, reward) in [(500, 250_000), (2_000, 1_000_000), (60_000, 1_000_000)] {
        let mut world = World { block_ms, ..World::new().rewarding() };
        world.blocks(1);
        world.block_ms = 1_000;
        world.blocks(1);
        assert_eq!(
            (world.moved(Reason::Commission), world.moved(Reason::Reward)),
            (reward / 10, reward / 10 * 9)
        );
    }
}

/// Blocks come every half second, and mallory stamps its own 950 ms later.
#[test]
fn a_clock_that_is_ahead_earns_no_more_than_its_blocks() {
    let mut world = World::new().rewarding();
    let (mut clock, mut blocks, mut rewards) = (world.state.head().time_ms.0, [0; 2], [0; 2]);
    for _ in 0..400 {
        let roster = world.state.roster(world.height().next()).unwrap();
        let is_ahead = roster.proposer(Round::ZERO).unwrap().id == world.validator("mallory");
        clock += 500;
        let stamp = clock + if is_ahead { 950 } else { 0 };
        world.block_ms = stamp.saturating_sub(world.state.head().time_ms.0);
        world.blocks(1);
        if world.height() > Height(64) {
            blocks[usize::from(is_ahead)] += 1;
            rewards[usize::from(is_ahead)] += world.moved(Reason::Reward);
        }
    }
    for mean in [0, 1].map(|group| rewards[group] / blocks[group]) {
        assert!(mean.abs_diff(225_000) < 2_250, "{rewards:?} for {blocks:?} blocks");
    }
}

#[test]
fn the_rewards_of_seats_are_not_shared() {
    let mut world = World::new();
    world.back("rich", "alice", 100);
    let job = world.submit_to(&["alice"]);
    let (rewards, balance) = (world.rewards("rich", "alice"), world.balance("alice/operator"));
    world.run(job);
    assert_eq!(world.rewards("rich", "alice"), rewards);
    assert_eq!(world.balance("alice/operator"), balance.saturating_add(crate::seats::REWARD));
    assert_eq!(world.row("alice").earnings.seats, crate::seats::REWARD);
}

#[test]
fn a_higher_commission_waits_for_the_unbonding_period() {
    let mut world = World::with(Params::local(), &[("a", 1_000)]).rewarding();
    let set = |world: &World, rate_bps| {
        world.wallet("a/operator", TxBody::SetCommission(SetCommission { rate_bps }))
    };
    assert_eq!(world.refused(set(&world, 10_001)).code(), "staking.bad_commission");
    world.block(&[set(&world, 0)]);
    assert_eq!(world.moved(Reason::Commission), 0);
    world.block(&[set(&world, 10_000)]);
    // The period's 60 seconds are longer than its 100 blocks.
    assert_eq!(world.step_until(|world| world.moved(Reason::Commission) > 0), 120);
    assert_eq!(world.moved(Reason::Reward), 0);
}

/// Two copies of one chain, in which mallory either declines its seat or gets it wrong.
#[test]
fn a_delegator_does_no_better_with_a_validator_that_runs_no_job() {
    let mut world = World::new().rewarding();
    world.back("rich", "mallory", 400);
    let job = world.submit_to(&["mallory"]);
    let mut idle = world.fork();
    idle.tell(["mallory"], Conduct::Decline(DeclineReason::Unavailable));
    world.tell(["mallory"], Conduct::Wrong(1));
    world.run(job);
    world.end_holds();
    idle.step_until(|idle| idle.height() == world.height());
    assert_eq!(world.row("mallory").self_bond(), Amount::pal(950));
    assert_eq!(world.stake("rich", "mallory"), idle.stake("rich", "mallory"));
    assert!(idle.rewards("rich", "mallory") > Amount::ZERO);
    assert!(world.rewards("rich", "mallory") >= idle.rewards("rich", "mallory").share(999, 1_000));
}

#[test]
fn moving_stake_around_a_verdict_does_not_change_the_slash() {
    let mut world = World::new();
    world.tell(["mallory"], Conduct::Wrong(1));
    let job = world.submit_to(&["mallory"]);
    world.block(&[world.unbond_own("mallory/operator", Amount::pal(700))]);
    world.run(job);
    world.block(&[world.bond_own("mallory/operator", Amount::pal(333))]);
    world.block(&[world.unbond_own("mallory/operator", Amount::pal(7))]);
    world.block(&[world.delegate("rich", "mallory", Amount::pal(100))]);
    world.end_holds();
    assert_eq!(world.stake("mallory/operator", "mallory"), Amount::pal(1_333 - 50));
    assert_eq!(world.stake("rich", "mallory"), Amount::pal(100));
}

/// The entry of `rich` matures during the hold.
#[test]
fn no_delegator_leaves_a_pool_that_has_signed_twice() {
    let mut world = World::with(Params::local(), &[("a", 100_000), ("mallory", 1_000)]);
    world.back("rich", "mallory", 100);
    world.back("backer", "mallory", 100);
    world.block(&[world.undelegate("rich", "mallory", Amount::pal(100))]);
    world.blocks(60);
    let evidence = double_vote(&world, "mallory", world.height()).message().body.clone();
    world.block(&[world.session("a", evidence)]);
    world.block(&[world.undelegate("backer", "mallory", Amount::pal(100))]);
    let due = ["rich", "backer"].map(|name| world.balance(name).saturating_add(Amount::pal(95)));
    world.step_until(|world| world.state.unbonding.is_empty());
    assert_eq!(["rich", "backer"].map(|name| world.balance(name)), due);
}

#[test]
fn the_slash_for_double_signing_grows_with_the_stake_that_takes_part() {
    // Each has a twelfth, so (3x)² is 1/16, 4/16, 9/16 and 1.
    for (offenders, left) in [(1, 937_500_000), (2, 750_000_000), (3, 437_500_000), (4, 0)] {
        let mut world = World::of_equals(12);
        world.blocks(1);
        let names = &["a", "b", "c", "d"][..offenders];
        let evidence = |name: &&str| double_vote(&world, name, Height(1)).message().body.clone();
        let reports =
            names.iter().zip(0..).map(|(it, nonce)| world.wallet_at("rich", nonce, evidence(it)));
        world.block(&reports.collect::<Vec<_>>());
        world.end_holds();
        assert!(
            names.iter().all(|name| world.row(name).pool.tokens == Amount(left)),
            "{offenders}"
        );
        world.step_until(|world| world.state.unbonding.is_empty());
        world.block(&[double_vote(&world, "l", world.height())]);
        let (_, unrelated) = world.state.held_slashes.first().unwrap();
        assert!(unrelated.amount < Amount::pal(141), "alone, it has at most an eighth");
    }
}

#[test]
fn an_operator_does_not_profit_from_reporting_itself() {
    let mut world = World::with(Params::local(), &[("a", 100), ("b", 100_000)]);
    world.back("backer", "a", 1_900);
    world.block(&[double_vote(&world, "a", world.height())]);
    world.end_holds();
    assert_eq!(
        (world.stake("a/operator", "a"), world.stake("backer", "a")),
        (Amount::pal(95), Amount::pal(1_805))
    );
    // Five percent of the slash would be all that the operator has lost.
    let paid = Event::SlashPaid {
        validator: world.validator("a"),
        to: address("rich"),
        amount: Amount(2_500_000),
    };
    assert!(world.events.contains(&paid));
}
