//! Goal: the node renews the certificate that its own authority has issued, and reports any other before it
//! expires. Method: certificates are created by a command whose clock is months behind.

use std::path::Path;
use std::process::Output;
use std::time::Duration;

use palisade_clock::OFFSET_FILE_VARIABLE;
use palisade_fixtures::command::{assert_contains, palisade, stdout};
use palisade_fixtures::metrics::metric;
use palisade_fixtures::node::{SingleNode, home, make_home};

const TLS_ENV: [(&str, &str); 2] = [
    ("PALISADE__API__CERTIFICATE", "tls/server.pem"),
    ("PALISADE__API__PRIVATE_KEY", "tls/server.key"),
];

fn in_home(dir: &Path, line: &str, days_ago: i64) -> Output {
    let offset = dir.join("offset");
    std::fs::write(&offset, (-days_ago * 86_400_000).to_string()).unwrap();
    let mut command = palisade(dir);
    command.envs(TLS_ENV).env(OFFSET_FILE_VARIABLE, offset).args(["--home", "net/nodes/alice"]);
    command.args(line.split(' ')).output().unwrap()
}

fn days_left(node: &SingleNode) -> f64 {
    let url = format!("http://{}/metrics", node.metrics);
    let labels = [("certificate", "api")];
    let expiry = metric(&url, "certificate_expiry_timestamp_seconds", &labels);
    (expiry - Duration::from_secs(palisade_clock::unix_seconds()).as_secs_f64()) / 86_400.0
}

fn doctor_row(dir: &Path) -> String {
    let report = stdout(&in_home(dir, "node check", 0));
    report.lines().find(|line| line.contains("tls api")).expect(&report).to_owned()
}

fn home_with_certificate(days_ago: i64) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    assert!(in_home(dir.path(), "node certs --name node.example", days_ago).status.success());
    dir
}

#[test]
fn a_certificate_of_the_nodes_authority_is_renewed() {
    let dir = home_with_certificate(100);
    let node = SingleNode::start_in(dir, &TLS_ENV);
    let dir = node.dir.path();
    assert!(days_left(&node) >= 88.0);
    let over_tls = format!("--api https://{} status", node.api);
    assert!(in_home(dir, &over_tls, 0).status.success());

    // The same while it runs.
    let rotated = in_home(dir, "node certs", 80);
    assert!(rotated.status.success(), "{rotated:?}");
    let is_renewed = || doctor_row(dir).starts_with("pass").then_some(());
    palisade_clock::poll(Duration::from_secs(120), is_renewed).expect("a renewal");
    assert!(in_home(dir, &over_tls, 0).status.success());
}

#[test]
fn any_other_certificate_is_reported() {
    for (age_days, verdict, word) in [(80, "degraded", "expires"), (100, "fail", "expired")] {
        let dir = home_with_certificate(age_days);
        std::fs::remove_file(home(dir.path()).join("tls/ca.key")).unwrap();
        let node = SingleNode::start_in(dir, &TLS_ENV);
        assert!(days_left(&node) < 14.0);
        assert!(doctor_row(node.dir.path()).starts_with(verdict));
        let status = in_home(node.dir.path(), "status", 0);
        assert!(status.status.success(), "{status:?}");
        assert_contains(&String::from_utf8_lossy(&status.stderr), &format!("api {word} on"));
    }
}
