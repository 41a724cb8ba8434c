//! A validator that joins a members' chain gets the models before it gets voting power.

use palisade_ledger::TxError;
use palisade_ledger::jobs::JobPhase;
use palisade_protocol::events::{Availability, FailCode};
use palisade_protocol::manifest::ManifestRef;

use crate::availability::DRAINED;
use crate::host_memory::limit;
use crate::hosts::declaration;
use crate::jobs::BUSY;
use crate::members::BANK;
use crate::registry::{COMMON_MODEL, GIB, model};
use crate::staking::{activate, registration};
use crate::world::LedgerWorld;

fn large() -> ManifestRef {
    model("large", GIB)
}

/// A members' chain of these validators with two ready models, on which the activation delay of `new` has
/// passed.
fn with_newcomer(founders: &[&str]) -> LedgerWorld {
    let mut world = LedgerWorld::of_equals(founders.len()).closed();
    world.deposit(BANK, large());
    world.admit("new", founders);
    world.register("new");
    world.blocks(5);
    world
}

#[test]
fn jobs_succeed_in_every_block_while_the_third_validator_joins() {
    let mut world = with_newcomer(&["a", "b"]);
    let id = world.validator("new");
    for (count, missing) in [(2, COMMON_MODEL), (1, large())] {
        assert!(!world.state.awaits_heartbeat(&id));
        assert_eq!(world.refused(activate(&world, "new")), TxError::ModelsMissing { count });
        let job = world.submit(world.spec_for(large()));
        assert_eq!(world.run(job), JobPhase::Settled);
        world.block(&[world.holds("new", missing)]);
    }
    assert!(world.state.awaits_heartbeat(&id));
    assert!(world.state.models_stopped_by(&id).is_empty());

    let (first, submission) = world.job_of(BANK, world.spec_for(large()));
    world.block(&[activate(&world, "new"), submission]);
    let [second, third] = [(); 2].map(|()| world.submit(world.spec_for(large())));
    let jobs = [first, second, third];
    assert_eq!(jobs.map(|job| world.head(job).first_call), [2, 2, 3]);
    assert_eq!(jobs.map(|job| world.run(job)), [JobPhase::Settled; 3]);
}

#[test]
fn a_newcomer_that_is_not_active_gets_no_seat_and_makes_no_model_ready() {
    let mut world = with_newcomer(&["a", "b"]);
    world.upload(large());
    world.tell(["b"], BUSY);
    let job = world.submit(world.spec_for(large()));
    assert_eq!(world.run(job), JobPhase::Failed(FailCode::NotAttested));
    assert_eq!(world.head(job).seats.len(), 2);
    world.block(&[world.loses("b", large())]);
    assert_eq!(world.refusal_of_job(large()), Some("model.not_ready"));
}

#[test]
fn a_file_that_nobody_uploads_does_not_keep_a_newcomer_out() {
    let mut world = with_newcomer(&["a", "b"]);
    world.block(&[world.push("a/operator", model("never uploaded", 100))]);
    world.upload(COMMON_MODEL);
    world.upload(large());
    world.block(&[activate(&world, "new")]);
}

#[test]
fn a_model_that_is_pushed_while_a_newcomer_joins_holds_it_back_only_for_a_time() {
    let mut world = with_newcomer(&["a", "b"]);
    let id = world.validator("new");
    let later = model("later", GIB);
    world.deposit(BANK, later);
    world.block(&[world.loses("new", later)]);
    assert_eq!(world.refused(activate(&world, "new")), TxError::ModelsMissing { count: 3 });

    world.blocks(world.state.params().voting_blocks.div_ceil(7));
    assert_eq!(world.refused(activate(&world, "new")), TxError::ModelsMissing { count: 2 });
    world.upload(COMMON_MODEL);
    assert!(!world.state.awaits_heartbeat(&id));
    world.upload(large());
    assert!(world.state.awaits_heartbeat(&id));
    world.block(&[activate(&world, "new")]);
}

/// Two of three are no quorum, and three of four are one.
#[test]
fn a_newcomer_needs_only_the_models_that_fit_its_host_and_is_told_which_would_stop() {
    for (founders, is_stopped) in [(&["a", "b"][..], true), (&["a", "b", "c"], false)] {
        let mut world = with_newcomer(founders);
        let id = world.validator("new");
        world.block(&[limit(&world, "new", GIB - 1)]);
        let needed = world.state.models_before_activation(&id).map(|(root, _)| *root);
        assert_eq!(needed.collect::<Vec<_>>(), [COMMON_MODEL.model_root()]);
        let stopped = Vec::from_iter(is_stopped.then(|| large().model_root()));
        assert_eq!(world.state.models_stopped_by(&id), stopped);

        world.upload(COMMON_MODEL);
        world.block(&[activate(&world, "new")]);
        world.blocks(1);
        assert_eq!(world.refusal_of_job(large()).is_some(), is_stopped);
        assert_eq!(world.refusal_of_job(COMMON_MODEL), None);
    }
}

#[test]
fn a_newcomer_reports_about_its_host_until_its_right_to_validate_ends() {
    let mut world = with_newcomer(&["a", "b"]);
    world.block(&[declaration(&world, "new", 4)]);
    world.block(&[world.report("new", DRAINED, Vec::new())]);
    assert_eq!(world.row("new").hosts, 4);
    assert!(matches!(world.row("new").availability, Availability::Unavailable(_)));
    world.blocks(world.state.params().voting_blocks);
    for report in [declaration(&world, "new", 5), world.holds("new", large())] {
        assert_eq!(world.refused(report), TxError::StaleReport);
    }
}

/// Anybody can register there, and reports are free.
#[test]
fn on_an_open_chain_a_newcomer_needs_no_models_and_reports_none_before_it_is_active() {
    let mut world = LedgerWorld::new();
    world.block(&[registration(&world, "new", "rich", 100)]);
    world.blocks(5);
    for report in [
        world.holds("new", COMMON_MODEL),
        limit(&world, "new", GIB),
        declaration(&world, "new", 4),
        world.report("new", DRAINED, Vec::new()),
    ] {
        assert_eq!(world.refused(report), TxError::StaleReport);
    }
    world.block(&[activate(&world, "new")]);
}
