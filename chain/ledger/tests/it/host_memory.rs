//! Validators that have the memory only for small models.

use palisade_ledger::TxError;
use palisade_ledger::jobs::JobPhase;
use palisade_protocol::events::FailCode;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Report, Tx, TxBody};
use palisade_protocol::units::Amount;

use crate::loads::pays_a_load;
use crate::registry::{GIB, model};
use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

pub(crate) fn limit(world: &LedgerWorld, name: &str, bytes: u64) -> Verified<Tx> {
    let report = Report { seen: world.height(), model_bytes_max: Some(bytes), ..Report::default() };
    world.session(name, TxBody::Report(report))
}

#[test]
fn a_host_is_never_called_for_a_model_that_exceeds_its_memory() {
    let mut world = LedgerWorld::new();
    let [fitting, large] = [GIB, GIB + 1].map(|bytes| world.distribute(model("m", bytes)));
    world.block(&[limit(&world, "carol", GIB)]);
    assert_eq!(world.refused(limit(&world, "carol", GIB)), TxError::StaleReport);
    world.tell(["bob", "mallory"], SeatBehaviour::Decline(DeclineReason::Unavailable));
    for _ in 0..8 {
        let job = world.submit(large.clone());
        assert_eq!(world.run(job), JobPhase::Failed(FailCode::NotAttested));
        assert_eq!((world.holders(job).len(), world.head(job).cost()), (3, Amount::ZERO));
    }
    assert!(world.state.is_callable(&world.validator("carol")));
    let job = world.submit(fitting);
    assert_eq!(world.run(job), JobPhase::Settled);
}

#[test]
fn a_model_that_too_few_hosts_can_load_gets_no_deposit_and_no_jobs() {
    let mut world = LedgerWorld::new();
    let old = world.distribute(model("old", 4 * GIB)).model;
    world.block(&[limit(&world, "mallory", 0)]);
    assert_eq!((world.state.loadable_bytes_max(), world.refusal_of_job(old)), (8 * GIB, None));
    world.block(&[limit(&world, "bob", 2 * GIB)]);
    assert_eq!(world.refusal_of_job(old), Some("model.too_large_for_hosts"));
    let refusal = |bytes| world.state.admit(&world.push("rich", model("new", bytes))).err();
    assert_eq!(refusal(2 * GIB), None);
    assert_eq!(
        refusal(3 * GIB),
        Some(TxError::ModelTooLargeForHosts { bytes: 3 * GIB, max: 2 * GIB })
    );
    world.block(&[limit(&world, "bob", 4 * GIB)]);
    assert_eq!(world.refusal_of_job(old), None);
}

#[test]
fn liars_are_slashed_without_waiting_for_a_host_that_lacks_the_memory() {
    let mut world = LedgerWorld::new();
    let spec = world.distribute(model("m", 2 * GIB));
    world.block(&[limit(&world, "carol", GIB)]);
    world.tell(["mallory"], SeatBehaviour::Wrong(1));
    let is_contested = |_| {
        let job = world.submit(spec.clone());
        assert_eq!(world.run(job), JobPhase::Settled);
        world.head(job).is_contested
    };
    assert!((0..32).any(is_contested));
    assert_eq!(world.state.held_slashes_of(&world.validator("mallory")).count(), 1);
}

#[test]
fn small_hosts_get_fewer_models_at_once_and_are_paid_for_changing_them() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 100), ("b", 100)]);
    let specs = ["a", "b"].map(|name| world.distribute(model(name, 2 * GIB)));
    let cycle =
        |world: &mut LedgerWorld| [0, 1, 0, 1].map(|index| pays_a_load(world, &specs[index]));
    assert_eq!(cycle(&mut world), [true, true, false, false]);
    world.block(&["a", "b"].map(|name| limit(&world, name, 2 * GIB)));
    assert_eq!(cycle(&mut world), [false, true, true, true]);
    let jobs = specs.map(|spec| world.submit(spec));
    assert_eq!(jobs.map(|job| world.phase(job)), [JobPhase::Running, JobPhase::Queued]);
}
