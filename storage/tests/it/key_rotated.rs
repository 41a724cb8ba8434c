//! Goal: the last-signed watermark carries over to a new consensus key, even if the node crashes
//! during the rotation. Method: sign, change the key, sign again, then reopen the home with the old
//! and the new key.

use std::fs;
use std::path::Path;

use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::signing::Step;
use palisade_storage::sign::slot::SLOT_BYTES;
use palisade_storage::sign::state::SignStateError;
use palisade_storage::wal::WalEntry;
use palisade_storage::{Durability, JournalError, OpenError, RecoveredData, Storage};

use crate::setup::{ask, config, init_sign_state, key, mark, open, open_with};

fn next_key() -> PublicKey {
    SecretKey::from_bytes(&[8; 32]).unwrap().public()
}

fn open_as(
    home: &Path,
    signer: PublicKey,
    next_signer: Option<PublicKey>,
) -> Result<(Storage, RecoveredData), OpenError> {
    let config =
        palisade_storage::StorageConfig { signer: Some(signer), next_signer, ..config(home) };
    open_with(config, home)
}

fn vote(storage: &Storage, height: u64, value: &[u8]) -> Result<u64, JournalError> {
    let entry =
        WalEntry::Own { mark: mark(height, 0, Step::Precommit, value), bytes: value.to_vec() };
    let handle = storage.handle();
    ask(|answer| handle.append_wal(vec![entry], Durability::Now, answer))
}

#[test]
fn the_sign_state_follows_a_rotated_key() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let slots = home.join("data/sign-state/slots");
    init_sign_state(home);
    let (storage, _) = open(home).unwrap();
    vote(&storage, 3, b"v").unwrap();
    let before_rotation = fs::read(&slots).unwrap();
    ask(|answer| storage.handle().change_key(next_key(), answer)).unwrap();
    // The new key must not sign a different vote at the height and round at which the old key
    // voted.
    let refused = vote(&storage, 3, b"other").unwrap_err();
    assert!(matches!(refused, JournalError::Refused(_)), "{refused}");
    vote(&storage, 4, b"v").unwrap();
    storage.close().unwrap();

    // The store now opens only if the new key is configured, as the current or the next signer.
    let error = open_as(home, key().public(), None).unwrap_err();
    let is_other_key = matches!(error, OpenError::Sign(SignStateError::OtherKey { .. }));
    assert!(is_other_key, "{error}");
    for (signer, next) in [(key().public(), Some(next_key())), (next_key(), None)] {
        let (storage, recovered) = open_as(home, signer, next).unwrap();
        let last = recovered.last_signed.unwrap().point;
        assert_eq!(last, mark(4, 0, Step::Precommit, b"v").point);
        storage.close().unwrap();
    }

    // The sign-state is stored twice, in two slots. Simulate a crash between their writes, which
    // leaves the old key in the first slot.
    let mut torn = fs::read(&slots).unwrap();
    torn[..SLOT_BYTES].copy_from_slice(&before_rotation[..SLOT_BYTES]);
    fs::write(&slots, &torn).unwrap();
    let (storage, _) = open_as(home, key().public(), Some(next_key())).unwrap();
    storage.close().unwrap();
}
