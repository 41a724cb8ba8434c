//! Export, import and creation of the sign-state while the node is stopped.
//!
//! The sign-state records what a validator has signed, to prevent double signing (see
//! [`crate::sign`]). `palisade sign-state` and `palisade keys` use this module, for example to move
//! a consensus key to another host. [`StoppedSignState::new`] requires the lock of the home
//! directory as proof that no node is running there.
//!
//! The watermark is the height, round and step of the last signature. It is stored in two copies,
//! called slots ([`super::slot`]).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use protocol::digest::Digest;
use protocol::keys::PublicKey;
use protocol::signing::{LastSigned, SignPoint};
use protocol::units::Height;

use super::commits::{SeatCommits, SeatKey, decode, log_config};
use super::slot::{SignerIdentity, Slot};
use super::state::{SignStateError, check_identity, init, read_slots, write_new};
use crate::blocks;
use crate::file_system::FileSystem;
use crate::home::HomeLock;
use crate::paths::{BLOCKS, SIGN_STATE, SMALL_SEGMENT_BYTES, WAL};
use crate::record::format::Record;
use crate::record::{read_records, read_with};
use crate::wal;

/// The signing history that must move with a consensus key to another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignStateExport {
    pub identity: SignerIdentity,
    /// The watermark: nothing at or below this height, round and step may be signed.
    pub point: SignPoint,
    /// The commits to job results that were made so far, by committee seat.
    pub commits: BTreeMap<SeatKey, Digest>,
}

/// Result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The last-signed watermark afterwards.
    pub point: SignPoint,
    /// Number of imported commits that were not stored before.
    pub commits_added: usize,
    /// Seats for which a different commit was already stored. The stored commit is kept.
    pub conflicts: Vec<SeatKey>,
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

    fn check_identity(&self, slots: &[(usize, Slot)]) -> Result<(), SignStateError> {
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

    /// Reads the watermark and the result commits. As at node start, the watermark is the maximum
    /// over the slots, the WAL and the committed blocks, so that it survives damage to one slot. A
    /// damaged block log counts as empty, which is safe because a signature is broadcast only after
    /// it is durable in the WAL and in a slot.
    ///
    /// # Errors
    /// When there is no sign-state, it is another signer's, or the WAL or the log of result commits
    /// is damaged.
    pub fn export(&self) -> Result<SignStateExport, SignStateError> {
        let dir = self.data.join(SIGN_STATE);
        let fs = self.fs.as_ref();
        let slots = read_slots(fs, &dir)?;
        self.check_identity(&slots)?;
        let chain = self.identity.chain;
        // The segment size in these configurations is not used for reading.
        let config = wal::log_config(&self.data.join(WAL), chain, SMALL_SEGMENT_BYTES);
        let records = read_records(fs, &config, |_, payload| payload.to_vec())?;
        let logged = wal::last_signed(&wal::decode_all(&records));
        let config = blocks::log_config(&self.data.join(BLOCKS), chain, SMALL_SEGMENT_BYTES);
        let keep_highest = |highest: &mut Option<Height>, _, record: &Record<'_>| {
            let block = blocks::decode_prefix(record.payload);
            *highest = (*highest).max(block.map(|block| block.height));
        };
        let committed = read_with(fs, &config, || None, keep_highest)?.map(LastSigned::end_of);
        let config = log_config(&dir, chain, SMALL_SEGMENT_BYTES);
        let records = read_records(fs, &config, |_, payload| payload.to_vec())?;
        // The first commit of a seat counts. The map keeps the last insert, so iterate backwards.
        let commits = records.iter().filter_map(|record| decode(&record.payload)).rev().collect();
        let slots = slots.iter().map(|(_, slot)| slot.last_signed);
        let last = slots.chain(logged).chain(committed).reduce(LastSigned::max);
        let point = last.map_or_else(|| SignPoint::end_of(Height::ZERO), |last| last.point);
        Ok(SignStateExport { identity: self.identity, point, commits })
    }

    /// Merges an exported sign-state: takes the higher watermark and adds missing commits. Creates the
    /// sign-state if there is none.
    ///
    /// # Errors
    /// When the import is another signer's, or reading or writing fails.
    pub fn import(&self, import: &SignStateExport) -> Result<Imported, SignStateError> {
        if import.identity.chain != self.identity.chain {
            let (expected, found) = (self.identity.chain, import.identity.chain);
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
        let (commits_added, conflicts) = self.import_commits(&dir, &import.commits)?;
        let point = self.import_last_signed(&dir, &slots, import.point)?;
        Ok(Imported { point, commits_added, conflicts })
    }

    /// Stores the commits. Returns the number of new ones, and the seats with a conflict.
    fn import_commits(
        &self,
        dir: &Path,
        commits: &BTreeMap<SeatKey, Digest>,
    ) -> Result<(usize, Vec<SeatKey>), SignStateError> {
        let fs = Arc::clone(&self.fs);
        let mut stored = SeatCommits::open(fs, dir, self.identity.chain, SMALL_SEGMENT_BYTES)?;
        let (mut added, mut conflicts) = (0, Vec::new());
        for (&seat, &commit) in commits {
            let is_new = !stored.by_seat().contains_key(&seat);
            match stored.record(seat, commit) {
                Err(SignStateError::OtherCommit { seat }) => conflicts.push(seat),
                other => {
                    other?;
                    added += usize::from(is_new);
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
        slots: &[(usize, Slot)],
        point: SignPoint,
    ) -> Result<SignPoint, SignStateError> {
        let fs = self.fs.as_ref();
        // An export has no digest, so not even the same message may be signed at `point` again.
        let imported = LastSigned { point, digest: None };
        let last_signed = slots.iter().fold(imported, |last, (_, slot)| last.max(slot.last_signed));
        let newest = slots.last().map(|(_, slot)| *slot);
        let slot = Slot {
            identity: self.identity,
            seq: newest.map_or(1, |slot| slot.seq + 1),
            last_signed,
            wal_seq: newest.map_or(0, |slot| slot.wal_seq),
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
