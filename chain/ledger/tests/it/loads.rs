//! What the model of a job occupies: who pays for loading it, and the memory of each lane.

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::engine::load_work;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::units::Fuel;

use crate::registry::{GIB, model};
use crate::seats::{REWARD, SeatBehaviour};
use crate::world::LedgerWorld;

const MINILM_BYTES: u64 = 90_000_000;

pub(crate) fn pays_a_load(world: &mut LedgerWorld, spec: &JobSpec) -> bool {
    let job = world.submit(spec.clone());
    assert_eq!(world.run(job), JobPhase::Settled);
    world.head(job).seats[0].paid > REWARD
}

#[test]
fn one_job_of_a_burst_pays_for_the_load_and_the_next_after_a_break() {
    let mut world = LedgerWorld::new();
    let spec = world.distribute(model("minilm", MINILM_BYTES));
    let jobs = world.submit_many("client-0", &spec, 20);
    world.step_until(|world| !world.state.has_work());
    let mut pay: Vec<_> = jobs.iter().map(|job| world.head(*job).seats[0].paid.0).collect();
    pay.retain(|paid| *paid != REWARD.0);
    assert_eq!(pay, [REWARD.0 + 18_500]);
    assert!(!pays_a_load(&mut world, &spec));
    world.block_ms = 60_000;
    world.blocks(5);
    assert!(pays_a_load(&mut world, &spec));
}

#[test]
fn cycling_through_more_models_than_fit_pays_every_load() {
    let mut world = LedgerWorld::new();
    let specs = ["a", "b", "c"].map(|name| world.distribute(model(name, GIB)));
    let paid = [0, 1, 0, 1, 2, 0, 1, 2].map(|index| pays_a_load(&mut world, &specs[index]));
    assert_eq!(paid, [true, true, false, false, true, true, true, true]);
}

#[test]
fn a_job_without_its_input_does_not_make_a_model_warm() {
    let mut world = LedgerWorld::new();
    let spec = world.distribute(model("large", GIB));
    world.tell(world.names.clone(), SeatBehaviour::Decline(DeclineReason::InputMissing));
    let job = world.submit(spec.clone());
    world.run(job);
    assert_eq!(world.state.load_of(Lane::Short, &spec.model_root(), GIB), load_work(GIB));
}

#[test]
fn the_length_of_a_model_does_not_limit_how_many_of_its_jobs_start() {
    let mut world =
        LedgerWorld::with(Params::network(), &["a", "b", "c", "d"].map(|name| (name, 10_000)));
    let spec = world.distribute(model("minilm", MINILM_BYTES));
    let spec = world.priced(JobSpec { fuel_limit: Fuel(25_000_000), ..spec });
    let jobs = world.submit_many("client-0", &spec, 600);
    assert!(jobs.iter().all(|job| world.phase(*job) == JobPhase::Running));
}

#[test]
fn large_models_fill_the_memory_of_their_own_lane_only() {
    let params =
        Params { short_model_bytes_max: GIB / 2, model_bytes_max: 2 * GIB, ..Params::local() };
    let mut world = LedgerWorld::with(params, &[("a", 100), ("b", 100)]);
    let large = ["a", "b", "c"].map(|name| world.distribute(model(name, GIB)));
    let small = world.distribute(model("minilm", MINILM_BYTES));
    let jobs =
        [&large[0], &large[1], &large[0], &large[2], &small].map(|spec| world.submit(spec.clone()));
    assert_eq!(
        jobs.map(|job| world.phase(job) == JobPhase::Running),
        [true, true, true, false, true]
    );
    assert_eq!(world.run(jobs[3]), JobPhase::Settled);
}
