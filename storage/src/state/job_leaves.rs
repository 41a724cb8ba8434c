//! The leaves of jobs, in a log of changes next to the state database.
//!
//! ```text
//! state/jobs/<segment>     records: [length u32][CRC-32C u32][LZ4 block of changes]
//! ```
//! These leaves have random keys, change several times, and are deleted after minutes. sled rewrites a
//! page for every few changes, and under such load its file grows by kilobytes for each job that ever
//! ran. Here they leave in about the order of their arrival, so the oldest segment is soon obsolete.
//!
//! The log is read only at start. It is synced before the database commit that records its extent, so
//! both always have the same height.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::snapshot::Leaf;

use super::LeafChange;
use crate::durable_file::write_at_synced;
use crate::kv::{Kv, StoreError, WriteBatch};
use crate::record::format::take_array;

/// First byte of the keys of these leaves (`ledger::layout`).
pub(super) const MODULE: u8 = 4;
/// Database key of the [`CommittedExtent`].
const EXTENT: &[u8] = &[0xF0, 2];
const DIR: &str = "jobs";
/// A segment of this length is full.
const SEGMENT_BYTES: u64 = 1 << 20;
const RECORD_CHANGES_MAX: usize = 256;
/// With more changes than this for each leaf, the leaves of the oldest segment are written again, so
/// that one job that waits does not keep all later segments. An ordinary job makes three for each leaf.
const CHANGES_PER_LEAF_MAX: usize = 8;

const DAMAGED: StoreError = StoreError::Content("the log of job leaves");

/// The part of the files that is committed.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
struct CommittedExtent {
    first: u32,
    last: u32,
    /// Length of the last segment.
    bytes: u64,
}

impl Canonical for CommittedExtent {
    const BYTES_MAX: usize = 16;
}

#[derive(Debug, Encode, Decode)]
struct Changes(Vec<LeafChange>);

impl Canonical for Changes {
    const BYTES_MAX: usize = 32 << 20;
}

#[derive(Clone, Copy, Debug, Default)]
struct LeafSegment {
    changes: usize,
    /// Number of leaves whose newest value is in this segment.
    leaves: usize,
}

#[derive(Debug)]
pub(super) struct JobLeaves {
    dir: PathBuf,
    extent: CommittedExtent,
    /// The segments from `extent.first` through `extent.last`.
    segments: VecDeque<LeafSegment>,
    /// The segment with the newest value of each leaf.
    newest: BTreeMap<Vec<u8>, u32>,
    /// The first segment whose file may still exist.
    first_file: u32,
}

impl JobLeaves {
    /// The log of an empty database.
    pub(super) fn new(state_dir: &Path) -> Self {
        Self {
            dir: state_dir.join(DIR),
            extent: CommittedExtent::default(),
            segments: [LeafSegment::default()].into(),
            newest: BTreeMap::new(),
            first_file: 0,
        }
    }

    /// Reads all leaves, and discards what was written after the last commit of `kv`.
    pub(super) fn open(state_dir: &Path, kv: &dyn Kv) -> Result<(Self, Vec<Leaf>), StoreError> {
        let mut log = Self::new(state_dir);
        let Some(extent) = kv.get(EXTENT)? else {
            return Ok((log, Vec::new()));
        };
        let extent: CommittedExtent = decode_canonical(&extent).map_err(|_| DAMAGED)?;
        log.extent = extent;
        log.first_file = extent.first;
        log.discard_uncommitted().map_err(|error| log.io_error("recover", error))?;
        log.segments.clear();
        let mut leaves = BTreeMap::new();
        for number in extent.first..=extent.last {
            log.segments.push_back(LeafSegment::default());
            for (key, value) in log.read(number)? {
                log.count(&key, value.is_some(), number);
                match value {
                    Some(value) => leaves.insert(key, value),
                    None => leaves.remove(&key),
                };
            }
        }
        Ok((log, leaves.into_iter().collect()))
    }

    fn path(&self, segment: u32) -> PathBuf {
        self.dir.join(format!("{segment:010}"))
    }

    fn io_error(&self, action: &'static str, source: io::Error) -> StoreError {
        StoreError::Io { action, path: self.dir.clone(), source }
    }

