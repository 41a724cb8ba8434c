//! Commits to job results that this node has signed.
//!
//! A commit is a salted hash of a result, and a seat is a validator's place in a job's committee.
//! The node records one commit per seat, so that it never commits to two results for the same seat,
//! even after a restart.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use protocol::digest::{ChainId, Digest, JobId};

use super::state::SignStateError;
use crate::file_system::FileSystem;
use crate::record::format::{FileKind, Identity, take_array};
use crate::record::log::{LogConfig, LogError, OnDamage, RecordLog};

/// The directory of the commits within the sign-state directory.
pub const COMMITS: &str = "commits";
const RECORD_COMMIT: u8 = 1;
/// Length of a record's payload: job id, attempt, seat and commit.
const PAYLOAD_BYTES: usize = 32 + 4 + 2 + 32;
/// Minimum number of commits that are kept (about 30 MiB); older segments are deleted. This is safe
/// because the chain accepts no commit after a seat's commit window, and no validator makes nearly
/// this many commits during one window.
pub(crate) const COMMITS_KEPT: usize = 1 << 18;

/// Identifies a committee seat, with the same fields as [`protocol::job::SeatRef`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeatKey {
    pub job: JobId,
    pub attempt: u32,
    pub seat: u16,
}

/// The commits that this node has made, by seat.
#[derive(Debug)]
pub struct SeatCommits {
    log: RecordLog,
    by_seat: BTreeMap<SeatKey, Digest>,
    /// The number of each segment of the log with the seats that it holds, oldest first.
    segments: VecDeque<(u32, Vec<SeatKey>)>,
    /// Equals `COMMITS_KEPT`, except in tests.
    kept: usize,
}

pub(crate) fn log_config(dir: &Path, chain: ChainId, segment_bytes: u64) -> LogConfig {
    LogConfig {
        identity: Identity {
            kind: FileKind::Commits,
            genesis: chain.0,
            payload_bytes_max: PAYLOAD_BYTES,
        },
        dir: dir.join(COMMITS),
        segment_bytes,
        on_damage: OnDamage::Refuse,
    }
}

pub(crate) fn decode(mut payload: &[u8]) -> Option<(SeatKey, Digest)> {
    let job = JobId(Digest(take_array(&mut payload)?));
    let attempt = u32::from_be_bytes(take_array(&mut payload)?);
    let seat = u16::from_be_bytes(take_array(&mut payload)?);
    let commit = Digest(take_array(&mut payload)?);
    payload.is_empty().then_some((SeatKey { job, attempt, seat }, commit))
}

fn encode(key: &SeatKey, commit: &Digest) -> Vec<u8> {
    let mut payload = Vec::with_capacity(PAYLOAD_BYTES);
    payload.extend_from_slice(key.job.as_bytes());
    payload.extend_from_slice(&key.attempt.to_be_bytes());
    payload.extend_from_slice(&key.seat.to_be_bytes());
    payload.extend_from_slice(commit.as_bytes());
    payload
}

impl SeatCommits {
    /// Opens the commits under the sign-state directory `dir`.
    ///
    /// # Errors
    /// When the record file is unusable.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<Self, LogError> {
        let config = log_config(dir, chain, segment_bytes);
        let (log, report) = RecordLog::open(fs, config, |_, payload| payload.to_vec())?;
        let mut commits =
            Self { log, by_seat: BTreeMap::new(), segments: VecDeque::new(), kept: COMMITS_KEPT };
        // The log has verified the checksums, and `Self::record` writes one well-formed record per
        // seat, so this skips nothing that the node wrote.
        for record in &report.records {
            if let Some((seat, commit)) = decode(&record.payload)
                && !commits.by_seat.contains_key(&seat)
            {
                commits.insert(record.at.ordinal, seat, commit);
            }
        }
        Ok(commits)
    }

    fn insert(&mut self, segment: u32, seat: SeatKey, commit: Digest) {
        self.by_seat.insert(seat, commit);
        match self.segments.back_mut() {
            Some((last, seats)) if *last == segment => seats.push(seat),
            _ => self.segments.push_back((segment, vec![seat])),
        }
    }

    /// Records a commit; [`SeatCommits::sync`] makes it durable. Repeating the same commit is accepted.
    ///
    /// # Errors
    /// When another commit was made for the seat, or the record file fails.
    pub fn record(&mut self, seat: SeatKey, commit: Digest) -> Result<(), SignStateError> {
        match self.by_seat.get(&seat) {
            Some(&recorded) if recorded == commit => Ok(()),
            Some(_) => Err(SignStateError::OtherCommit { seat }),
            None => {
                let (_, at) = self.log.append(RECORD_COMMIT, &encode(&seat, &commit))?;
                self.insert(at.ordinal, seat, commit);
                Ok(())
            }
        }
    }

    /// Makes every recorded commit durable, and deletes segments that are no longer needed.
    ///
    /// # Errors
    /// When the record file fails.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        while let Some((segment, seats)) = self.segments.front()
            && self.by_seat.len().saturating_sub(seats.len()) >= self.kept
            && self.log.oldest_sealed() == Some(*segment)
        {
            for seat in seats {
                self.by_seat.remove(seat);
            }
            self.segments.pop_front();
            self.log.remove_oldest()?;
        }
        Ok(())
    }

    /// All commits, by seat.
    #[must_use]
    pub const fn by_seat(&self) -> &BTreeMap<SeatKey, Digest> {
        &self.by_seat
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_system::OsFileSystem;

    const SEGMENT_BYTES: u64 = 4_096;

    fn seat(number: u16) -> SeatKey {
        SeatKey { job: JobId(Digest([1; 32])), attempt: 0, seat: number }
    }

    fn open(dir: &Path) -> SeatCommits {
        let chain = ChainId(Digest([2; 32]));
        let fs = Arc::new(OsFileSystem);
        let mut commits = SeatCommits::open(fs, dir, chain, SEGMENT_BYTES).unwrap();
        commits.kept = 100;
        commits
    }

    #[test]
    fn old_commits_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let mut commits = open(dir.path());
        for number in 0..2_000 {
            commits.record(seat(number), Digest([3; 32])).unwrap();
            commits.sync().unwrap();
        }
        let per_segment = usize::try_from(SEGMENT_BYTES).unwrap() / PAYLOAD_BYTES;
        let held = commits.by_seat().len();
        assert!((100..100 + 2 * per_segment).contains(&held), "{held} held");
        let files = std::fs::read_dir(dir.path().join(COMMITS)).unwrap().count();
        assert!(files <= 6, "{files} segments");
        let reopened = open(dir.path());
        assert_eq!(reopened.by_seat().len(), held, "the same after a restart");
        let newest = commits.record(seat(1_999), Digest([4; 32]));
        assert!(matches!(newest, Err(SignStateError::OtherCommit { .. })));
    }
}
