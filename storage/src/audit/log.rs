//! Appends records and signed checkpoints to the audit log.
//!
//! The log is a [`RecordLog`], split into segment files. Opening it rebuilds the hash chain and the
//! Merkle tree. This state is saved in a summary file whenever a segment is closed, so a later
//! start does not have to read closed segments again.
//!
//! The files hold two kinds of [`LogRecord`]: an [`AuditRecord`] for each entry, and checkpoints.
//! Indices and numbers of records in this module count only the former.

use std::cell::Cell;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bincode::{Decode, Encode};
use palisade_protocol::audit::Anchor;
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::merkle::{Frontier, leaf_hash};
use palisade_protocol::units::TimeMs;

use super::checkpoint::{CheckpointSigner, LogCheckpoint, LogIdentity, named_signer};
use super::record::{AuditEntry, AuditRecord, EntryTooLong, RECORD_BYTES_MAX};
use crate::exit::ExitKind;
use crate::file_system::FileSystem;
use crate::record::RecordFold;
use crate::record::format::{LogRecord, RecordFileIdentity, RecordFileKind};
use crate::record::log::{LogConfig, LogError, OnDamage, RecordLog, RecordPosition};
use crate::record::summary;

/// Number of new records that forces a checkpoint. The journal thread also adds one on a timer.
pub(crate) const CHECKPOINT_RECORDS: u64 = 64;
// The two kinds of records in the log's files. Only entries are leaves of the Merkle tree.
pub(super) const RECORD_ENTRY: u8 = 1;
pub(super) const RECORD_CHECKPOINT: u8 = 2;

/// Why the audit log failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// The entry does not fit a record.
    #[error(transparent)]
    Entry(#[from] EntryTooLong),
    /// The record file failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory of a damaged log could not be renamed.
    #[error("rename damaged audit log {path}: {source}")]
    SetAside { path: PathBuf, source: std::io::Error },
}

impl AuditError {
    /// The kind of process exit that this error requires; `None` if only the request fails.
    #[must_use]
    pub const fn exit(&self) -> Option<ExitKind> {
        match self {
            Self::Entry(_) => None,
            Self::Log(error) => error.exit(),
            Self::SetAside { .. } => Some(ExitKind::Durability),
        }
    }
}

/// The state of the hash chain and the Merkle tree, which suffices to append the next record.
#[derive(Clone, Debug, Encode, Decode)]
struct AuditState {
    tree: Frontier,
    /// Leaf hash of the last record, or the chain id if the log is empty.
    last: Digest,
    /// Number of records that the last checkpoint covers.
    checkpointed: u64,
    /// The key that the last checkpoint names.
    signer: Option<PublicKey>,
    /// Index of the first record that breaks the hash chain. Later records are ignored.
    broken_at: Option<u64>,
}

impl Canonical for AuditState {
    const BYTES_MAX: usize = 4 << 10;
}

impl AuditState {
    fn new(chain: ChainId) -> Self {
        Self {
            tree: Frontier::new(),
            last: chain.0,
            checkpointed: 0,
            signer: None,
            broken_at: None,
        }
    }

    fn add_leaf(&mut self, leaf: &[u8]) {
        self.last = leaf_hash(leaf);
        self.tree.push(self.last);
    }
}

impl RecordFold for AuditState {
    fn add_record(&mut self, _: RecordPosition, record: &LogRecord<'_>) {
        let LogRecord { kind, payload, .. } = *record;
        let index = self.tree.size();
        if self.broken_at.is_some() {
            return;
        }
        if kind == RECORD_CHECKPOINT {
            self.checkpointed = index;
            self.signer = named_signer(payload);
            return;
        }
        match AuditRecord::decode(payload) {
            Some(record) if record.seq == index && record.prev_hash == self.last => {
                self.add_leaf(payload);
            }
            _ => self.broken_at = Some(index),
        }
    }

    fn close_segment(&mut self, _: u32, store: &dyn Fn(&[u8]) -> bool) {
        if self.broken_at.is_none() {
            store(&encode(self));
        }
    }

    fn restore_segment(&mut self, _: u32, summary: &[u8]) -> bool {
        let state = decode_canonical(summary);
        state.map(|state| *self = state).is_ok()
    }
}

