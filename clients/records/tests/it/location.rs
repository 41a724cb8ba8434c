//! Goal: records and the password cross a network only to a server whose certificate is verified.
//! Method: Linux takes the address 0.0.0.0, which is not one of loopback, to this host.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::process::Command;

use palisade_api::ErrorCode;
use palisade_records::{Database, Location, Result};

use crate::harness::code;
use crate::server::Postgres;

fn connect(server: &Postgres, url: &str) -> Result<()> {
    Database::open(Location::parse(url, Some(&server.password_file()))?).check_writable()
}

/// Gives the server a certificate for 0.0.0.0 that is its own authority.
fn enable_tls(server: &mut Postgres) {
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-nodes", "-subj", "/CN=records"]);
    openssl.args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]);
    openssl.args(["-addext", "subjectAltName=IP:0.0.0.0"]);
    openssl.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
    openssl.args(["-keyout", "server.key", "-out", "server.crt"]);
    let output = openssl.current_dir(server.path("data")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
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
}
