//! Goal: a testnet serves the developer of an application, with a gateway, from any subfolder,
//! through forwarded ports, and for no longer than it is wanted. Method: testnets of one node.

use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_clock::poll;
use palisade_fixtures::cli::{Cli, CommandOutput, arg, list, parse};
use palisade_fixtures::cluster::WAIT_TIMEOUT;
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::node::{SingleNode, client};
use palisade_fixtures::paths::example;
use palisade_testnet::files::Endpoints;
use palisade_testnet::net_namespace::NetNamespace;
use palisade_testnet::supervisor::GatewayReport;
use serde_json::json;

use crate::leftovers::{process_tree, running};

/// The testnet ends when `cli` deletes its folder.
fn up(cli: &Cli, flags: &[&str]) -> Endpoints {
    parse(&cli.json(&[&["testnet", "up", "-d", "--nodes", "1"], flags].concat()))
}

fn address(url: &str) -> &str {
    url.trim_start_matches("http://")
}

fn status_of(url: &str, path: &str, host: &str) -> u16 {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n");
    http_exchange(connect_from("127.0.0.1", address(url)), request.as_bytes()).0
}

fn assert_statuses(api: &str, expected: [u16; 4]) {
    let hosts =
        ["localhost:9000", "host.docker.internal:8645", "testnet:8645", "evil.example:8645"];
    for path in ["/", "/verify", "/v1/status"] {
        assert_eq!(hosts.map(|host| status_of(api, path, host)), expected, "{path}");
    }
}

/// Asks the gateway for the digit in a blank image. `model` is a name of the example model `digits`.
pub(crate) fn classify_digit(gateway: &GatewayReport, model: &str) {
    let (status, response) = try_classify_digit(gateway, model);
    assert_eq!(status, 200, "{response}");
}

/// As [`classify_digit`], and returns the status and the response.
pub(crate) fn try_classify_digit(gateway: &GatewayReport, model: &str) -> (u16, String) {
    let image =
        json!({"name": "image", "datatype": "FP32", "shape": [1, 1, 8, 8], "data": vec![0; 64]});
    let body = json!({ "inputs": [image] }).to_string();
    let request = format!(
        "POST /v2/models/{model}/infer HTTP/1.1\r\nHost: localhost:9000\r\nAuthorization: Bearer {}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        gateway.token.0,
        body.len()
    );
    let stream = connect_from("127.0.0.1", address(&gateway.url));
    http_exchange(stream, request.as_bytes())
}

/// Forwards a new port to a server as `ssh -L` does, and returns its URL.
fn forward(url: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let target = address(url).to_owned();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(&target).unwrap();
            let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, server), back] {
                std::thread::spawn(move || {
                    drop(io::copy(&mut from, &mut to));
                    to.shutdown(Shutdown::Write)
                });
            }
        }
    });
    url
}

