//! Goal: an API with a certificate accepts only TLS 1.3, and loads a new certificate without a
//! restart.

use std::fs::Permissions;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use nix::sys::signal::Signal;
use palisade_clock::poll;
use palisade_fixtures::command::{assert_contains, assert_fails, palisade, run};
use palisade_fixtures::flood::{FloodConnection, GROWTH_MIB_MAX, fill_listener};
use palisade_fixtures::http::{connect_from, http_exchange};
use palisade_fixtures::memory::MemoryPeak;
use palisade_fixtures::node::{self, SingleNode, home, make_home};
use palisade_fixtures::tls_client::wrap_in_tls;

const TLS_ENV: [(&str, &str); 2] = [
    ("PALISADE__API__CERTIFICATE", "tls/server.pem"),
    ("PALISADE__API__PRIVATE_KEY", "tls/server.key"),
];

fn certs(dir: &Path) -> Output {
    run(dir, &["--home", "net/nodes/alice", "node", "certs"])
}

fn start_with_tls() -> SingleNode {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    assert_eq!(certs(dir.path()).status.code(), Some(0));
    let read = |name: &str| std::fs::read(home(dir.path()).join("tls").join(name)).unwrap();
    let authority = read("ca.pem");
    let first_key = read("server.key");
    assert_eq!(certs(dir.path()).status.code(), Some(0));
    assert_eq!(read("ca.pem"), authority, "clients would need another authority");
    assert_ne!(read("server.key"), first_key);
    SingleNode::start_in(dir, &TLS_ENV)
}

fn client(node: &SingleNode, args: &[&str]) -> Output {
    let mut command = node::client(node.dir.path(), &format!("https://{}", node.api));
    command.args(args).output().unwrap()
}

/// Goal: certificates that root creates belong to the owner of the home, so that a node that runs
/// as that user can read them. Symbolic links in `tls` are refused, so the owner cannot use them to
/// obtain root's files.
#[test]
#[ignore = "needs root"]
fn certificates_belong_to_the_owner_of_the_home() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let home = home(dir.path());
    let owner = 12_345;
    chown(&home, Some(owner), Some(owner)).unwrap();
    for issue in ["first", "second"] {
        assert_eq!(certs(dir.path()).status.code(), Some(0));
        let files = std::fs::read_dir(home.join("tls")).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        for path in paths.chain([home.join("tls")]) {
            assert_eq!(path.metadata().unwrap().uid(), owner, "{issue}: {path:?}");
        }
    }
    for name in ["names", "ca.key"] {
        let file = home.join("tls").join(name);
        let elsewhere = dir.path().join(name);
        std::fs::rename(&file, &elsewhere).unwrap();
        symlink(&elsewhere, &file).unwrap();
        let problem = assert_fails(&certs(dir.path()), "file.unreadable", 3);
        assert_contains(&problem.detail, name);
        std::fs::rename(&elsewhere, &file).unwrap();
    }
}

/// Goal: the error for an unreadable certificate names the file and the remedy. Method: remove all
/// permissions from its directory. Root would ignore them, so under root `setpriv` drops the
/// capabilities that allow that.
#[test]
fn unreadable_certificate_is_named() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    assert_eq!(certs(dir.path()).status.code(), Some(0));
    let tls = home(dir.path()).join("tls");
    std::fs::set_permissions(&tls, Permissions::from_mode(0o0)).unwrap();
    let mut command = palisade(dir.path());
    if nix::unistd::geteuid().is_root() {
        command = Command::new("setpriv");
        command.current_dir(dir.path());
        command.args([
            "--inh-caps=-dac_override,-dac_read_search",
            "--bounding-set=-dac_override,-dac_read_search",
            env!("CARGO_BIN_EXE_palisade"),
        ]);
    }
    let check = ["--home", "net/nodes/alice", "node", "check", "--config-only"];
    let output = command.args(check).envs(TLS_ENV).output().unwrap();
    std::fs::set_permissions(&tls, Permissions::from_mode(0o700)).unwrap();
    let problem = assert_fails(&output, "storage.denied", 76);
    assert_contains(&problem.detail, "tls/server.pem");
    assert_contains(&problem.hint, "chown");
}

