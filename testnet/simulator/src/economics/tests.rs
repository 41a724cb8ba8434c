//! The results that the rules promise, and single strategies against a calculation by hand.

use palisade_actors::jobs::view::{ChainView, SeatTask};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;

use super::chain::{ChainSetup, TxSigner};
use super::network::JobNetwork;
use super::play::{FUEL, play_batch, small_model};
use super::strategy::{AttackerBehaviour, STRATEGIES, SeatTactic, Strategy, ValidatorGroup};
use super::{
    EconomicsSection, churn, congestion, copying, missed_turns, squatting, stake, throughput, turns,
};

fn strategy(name: &str) -> &'static Strategy {
    STRATEGIES.iter().find(|strategy| strategy.name == name).unwrap()
}

#[test]
fn no_strategy_falsifies_or_blocks_a_result_or_gains_from_harm() {
    let section = EconomicsSection::play(&STRATEGIES, 7, 2, 1).unwrap();
    assert!(section.violations.is_empty(), "{:#?}", section.violations);
    let row = |name| section.rows.iter().find(|row| row.strategy == name).unwrap();
    for name in [
        "lie always",
        "lie, others drained",
        "compute a part",
        "hide the input",
        "provoke disputes",
    ] {
        assert!(row(name).edge.is_negative(), "{:?}", row(name));
    }
    assert_eq!(row("hide the input").none, 40);
    assert!(row("share a run").edge.mean > 0);
}

/// The 33 members have adjacent turns, in which they omit all honest attestations.
#[test]
fn adjacent_proposers_cannot_outlast_the_deadline_of_a_seat() {
    let batch = play_batch(strategy("lie, others drained"), Access::Open, 100, 8, 0).unwrap();
    assert_eq!((batch.totals.jobs, batch.totals.none), (8, 0));
}

/// Goal: each promise that `JobNetwork` checks can fail. Method: give the attacker most of the power.
#[test]
fn a_hostile_majority_breaks_each_promise() {
    for (members, behaviour, expected) in [
        (7, SeatTactic::Lie, "a wrong result is final"),
        (4, SeatTactic::Lie, "an honest validator is slashed"),
        (7, SeatTactic::ClaimNoInput, "an honest client pays for a job without a result"),
    ] {
        let setup = ChainSetup::new(1, ValidatorGroup::One.bonds(7).1);
        let mut network = JobNetwork::new(
            setup,
            members,
            AttackerBehaviour { behaviour, ..AttackerBehaviour::HONEST },
        )
        .unwrap();
        network.publish(TxSigner::Ordinary, &[small_model()]).unwrap();
        for _ in 0..8 {
            network.chain.submit(TxSigner::Ordinary, network.chain.spec(small_model(), FUEL));
        }
        assert_eq!(network.finish_jobs().unwrap_err(), expected);
    }
}

/// Each attack lasts for one job of each honest client. Draining the longer queues takes too long for a test.
#[test]
fn congestion_costs_the_attacker_and_the_suggested_fee_gets_a_result() {
    for attack in congestion::ATTACKS.iter().filter(|attack| attack.backlog < 100) {
        let row = attack.play(16, 1).unwrap_or_else(|error| panic!("{}: {error}", attack.name));
        let without = row.without_fee;
        let with = row.with_fee;
        match attack.name {
            "hosts 1000 times slower" => assert_eq!((without.none, without.price), (1, 0)),
            "displace queued jobs" => {
                assert_eq!((without.none, without.price, with.none), (1, 0, 0))
            }
            _ => assert_eq!((without.none, with.none), (0, 0), "{row:?}"),
        }
        if attack.backlog > 0 {
            // The longest running work: loading the two models of 1 GiB that fit a lane takes 86 blocks.
            let bound = if attack.name.contains("large models") { 100 } else { 45 };
            assert!(row.cost > 0 && with.blocks <= bound, "{row:?}");
        }
    }
}

#[test]
fn large_jobs_do_not_delay_a_chat_with_a_small_model() {
    let [calm, ten_minutes, largest_models, ..] = congestion::LARGE_ATTACKS;
    let calm = calm.play(16, 1).unwrap();
    for attack in [ten_minutes, largest_models] {
        let row = attack.play(16, 1).unwrap();
        assert_eq!((row.without_fee, row.with_fee), (calm.without_fee, calm.with_fee));
        // Four loads on three seats, at 0.72 PAL each, are the cheaper of the two.
        assert!(row.cost > upal(8), "{row:?}");
    }
}

