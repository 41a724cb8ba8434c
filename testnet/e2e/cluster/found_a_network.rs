//! Goal: the rehearsal in `docs/operations/ceremony.md` starts a chain. Method: run the
//! shell blocks of that section as one script.

use std::os::unix::process::CommandExt as _;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use palisade_fixtures::cli::Cli;
use palisade_fixtures::cluster::poll;

const PAGE: &str = include_str!("../../../docs/operations/ceremony.md");

/// The process group of the shell, which is killed at the end of the test.
struct ProcessGroup(Pid);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // The group has ended already if the test succeeded.
        let _result = killpg(self.0, Signal::SIGKILL);
    }
}

#[test]
#[ignore = "long: creates encrypted keys, and waits for the doppelganger check"]
fn long_tutorial_commands_start_a_chain() {
    let cli = Cli::new();
    let (_, rehearsal) = PAGE.split_once("## Rehearse on one machine").unwrap();
    let blocks = rehearsal.split("```sh\n").skip(1);
    let commands: String = blocks.map(|block| block.split("```").next().unwrap()).collect();
    let script = format!("set -eu\n{commands}");
    let log = std::fs::File::create(cli.path("out")).unwrap();
    let mut shell = cli.script(&script);
    shell.stdout(log.try_clone().unwrap()).stderr(log).process_group(0);
    let mut shell = shell.spawn().unwrap();
    let _group = ProcessGroup(Pid::from_raw(i32::try_from(shell.id()).unwrap()));
    let exit_status = poll(Duration::from_secs(300), || shell.try_wait().unwrap());
    let read = |name: &str| std::fs::read_to_string(cli.path(name)).unwrap_or_default();
    let logs = || format!("{}\n{}", read("out"), read("ada.log"));
    assert!(exit_status.is_some_and(|status| status.success()), "{exit_status:?}: {}", logs());
    let out = read("out");
    for founder in ["ada", "bob", "cyd"] {
        let heading = format!("{founder} palval1");
        let state = out.lines().skip_while(|line| !line.starts_with(&heading)).nth(1);
        assert!(state.is_some_and(|line| line.contains("is active")), "{founder}: {out}");
    }
    assert!(out.contains("synced"), "{out}");
}
