//! Durable storage of the last-signed watermark, which protects a validator against double signing.
//!
//! The watermark is the height, round and step of the last signature, like CometBFT's
//! `priv_validator_state.json`. One file holds two copies of it, called slots ([`super::slot`]).
//! Each update overwrites the older slot and calls `fdatasync`, so a crash during a write leaves
//! the other slot intact. The journal thread stores the watermark before a signed message is sent.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::{LastSigned, SignMark, SignRefused};
use palisade_protocol::units::Height;

use super::slot::{SLOT_BYTES, SignSlot, SignerIdentity, SlotError};
use crate::exit::ExitKind;
use crate::file_system::{FileHandle, FileSystem};
use crate::record::log::LogError;

/// Why the sign-state cannot be used, or refuses a signature.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SignStateError {
    /// No slot is valid; `node sign-state --init-at HEIGHT` makes one.
    #[error("no valid sign-state in {path}; run `node sign-state --init-at HEIGHT`")]
    Missing { path: PathBuf },
    /// A sign-state exists already; it is never overwritten.
    #[error("a sign-state already exists in {path}")]
    Exists { path: PathBuf },
    /// The slots belong to another key.
    #[error("sign-state does not belong to key {}", .expected.public_key)]
    OtherKey { expected: SignerIdentity },
    /// The slots belong to another chain.
    #[error("sign-state belongs to chain {found}, not {expected}")]
    OtherChain { expected: ChainId, found: ChainId },
    /// Written by a newer release.
    #[error(transparent)]
    Newer(#[from] SlotError),
    /// The last-signed watermark forbids this signature.
    #[error(transparent)]
    Refused(#[from] SignRefused),
    /// Reading, writing or syncing failed.
    #[error("{action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// A record log failed: that of the attestations, or one that an export reads.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An earlier write failed; it is never retried.
    #[error("an earlier sign-state write failed")]
    Poisoned,
}

impl SignStateError {
    /// The kind of process exit that this error causes; `None` if only the request fails.
    #[must_use]
    pub const fn exit(&self) -> Option<ExitKind> {
        match self {
            Self::Missing { .. }
            | Self::OtherKey { .. }
            | Self::Refused(_)
            | Self::Exists { .. } => Some(ExitKind::SignState),
            Self::OtherChain { .. } => Some(ExitKind::Configuration),
            Self::Newer(_) => Some(ExitKind::NewerLayout),
            Self::Io { .. } | Self::Poisoned => Some(ExitKind::Durability),
            Self::Log(error) => error.exit(),
        }
    }
}

/// The name of the slots' file in the sign-state directory.
pub const SLOTS: &str = "slots";

/// The sign-state, open for writing.
#[derive(Debug)]
pub struct SignState {
    file: Box<dyn FileHandle>,
    path: PathBuf,
    identity: SignerIdentity,
    last_signed: LastSigned,
    newest_slot_seq: u64,
    slot_seq_at_open: u64,
    /// Which of the two slots is the newest; the next write goes to the other one.
    newest_slot_index: usize,
    wal_seq: u64,
    poisoned: bool,
}

/// Creates a sign-state that forbids every signature up to and including height `through`. A file
/// without a valid slot is replaced.
///
/// # Errors
/// When a valid slot exists already, or writing fails.
pub fn init(
    fs: &dyn FileSystem,
    dir: &Path,
    identity: SignerIdentity,
    through: Height,
) -> Result<(), SignStateError> {
    let path = dir.join(SLOTS);
    match read_slots(fs, dir) {
        // Replacing a valid slot could lower the watermark.
        Ok(_) => return Err(SignStateError::Exists { path }),
        Err(SignStateError::Missing { .. }) => {}
        Err(error) => return Err(error),
    }
    let slot = SignSlot { identity, seq: 1, last_signed: LastSigned::end_of(through), wal_seq: 0 };
    write_new(fs, dir, &slot).map_err(|source| SignStateError::Io {
        action: "create",
        path,
        source,
    })
}

/// Atomically replaces the slots file with a new file whose only valid slot is `slot`.
pub(super) fn write_new(fs: &dyn FileSystem, dir: &Path, slot: &SignSlot) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let unfinished = dir.join("slots.tmp");
    match fs.remove(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // The first slot stays blank. It is invalid, so the next write goes there.
    let mut bytes = vec![0; SLOT_BYTES];
    bytes.extend_from_slice(&slot.encode());
    let file = fs.create(&unfinished)?;
    file.write_all_at(&bytes, 0)?;
    file.sync_data()?;
    fs.rename(&unfinished, &dir.join(SLOTS))?;
    fs.sync_dir(dir)?;
    // The directory itself may be new, and is lost in a power cut unless its parent is synced.
    dir.parent().map_or(Ok(()), |parent| fs.sync_dir(parent))
}

/// The valid slots on disk with their indexes, newest last.
pub(super) fn read_slots(
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Vec<(usize, SignSlot)>, SignStateError> {
    let path = dir.join(SLOTS);
    let bytes = match fs.read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(SignStateError::Missing { path });
        }
        Err(source) => {
            return Err(SignStateError::Io { action: "read", path, source });
        }
    };
    let mut slots = Vec::new();
    for (index, bytes) in bytes.chunks(SLOT_BYTES).take(2).enumerate() {
        match SignSlot::decode(bytes) {
            Ok(slot) => slots.push((index, slot)),
            // An interrupted write damages only its own slot. If a complete one was damaged later, its
            // watermark is still in the WAL or below a committed block.
            Err(SlotError::Damaged) => {}
            // A slot of a newer format may hold a higher watermark, so it must not be skipped.
            Err(newer) => return Err(newer.into()),
        }
    }
    slots.sort_by_key(|(_, slot)| slot.seq);
    if slots.is_empty() { Err(SignStateError::Missing { path }) } else { Ok(slots) }
}

