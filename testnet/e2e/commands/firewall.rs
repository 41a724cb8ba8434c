//! Goal: `palisade node print firewall` prints the nftables rules in `tests/data/firewall`, and these
//! rules have their intended effect. Method: load them in new network namespaces.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};
use palisade_fixtures::command::{assert_fails, run, stdout};
use palisade_fixtures::paths::read_repo_file;
use palisade_net::{Ban, Clock, JsonPeerStore, NodeKey, PeerStore as _};

const HOST: &str = "10.9.0.1";
const CLIENT: &str = "10.9.0.2";

/// Name of the file with the expected rules, content of `node.toml`, and further arguments.
const CASES: [(&str, &str, &[&str]); 2] = [
    (
        "locked_down",
        "[api]\nlisten = \"0.0.0.0:8645\"\nallow_plain = true\n[net]\npersistent = [\n\
         \"/ip4/192.0.2.7/tcp/8640/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp\",\n\
         \"/ip6/2001:db8::7/tcp/8640/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp\"]\n",
        &["--lockdown", "--keep", "tcp/22"],
    ),
    (
        "behind_sentries",
        "[net]\nsentries = [\"/ip4/10.0.0.7/tcp/8640/p2p/12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp\"]\n",
        &[],
    ),
];

/// Moves this thread to a new network namespace and returns a handle to it.
fn new_namespace() -> File {
    unshare(CloneFlags::CLONE_NEWNET).expect("root may create a network namespace");
    File::open("/proc/thread-self/ns/net").unwrap()
}

/// Runs a program in the namespace of this thread; returns what it prints.
fn run_tool(program: &str, args: &str, input: &str) -> String {
    let mut child = Command::new(program)
        .args(args.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{program} {args}:\n{input}");
    stdout(&output)
}

/// Loads the rules with `nft` in a new namespace, and returns them as the kernel lists them.
fn load_rules(nft_args: &str, rules: &str) -> String {
    let _namespace = new_namespace();
    run_tool("nft", nft_args, rules);
    run_tool("nft", "list ruleset", "")
}

fn print_rules(dir: &Path, args: &[&str]) -> String {
    let output = run(dir, &[&["--home", "home", "node", "print", "firewall"], args].concat());
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{args:?}: {stderr}");
    stdout(&output)
}

#[test]
fn firewall_rules_match_the_expected_files() {
    let dir = tempfile::tempdir().unwrap();
    for (name, config, args) in CASES {
        std::fs::write(dir.path().join("node.toml"), config).unwrap();
        let args = [&["--config", "node.toml"], args].concat();
        let text = print_rules(dir.path(), &args);
        let expected = read_repo_file(&format!("testnet/e2e/commands/data/firewall/{name}.nft"));
        assert_eq!(text, expected, "{name}");
    }
}

#[test]
#[ignore = "needs root and nft"]
fn firewall_rules_load_in_both_formats() {
    let dir = tempfile::tempdir().unwrap();
    for (name, config, args) in CASES {
        std::fs::write(dir.path().join("node.toml"), config).unwrap();
        let args = [&["--config", "node.toml"], args].concat();
        let text = print_rules(dir.path(), &args);
        let json = print_rules(dir.path(), &[&args[..], &["--format", "json"]].concat());
        let loaded =
            std::thread::spawn(move || (load_rules("-f -", &text), load_rules("-j -f -", &json)));
        let (text, json) = loaded.join().unwrap();
        assert_eq!(text, json, "{name}: both formats have the same rules");
    }
}

#[test]
fn ports_without_a_fixed_number_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let config = "[net]\nlisten = [\"/ip4/127.0.0.1/tcp/0\"]\n";
    std::fs::write(dir.path().join("node.toml"), config).unwrap();
    let output = run(dir.path(), &["--config", "node.toml", "node", "print", "firewall"]);
    let problem = assert_fails(&output, "config.invalid", 78);
    assert!(problem.detail.contains("net.listen"));
    let without_keep = run(dir.path(), &["node", "print", "firewall", "--lockdown"]);
    assert_fails(&without_keep, "usage", 2);
}

