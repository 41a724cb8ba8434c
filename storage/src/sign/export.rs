//! Export, import and creation of the sign-state while the node is stopped.
//!
//! The sign-state records what a validator has signed, to prevent double signing (see
//! [`crate::sign`]). `palisade node sign-state` and `palisade keys` use this module, for example to move
//! a consensus key to another host. [`StoppedSignState::new`] requires the lock of the home
//! directory as proof that no node is running there.
//!
//! The watermark is the height, round and step of the last signature. It is stored in two copies,
//! called slots ([`super::slot`]).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::digest::JobId;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::{LastSigned, SignPoint};
use palisade_protocol::units::Height;

use super::slot::{SignSlot, SignerIdentity};
use super::state::{SignStateError, check_identity, init, read_slots, write_new};
use crate::attestations::{self, AttestationStore, StoredAttestation};
use crate::blocks;
use crate::file_system::FileSystem;
use crate::home::HomeLock;
use crate::paths::{ATTESTATIONS, BLOCKS, SIGN_STATE, SMALL_SEGMENT_BYTES, SegmentSizes, WAL};
use crate::record::format::LogRecord;
use crate::record::read_with;
use crate::wal::{self, Wal, WalEntry};

/// Maximum number of attestations in an export. Only those of open jobs matter, which are among the
/// newest. A validator that was drained before it stopped has none.
pub const EXPORTED_ATTESTATIONS_MAX: usize = 1 << 15;

/// The signing history that must move with a consensus key to another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignStateExport {
    pub identity: SignerIdentity,
    /// The watermark: nothing at or below this height, round and step may be signed.
    pub point: SignPoint,
    /// The write-ahead log of the watermark's height, if that is not committed. With it, the new host
    /// can go on voting there.
    pub wal: Vec<WalEntry>,
    /// The newest attestations, without their outputs.
    pub attestations: BTreeMap<JobId, StoredAttestation>,
}

/// Result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The last-signed watermark afterwards.
    pub point: SignPoint,
    /// Number of imported attestations that were not stored before.
    pub attestations_added: usize,
    /// Jobs for which a different attestation was already stored. The stored one is kept.
    pub conflicts: Vec<JobId>,
}

/// Sign-state of a stopped node.
#[derive(Clone, Debug)]
pub struct StoppedSignState<'a> {
    fs: Arc<dyn FileSystem>,
    data: &'a Path,
    identity: SignerIdentity,
    /// A previous key of this host whose sign-state is also accepted; see [`Self::replacing`].
    replaced: Option<PublicKey>,
}

impl<'a> StoppedSignState<'a> {
    /// The sign-state in the data directory `data`, which `lock` proves to be unused.
    #[must_use]
    pub fn new(
        fs: Arc<dyn FileSystem>,
        data: &'a Path,
        identity: SignerIdentity,
        _lock: &'a HomeLock,
    ) -> Self {
        Self { fs, data, identity, replaced: None }
    }

    /// Also accepts an existing sign-state of `old_key`. [`Self::import`] reassigns that sign-state
    /// to the key of `identity`.
    #[must_use]
    pub fn replacing(self, old_key: PublicKey) -> Self {
        Self { replaced: Some(old_key), ..self }
    }

    fn check_identity(&self, slots: &[(usize, SignSlot)]) -> Result<(), SignStateError> {
        let replaced =
            self.replaced.map(|public_key| SignerIdentity { public_key, ..self.identity });
        match (check_identity(slots, self.identity), replaced) {
            (Err(SignStateError::OtherKey { .. }), Some(old)) => check_identity(slots, old),
            (result, _) => result,
        }
    }

    /// Creates a first sign-state that forbids every signature up to and including height
    /// `through`.
    ///
    /// # Errors
    /// When a sign-state exists already, or writing fails.
    pub fn init(&self, through: Height) -> Result<(), SignStateError> {
        init(self.fs.as_ref(), &self.data.join(SIGN_STATE), self.identity, through)
    }

