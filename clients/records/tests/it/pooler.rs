//! Goal: a pooler in session mode is as good as the server, and one in transaction mode is refused.
//! Method: a real PgBouncer with its default settings, which must be on the `PATH`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use palisade_api::ErrorCode;
use palisade_clock::poll;
use palisade_records::{Database, Location};

use crate::harness::{Backend, case, found, officer};
use crate::lender::{Lender, application};
use crate::server::{PASSWORD, Postgres, START_TIMEOUT, USER, find_program, free_port};

/// It listens on loopback, and ends when it is dropped.
pub(crate) struct PgBouncer {
    port: u16,
    password_file: PathBuf,
    process: Child,
}

impl PgBouncer {
    pub(crate) fn start(server: &Postgres, settings: &str) -> Self {
        let [config, users, log] =
            ["ini", "users", "log"].map(|it| server.path(&format!("pgbouncer.{it}")));
        fs::write(&users, format!("\"{USER}\" \"{PASSWORD}\"\n")).unwrap();
        // It refuses to stay root.
        let user = if geteuid().is_root() { "user = nobody" } else { "" };
        loop {
            let port = free_port();
            let lines = [
                "[databases]",
                &format!("* = host=127.0.0.1 port={}", server.port()),
                "[pgbouncer]",
                "listen_addr = 127.0.0.1",
                &format!("listen_port = {port}"),
                "unix_socket_dir =",
                "auth_type = scram-sha-256",
                &format!("auth_file = {}", users.display()),
                user,
                settings,
            ]
            .join("\n");
            fs::write(&config, lines + "\n").unwrap();
            let mut command = Command::new(find_program("pgbouncer"));
            let process = command.arg(&config).stderr(File::create(&log).unwrap()).spawn().unwrap();
            let mut pooler = Self { port, password_file: server.password_file(), process };
            let read_log = || fs::read_to_string(&log).unwrap();
            let is_up = poll(START_TIMEOUT, || match pooler.process.try_wait().unwrap() {
                Some(_) => Some(false),
                None => read_log().contains("process up").then_some(true),
            });
            if is_up == Some(true) {
                return pooler;
            }
            // Another process may have taken the port since it was chosen.
            assert!(read_log().contains("Address already in use"), "{}", read_log());
        }
    }

    /// The database `postgres`. `query` is the end of its URL.
    pub(crate) fn open(&self, query: &str) -> Database {
        let url = format!("postgres://{USER}@127.0.0.1:{}/postgres{query}", self.port);
        Database::open(Location::parse(&url, Some(&self.password_file)).unwrap())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

#[test]
#[ignore = "needs the programs of PostgreSQL, and PgBouncer"]
fn session_mode_pays_finds_erases_and_vacuums_in_postgres() {
    let mut backend = Backend::start_postgres();
    let server = backend.postgres().unwrap();
    server.sql("CREATE SCHEMA lending");
    let pooler = PgBouncer::start(server, "pool_mode = session");
    let open = || pooler.open("?options=-c%20search_path%3Dlending");
    let lender = Lender::start();
    // Each of these gets a session that another has left.
    let ids = lender.decide(&open(), &[application("1", "a loan")]);
    lender.decide(&open(), &[application("2", "another loan")]);
    assert_eq!(found(&open(), &case("1")), ids);
    open().erase(&case("1"), &officer()).unwrap();
    assert_eq!(open().vacuum().unwrap().obstacles, [""; 0]);
    assert_eq!(server.sql("SELECT COUNT(*) FROM lending.records"), "2");
    assert!(found(&open(), &case("1")).is_empty());
}

#[test]
#[ignore = "needs the programs of PostgreSQL, and PgBouncer"]
fn a_pool_of_one_session_is_not_taken_for_transaction_mode_of_postgres() {
    let server = Postgres::start();
    let pooler = PgBouncer::start(&server, "pool_mode = session\ndefault_pool_size = 1");
    pooler.open("").check_writable().unwrap();
}

#[test]
#[ignore = "needs the programs of PostgreSQL, and PgBouncer"]
fn other_modes_are_refused_before_anything_is_written_to_postgres() {
    let server = Postgres::start();
    for settings in [
        "pool_mode = transaction",
        "pool_mode = transaction\ndefault_pool_size = 1",
        "pool_mode = transaction\nserver_round_robin = 1\nmin_pool_size = 2",
        "pool_mode = statement",
    ] {
        let pooler = PgBouncer::start(&server, settings);
        for _ in 0..3 {
            let problem = pooler.open("").check_writable().unwrap_err();
            assert_eq!(problem.code, ErrorCode::RecordsUnsupported, "{settings}: {problem}");
            assert!(problem.hint.contains("pool_mode = session"), "{}", problem.hint);
        }
    }
    assert_eq!(server.sql("SELECT COUNT(*) FROM pg_tables WHERE schemaname = 'public'"), "0");
}

#[test]
#[ignore = "needs the programs of PostgreSQL, and PgBouncer"]
fn transaction_mode_is_noticed_among_other_clients_of_postgres() {
    let server = Postgres::start();
    let pooler = PgBouncer::start(&server, "pool_mode = transaction\ndefault_pool_size = 3");
    let try_often = || {
        for _ in 0..5 {
            let problem = pooler.open("").require_existing().unwrap_err();
            assert_eq!(problem.code, ErrorCode::RecordsUnsupported, "{problem}");
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(try_often);
        }
    });
}
