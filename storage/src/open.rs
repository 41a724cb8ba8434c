//! Opening the store at startup: recovers its parts one after another, and starts its threads.
//!
//! The block log, the write-ahead log (WAL) and the state are opened before the sign-state, because
//! its last-signed watermark (the height, round and step that this node signed last) must cover
//! every signed message in the WAL and every committed height.

use std::collections::VecDeque;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::LastSigned;
use palisade_protocol::units::{ByteLen, TimeMs};

use crate::archive::Archive;
use crate::attestations::AttestationStore;
use crate::audit::checkpoint::CheckpointSigner;
use crate::audit::log::{AuditError, AuditLog};
use crate::blobs::{BlobConfig, BlobError, BlobStore};
use crate::blocks::{BlockLog, BlockLogReport, BlockRetention, Tip};
use crate::evidence::EvidenceLog;
use crate::exit::ExitKind;
use crate::file_system::FileSystem;
use crate::handle::Storage;
use crate::history::{HistoryStore, StatementLimits};
use crate::home::{HomeError, HomeLock, check_store, io_error};
use crate::input_files::InputFiles;
use crate::journal::Journal;
use crate::kv::StoreError;
use crate::maintenance;
use crate::paths::{
    ATTESTATIONS, AUDIT, BLOBS, BLOCKS, EVIDENCE, HISTORY, INPUTS, SIGN_STATE, SMALL_SEGMENT_BYTES,
    SNAPSHOTS, STATE, STATEMENTS, SegmentSizes, WAL,
};
use crate::record::log::LogError;
use crate::request::Observer;
use crate::shared_status::StorageStatus;
use crate::sign::presence::PresenceRecord;
use crate::sign::slot::SignerIdentity;
use crate::sign::state::{SignState, SignStateError};
use crate::snapshots::SnapshotStore;
use crate::state::{RebuildCause, StateBackend, StateImage, StateStore};
use crate::wal::{Wal, WalRecord, complete_from, finish_replacement, last_signed};

/// Saved inputs leave this part of the reserve free in addition, for the next blocks, because a node
/// with less than the reserve takes no jobs.
const INPUT_MARGIN_DIVISOR: u64 = 16;

/// Settings of the store.
pub struct StorageConfig {
    /// Path of the data directory.
    pub data: PathBuf,
    pub chain: ChainId,
    /// Name of this release, recorded if the directory is created.
    pub release: String,
    /// The consensus key whose signatures are recorded; `None` for a node that does not sign.
    pub signer: Option<PublicKey>,
    /// The key that replaces `signer` in a rotation. The sign-state may belong to it already.
    pub next_signer: Option<PublicKey>,
    /// Signs checkpoints of the audit log; without it there are none.
    pub checkpoint_signer: Option<Box<dyn CheckpointSigner>>,
    pub segments: SegmentSizes,
    /// Maximum total length of all blobs.
    pub blob_quota_bytes: u64,
    /// See [`BlobConfig::upload_quota_bytes`].
    pub upload_quota_bytes: u64,
    /// The data directories of other nodes. See [`BlobConfig::link_models_from`].
    pub link_models_from: Vec<PathBuf>,
    /// Disk space that snapshots and blobs leave free.
    pub disk_reserve: ByteLen,
    /// Which blocks to keep. `None` keeps all.
    pub blocks_kept: Option<BlockRetention>,
    /// How long statements are kept, if that is longer than blocks are. `None` keeps all.
    pub statements_kept: Option<TimeMs>,
    /// How long the output of a job is served after this node has attested it.
    pub output_retention: Duration,
    /// The database of the state.
    pub backend: StateBackend,
    /// File system calls; tests inject faults here.
    pub fs: Arc<dyn FileSystem>,
    pub observer: Arc<dyn Observer>,
}

impl fmt::Debug for StorageConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageConfig")
            .field("data", &self.data)
            .field("chain", &self.chain)
            .finish_non_exhaustive()
    }
}

