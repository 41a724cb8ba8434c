//! Wrong and copied results. They forge no proof, and their slashes stop neither blocks nor jobs.

use std::collections::BTreeSet;

use palisade_api::evidence::Offence;
use palisade_api::jobs::{FailureReason, Job, SeatState};
use palisade_api::validators::{AvailabilityState, Validator, ValidatorState};
use palisade_fixtures::cli::{list, text};
use palisade_fixtures::client::{Client, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES, seat_of};
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::metrics::scrape;
use palisade_protocol::call_order::CallOrder;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use super::{paid_validators, rules, start, submit, wait_for_success};
use crate::member_commands::{at, succeeds, wait_for_all};

const LIAR: &str = "dave";
const COPIER: &str = "carol";
const HONEST: [&str; 2] = ["alice", "bob"];

/// The tests outlast the hold of a slash, which must be at least two voting periods.
fn rules_with_a_short_hold() -> Params {
    Params {
        slash_hold_blocks: 10,
        slash_hold_ms: TimeMs(5_000),
        voting_blocks: 5,
        voting_ms: TimeMs(2_500),
        ..rules()
    }
}

/// Method: a validator with the profile `silent-seat` withholds its attestation, which fixes the order in
/// which the chain sees the answers.
#[test]
fn a_liar_and_a_copier_forge_no_proof_and_copying_is_slashed() {
    // A turn that is missed on a busy machine would change who is called.
    let rules = Params { propose_timeout_ms: TimeMs(20_000), ..rules_with_a_short_hold() };
    let net = start("forgery", &rules);
    let digits = JobFiles::digits(&net);
    let client = Client::new(&net, "client-0");
    net.testnet("fault", &["byzantine", COPIER, "--profile", "copy-attestation"]);
    a_forgery_ends_in_a_disagreement(&net, &client, &digits);

    // Without bob's attestation, the job needs that of the copier.
    net.testnet("fault", &["byzantine", "bob", "--profile", "silent-seat"]);
    let job = wait_for_success(&net, &submit(&client, &digits));
    assert_eq!(seat_of(&job, COPIER).unwrap().answer, job.answer);
    assert_eq!(paid_validators(&job), ["alice", LIAR]);
    assert_only_slash(&net, COPIER, Offence::FalseSeal, &job);
    let rows = net.validators("alice");
    let is_clear =
        |row: &Validator| row.state == ValidatorState::Active && row.held_slashes.is_empty();
    assert!(rows.values().all(is_clear), "{rows:?}");
}

fn a_forgery_ends_in_a_disagreement(net: &Cluster, client: &Client, digits: &JobFiles) {
    net.testnet("fault", &["byzantine", LIAR, "--profile", "wrong-result"]);
    for node in HONEST {
        net.testnet("fault", &["byzantine", node, "--profile", "silent-seat"]);
    }
    let id = submit_to_first(net, client, digits, [LIAR, COPIER]);
    let job = wait_for_attestation(net, &id, COPIER);
    let called: Vec<_> = job.seats.iter().map(|seat| seat.moniker.as_deref().unwrap()).collect();
    assert_eq!(called[..2], [LIAR, COPIER]);
    let forged = seat_of(&job, LIAR).unwrap().answer;
    assert_eq!(seat_of(&job, COPIER).unwrap().answer, forged);
    assert_eq!(job.answer, None, "half of the power has decided: {job:?}");

    for node in [LIAR, "alice", "bob"] {
        net.testnet("fault", &["byzantine", node, "--profile", "off"]);
    }
    let job = net.wait_for_job(&id);
    assert_eq!(job.reason, Some(FailureReason::NotAttested), "{job:?}");
    assert_eq!(job.refunded, job.locked, "{job:?}");
    assert_ne!(seat_of(&job, "alice").unwrap().answer, forged);
    let proven = net.sdk().proven_job(&job.id).unwrap();
    assert!(proven.statement().run.is_none() && !proven.has_outputs(), "{proven:?}");

    let event = net.wait_for_event(&job, "Disagreed");
    let side = |ids| list(ids).iter().map(|id| text(id).to_owned()).collect::<BTreeSet<_>>();
    let sides: BTreeSet<_> = list(&event["sides"]).iter().map(side).collect();
    let ids_of = |nodes: [&str; 2]| BTreeSet::from(nodes.map(|node| net.validator_id(node)));
    assert_eq!(sides, BTreeSet::from([ids_of([LIAR, COPIER]), ids_of(HONEST)]));
    net.wait_until("the metric of the alert names both sides", || {
        let page = scrape(&net.endpoint("alice").metrics);
        page.contains("alice.example, bob.example vs carol.example, dave.example")
    });
    // Nobody can tell which side is right.
    let events = net.job_events(&id);
    assert!(events.iter().all(|event| event["name"] != "SlashHeld"), "{events:?}");
}

