//! Goal: a slow link carries each chunk once, and a peer that stalls still delays no download for long.

use super::super::ModelSpace;
use super::super::simulation::{FetchSimulation, HOLDER, NEVER, PeerBehaviour, ms, slow_holder};
use super::*;

const SPACE: ModelSpace = ModelSpace { capacity_bytes: u64::MAX, held_bytes: 0 };
/// The time of a chunk at 512 kbit/s.
const SLOW_CHUNK_MS: u64 = 4_096;
const READY: PeerBehaviour = PeerBehaviour { has_files_from: ms(0), ..HOLDER };
/// It sends manifests at once, and chunks never.
const STALLING: PeerBehaviour = PeerBehaviour { chunk_time: NEVER, ..READY };

/// Runs until an artifact is stored, and returns how long that took.
fn time_to_store(net: &mut FetchSimulation, artifact: Artifact) -> Duration {
    let since = net.now();
    let (at, is_held) = net.run_until_end(artifact, 600).unwrap();
    assert!(is_held);
    at.saturating_sub(since)
}

/// Fetches a model for which a seat waits.
fn fetch_model(net: &mut FetchSimulation, seed: u8, chunks: u8) -> Duration {
    let artifact = Artifact::Model(net.model(seed, chunks).root);
    net.step(|fetcher| fetcher.fetch(artifact));
    time_to_store(net, artifact)
}

#[test]
fn a_slow_link_gets_each_chunk_once_and_stays_busy() {
    for chunk_ms in [100, 500, 1_000, SLOW_CHUNK_MS] {
        for (peers, chunks) in [(1, 5), (3, 1), (3, 4), (3, 24), (9, 24)] {
            let mut net = FetchSimulation::new(&vec![READY; peers], &[READY]);
            net.own_chunk_time = ms(chunk_ms);
            let took = fetch_model(&mut net, 1, chunks);
            let case = format!("{chunk_ms} ms, {peers} peers, {chunks} chunks: {took:?}");
            assert_eq!(net.chunks_sent, usize::from(chunks), "{case}");
            assert!(took <= ms(chunk_ms * u64::from(chunks) + 500), "{case}");
        }
    }
}

#[test]
fn registered_models_and_then_an_input_cross_a_slow_link_once() {
    for (peers, count) in [(3, 1), (3, 10), (5, 10)] {
        let mut net = FetchSimulation::new(&vec![READY; peers], &[]);
        net.own_chunk_time = ms(SLOW_CHUNK_MS);
        let models: Vec<_> = (0..count).map(|seed| net.model(seed, 6)).collect();
        net.fetcher.set_missing_models(&models, SPACE);
        for model in &models {
            time_to_store(&mut net, Artifact::Model(model.root));
        }
        let input = net.fetch_input(99, 8);
        time_to_store(&mut net, input);
        assert_eq!(net.chunks_sent, 6 * models.len() + 8, "{peers} peers, {count} models");
    }
}

#[test]
fn a_link_that_becomes_slow_is_measured_again() {
    let mut net = FetchSimulation::new(&[READY; 3], &[]);
    fetch_model(&mut net, 1, 12);
    net.own_chunk_time = ms(SLOW_CHUNK_MS);
    fetch_model(&mut net, 2, 12);
    net.chunks_sent = 0;
    fetch_model(&mut net, 3, 12);
    assert_eq!(net.chunks_sent, 12);
}

#[test]
fn one_fast_peer_exposes_those_that_stall() {
    for hostile in [STALLING, PeerBehaviour { has_files_from: ms(0), ..slow_holder(4_000) }] {
        let mut net = FetchSimulation::new(&[hostile, hostile, hostile, READY], &[]);
        let took = fetch_model(&mut net, 1, 12);
        assert!(took <= ms(700), "{hostile:?}: {took:?}");
    }
}

/// Method: a file of one chunk gives no other peer a chance to be faster.
#[test]
fn before_any_measurement_a_stall_delays_a_model_by_seconds_and_an_input_by_half_of_one() {
    let mut net = FetchSimulation::new(&[STALLING, READY], &[]);
    assert!(fetch_model(&mut net, 1, 1) <= ms(11_000));

    let mut net = FetchSimulation::new(&[STALLING, READY], &[]);
    // A slow answer of its own does not earn it more time for an input.
    net.fetcher.chunk_times.record(net.validators[0], ms(20_000));
    let input = net.fetch_input(1, 1);
    assert!(time_to_store(&mut net, input) <= ms(700));
}