/// Goal: a node that cannot serve its API shuts down gracefully, which its audit log records.
#[test]
fn invalid_certificate_stops_the_node_gracefully() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    assert_eq!(certs(dir.path()).status.code(), Some(0));
    let home = home(dir.path());
    std::fs::write(home.join("tls/server.pem"), b"no certificate").unwrap();
    let mut command = palisade(dir.path());
    command.args(["--home", "net/nodes/alice", "node", "run"]);
    assert!(!command.envs(TLS_ENV).output().unwrap().status.success());
    let segments = std::fs::read_dir(home.join("data/audit")).unwrap();
    let log: Vec<u8> =
        segments.flat_map(|segment| std::fs::read(segment.unwrap().path()).unwrap()).collect();
    assert!(String::from_utf8_lossy(&log).contains("stop"));
}

#[test]
fn api_accepts_only_tls_1_3() {
    let node = start_with_tls();
    let ca_args = ["--ca", "net/nodes/alice/tls/ca.pem"];
    let model = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/digits/digits.onnx");
    // An upload also tests request signatures over TLS, which cover the host name.
    let put = client(&node, &[&ca_args[..], &["model", "push", "--no-wait", model]].concat());
    assert_eq!(put.status.code(), Some(0), "{put:?}");
    let problem = assert_fails(&client(&node, &["chain", "show"]), "api.untrusted", 4);
    assert_contains(&problem.hint, "--ca");

    let (status, text) = node.get("/v1/status");
    assert!(status == 0 && !text.contains("palisade"), "{text}");
    let mut stream = node.connect("127.0.0.1");
    stream.write_all(&tls_1_2_client_hello()).unwrap();
    let mut response = [0; 7];
    stream.read_exact(&mut response).unwrap();
    // RFC 8446, section 6: an alert record (21) of level fatal (2) with protocol_version (70).
    assert_eq!((response[0], response[5], response[6]), (21, 2, 70), "{response:?}");
}

/// The `ClientHello` record of a client that supports only TLS 1.2 (RFC 5246, section 7.4.1.2).
fn tls_1_2_client_hello() -> Vec<u8> {
    // Version 3.3 (TLS 1.2), then the 32 bytes of the client random.
    let mut hello = vec![3, 3];
    hello.extend([7; 32]);
    // No session, ECDHE with AES-128-GCM, no compression.
    hello.extend([0, 0, 4, 0xc0, 0x2b, 0xc0, 0x2f, 1, 0]);
    // P-256, uncompressed points, ECDSA with SHA-256.
    let extensions = [0, 10, 0, 4, 0, 2, 0, 23, 0, 11, 0, 2, 1, 0, 0, 13, 0, 4, 0, 2, 4, 3];
    hello.extend([0, extensions.len().try_into().unwrap()]);
    hello.extend(extensions);
    let length: u8 = hello.len().try_into().unwrap();
    // The headers of a handshake record (22) and of a `ClientHello` message (1).
    let mut record = vec![22, 3, 1, 0, length + 4, 1, 0, 0, length];
    record.extend(hello);
    record
}

#[test]
fn certificate_is_reloaded_without_restart() {
    let node = start_with_tls();
    let dir = node.dir.path();
    let status = || run(dir, &["--home", "net/nodes/alice", "status"]).status.code();
    // `status` also fails while the node is not ready.
    let succeeds = || poll(Duration::from_secs(60), || (status() == Some(0)).then_some(()));
    assert!(succeeds().is_some(), "commands trust the certificate authority of their home");
    assert_eq!(certs(dir).status.code(), Some(0));

    // After changing the authority, clients trust only the new certificate.
    std::fs::remove_dir_all(home(dir).join("tls")).unwrap();
    assert_eq!(certs(dir).status.code(), Some(0));
    assert_eq!(status(), Some(4), "the node still serves the old certificate");
    node.signal(Signal::SIGHUP);
    assert!(succeeds().is_some(), "the node never served the new certificate");
    assert_eq!(node.stop(), Some(0));
}

/// Goal: connections without a TLS handshake do not block other clients.
#[test]
fn silent_connections_do_not_block_others() {
    let node = start_with_tls();
    let ca_args = ["--ca", "net/nodes/alice/tls/ca.pem", "chain", "show"];
    let mut silent = Vec::new();
    for address in ["127.0.0.9", "127.0.0.10", "127.0.0.11", "127.0.0.12"] {
        silent.extend((0..150).map(|_| node.connect(address)));
        let output = client(&node, &ca_args);
        assert_eq!(output.status.code(), Some(0), "{} silent: {output:?}", silent.len());
    }
}

