//! The files of a pool, without a broker.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use palisade_api::ErrorCode;
use palisade_pool::access::PoolAuthority;

use crate::fixture::{TestPool, name};

#[test]
fn the_keys_of_a_pool_are_private_and_never_overwritten_by_mistake() {
    let TestPool { mut authority, dir, .. } = TestPool::new();
    let paths = ["authority/key.pem", "broker/broker.pem", "node.pem", "workers/a.pem"]
        .map(|it| dir.path().join(it));
    for path in &paths {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }
    let keys = || paths.each_ref().map(|path| fs::read(path).unwrap());
    let before = keys();
    assert_eq!(authority.add(&name("a")).unwrap_err().code, ErrorCode::KeyExists);
    assert_eq!(authority.revoke(&name("c")).unwrap_err().code, ErrorCode::KeyUnknown);
    let settings = authority.broker().clone();
    drop(authority);
    assert_eq!(PoolAuthority::init(dir.path(), settings).unwrap_err().code, ErrorCode::FileExists);
    assert!(keys() == before);

    fs::copy(&paths[2], &paths[0]).unwrap();
    assert_eq!(PoolAuthority::open(dir.path()).unwrap_err().code, ErrorCode::TlsCertificate);
    assert!(PoolAuthority::open(&dir.path().join("none")).unwrap_err().hint.contains("pool --add"));
}

#[test]
fn concurrent_commands_do_not_undo_a_revocation() {
    let TestPool { authority, dir, .. } = TestPool::new();
    drop(authority);
    let open = || PoolAuthority::open(dir.path()).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| open().add(&name("c")).unwrap());
        scope.spawn(|| open().revoke(&name("a")).unwrap());
        scope.spawn(|| open().add(&name("d")).unwrap());
    });
    let config = fs::read_to_string(dir.path().join("broker/nats.conf")).unwrap();
    let is_listed = |worker| config.contains(&format!(":worker:{worker}:"));
    assert_eq!(["a", "b", "c", "d"].map(is_listed), [false, true, true, true]);
}