    fn discard_uncommitted(&self) -> io::Result<()> {
        let CommittedExtent { first, last, bytes } = self.extent;
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
            if number.is_some_and(|number: u32| !(first..=last).contains(&number)) {
                fs::remove_file(entry.path())?;
            }
        }
        File::options().write(true).open(self.path(last))?.set_len(bytes)
    }

    /// The changes in a segment, oldest first.
    fn read(&self, segment: u32) -> Result<Vec<LeafChange>, StoreError> {
        let file = fs::read(self.path(segment)).map_err(|error| self.io_error("read", error))?;
        let mut rest = file.as_slice();
        let mut changes = Vec::new();
        while !rest.is_empty() {
            let len = u32::from_be_bytes(take_array(&mut rest).ok_or(DAMAGED)?);
            let crc = u32::from_be_bytes(take_array(&mut rest).ok_or(DAMAGED)?);
            let record =
                rest.split_off(..len as usize).filter(|bytes| crc32c::crc32c(bytes) == crc);
            let bytes = lz4_flex::block::decompress_size_prepended(record.ok_or(DAMAGED)?);
            let record: Changes =
                decode_canonical(&bytes.map_err(|_| DAMAGED)?).map_err(|_| DAMAGED)?;
            changes.extend(record.0);
        }
        Ok(changes)
    }

    /// Notes that the segment with this number changes a leaf.
    fn count(&mut self, key: &[u8], is_present: bool, number: u32) {
        let older = match is_present {
            true => self.newest.insert(key.to_vec(), number),
            false => self.newest.remove(key),
        };
        if let Some(older) = older {
            self.segments[(older - self.extent.first) as usize].leaves -= 1;
        }
        let segment = &mut self.segments[(number - self.extent.first) as usize];
        segment.changes += 1;
        segment.leaves += usize::from(is_present);
    }

    /// The leaves of the oldest segment, if they keep too many obsolete changes in the log.
    fn leaves_to_move(&self) -> Result<BTreeMap<Vec<u8>, Option<Vec<u8>>>, StoreError> {
        let changes: usize = self.segments.iter().map(|segment| segment.changes).sum();
        let first = self.extent.first;
        let is_sparse = changes > CHANGES_PER_LEAF_MAX * self.newest.len();
        if !is_sparse || first == self.extent.last || self.segments[0].leaves == 0 {
            return Ok(BTreeMap::new());
        }
        let mut moved = BTreeMap::new();
        moved.extend(
            self.read(first)?.into_iter().filter(|(key, _)| self.newest.get(key) == Some(&first)),
        );
        Ok(moved)
    }

    /// Makes changes durable, and adds the new extent to `batch`. After an error, or if the batch is not
    /// committed, the log must be opened again.
    pub(super) fn append(
        &mut self,
        new: Vec<LeafChange>,
        batch: &mut WriteBatch,
    ) -> Result<(), StoreError> {
        if new.is_empty() {
            return Ok(());
        }
        let mut changes = self.leaves_to_move()?;
        changes.extend(new);
        if self.extent.bytes >= SEGMENT_BYTES {
            self.extent.last += 1;
            self.extent.bytes = 0;
            self.segments.push_back(LeafSegment::default());
        }
        let mut changes = changes.into_iter().peekable();
        let mut bytes = Vec::new();
        while changes.peek().is_some() {
            let record = Changes(changes.by_ref().take(RECORD_CHANGES_MAX).collect());
            for (key, value) in &record.0 {
                self.count(key, value.is_some(), self.extent.last);
            }
            let record = lz4_flex::block::compress_prepend_size(&encode(&record));
            bytes.extend(u32::try_from(record.len()).map_err(|_| DAMAGED)?.to_be_bytes());
            bytes.extend(crc32c::crc32c(&record).to_be_bytes());
            bytes.extend(record);
        }
        write_at_synced(&self.path(self.extent.last), self.extent.bytes, &bytes)
            .map_err(|error| self.io_error("write", error))?;
        self.extent.bytes += bytes.len() as u64;
        // Only the oldest segments go, because a later one may hold the deletion of an earlier leaf.
        while self.extent.first < self.extent.last && self.segments[0].leaves == 0 {
            self.segments.pop_front();
            self.extent.first += 1;
        }
        batch.put(EXTENT.to_vec(), encode(&self.extent))
    }

    /// Deletes the files before the extent. Call it after the extent is committed.
    pub(super) fn remove_obsolete(&mut self) -> Result<(), StoreError> {
        while self.first_file < self.extent.first {
            fs::remove_file(self.path(self.first_file))
                .map_err(|error| self.io_error("remove", error))?;
            self.first_file += 1;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::sha256;

    use super::*;
    use crate::kv::mem::MemKv;

    /// A leaf of 16 KiB that does not compress.
    fn leaf(number: u64, version: u64) -> Leaf {
        let part = |part: u64| sha256(&[number, version, part].map(u64::to_be_bytes).concat()).0;
        ([&[MODULE][..], &number.to_be_bytes()].concat(), (0..512).flat_map(part).collect())
    }

    fn put((key, value): Leaf) -> LeafChange {
        (key, Some(value))
    }

    /// Goal: the log has exactly the committed leaves after any restart, and stays small although one
    /// leaf is never deleted. Method: every seventh commit is preceded by a crash after an append.
    #[test]
    fn committed_leaves_survive_crashes_and_old_segments_go() {
        let dir = tempfile::tempdir().unwrap();
        let kv = MemKv::new();
        let mut log = JobLeaves::new(dir.path());
        let mut expected = BTreeMap::new();
        for step in 0..200 {
            if step % 7 == 0 {
                log.append(
                    vec![put(leaf(999, step)), (leaf(0, 0).0, None)],
                    &mut WriteBatch::new(),
                )
                .unwrap();
                let leaves;
                (log, leaves) = JobLeaves::open(dir.path(), &kv).unwrap();
                assert!(
                    leaves.iter().map(|(key, value)| (key, value)).eq(&expected),
                    "step {step}"
                );
            }
            let mut changes = vec![put(leaf(step, 0))];
            changes.extend((step > 1).then(|| put(leaf(step - 1, 1))));
            changes.extend((step > 5).then(|| (leaf(step - 5, 0).0, None)));
            for (key, value) in changes.clone() {
                match value {
                    Some(value) => expected.insert(key, value),
                    None => expected.remove(&key),
                };
            }
            let mut batch = WriteBatch::new();
            log.append(changes, &mut batch).unwrap();
            kv.commit(&batch).unwrap();
            log.remove_obsolete().unwrap();
            assert!(fs::read_dir(&log.dir).unwrap().count() <= 2, "step {step}");
        }
        assert!(log.extent.first > 3, "{:?}", log.extent);

        let path = log.path(log.extent.last);
        let mut damaged = fs::read(&path).unwrap();
        damaged[99] ^= 1;
        fs::write(path, damaged).unwrap();
        assert!(matches!(JobLeaves::open(dir.path(), &kv), Err(StoreError::Content(_))));
    }
}
