//! Each fault of a connection has a message with its remedy, and ends without a restart.

use std::fs::Permissions;
use std::io::Write as _;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use nix::sys::signal::Signal;
use palisade_pool::access::{AccessError, BrokerConnection, BrokerSettings, PoolMember, x509};
use rcgen::{CertificateParams, SanType};
use tokio::runtime::Runtime;

use crate::fixture::{HOST, TestPool, wait_until};

/// Parameters of a certificate for `host` that has expired at the start of today.
fn expired(host: &str) -> CertificateParams {
    x509::params_valid_for(0, vec![host.to_owned()]).unwrap()
}

fn expire_node(pool: &TestPool) {
    let mut params = expired(HOST);
    params.subject_alt_names = vec![SanType::URI("urn:palisade:pool:node".try_into().unwrap())];
    pool.reissue("node", params);
}

#[track_caller]
fn assert_message(pool: &TestPool, file: &str, cause: &str, remedy: &str) {
    let message = pool.problem_of(file, &PoolMember::Node).unwrap().to_string();
    assert!(message.contains(cause) && message.contains(remedy), "{message}");
}

#[test]
fn wrong_credentials_and_addresses_name_their_remedy() {
    let mut pool = TestPool::new();
    assert_message(&pool, "missing", "cannot be used", "palisade node pool --add");
    assert_message(&pool, "broker", "not those of a node", "palisade node pool --add");
    assert_message(&pool, "workers/a", "certificate of worker a", "node.pem");
    let whole = std::fs::read_to_string(pool.file("node")).unwrap();
    for (part, cause) in [
        (whole.split_once('\n').unwrap().1, "names no broker"),
        (whole.split_once("-----END").unwrap().0, "no key"),
        (whole.rsplit_once("-----END").unwrap().0, "no certificate of the authority"),
    ] {
        std::fs::write(pool.file("part"), part).unwrap();
        assert_message(&pool, "part", cause, "palisade node pool --add");
    }
    pool.address = format!("{HOST}:1").parse().unwrap();
    assert_message(&pool, "node", "cannot be reached", "workers.broker");

    let listener = TcpListener::bind((HOST, 0)).unwrap();
    pool.address = listener.local_addr().unwrap().to_string().parse().unwrap();
    std::thread::spawn(move || listener.accept().unwrap().0.write_all(b"INFO {}\r\n"));
    assert_message(&pool, "node", "not a NATS broker with TLS", "nats.conf");

    expire_node(&pool);
    assert_message(&pool, "node", "expired on", "palisade node pool --renew");
}

#[test]
fn a_worker_refuses_credentials_that_other_users_can_read() {
    let pool = TestPool::new();
    let runtime = Runtime::new().unwrap();
    let file = pool.file("workers/a");
    let link = pool.file("mounted");
    symlink(&file, &link).unwrap();
    let error_with = |mode| {
        std::fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        runtime.block_on(async { BrokerConnection::worker(None, &link).await.err() })
    };
    for mode in [0o644, 0o640, 0o444, 0o440, 0o602] {
        let message = error_with(mode).unwrap().to_string();
        assert!(message.contains(&format!("(mode 0{mode:o}). Run chmod 600")), "{message}");
    }
    for mode in [0o600, 0o400] {
        assert!(error_with(mode).is_none(), "{mode:o}");
    }
}

#[test]
#[ignore = "long: starts nats-server"]
fn long_a_broker_with_a_wrong_certificate_is_refused_with_the_remedy() {
    let pool = TestPool::new();
    let check = |cause, remedy| {
        let _broker = pool.start_broker();
        assert_message(&pool, "node", cause, remedy);
    };
    pool.reissue("broker", expired(HOST));
    check("expired on", "reload the broker");
    pool.reissue("broker", x509::params_valid_for(9, vec!["other".to_owned()]).unwrap());
    check("not valid for", "pool --renew --broker-name 127.0.93.1");
    std::fs::copy(pool.file("workers/a"), pool.file("broker")).unwrap();
    check("handshake", "folder broker");
    std::fs::copy(TestPool::new().file("broker"), pool.file("broker")).unwrap();
    check("another authority", "same pool");
}

#[test]
#[ignore = "long: starts nats-server"]
fn long_a_connection_to_the_broker_recovers_from_each_fault_without_a_restart() {
    let mut pool = TestPool::new();
    let runtime = Runtime::new().unwrap();
    // With a name, the connection also passes the relay.
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    pool.address = format!("localhost:{port}").parse().unwrap();
    let settings =
        BrokerSettings { address: pool.address.clone(), other_names: vec![], listen: None };
    pool.authority.renew(settings).unwrap();
    std::fs::remove_file(pool.file("node")).unwrap();
    let node = runtime.block_on(BrokerConnection::node(&pool.address, &pool.file("node"))).unwrap();
    // Only the node's own permissions allow this request.
    let works = || {
        let request = node.client().request("$JS.API.INFO", Vec::new().into());
        node.problem().is_none() && runtime.block_on(request).is_ok()
    };
    let is_unreachable = || matches!(node.problem(), Some(AccessError::Unreachable { .. }));
    let broker = pool.start_broker();
    wait_until(|| matches!(node.problem(), Some(AccessError::Credentials { .. })));

    std::fs::copy(pool.file("workers/a"), pool.file("node")).unwrap();
    wait_until(|| node.client().connection_state() == async_nats::connection::State::Connected);
    wait_until(|| matches!(node.problem(), Some(AccessError::WrongMember { .. })));
    pool.renew();
    wait_until(works);

    broker.signal(Signal::SIGSTOP);
    wait_until(is_unreachable);
    broker.signal(Signal::SIGCONT);
    wait_until(works);

    drop(broker);
    expire_node(&pool);
    let _broker = pool.start_broker();
    wait_until(|| matches!(node.problem(), Some(AccessError::Expired { .. })));
    assert!(node.certificate_expiry().unwrap() <= palisade_clock::unix_seconds());
    pool.renew();
    wait_until(works);
    wait_until(|| node.certificate_expiry() > Some(palisade_clock::unix_seconds()));
}