    /// Reads the watermark and the attestations. As at node start, the watermark is the maximum
    /// over the slots, the WAL and the committed blocks, so that it survives damage to one slot. A
    /// damaged block log counts as empty, which is safe because a signature is broadcast only after
    /// it is durable in the WAL and in a slot.
    ///
    /// # Errors
    /// When there is no sign-state, it is another signer's, or a file cannot be read.
    pub fn export(&self) -> Result<SignStateExport, SignStateError> {
        let dir = self.data.join(SIGN_STATE);
        let fs = self.fs.as_ref();
        let slots = read_slots(fs, &dir)?;
        self.check_identity(&slots)?;
        let chain = self.identity.chain;
        let records = wal::read(fs, &self.data.join(WAL), chain)?;
        let logged = wal::last_signed(&records);
        // The segment size is not used for reading.
        let config = blocks::log_config(&self.data.join(BLOCKS), chain, SMALL_SEGMENT_BYTES);
        let keep_highest = |highest: &mut Option<Height>, _, record: &LogRecord<'_>| {
            let block = blocks::decode_prefix(record.payload);
            *highest = (*highest).max(block.map(|block| block.height));
        };
        let committed = read_with(fs, &config, || None, keep_highest)?.map(LastSigned::end_of);
        let dir = self.data.join(ATTESTATIONS);
        let attestations = attestations::read_newest(fs, &dir, chain, EXPORTED_ATTESTATIONS_MAX)?;
        let slots = slots.iter().map(|(_, slot)| slot.last_signed);
        let last = slots.chain(logged).chain(committed).reduce(LastSigned::max);
        let point = last.map_or_else(|| SignPoint::end_of(Height::ZERO), |last| last.point);
        // The log is exported only if it has all of the watermark's height, up to the last
        // signature. A part might lack the block on which the node is locked.
        let is_complete = point.height >= wal::complete_from(&records);
        let is_logged = is_complete && logged.is_some_and(|logged| logged.point == point);
        let entries = records.into_iter().map(|record| record.entry);
        let wal = entries.filter(|entry| is_logged && entry.height() == point.height).collect();
        Ok(SignStateExport { identity: self.identity, point, wal, attestations })
    }

    /// Merges an exported sign-state: takes the higher watermark with its log, and adds missing attestations. Creates the
    /// sign-state if there is none.
    ///
    /// # Errors
    /// When the import is another signer's, or reading or writing fails.
    pub fn import(&self, import: &SignStateExport) -> Result<Imported, SignStateError> {
        if import.identity.chain != self.identity.chain {
            let expected = self.identity.chain;
            let found = import.identity.chain;
            return Err(SignStateError::OtherChain { expected, found });
        }
        if import.identity.public_key != self.identity.public_key {
            return Err(SignStateError::OtherKey { expected: self.identity });
        }
        let dir = self.data.join(SIGN_STATE);
        // The existing slots are checked before anything is written.
        let slots = match read_slots(self.fs.as_ref(), &dir) {
            Err(SignStateError::Missing { .. }) => Vec::new(),
            other => other?,
        };
        self.check_identity(&slots)?;
        let (attestations_added, conflicts) = self.import_attestations(&import.attestations)?;
        // Read before the import raises it, to tell which host has signed further.
        let own_point = match self.export() {
            Err(SignStateError::Missing { .. }) => None,
            own => Some(own?.point),
        };
        let point = self.import_last_signed(&dir, &slots, import.point)?;
        // This host keeps its own log if it has signed as far. The watermark is raised before the
        // log is replaced, so that a crash in between can cost votes but never allows a second one.
        if !import.wal.is_empty() && own_point.is_none_or(|own| own < import.point) {
            let log = (self.identity.chain, SegmentSizes::default().wal);
            Wal::replace(&self.fs, &self.data.join(WAL), log, import.wal.iter())?;
        }
        Ok(Imported { point, attestations_added, conflicts })
    }

    /// Stores the attestations. Returns the number of new ones, and the jobs with a conflict.
    fn import_attestations(
        &self,
        attestations: &BTreeMap<JobId, StoredAttestation>,
    ) -> Result<(usize, Vec<JobId>), SignStateError> {
        let fs = Arc::clone(&self.fs);
        let dir = self.data.join(ATTESTATIONS);
        let chain = self.identity.chain;
        let mut stored =
            AttestationStore::open(fs, &dir, chain, SMALL_SEGMENT_BYTES, Duration::MAX)?;
        let mut added = 0;
        let mut conflicts = Vec::new();
        for (job, attestation) in attestations {
            match stored.get(job, attestation.started)? {
                Some(first) if first == *attestation => {}
                // The stored attestation may have been sent already, so it is never replaced.
                Some(_) => conflicts.push(*job),
                None => {
                    stored.insert(attestation.clone(), &[], palisade_clock::steady_wall())?;
                    added += 1;
                }
            }
        }
        stored.sync()?;
        Ok((added, conflicts))
    }

    /// Stores the higher of `point` and the watermark in `slots`, and returns it.
    fn import_last_signed(
        &self,
        dir: &Path,
        slots: &[(usize, SignSlot)],
        point: SignPoint,
    ) -> Result<SignPoint, SignStateError> {
        let fs = self.fs.as_ref();
        // An export has no digest, so not even the same message may be signed at `point` again.
        let imported = LastSigned { point, digest: None };
        let last_signed = slots.iter().fold(imported, |last, (_, slot)| last.max(slot.last_signed));
        let newest = slots.last().map(|(_, slot)| *slot);
        let slot = SignSlot {
            identity: self.identity,
            seq: newest.map_or(1, |slot| slot.seq + 1),
            last_signed,
            wal_seq: 0,
        };
        let path = dir.join(super::state::SLOTS);
        write_new(fs, dir, &slot).map_err(|source| SignStateError::Io {
            action: "import",
            path,
            source,
        })?;
        Ok(last_signed.point)
    }
}
