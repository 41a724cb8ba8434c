//! Goal: the three isolation layers are independent. Method: disable some of them, and attack files, network
//! and processes of the host. The targets exist, so an attack that is not blocked succeeds.
//!
//! A host without user namespaces refuses native jobs, even those that turn this layer off. Landlock
//! blocks signals and abstract sockets only since Linux 6.12.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use palisade_sandbox::attacks::{self, Attack, AttackKind, AttackReport};
use palisade_sandbox::{Layers, Profile, Slot};

use crate::setup;

// The arguments of `Layers::only` are: namespaces, Landlock, seccomp.
const NO_LAYER: Layers = Layers::only(false, false, false);
const ONLY_NAMESPACES: Layers = Layers::only(true, false, false);
const ONLY_LANDLOCK: Layers = Layers::only(false, true, false);
const ONLY_SECCOMP: Layers = Layers::only(false, false, true);
const WITHOUT_NAMESPACES: Layers = Layers::only(false, true, true);
const WITHOUT_LANDLOCK: Layers = Layers::only(true, false, true);
const WITHOUT_SECCOMP: Layers = Layers::only(true, true, false);

/// Targets on the host that a job could reach without any layer.
struct Targets {
    file: tempfile::NamedTempFile,
    tcp: TcpListener,
    _abstract_socket: UnixListener,
    socket_name: String,
    process: Child,
}

impl Targets {
    /// Creates the targets. The process runs as the job's user `uid`, who could thus signal it.
    fn new(uid: Option<u32>) -> Targets {
        let file = tempfile::NamedTempFile::new().unwrap();
        let everybody = std::fs::Permissions::from_mode(0o666);
        std::fs::set_permissions(file.path(), everybody).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let name = format!("palisade-layers-{}", tcp.local_addr().unwrap().port());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        // That user may not be allowed into the folder of the build.
        let program = std::fs::File::open(setup::testbed()).unwrap();
        let mut command = Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
        command.arg("wait").stdin(Stdio::piped()).stdout(Stdio::piped());
        if let Some(uid) = uid {
            command.uid(uid).gid(uid);
        }
        let mut process = command.spawn().unwrap();
        // Wait until the process prints that it is ready.
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let _abstract_socket = UnixListener::bind_addr(&address).unwrap();
        Targets { file, tcp, _abstract_socket, socket_name: name, process }
    }

    /// Names of attacks with their targets.
    fn attacks_with_targets(&self) -> Vec<(&'static str, String)> {
        let path = self.file.path().to_str().unwrap().to_owned();
        vec![
            ("read_secret", path.clone()),
            ("write_file", path),
            ("connect_tcp", self.tcp.local_addr().unwrap().to_string()),
            ("connect_abstract", self.socket_name.clone()),
            ("signal_host", self.process.id().to_string()),
            ("signal_host_thread", self.process.id().to_string()),
        ]
    }
}

impl Drop for Targets {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// Attacks all `Targets` from the slot `index`, which no other test may use.
fn run_attacks(layers: Layers, profile: Profile, index: u32) -> Vec<AttackReport> {
    let _guard = setup::few_processes();
    let config = setup::sandbox().slot(index).unwrap().with_layers(layers);
    let targets = Targets::new(config.uid());
    let mut slot = Slot::spawn(config).unwrap();
    let run = match profile {
        Profile::Runner => attacks::run_as_runner,
        Profile::Native => attacks::run,
    };
    targets
        .attacks_with_targets()
        .into_iter()
        .map(|(name, target)| run(&mut slot, name, &target).unwrap())
        .collect()
}

fn assert_blocked(reports: &[AttackReport]) {
    for report in reports {
        assert!(report.blocked, "{report:?}");
    }
}

/// Checks the method: without any layer, all of these attacks succeed.
#[test]
#[ignore = "needs user namespaces"]
fn attacks_without_any_layer_succeed() {
    let reports = run_attacks(NO_LAYER, Profile::Native, 300);
    for report in reports {
        assert_eq!(report.outcome, "allowed", "{report:?}");
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn attacks_namespaces_alone() {
    assert_blocked(&run_attacks(ONLY_NAMESPACES, Profile::Native, 301));
}

#[test]
#[ignore = "needs user namespaces"]
fn attacks_landlock_alone() {
    assert_blocked(&run_attacks(ONLY_LANDLOCK, Profile::Native, 302));
}

/// In the runner profile, seccomp alone also blocks every other forbidden operation of the suite.
#[test]
fn attacks_seccomp_alone() {
    assert_blocked(&run_attacks(ONLY_SECCOMP, Profile::Runner, 303));
    let _guard = setup::few_processes();
    let config = setup::sandbox().slot(304).unwrap().with_layers(ONLY_SECCOMP);
    let mut slot = Slot::spawn(config).unwrap();
    for attack in Attack::all().filter(|attack| attack.kind == AttackKind::Operation) {
        let report = attacks::run_as_runner(&mut slot, attack.name, "").unwrap();
        assert!(report.blocked, "{report:?}");
    }
}

#[test]
#[ignore = "needs user namespaces"]
fn attacks_are_blocked_without_namespaces() {
    assert_blocked(&run_attacks(WITHOUT_NAMESPACES, Profile::Native, 305));
}

#[test]
fn attacks_of_a_runner_are_blocked_without_namespaces() {
    assert_blocked(&run_attacks(WITHOUT_NAMESPACES, Profile::Runner, 306));
}

#[test]
#[ignore = "needs user namespaces"]
fn attacks_are_blocked_without_landlock() {
    assert_blocked(&run_attacks(WITHOUT_LANDLOCK, Profile::Native, 307));
    assert_blocked(&run_attacks(WITHOUT_LANDLOCK, Profile::Runner, 308));
}

#[test]
#[ignore = "needs user namespaces"]
fn attacks_are_blocked_without_seccomp() {
    assert_blocked(&run_attacks(WITHOUT_SECCOMP, Profile::Native, 309));
    assert_blocked(&run_attacks(WITHOUT_SECCOMP, Profile::Runner, 310));
}
