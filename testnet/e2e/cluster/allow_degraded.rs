//! Goal: `testnet up --allow-degraded LAYER`, which lets nodes run jobs without a layer of the
//! sandbox, reaches the configuration of the nodes. Unknown layers are rejected. A testnet needs no
//! such flag on a host without user namespaces.

use palisade_api::ErrorCode;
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

/// Starts a testnet where no user namespace can be created, and then runs the shell code `then`.
/// `allow_degraded` overrides the nodes' setting. Returns the warnings that were printed.
fn warnings_without_namespaces(allow_degraded: Option<&str>, then: &str) -> Vec<String> {
    let cli = Cli::new();
    let mut script = cli.script(&format!(
        "unshare --user --map-root-user bash -ec '
            echo 0 > /proc/sys/user/max_user_namespaces
            trap \"palisade testnet down\" EXIT
            palisade testnet up --nodes 1 --detach --no-gateway
            {then}'"
    ));
    script.env_remove(ALLOW_DEGRADED).envs(allow_degraded.map(|names| (ALLOW_DEGRADED, names)));
    let output = script.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr);
    stderr.lines().filter(|line| line.starts_with("warning:")).map(str::to_owned).collect()
}

#[test]
#[ignore = "needs user namespaces"]
fn without_namespaces_a_testnet_warns_once_and_runs_jobs() {
    let model = example("demo/echo.onnx");
    let input = example("demo/echo-x.npy");
    // The client has a warning of its own, for its trial run.
    let job = format!("palisade run \"{}\" \"{}\" 2>run.log", model.display(), input.display());
    let warnings = warnings_without_namespaces(None, &job);
    assert!(
        matches!(&warnings[..], [line] if line.contains("without user namespaces")),
        "{warnings:?}"
    );
}

#[test]
#[ignore = "needs user namespaces"]
fn a_testnet_says_why_its_nodes_decline_jobs() {
    let warnings = warnings_without_namespaces(Some("[]"), "");
    let is_reason =
        |line: &str| line.contains("decline all jobs") && line.contains("no-namespaces");
    assert!(matches!(&warnings[..], [line] if is_reason(line)), "{warnings:?}");
}
