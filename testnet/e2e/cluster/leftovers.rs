//! Goal: a testnet leaves nothing running, whether it is stopped or its supervisor (the parent
//! process of all nodes) is killed. Method: look for its processes, sockets, mounts and cgroups
//! afterwards.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use palisade_clock::{Stopwatch, poll};
use palisade_fixtures::benchmark::assert_meets_target;
use palisade_fixtures::cli::number;
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT};

/// Time within which all child processes must exit after their parent was killed.
const ORPHAN_EXIT_TIME: Duration = Duration::from_secs(2);

#[test]
fn down_leaves_nothing() {
    run_a_job_and_stop();
}

#[test]
#[ignore = "needs root and writable cgroups"]
fn down_leaves_no_cgroups() {
    assert!(!run_a_job_and_stop().is_empty(), "the jobs had no cgroups");
}

/// Checks that nothing is left, and returns the cgroups that the testnet had while it ran.
fn run_a_job_and_stop() -> Vec<String> {
    let net = start_on_random_ports("leftovers");
    net.wait("height >= 2");
    // Run a job, so that there are sandbox processes, cgroups and scratch directories to clean up.
    let job = net.submit_digits("digit-00.npy", &[]);
    net.wait_for_job(&job.id);
    for address in addresses(&net) {
        TcpStream::connect(address).unwrap();
    }
    let sockets = sockets_of(&net);
    let processes = process_tree(u64::from(net.endpoints().supervisor_pid));
    assert!(processes.len() > 4, "a supervisor and four nodes at least: {:?}", running(&processes));

    let cgroups = cgroups_of(&processes);
    let down = net.testnet("down", &[]);
    assert_eq!(down["was_up"], true);
    assert_eq!(running(&processes), Vec::<String>::new(), "processes of the net");
    assert_eq!(still_open(&sockets), Vec::new());
    for name in ["supervisor.sock", "endpoints.json"] {
        assert!(!net.file(name).exists(), "{name} is still there");
    }
    assert_eq!(mounts_of(&net), Vec::<String>::new());
    assert_eq!(cgroups_of(&processes), Vec::<String>::new(), "control groups");
    cgroups
}

#[test]
fn killed_supervisor_stops_all_nodes() {
    kill_the_supervisor();
}

#[test]
#[ignore = "speed: the nodes exit within 2 s"]
fn speed_nodes_exit_soon_after_their_supervisor() {
    let took = kill_the_supervisor();
    assert_meets_target("time until the nodes have exited", took, ORPHAN_EXIT_TIME);
}

/// Kills the supervisor and returns how long its nodes kept running. Starts the net again
/// afterwards.
fn kill_the_supervisor() -> Duration {
    let mut net = Cluster::up("orphans");
    net.wait("height >= 2");
    let supervisor = u64::from(net.endpoints().supervisor_pid);
    let processes = process_tree(supervisor);
    let sockets = sockets_of(&net);
    assert!(processes.len() > 4, "a supervisor and four nodes at least: {:?}", running(&processes));
    kill(Pid::from_raw(supervisor.try_into().unwrap()), Signal::SIGKILL).unwrap();
    let killed = Stopwatch::start();
    poll(WAIT_TIMEOUT, || running(&processes).is_empty().then_some(()))
        .unwrap_or_else(|| panic!("still there: {:?}", running(&processes)));
    // A process looks dead once its main thread has exited, but holds its sockets until all have.
    poll(WAIT_TIMEOUT, || still_open(&sockets).is_empty().then_some(()))
        .unwrap_or_else(|| panic!("still open: {:?}", still_open(&sockets)));
    let took = killed.elapsed();
    // The next command reports that the net is down, and it can be started again.
    let status = net.try_testnet("status", &[]);
    status.assert_error(4, "testnet.unavailable");
    let variables = net.try_testnet("env", &[]);
    assert!(variables.assert_error(4, "testnet.unavailable").contains("is not running"));
    net.start_again(&[]);
    net.wait("height >= 3 && agree && none(slashed, validators)");
    took
}

/// Starts a testnet whose first node has ports of the test's choice.
fn start_on_random_ports(name: &'static str) -> Cluster {
    let free_port = || {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        socket.local_addr().unwrap().port().to_string()
    };
    let api = free_port();
    let metrics = free_port();
    Cluster::start(name, &["--api-port", &api, "--metrics-port", &metrics])
}

fn plan(net: &Cluster) -> serde_json::Value {
    serde_json::from_slice(&fs::read(net.file("plan.json")).unwrap()).unwrap()
}

/// The addresses of the API and metrics listeners of all nodes.
fn addresses(net: &Cluster) -> Vec<SocketAddr> {
    let mut found = Vec::new();
    for node in &net.endpoints().nodes {
        for url in [&node.api, &node.metrics] {
            let url = url.trim_start_matches("http://");
            found.push(url.trim_end_matches("/metrics").parse().unwrap());
        }
    }
    found
}

/// Process id and start time, which together identify a process.
type ProcessIdentity = (u64, u64);

