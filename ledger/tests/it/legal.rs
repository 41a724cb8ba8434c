//! Property tests of chain parameters: valid parameters give a working chain, and `Params::check`
//! names the rule that invalid ones break.
//!
//! The parameters are random, and many are at the bounds of their valid range. A chain counts as
//! working if it settles the largest possible job, slashes a double vote that is reported at the
//! last moment, and pays out unbonded stake.

use ledger::jobs::Phase;
use ledger::money::Reason;
use proptest::prelude::*;
use protocol::params::{Params, ParamsError};
use protocol::tx::{TxBody, Unbond};
use protocol::units::{Amount, Fuel, Height, TimeMs};

use crate::evidence::double_vote;
use crate::world::{World, address};

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// A chain whose validators each have the minimum bond, rounded up to whole PAL.
fn world_with_min_bonds(params: Params, validators: usize) -> World {
    let pal = params.self_bond_min.0.div_ceil(1_000_000);
    let stakes: Vec<_> = NAMES.iter().take(validators).map(|name| (*name, pal)).collect();
    World::with(params, &stakes)
}

/// Runs a job with the maximum fuel limit, whose seats send each transaction one block late.
fn assert_largest_job_settles(world: &mut World) {
    let params = world.state.params().clone();
    let mut spec = world.spec("largest");
    spec.fuel_limit = params.job_fuel_max;
    spec.max_price = params.price_min(spec.k, spec.fuel_limit);
    let job = world.submit(spec);
    let mut delayed = Vec::new();
    for _ in 0..2 * params.longest_job_blocks() {
        if world.phase(job).is_end() {
            break;
        }
        let now = if delayed.is_empty() { world.seat_messages(job) } else { Vec::new() };
        world.block(&delayed);
        delayed = now;
    }
    assert_eq!(world.phase(job), Phase::Settled, "{params:?}");
}

fn unbond_all(world: &World, name: &str) -> protocol::signed::Verified<protocol::tx::Tx> {
    let amount = world.row(name).bonded;
    world.wallet(&format!("{name}/operator"), TxBody::Unbond(Unbond { amount }))
}

/// Validators a and b unbond in one block. Validator a votes twice at its last height in the set
/// and is reported in the last block before the evidence expires; it must still be slashed.
/// Validator b must get its whole stake back.
fn assert_unbonding_outlasts_evidence(world: &mut World) {
    let params = world.state.params().clone();
    let interval = params.block_interval_ms.0;
    let honest_stake = world.row("b").bonded;
    let txs = [unbond_all(world, "a"), unbond_all(world, "b")];
    world.block(&txs);
    let balance_before = world.balance("b/operator");
    let offence = world.height().next();
    world.blocks(1);
    loop {
        let (height, time) = (world.height(), world.state.head().time_ms.0);
        let after_next = (height.plus(2), TimeMs(time + 2 * interval));
        if world.state.evidence_expired(offence, after_next.0, after_next.1) {
            break;
        }
        world.blocks(1);
    }
    let report = double_vote(world, "a", offence);
    world.block(&[report]);
    let moves = &world.last.as_ref().unwrap().moves;
    let burned = moves.iter().any(|movement| movement.reason == Reason::SlashBurn);
    assert!(burned, "the offender's stake was gone: {params:?}");
    world.blocks(params.unbonding_blocks.max(params.unbonding_ms.0 / interval));
    assert!(world.state.unbonding.is_empty(), "stake never comes back: {params:?}");
    assert!(world.balance("b/operator") >= balance_before.saturating_add(honest_stake));
}

fn assert_chain_works(params: Params, validators: usize) {
    let mut world = world_with_min_bonds(params, validators);
    assert_largest_job_settles(&mut world);
    assert_unbonding_outlasts_evidence(&mut world);
    assert!(world.state.accounts.contains(&address("rich")));
}

prop_compose! {
    /// Random committee sizes, windows and fuel limits.
    fn job_params()(
        k in 1_u16..4,
        eligible_per_seat in 1_u64..3,
        eligible_stake_thirds in 0_u64..3,
        seats_max in prop::sample::select(vec![2_u64, 3, 8, 32]),
        commit_slack_blocks in 3_u64..6,
        reveal_blocks in 3_u64..6,
        fuel_per_block in prop::sample::select(vec![1_u64, 500_000_000, 1 << 40]),
        blocks_of_work in 1_u64..9,
        price in prop::sample::select(vec![0_u64, 10, 1_000]),
    ) -> Params {
        let job_fuel_max = Fuel((fuel_per_block * blocks_of_work).min(20_000_000_000));
        Params {
            k, eligible_per_seat, eligible_stake_thirds, seats_max, commit_slack_blocks, reveal_blocks,
            fuel_per_block: Fuel(fuel_per_block),
            job_fuel_max,
            fuel_price_per_million: Amount(price),
            ..Params::local()
        }
    }
}

