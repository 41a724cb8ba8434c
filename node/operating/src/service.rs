//! Starts a node so that it outlives the command: as the systemd service, or else as a detached process.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable};
use palisade_home::Home;
use palisade_keystore::file::{self, KeyFile};
use palisade_node::home::NodeHome as _;
use palisade_node::run::HaltFile;
use palisade_sdk::admin_socket;
use palisade_storage::HomeLock;
use palisade_terminal::{note, while_busy};
use zeroize::Zeroizing;

use crate::host::{Host, check_disk};

/// The home and the credential of `deploy/systemd/palisade.service`. The second path is a link to the first.
const SERVICE_HOMES: [&str; 2] = ["/var/lib/private/palisade", "/var/lib/palisade"];
const CREDENTIAL: &str = "/etc/credstore.encrypted/keystore-password";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the user has named the home. Whoever names another than that of the service does not mean the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HomeChoice {
    Default,
    Named,
}

/// What keeps a node running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceManager {
    Systemd,
    Detached,
}

impl ServiceManager {
    /// The service is used if its unit is installed, and the home is its own.
    pub fn find(home: &Home, choice: HomeChoice) -> Result<Self, Problem> {
        let root = home.root();
        let is_home_of_service = SERVICE_HOMES.iter().any(|home| root == Path::new(home));
        let state = || call("systemctl", &["show", "--value", "-p", "LoadState", "palisade"], b"");
        let is_installed = || state().is_ok_and(|state| state.trim_ascii() == b"loaded");
        if (choice == HomeChoice::Named && !is_home_of_service) || !is_installed() {
            return Ok(Self::Detached);
        }
        if root != Path::new(SERVICE_HOMES[0]) || !nix::unistd::geteuid().is_root() {
            let text = "the service palisade is installed, but this is not root in its home";
            let hint = format!(
                "As root, export PALISADE_HOME={} and repeat the command. For a node without the service, add \
                 --home DIR.",
                SERVICE_HOMES[0]
            );
            return Err(Problem::new(ErrorCode::Usage, text).hint(hint));
        }
        Ok(Self::Systemd)
    }

    /// The password of the node's own keys, of which `existing` is one.
    ///
    /// The service has its password on the host, so that it can start by itself. Unless one is stored already,
    /// it gets a random one: whoever breaks into the node must not be able to open the operator's key with it.
    pub(crate) fn node_password(
        self,
        of_user: &Password,
        existing: Option<&KeyFile>,
    ) -> Result<Password> {
        let name = "--name=keystore-password";
        let path = Path::new(CREDENTIAL);
        let password = match self {
            Self::Detached => of_user.clone(),
            Self::Systemd if path.exists() || existing.is_some() => {
                let stored = call("systemd-creds", &["decrypt", name, CREDENTIAL, "-"], b"")?;
                // The node ignores the end of the line too.
                let line = stored.strip_suffix(b"\r\n").or(stored.strip_suffix(b"\n"));
                Zeroizing::new(line.unwrap_or(&stored).to_vec())
            }
            Self::Systemd => {
                let random = Zeroizing::new(palisade_keystore::format::random::<32>()?);
                let password = Zeroizing::new(hex::encode(&random[..]).into_bytes());
                let encrypted = call("systemd-creds", &["encrypt", name, "-", "-"], &password)?;
                file::private_dir(palisade_fs::parent_dir(path))?;
                file::write_private(path, &encrypted)?;
                password
            }
        };
        // The node opens all its keys with one password.
        existing.map(|key| key.decrypt(&password)).transpose()?;
        Ok(password)
    }

    /// Stops the service. A detached node is left to the user.
    pub fn stop(self) -> Result<()> {
        if self == Self::Systemd {
            call("systemctl", &["stop", "palisade"], b"")?;
        }
        Ok(())
    }

    pub fn is_running(home: &Home) -> bool {
        home.api_file().exists() && admin_socket::connect(&home.admin_socket()).is_ok()
    }