/// The process `supervisor` and all its descendants.
pub(crate) fn process_tree(supervisor: u64) -> BTreeSet<ProcessIdentity> {
    let all: Vec<(ProcessIdentity, u64)> = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| stat(entry.file_name().to_str()?.parse().ok()?))
        .collect();
    let mut found: BTreeSet<ProcessIdentity> =
        all.iter().map(|(process, _)| *process).filter(|(pid, _)| *pid == supervisor).collect();
    loop {
        let known: BTreeSet<u64> = found.iter().map(|(pid, _)| *pid).collect();
        let children = all.iter().filter(|(_, parent)| known.contains(parent));
        let before = found.len();
        found.extend(children.map(|(process, _)| *process));
        if found.len() == before {
            return found;
        }
    }
}

/// The pid and command line of each of these processes that still runs. Zombies do not count.
pub(crate) fn running(processes: &BTreeSet<ProcessIdentity>) -> Vec<String> {
    let is_running = |(pid, start_time): &ProcessIdentity| {
        stat(*pid).is_some_and(|((_, time), _)| time == *start_time)
    };
    let describe = |(pid, _): &ProcessIdentity| {
        let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        format!("{pid} {}", String::from_utf8_lossy(&command).replace('\0', " "))
    };
    processes.iter().filter(|process| is_running(process)).map(describe).collect()
}

/// Returns a process and the pid of its parent, or `None` if it is gone or a zombie. In
/// `/proc/<pid>/stat`, the fields after the name in parentheses are the state (index 0), the parent
/// (1) and the start time (19); see proc(5).
fn stat(pid: u64) -> Option<(ProcessIdentity, u64)> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    (fields[0] != "Z").then_some(())?;
    Some(((pid, fields[19].parse().ok()?), fields[1].parse().ok()?))
}

/// A socket of this host. Another testnet can take its address as soon as it is closed, but that
/// socket has another inode.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Socket {
    address: SocketAddr,
    inode: u64,
}

/// The listeners of the testnet's APIs and metrics, and its peer-to-peer sockets, which are on the
/// loopback addresses `127.<slot>.x.1`.
fn sockets_of(net: &Cluster) -> Vec<Socket> {
    let addresses = addresses(net);
    let slot = number(&plan(net)["slot"]);
    let mut sockets = tcp_listeners();
    sockets.retain(|socket| addresses.contains(&socket.address));
    assert_eq!(sockets.len(), 8, "an API and a metrics listener per node: {sockets:?}");
    let is_in_slot =
        |socket: &Socket| socket.address.to_string().starts_with(&format!("127.{slot}."));
    sockets.extend(udp_sockets().into_iter().filter(is_in_slot));
    assert!(sockets.len() >= 12, "a peer-to-peer socket per node: {sockets:?}");
    sockets
}

fn still_open(sockets: &[Socket]) -> Vec<Socket> {
    let open = tcp_listeners().into_iter().chain(udp_sockets());
    open.filter(|socket| sockets.contains(socket)).collect()
}

fn tcp_listeners() -> Vec<Socket> {
    const LISTENING: &str = "0A";
    read_sockets("/proc/net/tcp", LISTENING)
}

fn udp_sockets() -> Vec<Socket> {
    const UNCONNECTED: &str = "07";
    read_sockets("/proc/net/udp", UNCONNECTED)
}

/// The sockets in this state. The columns of the table are the local address (index 1), the state
/// (3) and the inode (9). The address is in hex, with the IP address in the host's byte order.
fn read_sockets(table: &str, state: &str) -> Vec<Socket> {
    // The kernel lists a table in pieces, and can skip or repeat a row if the table changes meanwhile.
    let rows = [table; 3].map(|table| fs::read_to_string(table).unwrap()).concat();
    let rows = rows.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
    let socket = |columns: Vec<&str>| {
        let (ip, port) = columns[1].split_once(':').unwrap();
        let ip = Ipv4Addr::from(u32::from_str_radix(ip, 16).unwrap().to_ne_bytes());
        let address = (ip, u16::from_str_radix(port, 16).unwrap()).into();
        Socket { address, inode: columns[9].parse().unwrap() }
    };
    let sockets: BTreeSet<Socket> =
        rows.filter(|columns| columns[3] == state).map(socket).collect();
    sockets.into_iter().collect()
}

/// Mounts in the net's folder.
fn mounts_of(net: &Cluster) -> Vec<String> {
    let table = fs::read_to_string("/proc/self/mounts").unwrap();
    let folder = net.cli.path("");
    let is_ours = |line: &&str| line.contains(folder.to_str().unwrap());
    table.lines().filter(is_ours).map(str::to_owned).collect()
}

/// The cgroups of sandbox slots whose names contain the pid of one of these processes.
fn cgroups_of(processes: &BTreeSet<ProcessIdentity>) -> Vec<String> {
    let pids = processes.iter().map(|(pid, _)| *pid).collect();
    let mut found = Vec::new();
    find_cgroups(Path::new("/sys/fs/cgroup"), 4, &pids, &mut found);
    found
}

fn find_cgroups(folder: &Path, depth: u32, pids: &BTreeSet<u64>, found: &mut Vec<String>) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            continue;
        }
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        let mut words = name.split('-');
        let is_ours = words.any(|word| word.parse().is_ok_and(|pid| pids.contains(&pid)));
        if is_ours && name.contains("slot-") {
            found.push(path.display().to_string());
        }
        if depth > 0 {
            find_cgroups(&path, depth - 1, pids, found);
        }
    }
}
