//! Goal: damage to the write-ahead log never keeps a node from starting, and consensus gets all entries
//! of the open height or none. Method: vote at three heights, commit two, and flip a bit in each vote
//! in turn.

use std::fs;

use palisade_protocol::signing::Step;
use palisade_protocol::units::Height;
use palisade_storage::Durability;
use palisade_storage::wal::WalEntry;

use crate::setup::{ask, commit, home, mark, open};

fn vote(height: u64, step: Step) -> WalEntry {
    let bytes = format!("vote {height} {step:?}").into_bytes();
    WalEntry::Own { mark: mark(height, 0, step, &bytes), bytes }
}

#[test]
fn the_open_height_survives_damage_before_the_last_committed_vote() {
    let votes: Vec<WalEntry> = (1..=3)
        .flat_map(|height| [Step::Prevote, Step::Precommit].map(|step| vote(height, step)))
        .collect();
    let open_height = &votes[4..];
    let last = votes[5].mark().unwrap().point;
    for damaged in 0..5 {
        let home = home();
        let (storage, _) = open(home.path()).unwrap();
        let handle = storage.handle();
        for vote in &votes {
            ask(|reply| handle.append_wal(vec![vote.clone()], Durability::Now, reply)).unwrap();
        }
        commit(&handle, 1..=2);
        storage.close().unwrap();

        let segment = home.path().join("data/wal/0000000001.plsr");
        let mut bytes = fs::read(&segment).unwrap();
        let payload = votes[damaged].payload();
        let at = bytes.windows(payload.len()).position(|found| found == payload).unwrap();
        bytes[at] ^= 1;
        fs::write(&segment, bytes).unwrap();

        // The second start finds the log that the first one has written.
        for _ in 0..2 {
            let (_storage, recovered) = open(home.path()).unwrap();
            let entries: Vec<WalEntry> = recovered.wal.into_iter().map(|it| it.entry).collect();
            assert_eq!(entries, if damaged < 3 { open_height } else { &[] }, "vote {damaged}");
            assert_eq!(recovered.last_signed.unwrap().point, last);
            assert_eq!(recovered.tip.unwrap().height, Height(2));
        }
        assert!(home.path().join("data/wal.bad-1").exists());
    }
}

#[test]
fn a_diverged_state_is_discarded_once_with_its_log() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    commit(&storage.handle(), 1..=2);
    let own = vec![vote(3, Step::Prevote)];
    ask(|reply| storage.handle().append_wal(own, Durability::Now, reply)).unwrap();
    storage.close().unwrap();
    palisade_storage::maintenance::mark_diverged(&home.path().join("data")).unwrap();

    let (storage, recovered) = open(home.path()).unwrap();
    assert_eq!((recovered.state.meta, recovered.wal), (None, vec![]));
    assert_eq!(recovered.tip.unwrap().height, Height(2));
    assert_eq!(recovered.last_signed.unwrap().point.height, Height(3));
    storage.close().unwrap();
    drop(open(home.path()).unwrap());
    assert!(!home.path().join("data/state.bad-2").exists());
}