/// Tries job ids, as the liar's client would, until the chain calls these two validators first.
fn submit_to_first(net: &Cluster, client: &Client, digits: &JobFiles, nodes: [&str; 2]) -> String {
    let rows = net.validators("alice");
    let entry = |row: &Validator| ValidatorEntry {
        id: row.id,
        consensus_key: row.consensus_pk,
        power: row.power.0,
    };
    let set = ValidatorSet::new(rows.values().map(entry).collect());
    let wanted = nodes.map(|node| rows[node].id);
    loop {
        let files = digits.clone().with_new_secret();
        let spec = client.spec_of(&files, client.genesis.params.job_fuel_max);
        let (id, _) = client.job_tx(&spec);
        let order = CallOrder::new(&client.chain, &id.parse().unwrap(), &set);
        if order.map(|(validator, _)| validator).take(wanted.len()).eq(wanted) {
            return client.post_job(&spec, &files).unwrap();
        }
    }
}

#[test]
fn blocks_and_jobs_go_on_after_a_slash_while_another_member_is_away() {
    const OFFENDER: &str = "dave";
    let net = start("slash", &rules_with_a_short_hold());
    let digits = JobFiles::digits(&net);
    let client = Client::new(&net, "client-0");

    // Bob answers last, so that the job is not final before the wrong result has arrived.
    net.testnet("fault", &["byzantine", "bob", "--profile", "silent-seat"]);
    net.testnet("fault", &["byzantine", OFFENDER, "--profile", "other-engine-unchecked"]);
    let id = submit(&client, &digits);
    wait_for_attestation(&net, &id, OFFENDER);
    for node in [OFFENDER, "bob"] {
        net.testnet("fault", &["byzantine", node, "--profile", "off"]);
    }
    let job = wait_for_success(&net, &id);
    assert_eq!(paid_validators(&job), ["alice", "bob", "carol"]);

    net.testnet("fault", &["kill", "bob"]);
    assert_only_slash(&net, OFFENDER, Offence::WrongResult, &job);
    let rows = net.validators("alice");
    let offender = &rows[OFFENDER];
    assert!(offender.stake < client.genesis.params.self_bond_min, "{offender:?}");
    assert_eq!(offender.state, ValidatorState::Active);
    assert_eq!(offender.power, rows["alice"].power);

    // Each block and each result now needs the offender.
    let job = wait_for_success(&net, &submit(&client, &digits));
    assert_eq!(paid_validators(&job), ["alice", "carol", OFFENDER]);
    let block = net.block("alice", job.end_height.unwrap().0);
    assert!(block.signers.contains(&offender.id), "{block:?}");
    net.assert_holds(&["supply_conserved"]);
}

#[test]
fn drain_refuses_while_another_member_is_away_unless_it_is_forced() {
    let net = start("drain", &rules());
    succeeds(at(&net, "bob", &["node", "drain"]));
    net.wait_for_availability("bob", AvailabilityState::Drained);
    wait_for_all(&net, "alice");
    // Bob still votes, so only jobs would stop.
    let refused = at(&net, "carol", &["node", "drain"]);
    assert_contains(&refused.assert_error(5, "node.drain_stops_jobs"), "--force");

    succeeds(at(&net, "bob", &["node", "drain", "--off"]));
    net.wait_for_availability("bob", AvailabilityState::Available);
    net.testnet("fault", &["kill", "bob"]);
    net.wait(&format!("height >= {}", net.height("alice") + 2));
    at(&net, "carol", &["node", "drain"]).assert_error(5, "quorum.at_risk");
    net.assert_holds(&["available(carol)"]);

    succeeds(at(&net, "carol", &["node", "drain", "--force"]));
    net.wait_for_availability("carol", AvailabilityState::Drained);
}

/// Waits until a validator has attested a job, and returns the job.
fn wait_for_attestation(net: &Cluster, id: &str, node: &str) -> Job {
    net.wait_until(&format!("{node} has attested"), || {
        seat_of(&net.wait_for_start(id), node).is_some_and(|seat| seat.state == SeatState::Attested)
    });
    net.wait_for_start(id)
}

/// Waits for the end of a hold, and asserts that it has taken the penalty for this job and nothing else.
fn assert_only_slash(net: &Cluster, offender: &str, offence: Offence, job: &Job) {
    let slashes = net.wait_for_slashes("alice");
    let [slash] = slashes.as_slice() else { panic!("{slashes:?}") };
    assert_eq!(slash.validator.to_text(), net.validator_id(offender));
    assert_eq!((slash.offence, slash.job), (offence, Some(job.id)));
    let params = net.genesis().params;
    let rows = net.validators("alice");
    for node in NAMES {
        let lost = if node == offender { params.wrong_slash_min } else { Amount::ZERO };
        assert_eq!(rows[node].stake, params.self_bond_min.saturating_sub(lost), "{node}");
    }
}
