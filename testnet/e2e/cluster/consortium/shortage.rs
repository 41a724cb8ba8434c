//! Two firms take no jobs, and blocks go on. Everybody is told so at once, and nobody pays.

use palisade_api::validators::AvailabilityState;
use palisade_fixtures::cli::{arg, list, text};
use palisade_fixtures::client::{Client, get};
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::command::assert_contains;
use palisade_fixtures::paths::example;
use palisade_protocol::params::Params;

use super::{manifest, rules, up_with_gateway, wait_for_success};
use crate::development::try_classify_digit;
use crate::member_commands::{at, succeeds, wait_for_all};

const LISTING: &str = "audit.example/digits";
const MISSING: &str = "carol.example is drained, dave.example is drained";

#[test]
fn calls_fail_at_once_cost_nothing_and_name_the_firms() {
    let mut net = Cluster::planned("shortage");
    let file = net.cli.path("net.toml");
    // Commands choose tight fuel limits, whose deadlines a busy machine would miss.
    std::fs::write(&file, manifest(&Params { seat_slack_blocks: 600, ..rules() })).unwrap();
    up_with_gateway(&mut net, &["-f", arg(&file)]);
    let gateway = net.endpoints().gateway.as_ref().unwrap();
    let digits = example("digits/digits.onnx");
    net.ask("alice", &["--key", "client-1", "model", "publish", arg(&digits), LISTING, "--yes"]);
    let run = |model: &str, input: &str, flags: &[&str]| {
        let input = example(input);
        net.try_ask("alice", &[&["--key", "client-0", "run", model, arg(&input)], flags].concat())
    };
    let run_listed = |flags: &[&str]| run(LISTING, "digits/samples/digit-00.npy", flags);
    // Each transaction takes a nonce. Refunds of earlier jobs would blur the balances.
    let nonces = || ["client-0", "client-2", "client-3"].map(|it| Client::new(&net, it).nonce());
    let jobs = || list(&get(&net.api("alice"), "/v1/jobs").body["jobs"]).len();

    // From now on the gateway takes the model for ready, and asks nothing before it pays.
    assert_eq!(try_classify_digit(gateway, LISTING).0, 200);
    for node in ["carol", "dave"] {
        succeeds(at(&net, node, &["node", "drain", "--force"]));
        net.wait_for_availability(node, AvailabilityState::Drained);
    }
    wait_for_all(&net, "alice");
    let before = nonces();

    for _ in 0..3 {
        let (status, response) = try_classify_digit(gateway, LISTING);
        assert_eq!(status, 503, "{response}");
        assert_contains(&response, MISSING);
    }
    let readiness = get(&gateway.url, "/v2/health/ready");
    assert_eq!(readiness.status, 503, "{readiness:?}");
    assert_contains(&readiness.body.to_string(), "too few validators can run jobs");
    assert_contains(
        &at(&net, "alice", &["status", "--check"]).assert_error(8, "check.jobs"),
        MISSING,
    );
    assert_contains(&run_listed(&[]).assert_error(5, "job.no_validators"), MISSING);
    let unpushed = run(arg(&example("demo/echo.onnx")), "demo/echo-x.npy", &[]);
    assert_contains(&unpushed.assert_error(5, "job.no_validators"), MISSING);
    net.wait(&format!("height >= {}", net.height("alice") + 2));
    assert_eq!((nonces(), jobs()), (before, 1));

    let patient = succeeds(run_listed(&["--expiry", "10000", "--no-wait"])).document;
    succeeds(at(&net, "carol", &["node", "drain", "--off"]));
    wait_for_success(&net, text(&patient["job"]));
    wait_for_all(&net, "alice");
    assert_eq!(get(&gateway.url, "/v2/health/ready").status, 200);
    assert_eq!(try_classify_digit(gateway, LISTING).0, 200);
    wait_for_all(&net, "alice");
    assert_eq!(jobs(), 3, "a refused call was sent after all");
}
