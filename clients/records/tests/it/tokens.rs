//! Goal: a token has a name and a role, can be revoked alone, and cannot be read from the database.

use palisade_api::ErrorCode;
use palisade_records::access_log::AccessAction;
use palisade_records::tokens::{OWNER_NAME, TokenRole};

use crate::harness::{Backend, code, logged, officer};

fn one_token_is_revoked_alone(backend: &mut Backend) {
    let database = backend.open();
    let ann = database.create_token("ann@bank.example", TokenRole::Read, &officer()).unwrap();
    let ben = database.create_token("ben", TokenRole::Read, &officer()).unwrap();
    let replica = backend.open();
    let holder = |secret: &str| {
        let valid = replica.valid_tokens().unwrap();
        valid.find(secret.as_bytes()).map(|token| (token.name.clone(), token.role))
    };
    assert_eq!(holder(&ann), Some(("ann@bank.example".to_owned(), TokenRole::Read)));
    assert_eq!(holder(&ann[..ann.len() - 1]), None);
    assert_eq!(holder(""), None);

    for _ in 0..2 {
        database.revoke_token("ann@bank.example", &officer()).unwrap();
    }
    assert_eq!(holder(&ann), None);
    assert_eq!(holder(&ben), Some(("ben".to_owned(), TokenRole::Read)));
    let tokens = replica.tokens().unwrap();
    assert_eq!(Vec::from_iter(tokens.iter().map(|token| token.revoked.is_some())), [true, false]);
    assert_eq!(logged(&replica, AccessAction::CreateToken).len(), 2);
    let revocations = logged(&replica, AccessAction::RevokeToken);
    assert_eq!(revocations.len(), 1);
    assert_eq!(revocations[0].token.as_deref(), Some("ann@bank.example"));
    assert_eq!(revocations[0].actor, officer());
}

fn the_database_lacks_the_token_itself(backend: &mut Backend) {
    let database = backend.open();
    let secret = database.create_token("loan-system", TokenRole::Spend, &officer()).unwrap();
    let (_, digits) = secret.split_once('_').unwrap();
    assert!(backend.holds("loan-system"));
    assert!(!backend.holds(digits));
    assert!(!backend.holds(hex::decode(digits).unwrap()));
}

fn a_name_in_the_log_means_one_token(backend: &mut Backend) {
    let database = backend.open();
    database.create_token("ann", TokenRole::Read, &officer()).unwrap();
    database.revoke_token("ann", &officer()).unwrap();
    let long = "a".repeat(65);
    for name in ["ann", OWNER_NAME, "user:root", "", "-x", "a b", "a\u{1b}[2J", "\u{430}nn", &long]
    {
        let created = database.create_token(name, TokenRole::Delete, &officer());
        assert_eq!(code(created), Some(ErrorCode::Usage), "{name:?}");
    }
    for name in ["nobody", OWNER_NAME] {
        assert_eq!(code(database.revoke_token(name, &officer())), Some(ErrorCode::Usage));
    }
    assert_eq!(database.tokens().unwrap().len(), 1);
}

on_both!(
    one_token_is_revoked_alone,
    the_database_lacks_the_token_itself,
    a_name_in_the_log_means_one_token,
);
