//! Goal: a service manager may reload a gateway that is still starting. Method: its genesis file is a named
//! pipe, so the start cannot go on before the test lets it.

use std::fs::File;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};
use palisade_fixtures::command::{assert_fails, palisade};

#[test]
fn sighup_does_not_end_a_starting_gateway() {
    let dir = tempfile::tempdir().unwrap();
    let genesis = dir.path().join("genesis");
    mkfifo(&genesis, Mode::S_IRWXU).unwrap();
    let mut command = palisade(dir.path());
    command.args(["--api", "http://127.0.0.1:1", "gateway", "--genesis", "genesis"]);
    let gateway = command.stderr(Stdio::piped()).spawn().unwrap();

    // This waits until the gateway has opened the other end.
    let pipe = File::create(&genesis).unwrap();
    kill(Pid::from_raw(gateway.id().try_into().unwrap()), Signal::SIGHUP).unwrap();
    drop(pipe);

    // It has lived to find its genesis empty.
    assert_fails(&gateway.wait_with_output().unwrap(), "config.invalid", 78);
}
