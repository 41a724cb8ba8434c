//! Tests of the parameter presets `local` and `network`, and of the prices and time windows that
//! are derived from them.

use super::*;

#[test]
fn presets_are_valid() {
    assert_eq!(Params::local().check(), Ok(()));
    assert_eq!(Params::network().check(), Ok(()));
}

/// With any block interval, the parameters stay valid and the commit window lasts at least as many
/// milliseconds as before. Below `min_interval`, some periods would have more blocks than
/// supported.
#[test]
fn changing_the_block_interval_never_shortens_the_commit_window() {
    for (preset, min_interval) in [(Params::local(), 1), (Params::network(), 50)] {
        let window_ms = |params: &Params| {
            params.block_interval_ms.0 * params.commit_window_blocks(params.job_fuel_max)
        };
        for interval in min_interval..=2_000 {
            let rescaled = preset.clone().with_block_interval(TimeMs(interval));
            assert_eq!(rescaled.check(), Ok(()), "{interval} ms");
            assert_eq!(rescaled.block_interval_ms.0, interval);
            assert!(window_ms(&rescaled) >= window_ms(&preset), "{interval} ms");
        }
    }
}

#[test]
fn entries_round_trip_and_errors_name_the_parameter() {
    let network = Params::network();
    assert_eq!(Params::from_entries(network.entries()), Ok(network.clone()));
    let mut fewer = network.entries();
    fewer.remove(0);
    assert_eq!(Params::from_entries(fewer), Err(ParamsError::Missing("block_interval_ms")));
    // The idle interval is optional and defaults to the block interval.
    let mut without_idle = network.entries();
    without_idle.retain(|(name, _)| *name != "idle_block_interval_ms");
    let without_idle = Params::from_entries(without_idle).unwrap();
    assert_eq!(without_idle.idle_block_interval_ms, without_idle.block_interval_ms);
    let mut more = network.entries();
    more.push(("hold_blocks", 1));
    assert_eq!(Params::from_entries(more), Err(ParamsError::Unknown("hold_blocks".to_owned())));
    let mut out_of_range = network.entries();
    out_of_range.push(("k", 1 << 20));
    assert!(matches!(Params::from_entries(out_of_range), Err(ParamsError::Value { .. })));
}

#[test]
fn unbonding_must_outlast_evidence_age_and_the_longest_job() {
    let mut params = Params::local();
    params.unbonding_blocks = params.evidence_age_blocks + params.longest_job_blocks();
    assert_eq!(params.check(), Ok(()));
    params.unbonding_blocks -= 1;
    assert!(matches!(params.check(), Err(ParamsError::Relation { .. })));
    params = Params::local();
    params.unbonding_ms.0 = params.evidence_age_ms.0 - 1;
    assert!(matches!(params.check(), Err(ParamsError::Relation { .. })));
}

#[test]
fn essential_parameters_must_not_be_zero() {
    for name in ["block_interval_ms", "k", "fuel_per_block", "reveal_blocks"] {
        let mut params = Params::local();
        params.set(name, 0).unwrap();
        assert_eq!(params.check(), Err(ParamsError::Zero(name)));
    }
}

#[test]
fn prices_and_windows_of_the_local_preset() {
    let params = Params::local();
    assert_eq!(params.seat_reward(Fuel(0)), Amount(10_000));
    assert_eq!(params.seat_reward(Fuel(1)), Amount(10_001));
    assert_eq!(params.seat_reward(Fuel(1_000_000)), Amount(10_010));
    assert_eq!(params.price_min(3, Fuel(1)), Amount(30_604));
    assert_eq!(params.seat_bond(Fuel(1)), Amount::pal(5));
    assert_eq!(params.commit_window_blocks(Fuel(1)), 5);
    assert_eq!(params.commit_window_blocks(params.job_fuel_max), 34);
    // In blocks of work (`fuel_per_block`), the largest job takes 20 to run and 96 to fetch. A
    // validator's committee seats hold that job and five small ones of one block each: 121.
    assert_eq!(params.committee_work_max(), Fuel(121 * 500_000_000));
    // An escalated job adds 116, and 1.5 * (121 + 116) rounds up to 356. Commit slack and the
    // reveal window add 4 each. A job has up to two such phases, after a draw delay of 2.
    assert_eq!(params.longest_job_blocks(), 2 * (356 + 4 + 4) + 2);
}
