//! Goal: on a full disk, the node ends with a documented exit code and an error that names the
//! disk, and loses no acknowledged data. Method: mount small file systems in a mount namespace for
//! directories of the home, and fill them while the node runs. This needs no root if the kernel
//! allows user namespaces.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use palisade_clock::poll;
use palisade_fixtures::command::{assert_contains, assert_problem};
use palisade_fixtures::node::{client, home, make_home};
use serde_json::Value;

/// Size of the data disk. The log segments of a local chain take half of it.
const DISK_MIB: u32 = 64;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The line that the shell prints after the output of each command.
const END_MARKER: &str = "-- done --";

/// A shell in a mount namespace in which some directories of the home are separate tmpfs mounts.
/// The node runs as a child of the shell, which keeps its process id in `$pid`.
struct MountShell {
    shell: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    dir: PathBuf,
}

impl MountShell {
    /// Creates a home and mounts a file system of the given size in MiB on each listed directory.
    fn mount(dir: &Path, disks: &[(&str, u32)]) -> Self {
        make_home(dir);
        let mut command = Command::new("unshare");
        if !nix::unistd::geteuid().is_root() {
            command.args(["--user", "--map-root-user"]);
        }
        let mut shell = command
            .args(["--mount", "--propagation", "private", "sh"])
            .current_dir(dir)
            .env("PALISADE", env!("CARGO_BIN_EXE_palisade"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = shell.stdin.take().unwrap();
        let output = shell.stdout.take().unwrap();
        let mut disk =
            Self { shell, input, output: BufReader::new(output), dir: dir.to_path_buf() };
        disk.exec("cd net/nodes/alice").expect("this user may create a mount namespace");
        for (name, mib) in disks {
            let mounted = disk.exec(&format!(
                "mkdir -p {name} && mv {name} was && mkdir {name} \
                 && mount -t tmpfs -o size={mib}m disk {name} && cp -a was/. {name} \
                 && rm -r was && echo mounted"
            ));
            assert_eq!(mounted.as_deref(), Some("mounted"), "{name}");
        }
        disk
    }

    /// Fills one of the file systems completely.
    fn fill(&mut self, name: &str) {
        self.exec(&format!("dd if=/dev/zero of={name}/filler bs=4k 2>/dev/null; sync"));
    }

    /// Runs a command line in the shell and returns its output, or `None` if the shell has exited.
    fn exec(&mut self, line: &str) -> Option<String> {
        writeln!(self.input, "{line}\necho '{END_MARKER}'").ok()?;
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            if self.output.read_line(&mut line).ok()? == 0 {
                return None;
            }
            match line.trim_end() {
                END_MARKER => return Some(lines.join("\n")),
                other => lines.push(other.to_owned()),
            }
        }
    }

    /// Starts the node in the background, with its log in a file outside the mounts.
    fn start_node(&mut self) {
        for name in ["api", "halt.json"] {
            drop(std::fs::remove_file(self.run_file(name)));
        }
        let home = home(&self.dir);
        self.exec(&format!(
            "\"$PALISADE\" --home {} --log-format json node run 2>{}/log & pid=$!",
            home.display(),
            self.dir.display()
        ));
    }

    /// The path of a file in the home's `run` directory.
    fn run_file(&self, name: &str) -> PathBuf {
        home(&self.dir).join("run").join(name)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    /// Waits until the log has this event.
    fn wait_for_event(&self, event: &str) {
        let found = poll(TIMEOUT, || self.log().contains(event).then_some(()));
        assert!(found.is_some(), "{event}: {}", self.log());
    }

    fn is_running(&mut self) -> bool {
        self.exec("kill -0 $pid 2>/dev/null && echo yes").as_deref() == Some("yes")
    }

    /// Waits until the node listens, and returns the URL of its API.
    fn wait_for_api(&mut self) -> String {
        let file = self.run_file("api");
        let found = poll(TIMEOUT, || std::fs::read_to_string(&file).ok());
        found.unwrap_or_else(|| panic!("{}", self.log()))
    }

    /// Waits until the node halts or exits, and returns its exit code and the text of `halt.json`
    /// and the log. A halted node keeps serving metrics for a while, so it is stopped with SIGTERM.
    fn wait_for_exit(&mut self) -> (String, String) {
        let halt = self.run_file("halt.json");
        let stopped = poll(TIMEOUT, || (halt.exists() || !self.is_running()).then_some(()));
        assert!(stopped.is_some(), "the node is still running: {}", self.log());
        let halt_report = std::fs::read_to_string(&halt).unwrap_or_default();
        let code = self.exec("kill -TERM $pid 2>/dev/null; wait $pid; echo $?");
        (code.unwrap(), format!("{halt_report}\n{}", self.log()))
    }

    /// Runs a client command that must succeed, and returns its JSON output.
    fn client(&self, api: &str, args: &[&str]) -> Value {
        let output = client(&self.dir, api).args(args).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{args:?}: {stderr}");
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

impl Drop for MountShell {
    fn drop(&mut self) {
        // The namespace, and the disk with it, ends with its last process.
        self.exec("kill -9 $pid 2>/dev/null");
        drop(self.shell.kill());
        drop(self.shell.wait());
    }
}

/// Asserts that the output names the full disk, and that the exit code is 76, which prevents an
/// automatic restart. The write that fails first may be to any file below `data`.
fn assert_disk_full_error((code, output): &(String, String)) {
    assert_eq!(code, "76", "{output}");
    assert!(output.contains("No space left on device"), "{output}");
    assert!(output.contains("net/nodes/alice/data/"), "{output}");
}

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn full_disk_halts_the_node_without_data_loss() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = MountShell::mount(dir.path(), &[("data", DISK_MIB)]);
    disk.start_node();
    let api = disk.wait_for_api();
    let paid = disk.client(&api, &["account", "transfer", "client-1", "5PAL"]);
    let tx = paid["tx"].clone();
    let height = paid["height"].to_string();
    disk.fill("data");
    assert_disk_full_error(&disk.wait_for_exit());

    // While the disk is full, each start ends with the same error.
    disk.start_node();
    assert_disk_full_error(&disk.wait_for_exit());

    disk.exec("rm data/filler");
    disk.start_node();
    let api = disk.wait_for_api();
    let block = disk.client(&api, &["chain", "show", &height]);
    let txs = block["txs"].as_array().unwrap();
    assert!(txs.contains(&tx), "{tx} is not in {block}");
    let grown = poll(TIMEOUT, || {
        let now = disk.client(&api, &["chain", "show"])["height"].as_u64();
        (now > height.parse().ok().map(|paid_height: u64| paid_height + 2)).then_some(())
    });
    assert!(grown.is_some(), "{}", disk.log());
    let account = disk.client(&api, &["account", "show", "client-1"]);
    let balance = account["balance"].as_str().unwrap().parse::<u64>();
    assert!(balance.unwrap() >= 5_000_000, "{account}");
    let exit_code = disk.exec("kill -TERM $pid; wait $pid; echo $?");
    assert_eq!(exit_code.as_deref(), Some("0"), "{}", disk.log());
}

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn halt_on_a_full_disk_is_reported_on_stderr() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = MountShell::mount(dir.path(), &[("data", DISK_MIB), ("run", 1)]);
    // The mount on `run` is visible only to the shell, so the test watches the log instead.
    disk.start_node();
    disk.wait_for_event("node_started");
    disk.fill("run");
    disk.fill("data");
    disk.wait_for_event("halt_note_failed");
    let noted = disk.exec("test -e run/halt.json && echo noted");
    assert_eq!(noted.as_deref(), Some(""), "{}", disk.log());
    let code = disk.exec("kill -TERM $pid; wait $pid; echo $?").unwrap();
    assert_disk_full_error(&(code, disk.log()));
    let log = disk.log();
    assert!(log.contains("run/halt.json: No space left on device"), "{log}");
    assert_problem(&log, "storage.failed", 76);

    // Remove the old lock file, which could be reused without needing space.
    disk.exec("rm run/lock run/filler");
    disk.fill("run");
    disk.start_node();
    assert_eq!(disk.wait_for_exit().0, "76", "{}", disk.log());
    let problem = assert_problem(&disk.log(), "storage.failed", 76);
    assert_contains(&problem.detail, "run/lock: No space left on device");
}