/// Wraps [`AuditState`] while the log is read, and copies the number of records into `size`. If
/// reading fails, the state is lost, but `size` still gives the index of the damaged record.
struct ReadState<'a> {
    state: AuditState,
    size: &'a Cell<u64>,
}

impl RecordFold for ReadState<'_> {
    fn add_record(&mut self, at: RecordPosition, record: &LogRecord<'_>) {
        self.state.add_record(at, record);
        self.size.set(self.state.tree.size());
    }

    fn close_segment(&mut self, ordinal: u32, store: &dyn Fn(&[u8]) -> bool) {
        self.state.close_segment(ordinal, store);
    }

    fn restore_segment(&mut self, ordinal: u32, summary: &[u8]) -> bool {
        let is_restored = self.state.restore_segment(ordinal, summary);
        self.size.set(self.state.tree.size());
        is_restored
    }
}

/// The audit log, open for appending.
pub struct AuditLog {
    log: RecordLog,
    chain: ChainId,
    signer: Option<Box<dyn CheckpointSigner>>,
    state: AuditState,
    /// The records up to the last successful sync.
    durable: Anchor,
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditLog").field("size", &self.state.tree.size()).finish_non_exhaustive()
    }
}

/// The file kind, chain and payload limit of the audit log's segment files.
pub(crate) fn identity(chain: ChainId) -> RecordFileIdentity {
    let payload_bytes_max = RECORD_BYTES_MAX;
    RecordFileIdentity { kind: RecordFileKind::Audit, genesis: chain.0, payload_bytes_max }
}

/// Reads the tree at the end of a closed segment from the segment's summary. Returns `None` if
/// there is no valid summary.
pub(super) fn tree_after_segment(
    dir: &Path,
    identity: &RecordFileIdentity,
    ordinal: u32,
) -> Option<Frontier> {
    // `summary::read` uses only `identity` and `dir`.
    let config = LogConfig {
        identity: *identity,
        dir: dir.to_path_buf(),
        segment_bytes: 0,
        on_damage: OnDamage::Refuse,
    };
    let summary = summary::read(&config, ordinal)?;
    let state: AuditState = decode_canonical(&summary.folded).ok()?;
    Some(state.tree)
}