#[test]
fn a_squatter_locks_many_times_what_it_makes_a_client_lock() {
    let mut rows = squatting::ATTACKS.map(|attack| attack.play(1).unwrap());
    assert_eq!(squatting::violations(&rows), [""; 0]);
    // Half of the registry locks 100 PAL for each of 32 GiB, times 64/64 times 64/32.
    assert_eq!(rows[1].attacker.locked / upal(1), 6_400);
    // The report can fail: here the attacker locks only as much as the client.
    rows[1].attacker.locked = rows[1].client.locked;
    assert_eq!(squatting::violations(&rows).len(), 1);
}

#[test]
fn pushing_and_removing_costs_the_attacker_more_than_the_validators() {
    let rows = churn::ATTACKS.map(|attack| attack.play(1).unwrap());
    assert_eq!(rows.each_ref().map(churn::ChurnRow::violation), [None, None, None]);
    let [outsider, validators @ ..] = rows;
    assert_eq!(outsider.loss, outsider.paid);
    for row in validators {
        let back_percent = 100 * (row.paid - row.loss) / row.paid;
        assert!((32..=34).contains(&back_percent), "{row:?}");
    }
}

/// Goal: the report can fail. Method: lower the fee to what the downloads cost, of which a third comes back.
#[test]
fn a_fee_that_only_covers_the_downloads_is_reported() {
    let [.., mut attack] = churn::ATTACKS;
    attack.price_permille = super::RUN_COST_PERMILLE;
    assert!(attack.play(1).unwrap().violation().is_some());
}

#[test]
fn copying_loses_money_on_both_kinds_of_chain() {
    for case in copying::CASES {
        let row = case.play(2, 1).unwrap();
        assert!(row.honest > 0 && row.violation().is_none(), "{row:?}");
    }
}

#[test]
fn no_validator_proposes_noticeably_more_than_its_share() {
    let [attacks @ .., absent, calm] = turns::ATTACKS.map(|attack| attack.play(1_000, 1).unwrap());
    for row in attacks.iter().chain([&calm]) {
        // Rounding, and a fraction of a turn for each change of the total power.
        assert!(row.luckiest.built <= row.luckiest.share + 1 + row.set_changes / 6, "{row:?}");
    }
    // These attackers have at most the stake of the calm one, and take it away at times.
    for row in &attacks[1..6] {
        assert!(row.set_changes > 20 && row.attacker.built < calm.attacker.built, "{row:?}");
    }
    // Four standard deviations. A fixed successor would get 119 blocks too many.
    assert!(absent.luckiest.built <= absent.luckiest.share + 18, "{absent:?}");
}

#[test]
fn making_others_miss_their_turns_gains_a_bounded_share_and_no_halt() {
    let rows = missed_turns::ATTACKS.map(|attack| attack.play(1).unwrap());
    for row in &rows {
        assert!(row.failed_rounds > 0, "{row:?}");
        assert_eq!(row.violation(), None);
    }
    let [_, _, saver, ..] = rows;
    assert!(saver.built <= saver.share / 2, "{saver:?}");
}

/// A job is free if no trace is included in time.
#[test]
fn every_attester_has_the_turns_of_all_validators_to_get_the_trace_included() {
    let setup = ChainSetup::new(1, ValidatorGroup::One.bonds(16).1);
    let mut network = JobNetwork::new(setup, 0, AttackerBehaviour::HONEST).unwrap();
    network.publish(TxSigner::Ordinary, &[small_model()]).unwrap();
    network.chain.submit(TxSigner::Ordinary, network.chain.spec(small_model(), FUEL));
    network
        .run_until(|chain| chain.state.jobs.iter().any(|(_, head)| head.answer.is_some()))
        .unwrap();
    let chain = &network.chain;
    let seats =
        chain.validators.iter().flat_map(|id| ChainView::of(&chain.state, *id, |_| true).seats);
    let blocks = seats.map(|seat| match seat.task {
        SeatTask::Reveal { from } => seat.order.deadline.0 - from.0,
        _ => 0,
    });
    assert_eq!(blocks.min(), Some(7 + 16));
}