/// Stores bans of three peers at the address [`CLIENT`], which makes the node ban the whole
/// address.
fn ban_client(home: &Path) {
    std::fs::create_dir_all(home.join("data")).unwrap();
    let now_ms = Clock::system().unix_ms();
    let bans = [1, 2, 3].map(|key| Ban {
        peer: NodeKey::from_bytes([key; 32]).unwrap().peer_id(),
        level: 1,
        reason: "malformed".to_owned(),
        since_ms: now_ms,
        until_ms: now_ms + 600_000,
        ip: Some(CLIENT.parse::<IpAddr>().unwrap()),
    });
    let store = JsonPeerStore::new(home.join("data"));
    store.store_bans(&bans).unwrap();
}

/// Runs the script of the systemd unit that copies bans into the firewall, on the home of this
/// test. The script is the single-quoted text in the unit file.
fn start_bans_unit(dir: &Path) {
    let unit = read_repo_file("deploy/systemd/palisade-bans.service");
    let script = unit.split('\'').nth(1).unwrap().replace("$$", "$");
    let script = script.replace("/var/lib/private/palisade", "home");
    let binaries = Path::new(env!("CARGO_BIN_EXE_palisade")).parent().unwrap();
    let path = std::env::var("PATH").unwrap();
    let status = Command::new("sh")
        .args(["-ec", &script])
        .current_dir(dir)
        .env("PATH", format!("{}:{path}", binaries.display()))
        .status();
    assert!(status.unwrap().success(), "{script}");
}

fn connect(port: u16) -> Result<TcpStream, ErrorKind> {
    let address = SocketAddr::new(HOST.parse().unwrap(), port);
    TcpStream::connect_timeout(&address, Duration::from_secs(2)).map_err(|error| error.kind())
}

/// Connects a client's and a node's namespace, locks the node's down except for SSH, and checks
/// which connections get through.
fn connect_through_firewall(dir: &Path) {
    let client = new_namespace();
    let host = new_namespace();
    let peer = format!("/proc/{}/fd/{}", std::process::id(), client.as_raw_fd());
    let link = format!("link add host type veth peer name client netns {peer}");
    let up = |name: &str, address: &str| {
        run_tool("ip", &format!("address add {address}/24 dev {name}"), "");
        run_tool("ip", &format!("link set {name} up"), "");
    };
    run_tool("ip", &link, "");
    up("host", HOST);
    let rules = print_rules(dir, &["--lockdown", "--keep", "tcp/22"]);
    run_tool("nft", "-f -", &rules);
    let listen = |port: u16| TcpListener::bind((HOST, port)).unwrap();
    // The ports of the peer-to-peer network, the API, the metrics, SSH, and an unrelated service.
    let _listeners = [8640, 8645, 9464, 22, 23].map(listen);
    setns(&client, CloneFlags::CLONE_NEWNET).unwrap();
    up("client", CLIENT);

    let held: Vec<TcpStream> = (0..8).map(|_| connect(8640).unwrap()).collect();
    let reset = Some(ErrorKind::ConnectionRefused);
    assert_eq!(connect(8640).err(), reset, "one address may open only 8 connections");
    for port in [8645, 9464] {
        assert_eq!(connect(port).err(), reset, "port {port} accepts only local clients");
    }
    assert!(connect(22).is_ok(), "SSH stays open");
    assert_eq!(connect(23).err(), Some(ErrorKind::TimedOut));

    ban_client(&dir.join("home"));
    setns(&host, CloneFlags::CLONE_NEWNET).unwrap();
    start_bans_unit(dir);
    setns(&client, CloneFlags::CLONE_NEWNET).unwrap();
    drop(held);
    assert_eq!(connect(8640).err(), Some(ErrorKind::TimedOut), "a banned address gets no reply");
    assert!(connect(22).is_ok(), "bans apply only to the node's ports");
}

#[test]
#[ignore = "needs root, nft and ip"]
fn firewall_limits_connections_and_enforces_bans() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    // The namespaces belong to a thread, and end with it.
    std::thread::spawn(move || connect_through_firewall(&path)).join().unwrap();
}
