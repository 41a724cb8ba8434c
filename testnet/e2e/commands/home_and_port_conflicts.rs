//! Goal: a node refuses to start, with a specific error, if its home or a port is in use or its
//! sign-state is missing or belongs to another key. SIGTERM ends a node with exit code 0.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use nix::sys::signal::Signal;
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, stdout};
use palisade_fixtures::node::{SingleNode, account, home, make_home};
use palisade_home::Home;
use palisade_protocol::units::Height;
use palisade_storage::file_system::OsFileSystem;
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::sign::state;

#[test]
fn home_is_locked_by_one_process() {
    let node = SingleNode::start();
    let second = palisade(node.dir.path())
        .args(["--home", "net/nodes/alice", "node", "run"])
        .output()
        .unwrap();
    let problem = assert_fails(&second, "lock.held", 75);
    assert_contains(&problem.detail, "process");

    let transfer = node.client(&["account", "transfer", "client-1", "5PAL"]);
    assert_eq!(transfer.status.code(), Some(0), "{}", String::from_utf8_lossy(&transfer.stderr));
    let shown = node.client(&["account", "show", "client-1"]);
    let account: serde_json::Value = serde_json::from_slice(&shown.stdout).unwrap();
    assert!(account["balance"].as_str().unwrap().parse::<u64>().unwrap() >= 5_000_000, "{account}");

    // SIGHUP must not stop the node.
    node.signal(Signal::SIGHUP);
    let socket = home(node.dir.path()).join("run/admin.sock");
    assert!(socket.exists());
    let api = node.api.clone();
    assert_eq!(node.stop(), Some(0), "SIGTERM is a graceful stop");
    assert!(std::net::TcpStream::connect(&api).is_err());
    assert!(!socket.exists());
}

/// Goal: commands for a stopped node do not talk to another node that listens on its port.
#[test]
fn commands_do_not_use_a_foreign_node() {
    let other = SingleNode::start();
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let run = |home: &str, args: &[&str]| {
        let mut command = palisade(dir.path());
        command.args(["--home", home]).args(args);
        command.env("PALISADE__API__LISTEN", &other.api);
        command.output().unwrap()
    };
    // All development homes have the same peer key. Generate a new one, so that the two nodes have
    // different peer ids, as on a real network.
    let keys = home(dir.path()).join("keys");
    let peer = std::fs::read_dir(&keys).unwrap().map(|entry| entry.unwrap().path());
    let is_peer = |path: &std::path::PathBuf| path.display().to_string().contains("peer-");
    std::fs::remove_file(peer.filter(is_peer).last().unwrap()).unwrap();
    std::fs::write(dir.path().join("password"), "twelve plain words").unwrap();
    let only_owner = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    std::fs::set_permissions(dir.path().join("password"), only_owner).unwrap();
    let new = ["--password-file", "password", "keys", "new", "--role", "peer"];
    assert_eq!(run("net/nodes/alice", &new).status.code(), Some(0));

    for args in [&["status", "--check"][..], &["status", "--validator"], &["status", "--peers"]] {
        let problem = assert_fails(&run("net/nodes/alice", args), "api.unreachable", 4);
        assert_contains(&problem.detail, "is not running");
    }
    let listed = run("net/nodes/alice", &["node", "check", "--profile", "production"]);
    let listed = stdout(&listed);
    assert!(listed.contains("is not running"), "{listed}");
    let other_url = format!("http://{}", other.api);
    let status_output = run("net/nodes/alice", &["--api", &other_url, "status"]);
    assert_eq!(status_output.status.code(), Some(0), "an explicit --api is used as given");
}