prop_compose! {
    /// Valid parameters whose windows and bonds are at the bounds that `Params::check` allows.
    fn boundary_params()(
        job_params in job_params(),
        interval in prop::sample::select(vec![1_u64, 500, 60_000]),
        evidence_age_blocks in 10_u64..30,
        seat_base in prop::sample::select(vec![1_u64, 10_000, 100_000_000]),
        seat_bond_multiple in prop::sample::select(vec![0_u64, 25]),
        activation_blocks in prop::sample::select(vec![2_u64, 100_000_000]),
    ) -> Params {
        let fuel_per_block = job_params.fuel_per_block.0.min(interval * 1_000_000);
        let mut params = Params {
            block_interval_ms: TimeMs(interval),
            idle_block_interval_ms: TimeMs(interval),
            fuel_per_block: Fuel(fuel_per_block),
            job_fuel_max: Fuel(job_params.job_fuel_max.0.min(8 * fuel_per_block)),
            evidence_age_blocks,
            evidence_age_ms: TimeMs(10 * interval),
            unbonding_ms: TimeMs(12 * interval),
            seat_base: Amount(seat_base),
            seat_bond_min: Amount(1),
            seat_bond_multiple,
            activation_blocks,
            jail_wrong_blocks: 1,
            jail_doubling_blocks: 3,
            job_record_blocks: 1,
            ..job_params
        };
        params.validators_max = 8;
        params.unbonding_blocks = evidence_age_blocks + params.longest_job_blocks();
        params.cohort_freeze_blocks = params.longest_job_blocks();
        params.self_bond_min = Amount((2 * params.seat_bond(params.job_fuel_max).0).max(100));
        params
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn chains_with_parameters_at_their_bounds_work(params in boundary_params(), extra in 0_usize..2) {
        prop_assert_eq!(params.check(), Ok(()));
        let eligible = usize::from(params.k) * usize::try_from(params.eligible_per_seat).unwrap();
        assert_chain_works(params, (eligible + extra).clamp(2, 8));
    }

    /// Replaces one parameter of the local preset with an arbitrary value, including the extremes.
    #[test]
    fn one_arbitrary_parameter_is_refused_or_works(
        name in prop::sample::select(Params::NAMES),
        value in prop_oneof![
            prop::sample::select(vec![0, 1, 2, 3, u64::from(u16::MAX), 1 << 59, u64::MAX]),
            1_u64..1_000,
            any::<u64>(),
        ],
    ) {
        let mut params = Params::local();
        if params.set(name, value).is_err() {
            return Ok(());
        }
        match params.check() {
            Ok(()) => {
                let blocks = params.unbonding_blocks.max(params.unbonding_ms.0 / params.block_interval_ms.0);
                let validators = u64::from(params.k) * params.eligible_per_seat;
                let validators = usize::try_from(validators.max(2)).unwrap();
                // The chain is not run if unbonding takes too long, or if it needs too many
                // validators or too large a bond.
                if blocks < 1_000 && validators <= NAMES.len() && params.self_bond_min < Amount::pal(1_000_000) {
                    assert_chain_works(params, validators);
                }
            }
            Err(ParamsError::Zero(zero)) => prop_assert_eq!(zero, name),
            Err(ParamsError::Relation { left, right, .. }) => prop_assert!(left < right),
            Err(other) => prop_assert!(false, "{}", other),
        }
    }
}

/// The length of the longest job stays small even for extreme valid parameters. A deadline that
/// saturated would never be reached.
#[test]
fn windows_of_the_largest_valid_parameters_are_finite() {
    let params = Params {
        seats_max: 1_024,
        reveal_blocks: 500,
        unbonding_blocks: 100_000_000,
        cohort_freeze_blocks: 100_000_000,
        ..Params::network()
    };
    assert_eq!(params.check(), Ok(()));
    assert!(Height(0).plus(params.longest_job_blocks()) < Height(10_000));
}
