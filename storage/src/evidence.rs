//! Evidence of equivocation: pairs of conflicting signed messages. Each pair is durable before it is gossiped, and
//! kept until it is included in a block or expires.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use protocol::digest::{ChainId, Digest};

use crate::file_system::FileSystem;
use crate::record::format::{FileKind, Identity, array_at};
use crate::record::log::{LogConfig, LogError, OnDamage, RecordLog};

/// Limit of an encoded pair.
pub(crate) const PAIR_BYTES_MAX: usize = 64 << 10;
/// Length of the id before the pair.
const ID_BYTES: usize = 32;
/// Kinds of records: the first holds the id and the pair, the second only the id.
const RECORD_STORED: u8 = 1;
const RECORD_CLOSED: u8 = 2;

/// Log of the pairs that this node holds.
#[derive(Debug)]
pub struct EvidenceLog {
    log: RecordLog,
    /// Pairs that are neither in a block nor expired, by id, each with the number of the segment that holds it.
    open: BTreeMap<Digest, (u32, Vec<u8>)>,
}

impl EvidenceLog {
    /// Opens the log.
    ///
    /// # Errors
    /// When acknowledged records are damaged, or the files cannot be used.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<Self, LogError> {
        let config = LogConfig {
            identity: Identity {
                kind: FileKind::Evidence,
                genesis: chain.0,
                payload_bytes_max: PAIR_BYTES_MAX + ID_BYTES,
            },
            dir: dir.to_path_buf(),
            segment_bytes,
            on_damage: OnDamage::Refuse,
        };
        let (log, report) = RecordLog::open(fs, config, |_, payload| payload.to_vec())?;
        let mut open = BTreeMap::new();
        for found in report.records {
            let Some(id) = array_at(&found.payload, 0).map(Digest) else {
                continue;
            };
            match found.kind {
                RECORD_STORED => {
                    let bytes = found.payload.get(ID_BYTES..).unwrap_or_default().to_vec();
                    open.entry(id).or_insert((found.at.ordinal, bytes));
                }
                _ => {
                    open.remove(&id);
                }
            }
        }
        Ok(Self { log, open })
    }

    /// Appends a pair, unless the log holds it already. The next `sync` makes it durable.
    ///
    /// # Errors
    /// When it is too long or the log fails.
    pub fn store(&mut self, id: Digest, bytes: Vec<u8>) -> Result<(), LogError> {
        if self.open.contains_key(&id) {
            return Ok(());
        }
        let mut payload = id.as_bytes().to_vec();
        payload.extend_from_slice(&bytes);
        let (_, at) = self.log.append(RECORD_STORED, &payload)?;
        self.open.insert(id, (at.ordinal, bytes));
        Ok(())
    }

    /// Removes a pair that was included in a block or has expired.
    ///
    /// # Errors
    /// When the log fails.
    pub fn close(&mut self, id: &Digest) -> Result<(), LogError> {
        if self.open.remove(id).is_some() {
            self.log.append(RECORD_CLOSED, id.as_bytes())?;
        }
        Ok(())
    }

    /// Makes all changes durable, and deletes segments without open pairs.
    ///
    /// # Errors
    /// When the log fails.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        let oldest_needed = self
            .open
            .values()
            .map(|(ordinal, _)| *ordinal)
            .min()
            .unwrap_or(u32::MAX);
        // A record that closes a pair must not be deleted before the pair, so the oldest segment goes first.
        while self
            .log
            .oldest_sealed()
            .is_some_and(|ordinal| ordinal < oldest_needed)
        {
            self.log.remove_oldest()?;
        }
        Ok(())
    }

    /// The open pairs by id.
    pub fn open_pairs(&self) -> impl Iterator<Item = (Digest, &[u8])> {
        self.open
            .iter()
            .map(|(id, (_, bytes))| (*id, bytes.as_slice()))
    }
}
