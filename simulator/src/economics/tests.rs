//! Tests of the economics simulation: money is conserved, a seed determines the result, and single
//! strategies earn what a calculation by hand predicts. *Members* are the colluding validators that
//! follow a strategy.

use protocol::keys::simulated::SimulatedKeyScope;
use protocol::units::Amount;

use super::chain::Side;
use super::play::{self, Batch};
use super::strategy::{Behaviour, Group, Strategy};
use super::{EconomicsArgs, EdgeSign, Preset, report};
use crate::rng::Rng;

fn find_strategy(name: &str, group: Group) -> Strategy {
    let mut all = Strategy::all().into_iter();
    all.find(|s| s.name == name && s.group == group).unwrap()
}

/// Goal: no strategy creates or destroys money, and every job ends. Method: build the whole report,
/// which fails if the total supply has changed at the end of any batch of jobs.
#[test]
fn money_is_conserved_in_every_strategy() {
    let args = EconomicsArgs { presets: vec![Preset::Local], jobs: 20, seed: 3 };
    let report = report(&args).unwrap();
    let rows = &report.sections[0].rows;
    assert_eq!(rows.len(), Strategy::all().len());
    assert!(report.table().lines().count() > rows.len());
    // These two attacks must lose money, whatever the parameters are.
    let double_sign = rows.iter().find(|row| row.strategy == "double-sign, report").unwrap();
    assert_eq!(double_sign.verdict, EdgeSign::Negative);
    let crowd_out = rows.iter().find(|row| row.strategy == "crowd out").unwrap();
    assert_eq!(crowd_out.verdict, EdgeSign::Negative);
    assert_eq!(
        crowd_out.unserved_per_thousand, 0,
        "the jobs of the ordinary client must still be served"
    );
}

#[test]
fn the_same_seed_gives_the_same_profits() {
    let scope = SimulatedKeyScope::enter();
    let play = |seed| {
        let guess = find_strategy("guess", Group::One);
        play::play_strategy(Preset::Local, guess, 3, seed, &scope).unwrap()
    };
    let (one, same, other) = (play(5), play(5), play(6));
    assert_eq!((&one.profits, one.runs), (&same.profits, same.runs));
    assert_ne!(one.profits, other.profits);
}

/// A double vote is slashed by 5 % of a stake of 1,000 PAL, or 50 PAL. The reporter gets 5 % of
/// that, or 2.5 PAL, and its fee back. A validator that reports itself therefore loses 47.5 PAL.
#[test]
fn reporting_oneself_loses_forty_seven_and_a_half_pal() {
    let scope = SimulatedKeyScope::enter();
    let strategy = find_strategy("double-sign, report", Group::One);
    let mut batch = Batch::open(Preset::Local, strategy, Rng::new(9), &scope).unwrap();
    batch.chain.apply_block(&[]).unwrap();
    let before = batch.chain.member_wealth();
    batch.double_sign().unwrap();
    assert_eq!(before - batch.chain.member_wealth(), 47_500_000);
    assert_eq!(batch.chain.state.pools().burned, Amount(47_500_000));
    batch.chain.check().unwrap();
}

/// Members with a third of the stake submit jobs that no honest host can finish. The members must
/// lose money, and no honest validator may be jailed or charged with a missed seat.
#[test]
fn jobs_that_honest_validators_must_decline_cost_only_the_attackers() {
    let scope = SimulatedKeyScope::enter();
    let strategy = find_strategy("make others decline", Group::Third);
    let mut batch = Batch::open(Preset::Local, strategy, Rng::new(6), &scope).unwrap();
    let before = batch.chain.member_wealth();
    for _ in 0..60 {
        batch.run_job().unwrap();
    }
    assert!(batch.chain.member_wealth() < before);
    let validators = batch.chain.validators.iter();
    for validator in validators.filter(|validator| validator.side == Side::Honest) {
        let row = batch.chain.state.validators.get(&validator.id).unwrap();
        assert_eq!((row.jail, row.misses), (None, 0));
    }
    batch.chain.check().unwrap();
}

/// Members that hold a quorum of a committee claim that the input is unavailable. That must pay
/// less than honest work, even after the cost of the model runs.
#[test]
fn claiming_no_input_pays_less_than_the_work() {
    let scope = SimulatedKeyScope::enter();
    let play = |strategy: Strategy| {
        let mut batch = Batch::open(Preset::Local, strategy, Rng::new(8), &scope).unwrap();
        let before = batch.chain.member_wealth();
        for _ in 0..100 {
            batch.run_job().unwrap();
        }
        let costs = batch.runs * Preset::Local.run_cost().0;
        i128::from(batch.chain.member_wealth()) - i128::from(before) - i128::from(costs)
    };
    let claims = find_strategy("claim no input", Group::Third);
    assert!(play(claims) < play(claims.honest_baseline()));
}

/// A proposer can bias the committee draw by skipping its turn. Members with a third of the stake
/// do so, and commit to a wrong result whenever they get all seats of a job. The baseline is the
/// same members cheating on the same chains without biasing the draw.
#[test]
fn grinding_the_committee_draw_at_most_doubles_the_wrong_results() {
    let scope = SimulatedKeyScope::enter();
    let play = |strategy| play::play_strategy(Preset::Local, strategy, 100, 1, &scope).unwrap();
    let grinding = play(find_strategy("grind the draw", Group::Third));
    let baseline = play(find_strategy("lie when safe", Group::Third));
    println!("{} {} of {}", grinding.falsified, baseline.falsified, grinding.jobs);
    assert!(grinding.falsified <= 2 * baseline.falsified);
}

/// Members that share one run per job run the model less often, but are paid as for honest work.
#[test]
fn sharing_saves_runs_and_changes_no_payment() {
    // This many jobs make sure that some committee contains more than one member.
    const JOBS: u64 = 40;
    let scope = SimulatedKeyScope::enter();
    let share = find_strategy("share off-chain", Group::Third);
    let play = |strategy| {
        let mut batch = Batch::open(Preset::Local, strategy, Rng::new(4), &scope).unwrap();
        let before = batch.chain.member_wealth();
        for _ in 0..JOBS {
            batch.run_job().unwrap();
        }
        (batch.chain.member_wealth() - before, batch.runs)
    };
    let (shared_income, shared_runs) = play(share);
    let (separate_income, separate_runs) = play(share.honest_baseline());
    assert_eq!(share.behaviour, Behaviour::ShareRuns);
    assert_eq!(shared_income, separate_income);
    assert!(
        shared_runs < separate_runs && shared_runs <= JOBS,
        "{shared_runs} runs instead of {separate_runs}"
    );
}