/// Checks that every slot belongs to this chain, and that the newest slot belongs to this key.
/// After a key change, the older slot may still contain the previous key.
pub(super) fn check_identity(
    slots: &[(usize, SignSlot)],
    identity: SignerIdentity,
) -> Result<(), SignStateError> {
    for (_, slot) in slots {
        let found = slot.identity.chain;
        if found != identity.chain {
            return Err(SignStateError::OtherChain { expected: identity.chain, found });
        }
    }
    match slots.last() {
        Some((_, newest)) if newest.identity.public_key != identity.public_key => {
            Err(SignStateError::OtherKey { expected: identity })
        }
        _ => Ok(()),
    }
}

impl SignState {
    /// Opens the slots. `logged` is the watermark derived from the WAL and the committed blocks.
    /// `wal_end` is the last sequence number in the WAL.
    /// A WAL that has lost records is no obstacle: consensus then signs nothing up to the height of the
    /// watermark.
    ///
    /// # Errors
    /// When no slot is valid, or the slots are another signer's.
    pub fn open(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        identity: SignerIdentity,
        logged: Option<LastSigned>,
        wal_end: u64,
    ) -> Result<Self, SignStateError> {
        let slots = read_slots(fs.as_ref(), dir)?;
        check_identity(&slots, identity)?;
        let path = dir.join(SLOTS);
        let Some(&(index, newest)) = slots.last() else {
            return Err(SignStateError::Missing { path });
        };
        let wal_seq = slots.iter().map(|(_, slot)| slot.wal_seq).max().unwrap_or_default();
        if wal_seq > wal_end {
            tracing::warn!(acknowledged = wal_seq, found = wal_end, "storage.wal_records_lost");
        }
        // The log continues after `wal_end`. A higher number would report the same loss again.
        let wal_seq = wal_seq.min(wal_end);
        // Any one source can lag: the newer slot may be damaged, and a crash may have come between
        // the sync of the WAL and that of the slot.
        let known = slots.iter().map(|(_, slot)| slot.last_signed).chain(logged);
        let last_signed = known.reduce(LastSigned::max).unwrap_or(newest.last_signed);
        let file = fs.open(&path).map_err(|source| SignStateError::Io {
            action: "open",
            path: path.clone(),
            source,
        })?;
        let mut state = Self {
            file,
            path,
            identity,
            last_signed,
            newest_slot_seq: newest.seq,
            slot_seq_at_open: newest.seq,
            newest_slot_index: index,
            wal_seq,
            poisoned: false,
        };
        // Write both slots before anything is signed, so that the watermark survives damage to one.
        for _ in 0..2 {
            state.store(wal_seq)?;
        }
        Ok(state)
    }

    #[must_use]
    pub const fn last_signed(&self) -> LastSigned {
        self.last_signed
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Number of times that a slot was ever written.
    pub(super) const fn writes(&self) -> u64 {
        self.newest_slot_seq
    }

    /// [`Self::writes`] before this process opened the file.
    pub(super) const fn writes_at_open(&self) -> u64 {
        self.slot_seq_at_open
    }

    /// Moves the watermark in memory past all of `marks`. The signed messages must not be
    /// broadcast until [`SignState::store`] has made the watermark durable.
    ///
    /// # Errors
    /// When the watermark forbids one of the signatures; it is not moved then.
    pub fn advance_all(&mut self, marks: &[SignMark]) -> Result<(), SignRefused> {
        let mut last_signed = self.last_signed;
        for mark in marks {
            last_signed.advance(mark)?;
        }
        self.last_signed = last_signed;
        Ok(())
    }

    /// Reassigns the sign-state to a new consensus key. The watermark does not change.
    ///
    /// # Errors
    /// When writing fails.
    pub fn change_key(&mut self, public_key: PublicKey) -> Result<(), SignStateError> {
        self.identity.public_key = public_key;
        // Written to both slots, so that the new key is known even if one of them gets damaged.
        self.store(self.wal_seq)?;
        self.store(self.wal_seq)
    }

    /// Writes the watermark into the older slot and syncs it. `wal_seq` is the last durable WAL record.
    ///
    /// # Errors
    /// When writing fails; the sign-state is then unusable.
    pub fn store(&mut self, wal_seq: u64) -> Result<(), SignStateError> {
        // After a failed sync the kernel may have dropped the page, so a later success proves
        // nothing.
        if self.poisoned {
            return Err(SignStateError::Poisoned);
        }
        let seq = self.newest_slot_seq + 1;
        // The newest slot is never overwritten, so that it survives a write that is interrupted.
        let index = 1 - self.newest_slot_index;
        let slot =
            SignSlot { identity: self.identity, seq, last_signed: self.last_signed, wal_seq };
        let offset = (index * SLOT_BYTES) as u64;
        let written = self.file.write_all_at(&slot.encode(), offset);
        written.and_then(|()| self.file.sync_data()).map_err(|source| {
            self.poisoned = true;
            SignStateError::Io { action: "write", path: self.path.clone(), source }
        })?;
        self.newest_slot_seq = seq;
        self.newest_slot_index = index;
        self.wal_seq = wal_seq;
        Ok(())
    }
}
