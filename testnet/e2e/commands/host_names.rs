//! Goal: the binary resolves names by itself, whatever the host's C library would load, and reaches nodes and
//! the hub through proxies. Method: its symbols, a mount namespace with other files in `/etc`, and a proxy on
//! loopback that alone knows the name `node.invalid`.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Output};
use std::sync::mpsc::{Receiver, channel};

use palisade_fixtures::command::{assert_contains, assert_fails, palisade, run};
use palisade_fixtures::node::{SingleNode, client, make_home};
use palisade_fixtures::paths::binary;

const PROXY_VARIABLES: [&str; 5] =
    ["HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY", "NO_PROXY", "PALISADE_PROXY"];

/// Every lookup of a host, user, group or service passes through one of the first functions, and a conversion
/// of character sets loads modules too. So this finds any dependency that uses one.
#[test]
#[cfg(target_feature = "crt-static")]
fn nothing_in_the_binary_uses_the_name_service_switch() {
    let output = Command::new("nm").arg(binary()).output().unwrap();
    let listing = String::from_utf8_lossy(&output.stdout);
    let symbols = Vec::from_iter(listing.lines().filter_map(|line| line.rsplit(' ').next()));
    assert!(symbols.contains(&"malloc"), "no symbols: {:?}", output.stderr);
    let is_forbidden =
        |symbol: &&str| ["__nss_lookup", "__nss_lookup_function", "iconv_open"].contains(symbol);
    let found = Vec::from_iter(symbols.into_iter().filter(is_forbidden));
    assert!(
        found.is_empty(),
        "see common/no-nss; the linker's warnings name the function: {found:?}"
    );
}

fn port(node: &SingleNode) -> &str {
    node.api.rsplit(':').next().unwrap()
}

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn names_resolve_on_a_host_with_other_name_services() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    // In a network of its own, the host's name stands for 127.0.0.2, and no DNS server can be reached.
    let script = r#"
        ip link set lo up; hostname Own-Host
        mount -t tmpfs none /etc
        echo 'hosts: myhostname mdns4_minimal [NOTFOUND=return] resolve' > /etc/nsswitch.conf
        printf '# caf\351\n127.0.0.2 Listed_Name\n' > /etc/hosts
        export PALISADE__API__LISTEN=127.0.0.2:8645 PALISADE__API__AUTHORITIES='["own-host:8645", "listed_name:8645"]'
        "$0" --home net/nodes/alice node run 2> node.log & trap "kill $!" EXIT
        for _ in $(seq 600); do "$0" --api http://127.0.0.2:8645 chain show >/dev/null 2>&1 && break; sleep 0.1; done
        for host in own-host LISTED_NAME; do "$0" --api "http://$host:8645" chain show >/dev/null; echo "$host"; done
        "$0" --api http://unknown.example:8645 chain show 2>&1 || true"#;
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", "--uts", "--net", "sh", "-ec", script]).arg(binary());
    let output = command.current_dir(dir.path()).env("HOME", dir.path()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with("own-host\nLISTED_NAME\n"), "{output:?}");
    assert_contains(&printed, "no DNS server of /etc/resolv.conf answers");
}

/// A proxy that leads every tunnel to one server, or refuses it if there is none.
struct Proxy {
    url: String,
    requests: Receiver<String>,
}

impl Proxy {
    fn start(server: Option<&str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://user:secret@localhost:{}", listener.local_addr().unwrap().port());
        let server = server.map(str::to_owned);
        let (record, requests) = channel();
        std::thread::spawn(move || {
            for mut client in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&client).lines().map(Result::unwrap);
                record
                    .send(Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n"))
                    .unwrap();
                let Some(server) = &server else {
                    client.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").unwrap();
                    continue;
                };
                let server = TcpStream::connect(server).unwrap();
                client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
                let back = (server.try_clone().unwrap(), client.try_clone().unwrap());
                for (mut from, mut to) in [(client, server), back] {
                    std::thread::spawn(move || {
                        drop(io::copy(&mut from, &mut to));
                        to.shutdown(Shutdown::Write)
                    });
                }
            }
        });
        Self { url, requests }
    }

    /// The requests since the last call.
    fn saw(&self) -> String {
        Vec::from_iter(self.requests.try_iter()).join("\n")
    }
}

