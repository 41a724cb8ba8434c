//! The log of equivocation evidence. A piece of evidence is a pair of conflicting signed messages.
//!
//! The journal thread makes each pair durable here before it is gossiped. A pair is "open" until it
//! is included in a block, expires, or becomes redundant because its validator was punished; a
//! second record then closes it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use palisade_protocol::digest::{ChainId, Digest};

use crate::file_system::FileSystem;
use crate::record::format::{RecordFileIdentity, RecordFileKind, array_at};
use crate::record::log::{LogConfig, LogError, OnDamage, RecordLog};

/// Maximum length of an encoded pair.
pub(crate) const PAIR_BYTES_MAX: usize = 64 << 10;
/// Length of the id before the pair.
const ID_BYTES: usize = 32;
/// Kind of the record that adds a pair. Its payload is the id followed by the pair.
const RECORD_STORED: u8 = 1;
/// Kind of the record that closes a pair. Its payload is the id.
const RECORD_CLOSED: u8 = 2;

/// Log of the pairs that this node holds.
#[derive(Debug)]
pub struct EvidenceLog {
    log: RecordLog,
    /// The open pairs by id, each as the number of the segment that holds it and its bytes.
    open: BTreeMap<Digest, (u32, Vec<u8>)>,
}

impl EvidenceLog {
    /// Opens the log. A damaged segment is set aside: its pairs were gossiped, so peers have them.
    ///
    /// # Errors
    /// When the files cannot be used.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<Self, LogError> {
        let config = LogConfig {
            identity: RecordFileIdentity {
                kind: RecordFileKind::Evidence,
                genesis: chain.0,
                payload_bytes_max: PAIR_BYTES_MAX + ID_BYTES,
            },
            dir: dir.to_path_buf(),
            segment_bytes,
            on_damage: OnDamage::SetAside,
        };
        let (log, report) = RecordLog::open(fs, config, |_, payload| payload.to_vec())?;
        let mut open = BTreeMap::new();
        for record in report.records {
            let Some(id) = array_at(&record.payload, 0).map(Digest) else {
                continue;
            };
            match record.kind {
                RECORD_STORED => {
                    let bytes = record.payload.get(ID_BYTES..).unwrap_or_default().to_vec();
                    open.entry(id).or_insert((record.at.ordinal, bytes));
                }
                _ => {
                    open.remove(&id);
                }
            }
        }
        Ok(Self { log, open })
    }

    /// Appends a pair, unless it is open already. The next `sync` makes it durable.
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

    /// Closes a pair, if it is open. The next `sync` makes that durable.
    ///
    /// # Errors
    /// When the log fails.
    pub fn close(&mut self, id: &Digest) -> Result<(), LogError> {
        if self.open.remove(id).is_some() {
            self.log.append(RECORD_CLOSED, id.as_bytes())?;
        }
        Ok(())
    }

    /// Makes all changes durable, and deletes the segments before the oldest open pair.
    ///
    /// # Errors
    /// When the log fails.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        let oldest_needed =
            self.open.values().map(|(ordinal, _)| *ordinal).min().unwrap_or(u32::MAX);
        // Delete the oldest segment first: if a closing record were deleted before its pair, the
        // pair would be open again after a restart.
        while self.log.oldest_sealed().is_some_and(|ordinal| ordinal < oldest_needed) {
            self.log.remove_oldest()?;
        }
        Ok(())
    }

    /// The open pairs by id.
    pub fn open_pairs(&self) -> impl Iterator<Item = (Digest, &[u8])> {
        self.open.iter().map(|(id, (_, bytes))| (*id, bytes.as_slice()))
    }
}