/// Goal: TLS, whose buffers add to those of HTTP, keeps the bound on memory. Method: all connections
/// of the API send a handshake message that never ends, and then requests whose responses they never
/// read, as do all those of the metrics.
#[test]
fn tls_connections_cost_bounded_memory() {
    let node = start_with_tls();
    let tls = home(node.dir.path()).join("tls");
    let memory = MemoryPeak::watch(node.pid());
    let request = |host: &str, path: &str| {
        let headers: String = (0..46).map(|n| format!("X-{n}: {}\r\n", "a".repeat(160))).collect();
        format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n")
    };
    let is_served = || {
        let stream = wrap_in_tls(node.connect("127.8.0.1"), &tls, None);
        http_exchange(stream, request(&node.api, "/v1/status").as_bytes()).0 == 200
    };

    // Three records of 16 KiB begin a ClientHello of 65,000 bytes.
    let record = [&[22, 3, 1, 64, 0, 1, 0, 0xfd, 0xe8][..], &[0; (16 << 10) - 4]].concat();
    let handshakes = fill_listener("127.8.1", &node.api).map(|mut stream| {
        let _closed = stream.write_all(&record.repeat(3)).is_err();
        stream
    });
    let handshakes: Vec<_> = handshakes.collect();
    assert!(is_served());
    drop(handshakes);

    let requests = request(&node.api, "/openapi.json").repeat(30);
    let scrapes = request(&node.metrics, "/metrics").repeat(30);
    let scrapers = fill_listener("127.8.2", &node.metrics).map(|stream| {
        stream.set_nonblocking(true).unwrap();
        FloodConnection::new(stream, scrapes.as_bytes())
    });
    let mut scrapers: Vec<_> = scrapers.collect();
    let readers = fill_listener("127.8.3", &node.api).filter_map(|stream| {
        let mut stream = wrap_in_tls(stream, &tls, None);
        stream.conn.complete_io(&mut stream.sock).ok()?;
        stream.sock.set_nonblocking(true).unwrap();
        let mut flooder = FloodConnection::new(stream, requests.as_bytes());
        flooder.step(0).then_some(flooder)
    });
    let mut readers: Vec<_> = readers.collect();
    assert!(readers.len() > 300, "{}", readers.len());
    for _ in 0..20 {
        readers.retain_mut(|flooder| flooder.step(0));
        scrapers.retain_mut(|flooder| flooder.step(0));
        assert!(is_served());
    }
    let grown = memory.growth_mib();
    println!("peak +{grown} MiB");
    assert!(grown < GROWTH_MIB_MAX, "{grown} MiB");
}

/// Goal: metrics that other hosts can read are encrypted. Method: a chain with random keys,
/// because local chains stay on loopback.
#[test]
fn metrics_off_loopback_use_tls() {
    let dir = tempfile::tempdir().unwrap();
    let init = "testnet up --files-only net --names alice --keys random --addr 127.0.0.1";
    let mut init: Vec<&str> = init.split(' ').collect();
    init.extend(["--chain-name", "palisade-elsewhere-1"]);
    assert_eq!(run(dir.path(), &init).status.code(), Some(0));
    assert_eq!(certs(dir.path()).status.code(), Some(0));
    let listeners = [
        ("PALISADE__NET__LISTEN", "[\"/ip4/127.0.0.1/tcp/0\"]"),
        ("PALISADE__API__LISTEN", "127.0.0.1:0"),
        ("PALISADE__METRICS__LISTEN", "0.0.0.0:0"),
    ];
    let node = SingleNode::start_in(dir, &[&TLS_ENV[..], &listeners[..]].concat());
    let (_, port) = node.metrics.rsplit_once(':').unwrap();
    let address = format!("127.0.0.1:{port}");
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let connect = || connect_from("127.0.0.1", &address);
    let tls = home(node.dir.path()).join("tls");
    let encrypted = wrap_in_tls(connect(), &tls, None);
    let (status, text) = http_exchange(encrypted, request.as_bytes());
    assert!(status == 200 && text.contains("palisade_"), "{text}");
    let (status, text) = http_exchange(connect(), request.as_bytes());
    assert!(status == 0 && !text.contains("palisade"), "{text}");
}
