//! Goal: an input that nobody has is blamed when the wait ends, and one that is merely late never is.

use super::super::ModelSpace;
use super::super::simulation::{
    FetchSimulation, HOLDER, LACKS, PeerBehaviour, SILENT, ms, slow_holder,
};
use super::super::tests::PATIENCE;
use super::*;

const BLAMED_IN_TIME: Option<(Duration, bool)> = Some((PATIENCE.wait.time, false));

fn arrives(net: &mut FetchSimulation, input: Artifact) -> bool {
    net.run_until_end(input, 600).unwrap().1
}

#[test]
fn many_missing_inputs_are_blamed_as_soon_as_one() {
    let distant = PeerBehaviour { delay: ms(50), ..LACKS };
    let stalling = PeerBehaviour { delay: ms(3_000), ..LACKS };
    for validators in
        [&[][..], &[LACKS; 3], &[SILENT, LACKS, LACKS], &[stalling, LACKS, LACKS], &[distant; 20]]
    {
        let mut net = FetchSimulation::new(validators, &[SILENT]);
        for input in (0..48).map(|number| net.fetch_missing(number)).collect::<Vec<_>>() {
            assert_eq!(net.run_until_end(input, 10), BLAMED_IN_TIME, "{validators:?}");
        }
    }
}

#[test]
fn the_download_of_a_model_does_not_excuse_a_missing_input() {
    let mut net = FetchSimulation::new(&[LACKS, LACKS, slow_holder(200)], &[]);
    let model = net.model(1, 40);
    net.fetcher
        .set_missing_models(&[model], ModelSpace { capacity_bytes: u64::MAX, held_bytes: 0 });
    let input = net.fetch_missing(1);
    assert_eq!(net.run_until_end(input, 10), BLAMED_IN_TIME);
}

#[test]
fn nothing_is_blamed_without_prompt_denials_from_a_majority() {
    let congested = PeerBehaviour { delay: ms(700), ..LACKS };
    let refusing = PeerBehaviour { failure: FetchFailure::NoAnswer, ..LACKS };
    for validators in
        [[SILENT; 3], [LACKS, SILENT, SILENT], [LACKS, refusing, refusing], [congested; 3]]
    {
        let mut net = FetchSimulation::new(&validators, &[LACKS; 5]);
        let input = net.fetch_missing(1);
        assert_eq!(net.run_until_end(input, 60), None, "{validators:?}");
    }
    let mut net = FetchSimulation::new(&[LACKS; 3], &[]);
    net.fetcher.set_peers(net.validators[..1].to_vec());
    let input = net.fetch_missing(1);
    assert_eq!(net.run_until_end(input, 60), None, "too few peers");
}

#[test]
fn time_in_which_this_host_did_not_run_does_not_count() {
    let mut net = FetchSimulation::new(&[LACKS; 3], &[]);
    let input = net.fetch_missing(1);
    net.advance(ms(60_000));
    assert_eq!(net.run_until_end(input, 2), None);
    assert!(!arrives(&mut net, input));
}

#[test]
fn an_input_that_a_validator_sends_slowly_or_late_is_not_blamed() {
    let behind = PeerBehaviour { has_files_from: ms(40_000), failure: FetchFailure::Busy, ..LACKS };
    let last_moment = PeerBehaviour { has_files_from: ms(4_000), ..LACKS };
    for holder in [slow_holder(1_000), slow_holder(7_000), behind, last_moment] {
        let mut net = FetchSimulation::new(&[SILENT, LACKS, LACKS, holder], &[]);
        for input in (0..8).map(|seed| net.fetch_input(seed, 3)).collect::<Vec<_>>() {
            assert!(arrives(&mut net, input), "{holder:?}");
        }
    }
}

#[test]
fn a_slow_input_from_an_unstaked_peer_is_blamed_only_if_this_link_had_capacity() {
    for (bytes_per_second, inputs, chunk_ms, is_held) in
        [(8 << 20, 1, 1_500, false), (1 << 20, 1, 1_500, true), (8 << 20, 10, 200, true)]
    {
        let mut net = FetchSimulation::new(&[LACKS; 3], &[slow_holder(chunk_ms)]);
        net.fetcher.blame.patience.bytes_per_second = bytes_per_second;
        for input in (0..inputs).map(|seed| net.fetch_input(seed, 8)).collect::<Vec<_>>() {
            assert_eq!(arrives(&mut net, input), is_held, "{bytes_per_second} {inputs}");
        }
    }
}

#[test]
fn a_flood_of_missing_inputs_does_not_get_another_blamed() {
    let distant = PeerBehaviour { delay: ms(300), ..HOLDER };
    for (validator, unstaked) in [(distant, LACKS), (LACKS, distant)] {
        let mut net = FetchSimulation::new(&[LACKS, LACKS, validator], &[unstaked]);
        (0..200).for_each(|number| _ = net.fetch_missing(number));
        for input in (0..4).map(|seed| net.fetch_input(seed, 2)).collect::<Vec<_>>() {
            assert!(arrives(&mut net, input), "{validator:?}");
        }
    }
}