fn with_proxies(command: &mut Command, variables: &[(&str, &str)]) -> Output {
    for name in PROXY_VARIABLES {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    command.envs(variables.iter().copied()).output().unwrap()
}

fn show_chain(node: &SingleNode, api: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = client(node.dir.path(), api);
    with_proxies(command.args(["--ca", "net/nodes/alice/tls/ca.pem", "chain", "show"]), variables)
}

#[test]
fn a_node_with_tls_is_reached_through_the_usual_proxy() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let certs =
        run(dir.path(), &["--home", "net/nodes/alice", "node", "certs", "--name", "node.invalid"]);
    assert!(certs.status.success(), "{certs:?}");
    let node = SingleNode::start_in(
        dir,
        &[
            ("PALISADE__API__CERTIFICATE", "tls/server.pem"),
            ("PALISADE__API__PRIVATE_KEY", "tls/server.key"),
            ("PALISADE__API__AUTHORITIES", r#"["node.invalid:8645"]"#),
        ],
    );
    let proxy = Proxy::start(Some(&node.api));
    let refusing = Proxy::start(None);
    let api = "https://node.invalid:8645";

    let output =
        show_chain(&node, api, &[("HTTPS_PROXY", &proxy.url), ("ALL_PROXY", &refusing.url)]);
    assert!(output.status.success(), "{output:?}");
    let request = proxy.saw();
    assert!(request.starts_with("CONNECT node.invalid:8645 "), "{request}");
    assert_contains(&request, "Proxy-Authorization: Basic dXNlcjpzZWNyZXQ=");

    let loopback = format!("https://localhost:{}", port(&node));
    assert!(show_chain(&node, &loopback, &[("PALISADE_PROXY", &proxy.url)]).status.success());
    let excepted = show_chain(&node, api, &[("HTTPS_PROXY", &proxy.url), ("NO_PROXY", ".invalid")]);
    assert_contains(&assert_fails(&excepted, "api.unreachable", 4).detail, "cannot be resolved");
    assert_eq!(proxy.saw() + &refusing.saw(), "");

    // After the proxy's refusal the direct way is tried, unless the proxy is the only way.
    for (variable, tries_directly) in [("HTTPS_PROXY", true), ("PALISADE_PROXY", false)] {
        let output = show_chain(&node, api, &[(variable, &refusing.url)]);
        let detail = assert_fails(&output, "api.unreachable", 4).detail;
        assert!(detail.contains("403") && !detail.contains("secret"), "{detail}");
        assert_eq!(detail.contains("cannot be resolved"), tries_directly, "{detail}");
    }
}

#[test]
fn plain_http_goes_only_through_the_proxy_for_nodes() {
    let dir = tempfile::tempdir().unwrap();
    make_home(dir.path());
    let node =
        SingleNode::start_in(dir, &[("PALISADE__API__AUTHORITIES", r#"["node.invalid:8645"]"#)]);
    let proxy = Proxy::start(Some(&node.api));
    let api = "http://node.invalid:8645";
    let usual = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"].map(|name| (name, proxy.url.as_str()));
    let problem = assert_fails(&show_chain(&node, api, &usual), "api.unreachable", 4);
    assert_contains(&problem.hint, "PALISADE_PROXY");
    assert_eq!(proxy.saw(), "");
    let output = show_chain(&node, api, &[("PALISADE_PROXY", &proxy.url)]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_import_prefers_the_proxy_for_its_scheme() {
    let dir = tempfile::tempdir().unwrap();
    let for_https = Proxy::start(None);
    let for_all = Proxy::start(None);
    let mut import = palisade(dir.path());
    import.args(["--output", "json", "model", "import", "a/b"]).env("HF_HOME", dir.path());
    import.env("HF_ENDPOINT", "https://hub.invalid").env("HF_HUB_OFFLINE", "0");
    let output =
        with_proxies(&mut import, &[("HTTPS_PROXY", &for_https.url), ("ALL_PROXY", &for_all.url)]);
    assert_contains(
        &assert_fails(&output, "api.unreachable", 4).detail,
        "through the proxy localhost:",
    );
    assert!(for_https.saw().starts_with("CONNECT hub.invalid:443 "));
    assert_eq!(for_all.saw(), "");
}