impl AuditLog {
    /// Opens the log, and returns it with a flag that is true if the log was intact. If it is
    /// damaged, its directory is renamed and a new log is started, whose first record names the
    /// damaged record. A torn write at the end is not damage. Checkpoint signatures are checked
    /// only by [`super::verify`]. If `signer` is not the key of the last checkpoint, the change is
    /// recorded.
    ///
    /// # Errors
    /// When the files cannot be used.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
        signer: Option<Box<dyn CheckpointSigner>>,
        now: TimeMs,
    ) -> Result<(Self, bool), AuditError> {
        let config = LogConfig {
            identity: identity(chain),
            dir: dir.to_path_buf(),
            segment_bytes,
            on_damage: OnDamage::Refuse,
        };
        match Self::replay(Arc::clone(&fs), config.clone(), chain)? {
            Ok(mut log) => {
                log.signer = signer;
                log.record_key_change(now)?;
                Ok((log, true))
            }
            Err(broken_at) => {
                let aside = set_aside(dir)?;
                tracing::error!(broken_at, aside = %aside.display(), "audit.chain_broken");
                let fresh = Self::replay(fs, config, chain)?;
                let Ok(mut log) = fresh else {
                    let source = std::io::Error::other("the new log is damaged too");
                    return Err(AuditError::SetAside { path: aside, source });
                };
                log.signer = signer;
                log.append(AuditEntry {
                    time: now,
                    actor: "storage".to_owned(),
                    action: "audit.broken".to_owned(),
                    subject: format!(
                        "record {broken_at}, counted from 0 without checkpoints as by node audit"
                    ),
                    body_hash: Digest::ZERO,
                })?;
                log.sync()?;
                Ok((log, false))
            }
        }
    }

    /// Reads the log. The inner error is the index of the first damaged record. As in
    /// [`super::verify`], checkpoints are not counted: a damaged checkpoint is reported with the
    /// index of the next record.
    fn replay(
        fs: Arc<dyn FileSystem>,
        config: LogConfig,
        chain: ChainId,
    ) -> Result<Result<Self, u64>, AuditError> {
        let size = Cell::new(0);
        let new_state = || ReadState { state: AuditState::new(chain), size: &size };
        let (log, state) = match RecordLog::open_folding(fs, config, new_state) {
            Ok((log, read, _)) => (log, read.state),
            // A record is damaged although it had been synced, so this is not a torn write.
            Err(error) if error.is_damage() => {
                return Ok(Err(size.get()));
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(index) = state.broken_at {
            return Ok(Err(index));
        }
        // Opening has synced what it has read.
        Ok(Ok(Self { log, chain, signer: None, durable: Anchor::of(&state.tree), state }))
    }

    fn record_key_change(&mut self, now: TimeMs) -> Result<(), AuditError> {
        let keys = self.state.signer.zip(self.signer.as_ref().map(|signer| signer.public_key()));
        let Some((from, to)) = keys.filter(|(from, to)| from != to) else {
            return Ok(());
        };
        tracing::warn!(%from, %to, "peer_key_changed");
        self.append(AuditEntry::key_change(now, &from, &to))?;
        self.checkpoint()?;
        self.sync()
    }

    /// Appends an entry, which the next `sync` makes durable, and returns its index. A signed
    /// checkpoint follows once `CHECKPOINT_RECORDS` records were appended since the last one.
    ///
    /// # Errors
    /// When the entry is too long or the log fails.
    pub fn append(&mut self, entry: AuditEntry) -> Result<u64, AuditError> {
        entry.check()?;
        let seq = self.state.tree.size();
        let bytes = AuditRecord { seq, entry, prev_hash: self.state.last }.encode();
        self.append_record(RECORD_ENTRY, &bytes)?;
        self.state.add_leaf(&bytes);
        if self.state.tree.size() - self.state.checkpointed >= CHECKPOINT_RECORDS {
            self.checkpoint()?;
        }
        Ok(seq)
    }

    /// Appends a record. If that starts a new segment, saves `state` as the summary of the closed
    /// segment. The caller must therefore add the record to `state` only afterwards.
    fn append_record(&mut self, kind: u8, payload: &[u8]) -> Result<(), LogError> {
        let previous = self.log.active_ordinal();
        let (_, at) = self.log.append(kind, payload)?;
        if at.ordinal > previous {
            let log = &self.log;
            self.state.close_segment(previous, &|summary| log.write_summary(previous, summary));
        }
        Ok(())
    }

    /// Appends a signed checkpoint, which the next `sync` makes durable. Does nothing without a signer, or if the
    /// last checkpoint covers all records.
    ///
    /// # Errors
    /// When the log fails.
    pub fn checkpoint(&mut self) -> Result<(), AuditError> {
        let size = self.state.tree.size();
        let Some(signer) = self.signer.as_deref() else {
            return Ok(());
        };
        if size == self.state.checkpointed {
            return Ok(());
        }
        let log_identity = LogIdentity { chain: self.chain, signer: signer.public_key() };
        let bytes =
            log_identity.sign(&LogCheckpoint { size, root: self.state.tree.root() }, signer);
        self.append_record(RECORD_CHECKPOINT, &bytes)?;
        self.state.checkpointed = size;
        self.state.signer = Some(log_identity.signer);
        Ok(())
    }

    /// Makes everything appended so far durable.
    ///
    /// # Errors
    /// When the log fails.
    pub fn sync(&mut self) -> Result<(), AuditError> {
        self.log.sync()?;
        self.durable = Anchor::of(&self.state.tree);
        Ok(())
    }

    /// The records that may be anchored on the chain. They are durable, so no power cut can make
    /// the log look cut.
    #[must_use]
    pub const fn anchor(&self) -> Anchor {
        self.durable
    }

    #[must_use]
    pub const fn size(&self) -> u64 {
        self.state.tree.size()
    }
}

/// Renames the directory of a damaged log to the first unused `<name>.bad-<number>`.
fn set_aside(dir: &Path) -> Result<PathBuf, AuditError> {
    let failed = |source| AuditError::SetAside { path: dir.to_path_buf(), source };
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or("audit");
    let numbered = (1_u32..).map(|number| dir.with_file_name(format!("{name}.bad-{number}")));
    let aside = numbered.into_iter().find(|path| !path.exists()).unwrap_or_default();
    std::fs::rename(dir, &aside).map_err(failed)?;
    Ok(aside)
}