#[test]
fn occupied_port_is_reported() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    // Runs the node with the listener of one configuration section on the occupied port.
    let run = |occupied: &str| {
        let mut command = palisade(dir.path());
        command.args(["--home", "net/nodes/alice", "node", "run"]);
        for section in ["API", "METRICS"] {
            let variable = format!("PALISADE__{section}__LISTEN");
            let free = "127.0.0.1:0".to_owned();
            let address = if section == occupied { address.to_string() } else { free };
            command.env(variable, address);
        }
        command.output().unwrap()
    };
    let error_detail = |section: &str| {
        let problem = assert_fails(&run(section), "port.taken", 4);
        let detail = &problem.detail;
        assert!(detail.contains(&address.port().to_string()), "{problem}");
        detail.to_owned()
    };
    // The error names the process that holds the port, which is this test.
    let holder = format!("pid {}", std::process::id());
    assert!(error_detail("API").contains(&holder));
    assert!(error_detail("METRICS").contains(&holder));
    let file = home(dir.path()).join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let set_peer_listener = |peer: &str| {
        std::fs::write(&file, text.replace("/ip4/127.0.0.1/tcp/0", peer)).unwrap();
    };
    set_peer_listener(&format!("/ip4/127.0.0.1/tcp/{}", address.port()));
    assert!(error_detail("NET").contains(&holder));

    let udp_socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = udp_socket.local_addr().unwrap().port();
    set_peer_listener(&format!("/ip4/127.0.0.1/udp/{port}/quic-v1"));
    let problem = assert_fails(&run("NET"), "port.taken", 4);
    let detail = &problem.detail;
    let expected = format!("port {port} is taken by {holder}");
    assert!(detail.contains(&expected), "{problem}");
}

/// Goal: an address that this host does not have (RFC 5737) is not reported as a port in use.
#[test]
fn foreign_address_is_not_an_occupied_port() {
    let dir = tempfile::tempdir().unwrap();
    let init = "testnet up --files-only net --names alice --keys random --addr 192.0.2.1";
    let mut made = palisade(dir.path());
    made.args(init.split(' '));
    made.args(["--chain-name", "palisade-elsewhere-1"]);
    assert!(made.status().unwrap().success());
    let mut command = palisade(dir.path());
    command.args(["--home", "net/nodes/alice", "node", "run"]);
    for section in ["API", "METRICS"] {
        command.env(format!("PALISADE__{section}__LISTEN"), "127.0.0.1:0");
    }
    let problem = assert_fails(&command.output().unwrap(), "config.invalid", 78);
    assert_contains(&problem.detail, "Cannot assign requested address");
}

#[test]
fn node_needs_a_sign_state() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    std::fs::remove_dir_all(home(dir.path()).join("data/sign-state")).unwrap();
    let run = || {
        palisade(dir.path()).args(["--home", "net/nodes/alice", "node", "run"]).output().unwrap()
    };
    assert_fails(&run(), "sign_state.missing", 75);

    // The sign-state of another key has its own error code, because the hint for a missing
    // sign-state (create one) would be wrong here.
    let (key, chain) = account(&dir.path().join("net"), "client-0");
    let identity = SignerIdentity { chain, public_key: key.public() };
    let sign_state_dir = home(dir.path()).join("data/sign-state");
    state::init(&OsFileSystem, &sign_state_dir, identity, Height(0)).unwrap();
    assert_fails(&run(), "sign_state.other_key", 75);
}

#[test]
fn found_names_the_option_in_which_its_earlier_run_differed() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let chain = Home::at(home(dir.path())).chain().unwrap().genesis.chain_name;
    let mut found = palisade(dir.path());
    found.args(["--home", "net/nodes/alice", "found", &chain]);
    let problem = assert_fails(&found.output().unwrap(), "home.exists", 5);
    assert_contains(&problem.detail, "was founded with --open");
}

#[test]
fn status_until_waits_for_a_node_that_has_not_locked_its_home_yet() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let mut command = palisade(dir.path());
    command.args(["--home", "net/nodes/alice", "status", "--until", "synced"]);
    command.env("PALISADE__API__LISTEN", "127.0.0.1:1");
    let mut status = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(status.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert_contains(&lines.next().unwrap(), "waiting for the node");

    let _node = SingleNode::start_in(dir, &[]);
    let rest: Vec<String> = lines.collect();
    assert!(status.wait().unwrap().success(), "{rest:?}");
}
