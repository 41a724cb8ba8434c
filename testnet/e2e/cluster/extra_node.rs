//! A node that runs beside a testnet.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use palisade_fixtures::cli::CommandOutput;
use palisade_fixtures::cluster::Cluster;

/// The process of the node. Dropping it kills the process.
pub(crate) struct ExtraNode {
    process: Child,
    /// The base URL of its API.
    pub api: String,
}

impl ExtraNode {
    /// Runs `script`, which creates the home `host` and the file `password`. Its arguments are the
    /// genesis file, its hash, and the address of a peer. Then starts the node and waits until it is
    /// in sync.
    pub(crate) fn start(net: &Cluster, script: &str) -> Self {
        let peer = &net.endpoint("alice").p2p;
        let mut make_home = net.cli.script(script);
        make_home.arg("bash").arg(net.file("genesis.toml"));
        make_home.args([&net.endpoints().chain_id, peer]);
        let made = CommandOutput::from(make_home.output().unwrap());
        assert_eq!(made.code, 0, "{}", made.stderr);

        let home_args = ["--home", "host", "--password-file", "password"];
        Self::run(net, net.cli.command(&home_args))
    }

    /// Starts the node of a `palisade` command that names a home, and waits until it is in sync.
    pub(crate) fn run(net: &Cluster, command: Command) -> Self {
        let node = Self::spawn(net, command);
        let is_ready =
            || net.cli.run(&["--api", &node.api, "status", "--probe", "ready"]).code == 0;
        net.wait_until("the new node is in sync", is_ready);
        node
    }

    /// As [`Self::run`], without waiting.
    pub(crate) fn spawn(net: &Cluster, mut command: Command) -> Self {
        // No other test listens on an address of this testnet.
        let listen = format!("{}:8650", net.endpoint("alice").p2p.split('/').nth(2).unwrap());
        command.args(["node", "run"]);
        command.env("PALISADE__API__LISTEN", &listen);
        command.env("PALISADE__METRICS__LISTEN", "127.0.0.1:0");
        command.env("PALISADE__STORAGE__RESERVE", "64MiB");
        let log = File::create(net.cli.path("host.log")).unwrap();
        let process = command.stdout(Stdio::null()).stderr(log).spawn().unwrap();
        Self { process, api: format!("http://{listen}") }
    }
}

impl Drop for ExtraNode {
    fn drop(&mut self) {
        // Best effort: a panic here would hide the original one.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
