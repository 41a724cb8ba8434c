//! Property tests of chain parameters: valid parameters give a working chain, and `Params::check`
//! names the rule that invalid ones break.
//!
//! The parameters are random, and many are at the bounds of their valid range. A chain counts as
//! working if it settles the largest possible job, slashes a double vote that is reported at the
//! last moment, and pays out unbonded stake.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::money::MoveReason;
use palisade_protocol::job::JobSpec;
use palisade_protocol::params::{Params, ParamsError};
use palisade_protocol::units::{Amount, Fuel, TimeMs};
use proptest::prelude::*;

use crate::evidence::double_vote;
use crate::world::{LedgerWorld, address};

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// A chain whose validators each have the minimum bond, rounded up to whole PAL.
fn world_with_min_bonds(params: Params, validators: usize) -> LedgerWorld {
    let pal = params.self_bond_min.0.div_ceil(1_000_000);
    let stakes: Vec<_> = NAMES.iter().take(validators).map(|name| (*name, pal)).collect();
    LedgerWorld { block_ms: params.block_interval_ms.0, ..LedgerWorld::with(params, &stakes) }
}

/// Runs a job with the maximum fuel limit, whose seats send each report one block late.
fn assert_largest_job_settles(world: &mut LedgerWorld) {
    let params = world.state.params().clone();
    let job = world
        .submit(world.priced(JobSpec { fuel_limit: params.job_fuel_max, ..world.spec("largest") }));
    for _ in 0..2 {
        let reports = world.reports();
        world.block(&[]);
        world.select_block(&reports);
    }
    assert_eq!(world.phase(job), JobPhase::Settled, "{params:?}");
    assert_ne!(world.head(job).amounts.paid, Amount::ZERO);
}

fn unbond_all(
    world: &LedgerWorld,
    name: &str,
) -> palisade_protocol::signed::Verified<palisade_protocol::tx::Tx> {
    let amount = world.row(name).bond;
    world.unbond_own(&format!("{name}/operator"), amount)
}

/// Validators a and b unbond in one block. Validator a votes twice at its last height in the set
/// and is reported in the last block before the evidence expires; it must still be slashed.
/// Validator b must get its whole stake back.
fn assert_unbonding_outlasts_evidence(world: &mut LedgerWorld) {
    let params = world.state.params().clone();
    let interval = params.block_interval_ms.0;
    let honest_stake = world.row("b").bond;
    let txs = [unbond_all(world, "a"), unbond_all(world, "b")];
    world.block(&txs);
    let balance_before = world.balance("b/operator");
    let offence = world.height().next();
    world.blocks(1);
    loop {
        let height = world.height();
        let time = world.state.head().time_ms.0;
        let after_next = (height.plus(2), TimeMs(time + 2 * interval));
        if world.state.evidence_expired(offence, after_next.0, after_next.1) {
            break;
        }
        world.blocks(1);
    }
    let report = double_vote(world, "a", offence);
    world.block(&[report]);
    while !world.state.held_slashes.is_empty() {
        world.blocks(1);
    }
    let moves = &world.last.as_ref().unwrap().moves;
    let burned = moves.iter().any(|movement| movement.reason == MoveReason::SlashBurn);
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
    /// Valid parameters whose periods and bonds are at the bounds that `Params::check` allows.
    fn boundary_params()(
        interval in prop::sample::select(vec![1_u64, 500, 60_000]),
        slack in 3_u64..6,
        blocks_of_work in 1_u64..9,
        evidence_age_blocks in 10_u64..30,
        seat_base in prop::sample::select(vec![1_u64, 10_000, 100_000_000]),
        price in prop::sample::select(vec![0_u64, 10, 1_000]),
        activation_blocks in prop::sample::select(vec![1_u64, 100_000_000]),
    ) -> Params {
        let fuel_per_block = interval.min(5_000) * 1_000_000;
        Params {
            block_interval_ms: TimeMs(interval),
            idle_block_interval_ms: TimeMs(interval),
            fuel_per_block: Fuel(fuel_per_block),
            job_fuel_max: Fuel(blocks_of_work * fuel_per_block),
            short_work_max: Fuel(5_000_000),
            short_capacity: Fuel(5_000_000),
            seat_slack_blocks: slack,
            file_wait_blocks: 1,
            reveal_blocks: slack,
            job_record_blocks: slack,
            evidence_age_blocks,
            evidence_age_ms: TimeMs(10 * interval),
            slash_hold_ms: TimeMs(10 * interval),
            slash_hold_blocks: 10,
            voting_blocks: 5,
            voting_ms: TimeMs(5 * interval),
            unbonding_blocks: evidence_age_blocks + 2,
            unbonding_ms: TimeMs(12 * interval),
            seat_base: Amount(seat_base),
            fuel_price_per_million: Amount(price),
            self_bond_min: Amount(100),
            wrong_slash_min: Amount(100),
            activation_blocks,
            ..Params::local()
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn chains_with_parameters_at_their_bounds_work(params in boundary_params(), validators in 2_usize..=8) {
        prop_assert_eq!(params.check(), Ok(()));
        assert_chain_works(params, validators);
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
        params.set(name, value).unwrap();
        match params.check() {
            Ok(()) => {
                let blocks = params.unbonding_blocks.max(params.unbonding_ms.0 / params.block_interval_ms.0);
                // The chain is not run if unbonding takes too long, or if the fixture's accounts and
                // answers do not fit it.
                let fits = params.validators_max >= 4
                    && params.self_bond_min < Amount::pal(1_000_000)
                    && params.largest_price(2) < Amount::pal(1_000)
                    && params.job_fuel_max >= Fuel(1_000_000);
                if blocks < 1_000 && fits {
                    assert_chain_works(params, 4);
                }
            }
            Err(ParamsError::Zero(zero)) => prop_assert_eq!(zero, name),
            Err(ParamsError::Relation { left, right, .. }) => prop_assert!(left < right),
            Err(other) => prop_assert!(false, "{}", other),
        }
    }
}
