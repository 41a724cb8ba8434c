//! Goal: validators with up to a third of the voting power cannot keep jobs from getting their results.
//! Method: byzantine profiles on testnets with the rules of the network preset.

use palisade_api::jobs::{Job, SeatState};
use palisade_api::validators::AvailabilityState;
use palisade_fixtures::cli::arg;
use palisade_fixtures::client::{Client, DIGITS_FUEL, JobFiles};
use palisade_fixtures::cluster::{Cluster, NAMES};
use palisade_protocol::codec::encode;

/// Method: the attacker's model and inputs are only on its own node, which serves them slowly. Honest
/// validators also miss seats, as they would if the empty blocks left out their last reports. One
/// proposer of four cannot do that, so a profile withholds those reports instead.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_minority_that_serves_slowly_and_builds_empty_blocks_stops_no_jobs() {
    let net = Cluster::with_network_rules("minority", "", &[]);
    let client = Client::new(&net, "client-0");
    let digits = JobFiles::digits(&net);
    net.testnet("fault", &["byzantine", "dave", "--profile", "empty-blocks"]);
    let since = net.height("dave") + 2;
    let run_honest_job = || {
        let job = net.wait_until_settled(&[client.submit_digits(&digits)]).remove(0);
        assert_eq!(job.seats[0].called_height, job.inclusion_height, "it has waited: {job:?}");
    };

    // A `doc_string` (field 6) of 2 MiB.
    let padding = [&[6 << 3 | 2, 0x80, 0x80, 0x80, 1][..], &vec![b' '; 2 << 20]].concat();
    let slow = digits.with_model_file([digits.file.clone(), padding].concat());
    let attacker = Client::at(&net, "client-1", "dave");
    assert_eq!(attacker.put("model", &encode(&slow.model), &slow.file).status, 200);
    let early = attacker.post_job(&attacker.spec_of(&slow, DIGITS_FUEL), &slow).unwrap_err();
    assert_eq!(early.body["code"], "model.not_registered", "no seat waits for a download");
    assert_eq!(attacker.register(&slow.model, &slow.file).status, 202);
    run_honest_job();

    for node in ["bob", "carol"] {
        net.testnet("fault", &["byzantine", node, "--profile", "silent-seat"]);
    }
    net.wait_until("an honest validator is silent", || {
        attacker.upload_and_submit(&digits.clone().with_new_secret(), DIGITS_FUEL).unwrap();
        net.validators("alice")
            .values()
            .any(|row| row.availability.state == AvailabilityState::Silent)
    });
    for node in ["bob", "carol"] {
        net.testnet("fault", &["byzantine", node, "--profile", "off"]);
    }
    run_honest_job();
    for node in ["alice", "bob", "carol"] {
        net.wait_for_availability(node, AvailabilityState::Available);
    }

    let dave = net.validator_id("dave");
    let mut built = 0;
    for height in since.. {
        net.wait_until("the next block", || client.height() >= height);
        let block = net.block("alice", height);
        if block.builder.to_text() == dave {
            assert_eq!(block.txs, [], "{block:?}");
            built += 1;
        }
        if built == 3 {
            break;
        }
    }
    net.assert_no_penalties(&["alice"]);
    net.assert_no_peer_incidents(&NAMES);
}

/// The three honest validators that take seats have exactly half of the power, which does not win a
/// contested job while others can be called.
#[test]
#[ignore = "keeps a cluster busy for about a minute"]
fn a_third_that_lies_is_outvoted_and_slashed_while_one_of_six_is_drained() {
    let liars = ["mallory", "oscar"];
    // The hold outlasts the test, and no seat is replaced on a busy machine.
    let manifest = r#"chain_name = "palisade-local-1"
        [genesis]
        preset = "network"
        idle_block_time = "500ms"
        slash_hold_ms = "60m"
        unbonding_ms = "90m"
        seat_slack_blocks = 120
        [node.alice]
        [node.bob]
        [node.carol]
        [node.dave]
        [node.mallory]
        [node.oscar]"#;
    let net = Cluster::of_manifest("third", manifest);
    net.wait("height >= 2 && agree && all(signing, validators)");
    let client = Client::new(&net, "client-0");
    let digits = JobFiles::digits(&net);
    net.cli.json(&["--home", arg(&net.file("nodes/dave")), "node", "drain"]);
    net.wait_for_availability("dave", AvailabilityState::Drained);
    for liar in liars {
        net.testnet("fault", &["byzantine", liar, "--profile", "wrong-result"]);
    }

    // Nine of ten first calls have a liar.
    let ids: Vec<_> = (0..12).map(|_| client.submit_digits(&digits)).collect();
    let jobs: Vec<Job> = net.wait_until_settled(&ids);
    assert!(jobs.iter().any(|job| job.contested));
    for job in &jobs {
        for seat in job.seats.iter().filter(|seat| seat.state == SeatState::Attested) {
            let lies = liars.contains(&seat.moniker.as_deref().unwrap());
            assert_eq!(seat.answer != job.answer, lies, "{job:?}");
        }
    }
    for (name, row) in net.validators("alice") {
        assert_eq!(row.held_slashes.len(), usize::from(liars.contains(&name.as_str())), "{row:?}");
    }
    net.assert_no_peer_incidents(&["alice", "bob", "carol", "dave"]);
}