/// Stored data and results of the recovery at start.
#[derive(Clone, Debug)]
pub struct RecoveredData {
    /// The saved inputs of waiting jobs, which the node reads and writes itself.
    pub input_files: InputFiles,
    /// The highest committed block.
    pub tip: Option<Tip>,
    /// Entries of the write-ahead log above the tip, in order.
    pub wal: Vec<WalRecord>,
    /// The last-signed watermark; `None` without a signer.
    pub last_signed: Option<LastSigned>,
    /// Evidence of equivocation that is neither included in a block nor expired, by id.
    pub open_evidence: Vec<(Digest, Vec<u8>)>,
    /// The stored state. The caller must verify its root.
    pub state: StateImage,
    /// Why the stored state was discarded and must be rebuilt; `None` if it was kept.
    pub rebuilt: Option<RebuildCause>,
    /// Whether the write-ahead log had an unacknowledged tail, which was zeroed.
    pub wal_tail_zeroed: bool,
    pub blocks: BlockLogReport,
    /// Whether the audit log was intact. If not, a new one was started.
    pub audit_intact: bool,
    /// Directory of the audit log, for [`crate::audit::read`].
    pub audit_dir: PathBuf,
    /// How long ago this host was known to be the only signer with its key; see
    /// [`crate::sign::presence`].
    pub sole_signer_ago: Option<Duration>,
}

