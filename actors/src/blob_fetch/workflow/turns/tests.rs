//! Goal: every model that somebody serves is fetched, whatever else is in the registry.

use palisade_protocol::digest::sha256;

use super::super::simulation::{
    FetchSimulation, HOLDER, LACKS, PeerBehaviour, SILENT, ms, slow_holder,
};
use super::*;

const SPACE: ModelSpace = ModelSpace { capacity_bytes: u64::MAX, held_bytes: 0 };

fn is_fetched_within(net: &mut FetchSimulation, model: MissingModel, seconds: u64) -> bool {
    net.run_until_end(Artifact::Model(model.root), seconds).is_some_and(|(_, held)| held)
}

/// Method: a silent validator claims to hold 4,095 models that do not exist.
#[test]
fn a_registry_full_of_models_that_nobody_serves_delays_no_other_file() {
    let mut net = FetchSimulation::new(&[SILENT, LACKS, LACKS], &[SILENT, HOLDER]);
    net.holders.insert(net.validators[0]);
    let absent =
        |number: u16| MissingModel { root: sha256(&number.to_be_bytes()), bytes: 1, holders: 1 };
    let mut models: Vec<_> = (0..4_095).map(absent).collect();
    net.fetcher.set_missing_models(&models, SPACE);
    net.run(10);
    assert!(net.fetcher.transfers.len() <= 3 * SLOTS_PER_CLASS + OVERTIME_MAX);
    assert!(net.requests.values().all(|count| *count < 1_000), "{:?}", net.requests);
    let model = net.model(1, 8);
    models.push(model);
    net.fetcher.set_missing_models(&models, SPACE);
    let input = net.fetch_input(2, 4);
    let since = net.now();
    assert!(is_fetched_within(&mut net, model, 2));
    // The silent validator gets half a second before unstaked peers are asked.
    assert!(net.run_until_end(input, 1).is_some_and(|(at, held)| held && at - since <= ms(700)));
}

#[test]
fn pending_models_share_a_slow_uplink() {
    for (validator, unstaked) in [(slow_holder(500), LACKS), (LACKS, slow_holder(500))] {
        let mut net = FetchSimulation::new(&[LACKS, validator], &[unstaked]);
        let mut models: Vec<_> = (0..12).map(|seed| net.model(seed, 12)).collect();
        net.fetcher.set_missing_models(&models, SPACE);
        net.run(30);
        let chunks: Vec<_> = net.stored.values().map(BTreeSet::len).collect();
        assert!(
            chunks.len() == 12 && chunks.iter().all(|count| (2..=8).contains(count)),
            "{chunks:?}"
        );
        let small = net.model(99, 1);
        models.push(small);
        net.fetcher.set_missing_models(&models, SPACE);
        assert!(is_fetched_within(&mut net, small, 15));
        assert!(models.iter().all(|model| is_fetched_within(&mut net, *model, 60)));
    }
}

/// Method: with a request to each of the holders, this node's link would finish none in time.
#[test]
fn a_slow_link_makes_progress() {
    let mut net = FetchSimulation::new(&[HOLDER; 30], &[]);
    net.own_chunk_time = ms(2_000);
    let model = net.model(1, 12);
    net.fetcher.set_missing_models(&[model], SPACE);
    assert!(is_fetched_within(&mut net, model, 120));

    let mut net = FetchSimulation::new(&[LACKS, slow_holder(20_000)], &[]);
    let model = net.model(1, 4);
    net.fetcher.set_missing_models(&[model], SPACE);
    assert!(is_fetched_within(&mut net, model, 300));
}

#[test]
fn a_slow_link_is_not_wasted_on_duplicates() {
    let mut net = FetchSimulation::new(&[HOLDER; 3], &[]);
    net.own_chunk_time = ms(500);
    let model = net.model(1, 60);
    net.fetcher.set_missing_models(&[model], SPACE);
    assert!(is_fetched_within(&mut net, model, 40));
}

#[test]
fn a_model_that_is_uploaded_after_its_registration_is_found() {
    let late = PeerBehaviour { has_files_from: ms(100_000), ..LACKS };
    for (validator, unstaked, holders, seconds) in [(LACKS, late, 0, 18), (late, LACKS, 1, 1)] {
        let mut net = FetchSimulation::new(&[LACKS, validator], &[unstaked]);
        let model = net.model(1, 2);
        net.fetcher.set_missing_models(&[model], SPACE);
        net.run(100);
        assert!(net.requests.values().all(|count| *count < 100), "{:?}", net.requests);
        net.fetcher.set_missing_models(&[MissingModel { holders, ..model }], SPACE);
        assert!(is_fetched_within(&mut net, model, seconds));
    }
}

#[test]
fn holders_are_asked_first() {
    let mut net = FetchSimulation::new(&[LACKS, LACKS, HOLDER], &[LACKS]);
    net.holders.insert(net.validators[2]);
    net.fetcher.chunk_times.record(net.validators[2], ms(10));
    let model = net.model(1, 2);
    net.fetcher.set_missing_models(&[model], SPACE);
    assert!(is_fetched_within(&mut net, model, 1));
    assert!(net.requests.keys().eq(&net.holders));
}

#[test]
fn a_model_that_does_not_fit_is_not_begun_and_a_dropped_one_stops_its_download() {
    let mut net = FetchSimulation::new(&[slow_holder(100)], &[]);
    let large = net.model(1, 20);
    let small = net.model(2, 2);
    net.fetcher
        .set_missing_models(&[large, small], ModelSpace { capacity_bytes: 4 << 20, held_bytes: 0 });
    assert!(is_fetched_within(&mut net, small, 1));
    let artifact = Artifact::Model(large.root);
    assert_eq!(net.fetcher.fetch(artifact), [Intent::Finished(artifact, false)]);
    assert!(!net.stored.contains_key(&artifact));
    net.fetcher.set_missing_models(&[large], SPACE);
    net.run(1);
    net.fetcher.set_missing_models(&[], SPACE);
    assert!(net.stored.contains_key(&artifact) && !net.fetcher.is_requesting());
}
