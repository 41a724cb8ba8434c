//! Goal: if the disk is full, `testnet up` fails with exit code 4 and names the path, and it works
//! again when there is space. Method: mount a small file system in a mount namespace. This needs no
//! root if the kernel allows user namespaces.

use std::path::Path;
use std::process::{Command, Output};

use palisade_fixtures::command::assert_problem;

/// Runs a script in a mount namespace with a tmpfs of the smallest size on `palisade-testnet`.
fn in_namespace(dir: &Path, script: &str) -> Output {
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    let mount =
        "mkdir palisade-testnet && mount -t tmpfs -o size=$1 disk palisade-testnet || exit 99";
    command
        .args(["--mount", "--propagation", "private", "sh", "-c"])
        .arg(format!("{}\n{script}", mount.replace("$1", "\"$SIZE\"")))
        .current_dir(dir)
        .env("PALISADE", env!("CARGO_BIN_EXE_palisade"))
        .env_remove("PALISADE_HOME")
        .env("SIZE", SIZES[0])
        .output()
        .unwrap()
}

/// Sizes of the file system: too small for a home, too small for a running node, and large enough.
const SIZES: [&str; 3] = ["64k", "4m", "1g"];

/// Starts a testnet at each of the [`SIZES`], then checks and stops it. Prints one line per
/// command: its exit code and the last line of its stderr. The remount ignores the current mount
/// options, because they name user ids that the namespace does not map.
const SCRIPT: &str = r#"
up() {
    "$PALISADE" --output json testnet up --detach --no-gateway --name small --nodes 1 "$@" >out 2>err
    echo "$? $(tail -n 1 err)"
}
resize() {
    # The options it has name users that a namespace does not know; they stay as they are.
    mount --options-mode ignore -o "remount,size=$1" palisade-testnet || exit 98
}
up
resize 4m
up
resize 1g
up --fresh
"$PALISADE" --output json testnet wait --timeout 0s --name small 'height >= 1 && agree' >out 2>err
echo "$? $(tail -n 1 err)"
"$PALISADE" --output json testnet down --name small >out 2>err
echo "$? $(tail -n 1 err)"
exit 0
"#;

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn full_disk_is_reported_and_recoverable() {
    let dir = tempfile::tempdir().unwrap();
    let output = in_namespace(dir.path(), SCRIPT);
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let lines: Vec<(&str, &str)> = stdout.lines().filter_map(|line| line.split_once(' ')).collect();
    let [no_space_for_home, no_space_for_node, fresh, assertion, down] = lines.as_slice() else {
        panic!("{stdout} {}", String::from_utf8_lossy(&output.stderr));
    };
    for (size, (exit, line)) in SIZES.iter().zip([no_space_for_home, no_space_for_node]) {
        assert_eq!(*exit, "4", "{line}");
        let problem = assert_problem(line, "testnet.unavailable", 4);
        let detail = &problem.detail;
        assert!(detail.contains("palisade-testnet/small"), "{size}: {detail}");
        assert!(detail.to_lowercase().contains("no space"), "{size}: {detail}");
        assert!(problem.hint.contains("--fresh"), "{size}: {problem}");
    }
    for (exit, line) in [fresh, assertion, down] {
        assert_eq!(*exit, "0", "{line}");
    }
}