/// Why the store cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    #[error(transparent)]
    Home(#[from] HomeError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Sign(#[from] SignStateError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// A thread could not be started.
    #[error("start thread: {0}")]
    Thread(#[from] std::io::Error),
}

impl OpenError {
    /// The exit code that this error requires.
    #[must_use]
    pub fn exit(&self) -> ExitKind {
        match self {
            Self::Home(error) => Some(error.exit()),
            Self::Log(error) => error.exit(),
            Self::Sign(error) => error.exit(),
            Self::Store(error) => error.exit(),
            Self::Audit(error) => error.exit(),
            Self::Blob(_) | Self::Thread(_) => None,
        }
        .unwrap_or(ExitKind::Durability)
    }
}

/// Opens the store in the home directory that `lock` holds, and starts its threads.
///
/// # Errors
/// When the sign-state is lost, or files cannot be used. Other files that are lost or damaged are no
/// error: they are set aside.
pub fn open(config: StorageConfig, lock: HomeLock) -> Result<(Storage, RecoveredData), OpenError> {
    let StorageConfig { data, chain, segments, fs, .. } = &config;
    check_store(data, *chain, &config.release)?;
    let (blocks, block_report) =
        BlockLog::open(Arc::clone(fs), &data.join(BLOCKS), *chain, segments.blocks)?;
    let blocks = blocks.closing_segments_at(segments.blocks_max);
    let tip = blocks.reader().tip();
    let snapshots = SnapshotStore::open(&data.join(SNAPSHOTS), *chain, config.disk_reserve);
    // This comes first, so that no replacement brings back what a divergence discards.
    finish_replacement(fs.as_ref(), &data.join(WAL))?;
    maintenance::discard_diverged(data, &blocks.reader(), &snapshots)?;
    let (wal, mut records, wal_tail_zeroed) =
        Wal::open_or_repair(fs, &data.join(WAL), *chain, segments.wal)?;
    let (state_store, state, rebuilt) = StateStore::open(&data.join(STATE), config.backend)?;
    // The state is ahead of the block log after a snapshot was loaded or blocks were lost. Its
    // heights are committed all the same, so nothing may be signed there.
    let committed = tip.map(|tip| tip.height).max(state.meta.map(|meta| meta.height));
    let logged = [last_signed(&records), committed.map(LastSigned::end_of)];
    let logged = logged.into_iter().flatten().reduce(LastSigned::max);
    let sign_state = open_sign_state(&config, logged, wal.durable_seq())?;
    let attestations = open_attestations(&config)?;
    let presence = sign_state.as_ref().and_then(|sign_state| PresenceRecord::of(&lock, sign_state));
    // Only committed heights are deleted from the WAL, so it has all of the next one. If blocks were
    // lost, it may have only a part of a later height.
    let next = committed.unwrap_or_default().next();
    let complete_from = complete_from(&records);
    records.retain(|record| {
        let height = record.entry.height();
        tip.is_none_or(|tip| height > tip.height) && (height <= next || height >= complete_from)
    });
    let evidence =
        EvidenceLog::open(Arc::clone(fs), &data.join(EVIDENCE), *chain, SMALL_SEGMENT_BYTES)?;
    let blobs = BlobStore::open(BlobConfig {
        dir: data.join(BLOBS),
        quota_bytes: config.blob_quota_bytes,
        upload_quota_bytes: config.upload_quota_bytes,
        reserve: config.disk_reserve,
        link_models_from: config.link_models_from.iter().map(|data| data.join(BLOBS)).collect(),
    })?;
    let statements = data.join(STATEMENTS);
    let archive = Archive::open(statements.clone()).map_err(io_error("list", &statements))?;
    // Statements stay at least for the period of blocks, also those of blocks that this node has never had.
    let periods = config.statements_kept.zip(config.blocks_kept);
    let period = periods.map(|(statements, blocks)| statements.max(blocks.time));
    let limits = StatementLimits { period, reserve: config.disk_reserve };
    let history = HistoryStore::new(
        data.join(HISTORY),
        archive,
        limits,
        blocks.reader(),
        state_store.index(),
    );
    let margin = ByteLen(config.disk_reserve.0 / INPUT_MARGIN_DIVISOR);
    let kept_free = config.disk_reserve.saturating_add(margin);
    let input_files = InputFiles::new(data.join(INPUTS), kept_free);
    let audit_dir = data.join(AUDIT);
    let (audit, audit_intact) = AuditLog::open(
        Arc::clone(fs),
        &audit_dir,
        *chain,
        segments.audit,
        config.checkpoint_signer,
        palisade_clock::steady_wall(),
    )?;
    let recovered = RecoveredData {
        input_files,
        tip,
        wal: records,
        last_signed: sign_state.as_ref().map(SignState::last_signed),
        open_evidence: evidence.open_pairs().map(|(id, bytes)| (id, bytes.to_vec())).collect(),
        state,
        rebuilt,
        wal_tail_zeroed,
        blocks: block_report,
        audit_intact,
        audit_dir,
        sole_signer_ago: presence
            .as_ref()
            .zip(sign_state.as_ref())
            .and_then(|(it, state)| it.age(state)),
    };
    let status = Arc::new(StorageStatus::new(&audit));
    let reader = blocks.reader();
    let (state_sender, state_requests) = crate::state_thread::state_queue();
    let journal = Journal {
        wal,
        sign_state,
        presence,
        blocks,
        evidence,
        audit,
        state: state_sender,
        state_lag: Arc::new(AtomicU64::new(0)),
        status,
        observer: config.observer,
        queued_commits: VecDeque::new(),
    };
    let storage = Storage::start(
        journal,
        (state_store, state_requests),
        (snapshots, history, config.blocks_kept),
        blobs,
        (attestations, config.disk_reserve),
        reader,
        lock,
    )?;
    Ok((storage, recovered))
}

/// Opens the sign-state, if the node has a consensus key. `logged` is the
/// last-signed watermark that follows from the WAL and the committed height. `wal_end` is the last
/// sequence number of the WAL.
fn open_sign_state(
    config: &StorageConfig,
    logged: Option<LastSigned>,
    wal_end: u64,
) -> Result<Option<SignState>, OpenError> {
    let Some(public_key) = config.signer else {
        return Ok(None);
    };
    let chain = config.chain;
    let dir = config.data.join(SIGN_STATE);
    let open = |public_key| {
        let identity = SignerIdentity { chain, public_key };
        SignState::open(&config.fs, &dir, identity, logged, wal_end)
    };
    // After a key rotation, the sign-state may already belong to the next key.
    let sign_state = match (open(public_key), config.next_signer) {
        (Err(SignStateError::OtherKey { .. }), Some(next)) => open(next)?,
        (opened, _) => opened?,
    };
    Ok(Some(sign_state))
}

/// Opens the attestations of a validator. A node that has given up its key still has to serve and
/// delete its outputs.
fn open_attestations(config: &StorageConfig) -> Result<Option<AttestationStore>, LogError> {
    let dir = config.data.join(ATTESTATIONS);
    let fs = Arc::clone(&config.fs);
    let segment_bytes = config.segments.attestations;
    let open =
        || AttestationStore::open(fs, &dir, config.chain, segment_bytes, config.output_retention);
    (config.signer.is_some() || dir.exists()).then(open).transpose()
}
