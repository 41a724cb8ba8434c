//! A real PostgreSQL server in a temporary folder. Its programs must be on the `PATH`.

use std::fs::{self, File, Permissions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use palisade_clock::poll;
use tempfile::TempDir;

/// The user and the group `nobody`. The server refuses to run as root.
pub(crate) const NOBODY: u32 = 65_534;
pub(crate) const USER: &str = "palisade";
pub(crate) const PASSWORD: &str = "correct horse: battery@staple";
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(120);

/// It listens on loopback and on a socket in its folder, and ends when it is dropped.
pub(crate) struct Postgres {
    dir: TempDir,
    port: u16,
    process: Option<Child>,
}

impl Postgres {
    pub(crate) fn start() -> Self {
        let dir = tempfile::Builder::new().prefix("palisade-postgres-").tempdir().unwrap();
        let mut server = Self { dir, port: 0, process: None };
        let password_file = server.password_file();
        fs::write(&password_file, PASSWORD).unwrap();
        fs::set_permissions(&password_file, Permissions::from_mode(0o600)).unwrap();
        let servers_copy = server.path("initial-password");
        fs::write(&servers_copy, PASSWORD).unwrap();
        if geteuid().is_root() {
            chown(server.dir.path(), Some(NOBODY), Some(NOBODY)).unwrap();
            chown(&servers_copy, Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let mut initdb = server.command("initdb");
        initdb.args(["--pgdata=data", "--no-sync", "--encoding=UTF8", "--locale=C"]);
        initdb.args(["--auth-local=trust", "--auth-host=scram-sha-256", "--username", USER]);
        succeed(initdb.arg("--pwfile").arg(servers_copy));
        loop {
            server.port = free_port();
            match server.try_start() {
                Ok(()) => return server,
                // Another process has taken the port since it was chosen.
                Err(log) if log.contains("Address already in use") => {}
                Err(log) => panic!("{log}"),
            }
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn password_file(&self) -> PathBuf {
        self.path("password")
    }

    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// The URL of a database. `postgres` exists from the start.
    pub(crate) fn url(&self, database: &str) -> String {
        format!("postgres://{USER}@127.0.0.1:{}/{database}", self.port)
    }

    /// Ends the server without a checkpoint, as a crash does.
    pub(crate) fn crash(&mut self) {
        if let Some(mut process) = self.process.take() {
            kill(Pid::from_raw(process.id().cast_signed()), Signal::SIGQUIT).unwrap();
            process.wait().unwrap();
        }
    }

    pub(crate) fn restart(&mut self) {
        self.crash();
        self.try_start().unwrap();
    }

    /// Runs statements in the database `postgres`, and returns their rows.
    pub(crate) fn sql(&self, statements: &str) -> String {
        self.sql_in("postgres", statements)
    }

    pub(crate) fn sql_in(&self, database: &str, statements: &str) -> String {
        let mut psql = self.client("psql", database);
        let output = succeed(psql.args(["--tuples-only", "--no-align", "--command", statements]));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Starts a transaction in the database `postgres` that sees its present rows until the result is called.
    pub(crate) fn hold_snapshot(&self) -> impl FnOnce() + use<> {
        let mut psql = self.client("psql", "postgres");
        psql.args(["--quiet", "--tuples-only"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = psql.spawn().unwrap();
        let begin = b"BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1;\n";
        process.stdin.as_mut().unwrap().write_all(begin).unwrap();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        move || assert!(process.wait().unwrap().success())
    }

    /// The files of all tables, indexes and catalogs, once they have all that was committed.
    pub(crate) fn table_files(&self) -> Vec<PathBuf> {
        self.sql("CHECKPOINT");
        let entries = |dir: PathBuf| dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
        entries(self.path("data/base")).flat_map(entries).collect()
    }

    /// Dumps the database `postgres`, and restores it as a new one.
    pub(crate) fn copy_to(&self, database: &str) {
        self.sql(&format!("CREATE DATABASE {database}"));
        succeed(self.client("pg_dump", "postgres").args(["--format=custom", "--file=dump"]));
        succeed(self.client("pg_restore", database).arg("dump"));
    }

    /// Runs a plain dump in the database `postgres`.
    pub(crate) fn restore(&self, dump: &Path) {
        // The server's user may be unable to open the file.
        let dump = File::open(dump).unwrap();
        succeed(self.client("psql", "postgres").arg("--set=ON_ERROR_STOP=1").stdin(dump));
    }

    /// All rows of the database `postgres` as text, in which bytes are hexadecimal.
    pub(crate) fn dump(&self) -> Vec<u8> {
        succeed(&mut self.client("pg_dump", "postgres")).stdout
    }

    /// Waits until the server answers. If it ends instead, the error is its log.
    fn try_start(&mut self) -> Result<(), String> {
        let log = self.path("log");
        let mut postgres = self.command("postgres");
        postgres.args(["-D", "data", "-h", "127.0.0.1", "-p", &self.port.to_string()]);
        postgres.arg("-k").arg(self.dir.path()).stderr(File::create(&log).unwrap());
        let mut probe = self.client("psql", "postgres");
        probe.args(["--command", "SELECT 1"]);
        let process = self.process.insert(postgres.spawn().unwrap());
        let is_up = poll(START_TIMEOUT, || match process.try_wait().unwrap() {
            Some(_) => Some(false),
            None => probe.output().unwrap().status.success().then_some(true),
        });
        match is_up {
            Some(true) => return Ok(()),
            Some(false) => self.process = None,
            None => self.crash(),
        }
        Err(fs::read_to_string(log).unwrap())
    }

    fn client(&self, program: &str, database: &str) -> Command {
        let mut command = self.command(program);
        command.arg("--host").arg(self.dir.path()).args(["--port", &self.port.to_string()]);
        command.args(["--username", USER, "--dbname", database]);
        command
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(find_program(program));
        command.env_clear().current_dir(self.dir.path());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}

pub(crate) fn find_program(program: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap();
    let found = std::env::split_paths(&path).map(|dir| dir.join(program)).find(|it| it.is_file());
    found.unwrap_or_else(|| panic!("{program} is missing; see .ci/run setup"))
}

pub(crate) fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

#[track_caller]
fn succeed(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}
