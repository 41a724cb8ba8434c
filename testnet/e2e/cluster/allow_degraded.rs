//! Goal: `testnet up --allow-degraded LAYER`, which lets nodes run jobs without a layer of the
//! sandbox, reaches the configuration of the nodes. Unknown layers are rejected. A testnet needs no
//! such flag on a host without user namespaces, and does not start if its nodes can run no model.

use std::process::Output;

use palisade_api::{ErrorCode, Problem};
use palisade_fixtures::cli::Cli;
use palisade_fixtures::cluster::Cluster;
use palisade_fixtures::paths::example;
use palisade_fixtures::sandbox::ALLOW_DEGRADED;

#[test]
fn allow_degraded_is_written_to_node_configs() {
    let net = Cluster::start("waived", &["--allow-degraded", "cgroup"]);
    for node in ["alice", "dave"] {
        let config = std::fs::read_to_string(net.file(&format!("nodes/{node}/node.toml"))).unwrap();
        let setting = config.lines().find(|line| line.starts_with("allow_degraded"));
        assert!(setting.is_some_and(|line| line.contains("\"cgroup\"")), "{node}: {setting:?}");
    }
    // The flag cannot be applied to an existing testnet.
    let again = net.try_testnet("up", &["--detach", "--allow-degraded", "cgroup"]);
    assert_eq!(again.error_code(), Some(ErrorCode::TestnetConfig), "{}", again.stderr);
    let flags = ["--fresh", "--detach", "--allow-degraded", "everything"];
    let unknown = net.try_testnet("up", &flags);
    assert_eq!(unknown.error_code(), Some(ErrorCode::ConfigInvalid), "{}", unknown.stderr);
    assert_eq!(unknown.code, 78);
}

const UP: &str = "palisade testnet up --nodes 1 --no-gateway";

/// Runs shell code where no user namespace can be created. `allow_degraded` overrides the nodes' setting.
fn without_namespaces(allow_degraded: Option<&str>, code: &str) -> Output {
    let cli = Cli::new();
    let mut script = cli.script(&format!(
        "unshare --user --map-root-user bash -ec '
            echo 0 > /proc/sys/user/max_user_namespaces
            trap \"palisade testnet down >/dev/null\" EXIT
            {code}'"
    ));
    script.env_remove(ALLOW_DEGRADED).envs(allow_degraded.map(|names| (ALLOW_DEGRADED, names)));
    let output = script.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output
}

#[test]
#[ignore = "needs user namespaces"]
fn without_namespaces_a_testnet_warns_once_and_runs_jobs() {
    let model = example("demo/echo.onnx");
    let input = example("demo/echo-x.npy");
    // The client has a warning of its own, for its trial run.
    let job = format!("palisade run \"{}\" \"{}\" 2>run.log", model.display(), input.display());
    let output = without_namespaces(None, &format!("{UP} --detach; {job}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    let warnings: Vec<_> = stderr.lines().filter(|line| line.starts_with("warning:")).collect();
    assert!(
        matches!(&warnings[..], [line] if line.contains("without user namespaces")),
        "{warnings:?}"
    );
}

#[test]
#[ignore = "needs user namespaces"]
fn a_testnet_without_a_sandbox_names_cause_and_remedy_and_takes_no_job() {
    for lifetime in ["--detach", ""] {
        let code = format!(
            "{UP} {lifetime} --quiet --output json 2>&1 || echo $?
            palisade run --quiet --output json audit.example/credit {{}} 2>&1 || true"
        );
        let output = without_namespaces(Some("[]"), &code);
        let stdout = String::from_utf8_lossy(&output.stdout);
        let [up, exit, job] = stdout.lines().collect::<Vec<_>>()[..] else { panic!("{output:?}") };
        let [up, job] = [up, job].map(|line| serde_json::from_str::<Problem>(line).unwrap());
        assert_eq!((&up.code, exit), (&ErrorCode::CheckSandbox, "8"));
        assert!(up.detail.contains("no-namespaces"), "{}", up.detail);
        assert!(
            up.hint.starts_with("namespaces: ") || up.hint.starts_with("container: "),
            "{up:?}"
        );
        assert!(job.hint.contains("testnet up"), "{job:?}");
    }
}
