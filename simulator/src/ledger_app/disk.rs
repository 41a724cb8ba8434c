//! The records that a simulated node's workflows store: the commit (result hash) of each committee
//! seat, and evidence of equivocation. Each kind has an append-only file on the simulated disk.
//! After a restart, the types here rebuild their maps from the records that survived.

use std::collections::BTreeMap;

use protocol::digest::{Digest, EvidenceId, JobId};
use protocol::job::SeatRef;

/// The simulated disk identifies files by number ([`crate::app::Files`]).
pub(super) const COMMITS_FILE: u8 = 0;
pub(super) const PAIRS_FILE: u8 = 1;

/// First byte of a record in `PAIRS_FILE`. The evidence id follows, and the pair if it is added.
const PAIR_ADDED: u8 = 1;
const PAIR_REMOVED: u8 = 2;

/// The first commit of each seat. As in the `SeatCommits` of the `storage` crate, a later commit
/// never replaces it.
#[derive(Debug)]
pub(super) struct SeatCommits(BTreeMap<SeatRef, Digest>);

/// The result of recording a seat's commit.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CommitRecord {
    /// The same commit is already stored.
    Known,
    /// The seat already has a different commit.
    Refused,
    /// The commit is new, and the caller must append this record to the file.
    Write(Vec<u8>),
}

impl SeatCommits {
    pub(super) fn read(records: &[Vec<u8>]) -> Self {
        let mut commits = BTreeMap::new();
        for (seat, commit) in records.iter().filter_map(|bytes| decode_commit(bytes)) {
            commits.entry(seat).or_insert(commit);
        }
        Self(commits)
    }

    pub(super) fn record(&mut self, seat: SeatRef, commit: Digest) -> CommitRecord {
        match self.0.get(&seat) {
            Some(stored) if *stored == commit => CommitRecord::Known,
            Some(_) => CommitRecord::Refused,
            None => {
                self.0.insert(seat, commit);
                CommitRecord::Write(encode_commit(&seat, &commit))
            }
        }
    }
}

fn encode_commit(seat: &SeatRef, commit: &Digest) -> Vec<u8> {
    [
        seat.job.0.as_bytes().as_slice(),
        &seat.attempt.to_be_bytes(),
        &seat.seat.to_be_bytes(),
        commit.as_bytes(),
    ]
    .concat()
}

fn decode_commit(bytes: &[u8]) -> Option<(SeatRef, Digest)> {
    let (job, rest) = bytes.split_first_chunk::<32>()?;
    let (attempt, rest) = rest.split_first_chunk::<4>()?;
    let (seat, rest) = rest.split_first_chunk::<2>()?;
    let commit = rest.first_chunk::<32>()?;
    let seat = SeatRef {
        job: JobId(Digest(*job)),
        attempt: u32::from_be_bytes(*attempt),
        seat: u16::from_be_bytes(*seat),
    };
    Some((seat, Digest(*commit)))
}

/// Equivocations whose evidence is not on the chain yet. Each is an encoded pair of conflicting messages.
#[derive(Debug)]
pub(super) struct StoredPairs(BTreeMap<EvidenceId, Vec<u8>>);

impl StoredPairs {
    pub(super) fn read(records: &[Vec<u8>]) -> Self {
        let mut pairs = BTreeMap::new();
        for bytes in records {
            let Some((kind, rest)) = bytes.split_first() else {
                continue;
            };
            let Some((id, pair)) = rest.split_first_chunk::<32>() else {
                continue;
            };
            let id = EvidenceId(Digest(*id));
            if *kind == PAIR_ADDED {
                pairs.insert(id, pair.to_vec());
            } else {
                pairs.remove(&id);
            }
        }
        Self(pairs)
    }

    pub(super) fn all(&self) -> Vec<Vec<u8>> {
        self.0.values().cloned().collect()
    }

    /// Returns the record to append, unless the pair is stored already.
    pub(super) fn add(&mut self, id: EvidenceId, pair: Vec<u8>) -> Option<Vec<u8>> {
        if self.0.contains_key(&id) {
            return None;
        }
        let record = [&[PAIR_ADDED], id.0.as_bytes().as_slice(), &pair].concat();
        self.0.insert(id, pair);
        Some(record)
    }

    /// Returns the record to append, if the pair was stored.
    pub(super) fn remove(&mut self, id: EvidenceId) -> Option<Vec<u8>> {
        self.0.remove(&id)?;
        Some([&[PAIR_REMOVED], id.0.as_bytes().as_slice()].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::digest::sha256;

    #[test]
    fn another_commit_for_a_seat_is_refused_after_a_restart() {
        let job = JobId(sha256(b"job"));
        let seat = SeatRef { job, attempt: 0, seat: 2 };
        let mut commits = SeatCommits::read(&[]);
        let CommitRecord::Write(record) = commits.record(seat, sha256(b"one")) else {
            panic!("a new seat is written");
        };
        let mut restarted = SeatCommits::read(&[record]);
        assert_eq!(restarted.record(seat, sha256(b"one")), CommitRecord::Known);
        assert_eq!(restarted.record(seat, sha256(b"other")), CommitRecord::Refused);
    }

    #[test]
    fn a_removed_pair_is_not_read_again() {
        let id = EvidenceId(sha256(b"offence"));
        let mut pairs = StoredPairs::read(&[]);
        let add_record = pairs.add(id, b"pair".to_vec()).unwrap();
        assert_eq!(pairs.add(id, b"pair".to_vec()), None);
        assert_eq!(StoredPairs::read(std::slice::from_ref(&add_record)).all(), [b"pair"]);
        let remove_record = pairs.remove(id).unwrap();
        assert_eq!(StoredPairs::read(&[add_record, remove_record]).all().len(), 0);
    }
}
