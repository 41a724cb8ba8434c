//! Tests of jailing for absence. A validator misses a seat (its place in a job's committee) if it
//! sends nothing for it, and is jailed for three misses among its last twenty seats.
//!
//! It is not jailed if the remaining validators would hold less than two thirds of the reference
//! stake: the bonded stake now or 1,000 blocks ago, whichever is larger.

use ledger::jobs::Phase;
use protocol::digest::JobId;
use protocol::events::{Event, JailCause};

use crate::staking::unbond;
use crate::world::{Conduct, World, address};

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

fn nine_validators() -> World {
    World::of_equals(9)
}

fn absence_jailings(world: &World) -> usize {
    let absent = |event: &&Event| matches!(event, Event::Jailed { cause: JailCause::Absence, .. });
    world.events.iter().filter(absent).count()
}

fn jailed_count(world: &World) -> usize {
    let rows = NAMES.iter().map(|name| world.row(name));
    rows.filter(|row| row.jail.is_some()).count()
}

/// Submits a job for the model with this index. Returns the job and the names of its committee.
fn draw_job(world: &mut World, index: usize) -> (JobId, Vec<String>) {
    world.draw(&format!("m{index}"))
}

/// Goal: a client and two of nine validators cannot get others jailed with jobs that no honest host
/// can run. Method: the honest hosts decline or lack the input. The two faulty validators reveal
/// either different results, which escalates the job to all validators, or the same result, which
/// settles it.
#[test]
fn jobs_that_no_host_can_run_jail_nobody() {
    for (honest, second_code) in [
        (Conduct::Decline, 8),
        (Conduct::Decline, 7),
        (Conduct::Unavailable, 8),
        (Conduct::Unavailable, 7),
    ] {
        let mut world = nine_validators();
        world.tell(NAMES, honest);
        world.tell(["h"], Conduct::Bad(7));
        world.tell(["i"], Conduct::Bad(second_code));
        let mut ends = Vec::new();
        for index in 0..60 {
            let (job, _) = draw_job(&mut world, index);
            ends.push(world.run(job));
        }
        let end_with_both_faulty = if second_code == 7 { Phase::Settled } else { Phase::Ambiguous };
        assert!(
            ends.contains(&end_with_both_faulty),
            "no committee had both faulty validators: {ends:?}"
        );
        assert_eq!(absence_jailings(&world), 0);
        for name in &NAMES[..7] {
            assert_eq!(world.row(name).misses, 0, "{name} answered for every seat");
        }
    }
}

/// Goal: jailed stake stays part of the reference stake. Method: five of nine validators are silent
/// for several periods of 1,000 blocks, and no more than three are ever jailed.
#[test]
fn jailing_does_not_lower_the_reference_stake() {
    let mut world = nine_validators();
    world.tell(&NAMES[..5], Conduct::Silent);
    for batch in 0..3 {
        for job in 0..30 {
            let (job, _) = draw_job(&mut world, batch * 30 + job);
            world.run(job);
            assert!(jailed_count(&world) <= 3);
        }
        assert_eq!(jailed_count(&world), 3);
        world.blocks(1_001);
    }
}

/// Goal: stake that was unbonded recently stays part of the reference stake. Method: two of nine
/// validators are jailed and one unbonds, after which no further silent validator is jailed.
#[test]
fn unbonding_lowers_the_reference_stake_only_later() {
    let mut world = nine_validators();
    world.tell(&NAMES[..4], Conduct::Silent);
    let mut index = 0;
    while jailed_count(&world) < 2 {
        let (job, _) = draw_job(&mut world, index);
        world.run(job);
        index += 1;
    }
    world.block(&[unbond(&world, "i/operator", 1_000)]);
    for more in 0..40 {
        let (job, _) = draw_job(&mut world, index + more);
        world.run(job);
    }
    assert_eq!(jailed_count(&world), 2, "six of nine are left");
}

/// Goal: only a miss can trigger a jailing. Method: two of four validators are silent, and the
/// limit of two thirds spares one. Both then serve their seats, and neither is jailed for old
/// misses.
#[test]
fn a_served_seat_never_jails() {
    let mut world = World::new();
    world.tell(["carol", "mallory"], Conduct::Silent);
    for index in 0..30 {
        let (job, _) = draw_job(&mut world, index);
        world.run(job);
    }
    assert_eq!(absence_jailings(&world), 1, "jailing the other would leave too little stake");
    let jailed = if world.row("carol").jail.is_some() { "carol" } else { "mallory" };
    assert_eq!(world.row(jailed).misses, 0);
    world.conduct.clear();
    world.blocks(20);
    let unjail = crate::staking::unjail(&world, jailed, world.height());
    world.block(&[unjail]);
    for index in 30..60 {
        let (job, _) = draw_job(&mut world, index);
        assert_eq!(world.run(job), Phase::Settled);
    }
    assert_eq!(absence_jailings(&world), 1);
}

/// Goal: seats missed while a validator is in jail do not count afterwards. Method: a faulty
/// validator is jailed while it has seats in other jobs, and sends nothing from them.
#[test]
fn windows_that_close_in_jail_are_no_misses() {
    let mut world = World::new();
    let nonce = world.state.account(&address("client-0")).nonce;
    let (jobs, txs): (Vec<JobId>, Vec<_>) = (0..12)
        .map(|n| world.submission("client-0", nonce + n, world.spec(&format!("m{n}"))))
        .unzip();
    world.block(&txs);
    world.blocks(2);
    let id = world.validator("mallory");
    let has_seat = |world: &World, job: &JobId| {
        let head = world.head(*job);
        head.seats.iter().any(|seat| seat.validator == id)
    };
    let seated: Vec<JobId> = jobs.iter().copied().filter(|job| has_seat(&world, job)).collect();
    assert!(seated.len() > 3, "{}", seated.len());
    while !jobs.iter().all(|job| world.phase(*job).is_end()) {
        let mut messages = Vec::new();
        for job in &jobs {
            let conduct = if *job == seated[0] { Conduct::Bad(9) } else { Conduct::Silent };
            world.tell(["mallory"], conduct);
            messages.extend(world.seat_messages(*job));
        }
        world.block(&messages);
    }
    let jail = world.row("mallory").jail.unwrap();
    assert_eq!(jail.cause, JailCause::WrongResult);
    assert_eq!(world.row("mallory").misses, 0);
    assert_eq!(absence_jailings(&world), 0);
}
