//! Goal: records and the password cross a network only to a server whose certificate is verified, and a
//! location that cannot work fails with its cause.
//! Method: Linux takes the address 0.0.0.0, which is not one of loopback, to this host.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::process::Command;
use std::thread;

use palisade_api::ErrorCode;
use palisade_records::{Database, Location, Result};

use crate::harness::code;
use crate::server::Postgres;

const NEW_KEY: &str = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout server.key";
const NO_AUTHORITY: &str = "-addext basicConstraints=critical,CA:FALSE";

fn connect(server: &Postgres, url: &str) -> Result<()> {
    Database::open(Location::parse(url, Some(&server.password_file()))?).check_writable()
}

/// Gives the server a certificate for 0.0.0.0 that is its own authority.
fn enable_tls(server: &mut Postgres) {
    let subject = "-subj /CN=records -addext subjectAltName=IP:0.0.0.0";
    openssl(server, &format!("req -x509 {NEW_KEY} -out server.crt {subject} {NO_AUTHORITY}"));
    use_certificate(server);
}

fn openssl(server: &Postgres, arguments: &str) {
    let mut openssl = Command::new("openssl");
    let output =
        openssl.args(arguments.split(' ')).current_dir(server.path("data")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn use_certificate(server: &mut Postgres) {
    let owner = server.path("data").metadata().unwrap().uid();
    for file in ["data/server.key", "data/server.crt"] {
        chown(server.path(file), Some(owner), None).unwrap();
    }
    server.sql("ALTER SYSTEM SET ssl = on");
    server.restart();
}

#[test]
fn a_url_with_a_password_or_weak_tls_is_refused_and_not_repeated() {
    for url in [
        "postgres://user:hunter2@localhost/records",
        "postgres://user@localhost/records?password=hunter2",
        "postgres://user@localhost/records?passwort=hunter2",
        "postgres://user@db.example/hunter2?sslmode=require",
        "postgres://user@localhost/hunter2?hostaddr=192.0.2.1&sslmode=disable",
        "mysql://user:hunter2@localhost/records",
    ] {
        let problem = Location::parse(url, None).unwrap_err();
        assert_eq!(problem.code, ErrorCode::Usage, "{url}");
        assert!(!problem.detail.contains("hunter2"), "{}", problem.detail);
    }
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn postgres_on_this_host_is_reached_by_name_or_by_socket_without_tls() {
    let server = Postgres::start();
    let url = server.url("postgres");
    connect(&server, &url.replace("127.0.0.1", "localhost")).unwrap();
    let by_socket = format!("{url}?host={}", server.path("").display());
    Database::open(Location::parse(&by_socket, None).unwrap()).check_writable().unwrap();
}

#[test]
#[ignore = "needs the programs of PostgreSQL, and openssl"]
fn postgres_on_another_host_must_prove_its_name() {
    let mut server = Postgres::start();
    let local = server.url("postgres");
    let remote = local.replace("127.0.0.1", "0.0.0.0");
    let refused = Some(ErrorCode::RecordsUnavailable);
    assert_eq!(code(connect(&server, &remote)), refused, "no TLS");

    enable_tls(&mut server);
    let authority = format!("sslrootcert={}", server.path("data/server.crt").display());
    assert_eq!(code(connect(&server, &remote)), refused, "an unknown authority");
    let other_name = format!("{local}?hostaddr=0.0.0.0&{authority}");
    assert_eq!(code(connect(&server, &other_name)), refused, "another name");
    connect(&server, &format!("{remote}?{authority}")).unwrap();
    let mistyped = format!("{local}?sslmode=verify-full&{authority}.missing");
    let problem = connect(&server, &mistyped).unwrap_err();
    assert!(problem.detail.contains("the file that sslrootcert names is unreadable"), "{problem}");
}

/// The first two are the recipes of PostgreSQL's manual.
#[test]
#[ignore = "needs the programs of PostgreSQL, and openssl"]
fn a_certificate_that_postgres_would_accept_is_refused_with_its_fault() {
    let mut server = Postgres::start();
    let root = NEW_KEY.replace("server", "root");
    openssl(&server, &format!("req -x509 {root} -out root.crt -subj /CN=root"));
    let by_root = "-CA root.crt -CAkey root.key -CAcreateserial -out server.crt";
    let own = format!("req -x509 {NEW_KEY} -out server.crt -subj /CN=localhost");
    let request = format!("req -new {NEW_KEY} -out server.csr -subj /CN=localhost");
    let recipes = [
        (vec![own.clone()], "server", "CA:TRUE"),
        (vec![request, format!("x509 -req -in server.csr {by_root}")], "root", "subjectAltName"),
        (vec![format!("{own} {NO_AUTHORITY}")], "server", "a common name does not count"),
    ];
    for (commands, authority, fault) in recipes {
        commands.iter().for_each(|command| openssl(&server, command));
        use_certificate(&mut server);
        let url = server.url("postgres").replace("127.0.0.1", "localhost");
        let authority = server.path(&format!("data/{authority}.crt"));
        let verified = format!(
            "{url}?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={}",
            authority.display()
        );
        let problem = connect(&server, &verified).unwrap_err();
        assert!(problem.detail.contains(fault) && problem.hint.contains("CA:FALSE"), "{problem:?}");
        // On this host, no certificate is needed.
        connect(&server, &url).unwrap();
    }
}

#[test]
fn a_url_with_several_hosts_is_refused_for_that() {
    for url in [
        "postgres://user@one,two/records",
        "postgres://user@one:5432,two:5432/records?target_session_attrs=read-write",
        "postgresql://user@[::1]:5432,[::1]:5433/records",
        "postgres:///records?user=user&host=one,two",
    ] {
        let problem = Location::parse(url, None).unwrap_err();
        assert!(problem.detail.contains("several hosts"), "{url}: {problem}");
    }
    Location::parse("postgres://a,b@one/c,d?options=-csearch_path=e,f", None).unwrap();
}

#[test]
fn an_old_server_is_refused_with_its_version() {
    /// The messages AuthenticationOk, ParameterStatus and ReadyForQuery.
    const GREETING: &[u8] = b"R\0\0\0\x08\0\0\0\0S\0\0\0\x19server_version\x0013.23\0Z\0\0\0\x05I";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://user@{}/records?sslmode=disable", listener.local_addr().unwrap());
    let server = thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        client.write_all(GREETING).unwrap();
        client.read_to_end(&mut Vec::new()).unwrap();
    });
    let problem = Database::open(Location::parse(&url, None).unwrap()).status().unwrap_err();
    assert_eq!(problem.code, ErrorCode::RecordsUnsupported);
    assert!(
        problem.detail.ends_with("is PostgreSQL 13, and Palisade needs 14 or newer"),
        "{problem}"
    );
    server.join().unwrap();
}

#[test]
#[ignore = "needs the programs of PostgreSQL"]
fn a_read_only_postgres_is_named_as_such() {
    let server = Postgres::start();
    connect(&server, &server.url("postgres")).unwrap();
    server.sql("ALTER DATABASE postgres SET default_transaction_read_only = on");
    let problem = connect(&server, &server.url("postgres")).unwrap_err();
    assert!(problem.detail.contains("a standby or read-only"), "{problem}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_read_only_sqlite_file_or_folder_is_named() {
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use nix::unistd::{Uid, setfsuid};

    // Root may write anything. This changes only the rights of this thread and of those that it starts,
    // and does nothing for other users.
    let original = setfsuid(Uid::from_raw(crate::server::NOBODY));
    for is_folder in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().canonicalize().unwrap().join("records.db");
        let write = || Database::open(Location::sqlite(&file)).check_writable();
        write().unwrap();
        let place = if is_folder { file.parent().unwrap() } else { &file };
        set_permissions(place, Permissions::from_mode(0o500)).unwrap();
        let problem = write().unwrap_err();
        set_permissions(place, Permissions::from_mode(0o700)).unwrap();
        let cause = format!("{} is read-only for this user", place.display());
        assert!(problem.detail.contains(&cause), "{problem}");
    }
    setfsuid(original);
}
