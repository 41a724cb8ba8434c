//! Goal: nodes in different pid namespaces can share a control group. Method: start test binaries that
//! stand in for nodes, each as pid 1 of a new namespace.

use std::path::Path;
use std::process::{Child, Command};

use palisade_sandbox::{Degradation, Profile, RunOutcome};

use crate::killed::{children_now, spawn_node, wait_while};
use crate::setup;

/// The test binary as pid 1 of a new namespace. `options` are those of `unshare`.
fn in_namespace(options: &[&str], command: &str, work: &Path) -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--pid", "--kill-child"]).args(options);
    unshare.arg(setup::testbed()).arg(command).arg(work);
    unshare
}

/// A node with a job that never ends.
struct Node(Child);

impl Node {
    fn start(work: &Path) -> Node {
        Node(spawn_node(&mut in_namespace(&["--mount-proc"], "run-forever", work)).0)
    }

    /// The name of the group that limits the memory of its jobs.
    fn group(&self) -> String {
        let node = children_now(self.0.id())[0];
        // Pid 1 also adopts what the launchers of its self-test have left.
        let launcher = children_now(node.unsigned_abs()).pop().unwrap();
        let groups = std::fs::read_to_string(format!("/proc/{launcher}/cgroup")).unwrap();
        let line = groups.lines().find(|line| line.contains(":memory:")).unwrap_or(&groups);
        let name = line.split(['/', '\n']).find(|name| name.starts_with("palisade-slot-"));
        name.unwrap_or_else(|| panic!("the launcher has no group of its own: {groups}")).to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn exists(group: &str) -> bool {
    let found = Command::new("find").args(["/sys/fs/cgroup", "-name", group]).output().unwrap();
    !found.stdout.is_empty()
}

#[test]
#[ignore = "needs root and control groups"]
fn as_root_nodes_with_the_same_pid_keep_their_groups_until_they_end() {
    setup::require(Degradation::Cgroup);
    let work = tempfile::tempdir().unwrap();
    // No process in the new namespaces has the pid of this slot's owner.
    let mut outside = setup::slot();
    let [first, second] = [(); 2].map(|()| Node::start(work.path()));
    let ended = first.group();
    let running = second.group();
    assert_ne!(ended, running);
    let report = setup::run(&mut outside, setup::spec(Profile::Runner, &["exit", "4"]));
    assert_eq!(report.outcome, RunOutcome::Exited(4));

    // A pid 1 still runs, here and in the other namespace. Each start of a node removes orphans.
    drop(first);
    wait_while(|| {
        palisade_sandbox::Sandbox::probe(setup::config()).unwrap();
        exists(&ended)
    });
    assert!(exists(&running));
}

#[test]
#[ignore = "needs root"]
fn as_root_a_node_keeps_its_tier_with_the_proc_of_another_namespace() {
    let work = tempfile::tempdir().unwrap();
    let output =
        in_namespace(&[], "tier", work.path()).arg("cgroup,landlock-abi").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("native exited 4\n"), "{output:?}");
}