/// Goal: the report can fail. Method: let the ledger pay seats whatever their seals.
#[test]
fn a_ledger_that_pays_for_copies_is_reported() {
    let _guard = InjectedFault::UncheckedSeal.inject();
    let violations =
        EconomicsSection::play(&[*strategy("copy an attestation")], 4, 2, 1).unwrap().violations;
    let expected =
        "copy an attestation, 4 validators: the strategy harms others and has a positive edge";
    assert!(violations.iter().any(|text| text == expected), "{violations:?}");
    let [open, _, _, members, ..] = copying::CASES;
    for case in [open, members] {
        let row = case.play(2, 1).unwrap();
        assert!(row.violation().is_some(), "{row:?}");
    }
}

#[test]
fn the_members_hold_just_under_a_third() {
    for validators in [4, 16, 100] {
        for group in [
            ValidatorGroup::Third,
            ValidatorGroup::ThirdBesideDecliner,
            ValidatorGroup::ThirdUnsplit,
        ] {
            let (members, bonds) = group.bonds(validators);
            let [own, total] = [&bonds[..members], &bonds]
                .map(|bonds| bonds.iter().map(|bond| bond.0).sum::<u64>());
            assert!(3 * own < total && total < 3 * own + 100, "{group:?}: {own} of {total}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_batch() {
    let play = |seed| play_batch(strategy("omit reports"), Access::Open, 16, 8, seed).unwrap();
    assert_eq!(play(5), play(5));
    assert_ne!(play(5), play(6));
}

fn upal(pal: u64) -> i64 {
    Amount::pal(pal).0.cast_signed()
}

#[test]
fn slashes_cannot_be_dodged_and_take_no_vote_from_a_member() {
    let [own_report, liar, member, withdrawing] = &stake::slashes(1).unwrap()[..] else {
        panic!("four rows")
    };
    // The whole stake, minus the largest reward of a reporter.
    assert_eq!((own_report.operator_loss, own_report.power), (upal(160_000 - 1_000), 0));
    // One slash for each hold of 14 days, which leaves 95 % of the bond.
    let left = upal(30_000) * 19_i64.pow(4) / 20_i64.pow(4);
    for row in [liar, member] {
        assert_eq!((row.slashes, row.operator_loss), (4, upal(30_000) - left), "{row:?}");
    }
    assert_eq!([liar.power, member.power].map(u64::cast_signed), [left, upal(10_000)]);
    // The stake that is unbonding counts too.
    assert_eq!((withdrawing.slashes, withdrawing.operator_loss), (1, upal(1_500)));
}

#[test]
fn a_clock_ahead_earns_only_the_share_of_its_blocks() {
    let row = stake::clock_ahead(1).unwrap();
    assert!(row.rewards_permille.abs_diff(row.blocks_permille) <= 5, "{row:?}");
}

#[test]
fn the_rules_allow_two_hundred_jobs_a_second() {
    for case in throughput::SMALL_JOBS {
        let row = throughput::measure(case, 4, 1).unwrap();
        assert!(row.jobs_per_second >= throughput::JOBS_PER_SECOND_MIN, "{row:?}");
    }
}

#[test]
fn throughput_grows_with_the_hosts_of_all_validators_but_not_with_those_of_one() {
    let [single, one_pool, four_hosts, _] = throughput::SCALING;
    let rates = [single, one_pool, four_hosts]
        .map(|case| throughput::measure(case, 40, 1).unwrap().jobs_per_second);
    let [single, one_pool, four_hosts] = rates;
    assert!(single > 0 && 10 * four_hosts >= 34 * single, "{rates:?}");
    // At best the pool takes one seat of every job, and three hosts share the other instead of four sharing two.
    assert!(2 * one_pool <= 3 * single, "{rates:?}");
}

#[test]
fn false_hosts_keep_no_job_from_its_result() {
    for attack in congestion::HOST_ATTACKS {
        let row = attack.play(16, 1).unwrap_or_else(|error| panic!("{}: {error}", attack.name));
        assert_eq!((row.without_fee.none, row.with_fee.none), (0, 0), "{row:?}");
        assert!(row.with_fee.blocks <= 45, "{row:?}");
    }
}
