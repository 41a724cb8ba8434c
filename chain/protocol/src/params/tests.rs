//! Tests of the parameter presets `local` and `network`, and of the prices and time windows that
//! are derived from them.

use super::*;
use crate::limits::SEAT_WORK_MIN;

#[test]
fn presets_are_valid() {
    assert_eq!(Params::local().check(), Ok(()));
    assert_eq!(Params::network().check(), Ok(()));
}

/// With any block interval, the parameters stay valid and a seat has at least as many milliseconds as
/// before.
#[test]
fn changing_the_block_interval_never_shortens_a_deadline() {
    for preset in [Params::local(), Params::network()] {
        let window_ms = |params: &Params| {
            params.block_interval_ms.0 * params.deadline_blocks(params.job_fuel_max, 0)
        };
        for interval in 1..=2_000 {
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
    let mut more = network.entries();
    more.push(("hold_blocks", 1));
    assert_eq!(Params::from_entries(more), Err(ParamsError::Unknown("hold_blocks".to_owned())));
}

#[test]
fn essential_parameters_must_not_be_zero() {
    for name in ["block_interval_ms", "file_wait_blocks", "fuel_per_block", "reveal_blocks"] {
        let mut params = Params::local();
        params.set(name, 0).unwrap();
        assert_eq!(params.check(), Err(ParamsError::Zero(name)));
    }
}

#[test]
fn prices_and_deadlines_of_the_local_preset() {
    let params = Params::local();
    assert_eq!(params.seat_price(Fuel(0), 0), Amount(10_000));
    assert_eq!(params.seat_price(Fuel(1), 1), Amount(10_002));
    assert_eq!(params.seat_price(Fuel(1_000_000), 2 << 20), Amount(12_010));
    assert_eq!(price_with_fee(Amount(10_002), 2), Amount(20_404));
    assert_eq!(params.work(Fuel(1), 1), Fuel(SEAT_WORK_MIN));
    // The input takes one block.
    assert_eq!(params.work(Fuel(7), 1_280 << 10), Fuel(100_000_007));
    assert_eq!(params.short_fuel_max(0), Some(Fuel(250_000_000)));
    assert_eq!(params.short_fuel_max(1), Some(Fuel(249_900_000)));
    assert_eq!(params.short_fuel_max(3_200 << 10), None);
    assert_eq!(params.work_blocks(Fuel(SEAT_WORK_MIN)), 1 + 6);
    assert_eq!(params.deadline_blocks(params.job_fuel_max, 0), 36_000 + 6 + 50);
    // The download takes ten blocks.
    assert_eq!(params.deadline_blocks(Fuel(200_000_000), 12_800 << 10), 12 + 15 + 6 + 50);
}

/// The numbers of docs/reference/rules.md.
#[test]
fn the_price_of_a_model_grows_without_bound_as_the_registry_fills() {
    const GIB: u64 = 1 << 30;
    let params = Params::network();
    let smallest = ModelPrice { fee: Amount(64_016), deposit: Amount(1_562_882) };
    assert_eq!(params.model_price(0, 1, 4), Some(smallest));
    assert_eq!(params.model_price(0, 16 << 20, 4), Some(smallest));
    assert_eq!(params.model_price(0, 1, 40), Some(ModelPrice { fee: Amount(640_160), ..smallest }));
    let deposit = |other, bytes| params.model_price(other, bytes, 4).map(|price| price.deposit.0);
    let one_more_in_pal = [0, 32, 48, 60, 62, 63, 65]
        .map(|other| deposit(other * GIB, GIB).map(|upal| upal / 1_000_000));
    assert_eq!(
        one_more_in_pal,
        [Some(101), Some(412), Some(1_706), Some(34_133), Some(204_800), None, None]
    );
    let in_parts = (0..48).fold(0, |sum, other| sum + deposit(other * GIB, GIB).unwrap());
    assert_eq!(deposit(0, 48 * GIB), Some(19_200_000_000));
    assert!((19_200_000_000..19_200_000_100).contains(&in_parts), "{in_parts}");
}

#[test]
fn the_fee_for_a_priority_is_the_least_that_buys_it() {
    for work in [SEAT_WORK_MIN, 20_012_345, 60_000_000_001].map(Fuel) {
        for wanted in [1, 2, 1_000] {
            let fee = priority_fee_for(wanted, work);
            assert_eq!(
                [priority(Amount(fee.0 - 1), work), priority(fee, work)],
                [wanted - 1, wanted]
            );
        }
    }
}

#[test]
fn constants_in_blocks_are_scaled_between_the_two_intervals() {
    assert_eq!(Params::network().block_interval_ms, Access::Open.block_interval());
    for (interval, blocks) in [(1, 1_000), (100, 1_000), (300, 334), (500, 200), (2_000, 200)] {
        let params = Params::network().with_block_interval(TimeMs(interval));
        assert_eq!(params.scaled_blocks(200), blocks, "{interval} ms");
    }
}

#[test]
fn a_members_chain_has_the_periods_and_rates_of_an_open_one() {
    let open = Params::network();
    let members = Params::network().with_block_interval(Access::Members.block_interval());
    for ((name, before), (_, after)) in open.entries().into_iter().zip(members.entries()) {
        let expected = match name {
            "seat_slack_blocks" | "file_wait_blocks" | "reveal_blocks" | "job_record_blocks" => {
                before * 5
            }
            "block_interval_ms" | "fuel_per_block" | "fetched_per_block" => before / 5,
            _ => before,
        };
        assert_eq!(after, expected, "{name}");
    }
    assert_eq!([open, members, Params::local()].map(|it| it.report_blocks()), [3, 15, 3]);
}