#[test]
fn the_foreground_shows_the_jobs_of_gateway_and_commands() {
    let cli = Cli::new();
    // If this fails, the port is taken as well.
    let _usual_port = TcpListener::bind("127.0.0.1:8650");
    let mut foreground = cli.script("exec palisade testnet up --nodes 1 >out").spawn().unwrap();
    let output_with = |text: &str, count| {
        let read = || fs::read_to_string(cli.path("out")).unwrap_or_default();
        poll(WAIT_TIMEOUT, || Some(read()).filter(|out| out.matches(text).count() == count))
            .unwrap_or_else(|| panic!("{text} is not {count} times in {}", read()))
    };
    let banner = output_with("palisade run ", 1);
    let gateway: GatewayReport = parse(&cli.json(&["testnet", "status"])["gateway"]);
    assert!(banner.contains(&format!("export OPENAI_API_KEY={}", gateway.token.0)), "{banner}");
    assert!(banner.contains("/verify\n"), "{banner}");
    let has_usual_port = gateway.url.ends_with(":8650");
    assert_eq!(banner.contains("Port 8650 was taken"), !has_usual_port, "{banner}");

    let script = r#"mkdir -p src/app && cd src/app && eval "$(palisade testnet env)" &&
        printenv OPENAI_BASE_URL OPENAI_API_KEY && palisade gateway token"#;
    let printed = String::from_utf8(cli.script(script).output().unwrap().stdout).unwrap();
    assert_eq!(printed, format!("{}/v1\n{1}\n{1}\n", gateway.url, gateway.token.0));
    let second = cli.run(&["gateway", "--listen", address(&gateway.url)]);
    assert!(second.assert_error(4, "port.taken").contains("palisade testnet env"));

    let model = example("digits/digits.onnx");
    let input = example("digits/samples/digit-00.npy");
    cli.json(&["model", "import", arg(&model)]);
    let status = cli.json(&["testnet", "status"]);
    let api = forward(status["nodes"][0]["api"].as_str().unwrap());
    std::thread::scope(|scope| {
        scope.spawn(|| classify_digit(&gateway, "digits"));
        let job = ["--api", &api, "run", "--no-wait", arg(&model), "--input", arg(&input)];
        let output = cli.command(&job).current_dir(cli.path("src/app")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    });
    output_with("succeeded · digits", 2);

    let listing = "audit.example/credit";
    cli.json(&["--key", "client-1", "model", "publish", arg(&model), listing, "--yes"]);
    let taken = cli.run(&["testnet", "up", "-d", "--example"]);
    assert!(taken.assert_error(5, "listing.taken").contains("add --fresh"));

    kill(Pid::from_raw(foreground.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    assert!(foreground.wait().unwrap().success());
    cli.run(&["testnet", "env"]).assert_error(4, "testnet.unavailable");
    assert_eq!(cli.json(&["gateway", "token"])["token"], gateway.token.0);
    assert_eq!(up(&cli, &["--fresh"]).gateway.unwrap().token, gateway.token);
}

#[test]
fn the_example_decides_the_application_that_the_banner_suggests() {
    let cli = Cli::new();
    let up = ["testnet", "up", "-d", "--nodes", "1", "--no-gateway", "--example"];
    cli.json(&up);
    // The second time, the model is listed already.
    let banner = cli.script(&format!("palisade {}", up.join(" "))).output().unwrap();
    assert!(banner.status.success(), "{banner:?}");
    let banner = String::from_utf8(banner.stdout).unwrap();
    let suggested = banner.lines().find(|line| line.contains("palisade run ")).unwrap();
    let answer = cli.script(suggested).output().unwrap();
    let printed = String::from_utf8_lossy(&answer.stdout);
    assert!(printed.starts_with("Declined. The score for \"bad\" was "), "{answer:?}");
    assert!(printed.contains("What counted most against it:\n1. "), "{printed}");

    let stderr_of =
        |line: &str| String::from_utf8(cli.script(line).output().unwrap().stderr).unwrap();
    let first = stderr_of(&format!("{suggested} --reference 114"));
    assert!(!first.contains("differing"), "{first}");
    // Without an input, the error suggests the baseline, which the model approves.
    let refusal = stderr_of("palisade run audit.example/credit");
    let baseline = refusal.split('\'').nth(1).unwrap();
    let second =
        stderr_of(&format!("palisade run audit.example/credit '{baseline}' --reference 114"));
    assert!(second.contains("differing decisions (approved, declined)"), "{second}");
}

/// Signatures cover `Host`, so a node that accepted another's address would accept requests that were
/// signed for that node and passed on by it.
#[test]
fn a_real_chain_accepts_only_its_own_address() {
    let cli = Cli::new();
    let init = "testnet up --files-only net --nodes 1 --keys random --chain-name aurora-1";
    cli.json(&Vec::from_iter(init.split(' ')));
    let dir = tempfile::tempdir().unwrap();
    fs::rename(cli.path("net"), dir.path().join("net")).unwrap();
    let free_ports = [
        ("PALISADE__NET__LISTEN", r#"["/ip4/127.0.0.1/tcp/0"]"#),
        ("PALISADE__API__LISTEN", "127.0.0.1:0"),
        ("PALISADE__METRICS__LISTEN", "127.0.0.1:0"),
    ];
    let node = SingleNode::start_in(dir, &free_ports);
    assert_statuses(&node.api, [421; 4]);
    let hosts = [node.api.as_str(), "127.0.0.1:9000", "192.0.2.1:8645"];
    assert_eq!(hosts.map(|host| status_of(&node.api, "/v1/status", host)), [200, 421, 421]);

    let mut command = client(node.dir.path(), &forward(&node.api));
    let output = command.args(["run", "posts", "hello"]).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("api.authorities"), "{output:?}");
}

#[test]
fn up_changes_only_what_differs() {
    let cli = Cli::new();
    let flags = ["--block-time", "500ms", "--gateway-port", "0"];
    let first = up(&cli, &flags);
    assert_eq!(up(&cli, &flags), first);
    let file = cli.path("palisade-testnet/default/endpoints.json");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
    cli.json(&["testnet", "fault", "kill", "gateway"]);
    assert_eq!(up(&cli, &[]).nodes, first.nodes);
    let gateway = first.gateway.unwrap();
    assert_eq!(status_of(&gateway.url, "/v1/models", "localhost"), 401);

    assert_statuses(&first.api, [200, 421, 421, 421]);

    let moved = up(&cli, &["--listen", "127.0.0.2"]);
    assert_eq!(moved.chain_id, first.chain_id);
    let new_gateway = moved.gateway.unwrap();
    assert_eq!(new_gateway.token, gateway.token);
    for url in [moved.api, new_gateway.url] {
        assert!(url.starts_with("http://127.0.0.2:"), "{url}");
    }
}

/// Method: the testnet listens on all addresses of a network namespace that has only loopback.
#[test]
#[ignore = "needs root"]
fn containers_reach_a_testnet_that_listens_for_them() {
    let in_namespace = || {
        let cli = Cli::new();
        let net = up(&cli, &["--listen", "0.0.0.0"]);
        assert_eq!(net.api, "http://127.0.0.1:8645");
        assert_statuses("127.0.0.2:8645", [200, 200, 200, 421]);
        assert_eq!(status_of("127.0.0.2:8650", "/v2/health/live", "testnet:8650"), 200);
        cli.json(&["testnet", "down"]);
        up(&cli, &[]);
        assert!(TcpStream::connect("127.0.0.2:8645").is_err(), "it is open without being asked");
        Ok(())
    };
    NetNamespace::create(in_namespace).unwrap();
}

#[test]
fn a_testnet_is_listed_until_its_folder_is_deleted() {
    let cli = Cli::new();
    let elsewhere = Cli::new();
    for folder in ["palisade-testnet", "src"] {
        fs::create_dir(cli.path(folder)).unwrap();
    }
    let mut command = cli.command(&["testnet", "up", "-d", "--nodes", "1"]);
    let started = CommandOutput::from(command.current_dir(cli.path("src")).output().unwrap());
    let net: Endpoints = parse(&started.document);
    fs::remove_dir(cli.path("src")).unwrap();
    assert_eq!(fs::read_to_string(cli.path("palisade-testnet/.gitignore")).unwrap(), "*\n");
    let is_listed = || {
        let document = elsewhere.json(&["testnet", "status", "--all"]);
        list(&document["testnets"]).iter().any(|row| row["folder"] == net.folder)
    };
    assert!(is_listed());
    let processes = process_tree(net.supervisor_pid.into());
    assert!(processes.len() >= 3, "{:?}", running(&processes));
    // A node may create a file while its folder is being emptied.
    poll(WAIT_TIMEOUT, || fs::remove_dir_all(&net.folder).ok()).unwrap();
    poll(WAIT_TIMEOUT, || running(&processes).is_empty().then_some(()))
        .unwrap_or_else(|| panic!("still there: {:?}", running(&processes)));
    assert!(!is_listed());

    fs::create_dir_all(cli.path("palisade-testnet/default/nodes/alice/data")).unwrap();
    assert_ne!(up(&cli, &[]).chain_id, net.chain_id);
}

#[test]
fn temporary_testnets_run_side_by_side_and_end_with_their_owner() {
    let cli = Cli::new();
    let mut children = ["closed", "killed"].map(|name| {
        let up =
            format!("exec palisade --output jsonl testnet up --temporary --nodes 1 --name {name}");
        cli.script(&up).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    });
    let nets: [Endpoints; 2] = children.each_mut().map(|child| {
        let line = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap();
        serde_json::from_str(&line.unwrap()).unwrap()
    });
    let processes = nets.iter().flat_map(|net| process_tree(net.supervisor_pid.into())).collect();
    for net in &nets {
        let gateway = &net.gateway.as_ref().unwrap().url;
        assert!(!net.api.ends_with(":8645") && !gateway.ends_with(":8650"), "{net:?}");
        assert_eq!(status_of(gateway, "/v2/health/live", "localhost"), 200);
    }
    let [mut closed, mut killed] = children;
    killed.kill().unwrap();
    killed.wait().unwrap();
    drop(closed.stdin.take());
    assert!(closed.wait().unwrap().success());
    assert!(!cli.path("palisade-testnet/closed").exists());
    poll(WAIT_TIMEOUT, || running(&processes).is_empty().then_some(()))
        .unwrap_or_else(|| panic!("still there: {:?}", running(&processes)));
}
