//! The property that the rule exists for. Less than a third of the stake is hostile. The attacker is
//! also a client, which searches for job ids, hides inputs and fills validators with large jobs; and it
//! builds its share of the blocks, from which it omits all honest reports.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::JobId;
use palisade_protocol::events::Event;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::params::{Params, price_with_fee};
use palisade_protocol::units::{Fuel, TimeMs};
use proptest::prelude::*;

use crate::seats::{SeatBehaviour, answer};
use crate::world::{LedgerWorld, address};

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

#[derive(Clone, Debug)]
struct TargetJob {
    fuel_limit: u64,
    /// Blocks after the submission before which honest validators cannot fetch the input.
    hidden_blocks: u64,
    /// What each hostile validator does.
    conducts: Vec<SeatBehaviour>,
}

fn job() -> impl Strategy<Value = TargetJob> {
    let conduct = prop::sample::select(vec![
        SeatBehaviour::Honest,
        SeatBehaviour::Wrong(1),
        SeatBehaviour::Wrong(1),
        SeatBehaviour::Wrong(2),
        SeatBehaviour::Silent,
        SeatBehaviour::Withhold,
        SeatBehaviour::CopySeal,
        SeatBehaviour::Decline(DeclineReason::InputMissing),
    ]);
    (
        prop::sample::select(vec![1_000_000, 250_000_000, 4_000_000_000]),
        prop::sample::select(vec![0, 0, 15, u64::MAX]),
        prop::collection::vec(conduct, NAMES.len()),
    )
        .prop_map(|(fuel_limit, hidden_blocks, conducts)| TargetJob {
            fuel_limit,
            hidden_blocks,
            conducts,
        })
}

/// Takes validators from `names` as long as `fits` holds for the stake of all that were taken.
fn take<'a>(
    names: impl Iterator<Item = &'a (&'a str, u64)>,
    mut taken: u64,
    fits: impl Fn(u64) -> bool,
) -> (BTreeSet<&'a str>, u64) {
    let fitting = names.filter(|(_, stake)| {
        let does_fit = fits(taken + stake);
        taken += if does_fit { *stake } else { 0 };
        does_fit
    });
    (fitting.map(|(name, _)| *name).collect(), taken)
}

fn play(stakes: &[u64], jobs: &[TargetJob]) {
    let stakes: Vec<_> = NAMES.into_iter().zip(stakes.iter().copied()).collect();
    let total = stakes.iter().fold(0, |sum, (_, stake)| sum + stake);
    let (hostile, hostile_stake) = take(stakes.iter(), 0, |stake| 3 * stake < total);
    let honest = || stakes.iter().filter(|(name, _)| !hostile.contains(name));
    // Two honest validators with more than half of the stake stay online.
    let (offline, _) = take(honest().skip(2), hostile_stake, |stake| 2 * stake < total);
    // No hold ends, so the validator set must never change.
    let params = Params {
        file_wait_blocks: 20,
        slash_hold_ms: TimeMs(1 << 30),
        unbonding_ms: TimeMs(1 << 31),
        job_record_blocks: 10_000,
        ..Params::local()
    };
    let mut world = LedgerWorld::with(params, &stakes);
    let mut submitted = BTreeMap::<JobId, (&TargetJob, u64)>::new();
    let mut waiting = jobs.iter();
    while waiting.len() > 0 || world.state.has_work() {
        assert!(world.height().0 < 9_000, "a job never ends");
        let builder = world.name_of(&world.header(&[]).builder);
        let mut txs = Vec::new();
        for (place, name) in NAMES.iter().take(stakes.len()).enumerate() {
            let conduct = |id: JobId| match submitted.get(&id) {
                Some((job, _)) if hostile.contains(name) => job.conducts[place],
                Some((job, at)) if world.height().0 - at < job.hidden_blocks => {
                    let has_waited = world.height() >= world.seat(id, name).called.plus(16);
                    if has_waited {
                        SeatBehaviour::Decline(DeclineReason::InputMissing)
                    } else {
                        SeatBehaviour::Silent
                    }
                }
                _ => SeatBehaviour::Honest,
            };
            let is_omitted = hostile.contains(builder.as_str()) && !hostile.contains(name);
            if !offline.contains(name) && !is_omitted {
                txs.extend(world.report_of(name, conduct));
            }
        }
        if let Some(job) = waiting.next() {
            let nonce = world.state.account(&address("client-0")).nonce;
            let specs = (0..20).map(|number| {
                let spec = world.spec(&format!("input {number}"));
                let expiry = world.height().plus(2_000);
                world.priced(JobSpec { fuel_limit: Fuel(job.fuel_limit), expiry, ..spec })
            });
            let spec = specs.max_by_key(|spec| {
                let id = spec.job_id(&world.chain(), &address("client-0"), nonce);
                let seats = world.state.likely_seats(&id, &spec.model_root());
                seats.iter().filter(|id| hostile.contains(world.name_of(id).as_str())).count()
            });
            let (id, tx) = world.submission("client-0", nonce, spec.unwrap());
            submitted.insert(id, (job, world.height().0));
            txs.push(tx);
        }
        world.select_block(&txs);
    }
    for (id, (job, _)) in submitted {
        let head = world.head(id);
        assert!(head.answer.is_none_or(|found| found == answer(id, 0)), "a wrong answer is final");
        if job.hidden_blocks != u64::MAX {
            assert_eq!(head.phase, JobPhase::Settled, "{head:?}");
            let params = world.state.params();
            let spec = &world.state.requests.get(&id).unwrap().spec;
            let reward = params.seat_reward(spec, &answer(id, 0), head.load);
            let reservation = params.reservation_fee(spec, &answer(id, 0), head.first_call);
            assert!(
                head.cost() <= price_with_fee(reward, head.first_call).saturating_add(reservation)
            );
        }
    }
    for event in &world.events {
        match event {
            Event::SetChanged { .. } => panic!("jobs have changed voting power"),
            Event::SlashHeld { validator, .. } => {
                assert!(hostile.contains(world.name_of(validator).as_str()))
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn no_wrong_answer_is_final_and_jobs_with_files_get_results(
        stakes in prop::collection::vec(100_u64..2_000, 3..=NAMES.len()),
        jobs in prop::collection::vec(job(), 1..25),
    ) {
        play(&stakes, &jobs);
    }
}