    /// A node that has halted stays for a while to serve its metrics, and would count as running.
    fn wait_for_halted_node(self, host: Host<'_>) -> Result<()> {
        let home = host.home;
        if !Self::is_running(home) {
            return Ok(());
        }
        // A full disk may have left no space for the halt file.
        let is_stopping = || {
            let status = host.frontend.public_api().map(|node| node.status());
            matches!(status, Ok(Err(problem)) if problem.code == ErrorCode::NodeStopping)
        };
        if HaltFile::read(home).is_some() || is_stopping() {
            note("the node has halted; waiting up to a minute for it to end");
            self.stop()?;
            while Self::is_running(home) {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Starts the node unless it runs, and waits until its API answers.
    pub fn start(self, host: Host<'_>, password: &Password) -> Result<()> {
        self.wait_for_halted_node(host)?;
        let home = host.home;
        let log = home.root().join("node.log");
        let activity = "the node starts and fetches the state";
        match self {
            Self::Systemd => {
                note("starting the service; its log: journalctl -u palisade");
                let start = || call("systemctl", &["enable", "--now", "palisade"], b"");
                while_busy(activity, start)?;
            }
            Self::Detached => {
                note(&format!("starting the node; its log: {}", log.display()));
                while_busy(activity, || start_detached(home, &log, password))?;
                let lock = home.run_dir().join("lock");
                note(&format!(
                    "the node runs without systemd, so repeat this command after a crash or a reboot; \
                     to stop it, kill the process that {} names",
                    lock.display()
                ));
            }
        }
        Ok(())
    }
}

pub fn systemctl(args: &[&str]) -> Result<(), Problem> {
    call("systemctl", args, b"").map(drop)
}

/// Runs a program of systemd, and returns its output.
fn call(program: &str, args: &[&str], input: &[u8]) -> Result<Zeroizing<Vec<u8>>, Problem> {
    let failed = |reason: &str| {
        let text = format!("{program} {}: {}", args.join(" "), printable(reason.trim()));
        Problem::new(ErrorCode::ApiUnreachable, text).hint(
            "journalctl -u palisade shows why the node does not start; docs/operations/systemd.md describes \
             its unit and its password. Then repeat this command.",
        )
    };
    let ran =
        pipe_with(input).and_then(|input| Command::new(program).args(args).stdin(input).output());
    match ran {
        Ok(ran) if ran.status.success() => Ok(Zeroizing::new(ran.stdout)),
        Ok(ran) => Err(failed(&String::from_utf8_lossy(&ran.stderr))),
        Err(error) => Err(failed(&error.to_string())),
    }
}

/// A pipe that holds a password, so that a child gets all of it even if this process is killed.
fn pipe_with(bytes: &[u8]) -> io::Result<io::PipeReader> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(bytes)?;
    Ok(reader)
}

fn start_detached(home: &Home, log: &Path, password: &Password) -> Result<()> {
    let mut child: Option<Child> = None;
    while !ServiceManager::is_running(home) {
        let has_ended = child.as_mut().map(Child::try_wait).transpose()?.flatten().is_some();
        // The node of an interrupted run may hold the lock.
        let is_locked = HomeLock::is_held(home.root());
        if has_ended && !is_locked {
            return Err(failure_of(home, log).into());
        }
        if child.is_none() && !is_locked {
            child = Some(spawn(home, log, password)?);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// In a process group of its own, the node does not get the terminal's Ctrl-C. It survives a SIGHUP.
fn spawn(home: &Home, log: &Path, password: &Password) -> io::Result<Child> {
    let log = OpenOptions::new().create(true).append(true).mode(0o600).open(log)?;
    Command::new(std::env::current_exe()?)
        .arg("--home")
        .arg(home.root())
        .args(["--password-file", "/proc/self/fd/0", "node", "run"])
        .stdin(pipe_with(password)?)
        .stdout(Stdio::null())
        .stderr(log)
        .process_group(0)
        .spawn()
}

/// The error with which a node has ended. It is the last line of its log, unless the disk was too full for that.
fn failure_of(home: &Home, log: &Path) -> Problem {
    let last_line = || {
        let lines = io::BufRead::lines(io::BufReader::new(std::fs::File::open(log).ok()?));
        serde_json::from_str(&lines.map_while(Result::ok).last()?).ok()
    };
    let short_disk = || check_disk(home, &home.load_config(None).ok()?.config).err();
    last_line().or_else(short_disk).unwrap_or_else(|| {
        let hint = format!("{} shows why. Then repeat this command.", log.display());
        Problem::new(ErrorCode::ApiUnreachable, "the node has ended").hint(hint)
    })
}

pub(crate) type Password = Zeroizing<Vec<u8>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_in_a_home_whose_path_is_too_long_for_a_socket() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path().join("a".repeat(108)));
        std::fs::create_dir_all(home.run_dir()).unwrap();
        std::fs::write(home.api_file(), "").unwrap();
        let socket = dir.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        std::fs::rename(socket, home.admin_socket()).unwrap();
        assert!(ServiceManager::is_running(&home));
    }
}
