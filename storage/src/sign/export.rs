//! Export, import and creation of the sign-state while the node is stopped.
//!
//! [`StoppedSignState::new`] takes the home's lock as proof that no node is running on it.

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

/// What must move with a consensus key to another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignStateExport {
    pub identity: SignerIdentity,
    /// Nothing at or below this point may be signed.
    pub point: SignPoint,
    /// Result commits made so far, by seat.
    pub commits: BTreeMap<SeatKey, Digest>,
}

/// Result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The last-signed watermark afterwards.
    pub point: SignPoint,
    /// Commits that were new.
    pub commits_added: usize,
    /// Seats for which another commit was already known; that one stays.
    pub conflicts: Vec<SeatKey>,
}

/// Sign-state of a stopped node.
#[derive(Clone, Debug)]
pub struct StoppedSignState<'a> {
    fs: Arc<dyn FileSystem>,
    data: &'a Path,
    identity: SignerIdentity,
    /// The key to which an existing sign-state may belong instead.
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
        Self {
            fs,
            data,
            identity,
            replaced: None,
        }
    }

    /// Also accepts an existing sign-state of the key `other`. [`Self::import`] reassigns it to our key.
    #[must_use]
    pub fn replacing(self, other: PublicKey) -> Self {
        Self {
            replaced: Some(other),
            ..self
        }
    }

    fn check_identity(&self, slots: &[(usize, Slot)]) -> Result<(), SignStateError> {
        let other = self.replaced.map(|public_key| SignerIdentity {
            public_key,
            ..self.identity
        });
        match (check_identity(slots, self.identity), other) {
            (Err(SignStateError::OtherKey { .. }), Some(other)) => check_identity(slots, other),
            (found, _) => found,
        }
    }

    /// Creates a first sign-state that forbids every signature up to the end of `through`.
    ///
    /// # Errors
    /// When a sign-state exists already, or writing fails.
    pub fn init(&self, through: Height) -> Result<(), SignStateError> {
        init(
            self.fs.as_ref(),
            &self.data.join(SIGN_STATE),
            self.identity,
            through,
        )
    }

    /// Reads the watermark as a start would: the highest of the slots, the WAL and the committed blocks. A
    /// damaged block log counts as empty, because the slots cover every signature without it.
    ///
    /// # Errors
    /// When there is no sign-state, it is another signer's, or the record files are damaged.
    pub fn export(&self) -> Result<SignStateExport, SignStateError> {
        let dir = self.data.join(SIGN_STATE);
        let fs = self.fs.as_ref();
        let slots = read_slots(fs, &dir)?;
        self.check_identity(&slots)?;
        let chain = self.identity.chain;
        let config = wal::log_config(&self.data.join(WAL), chain, SMALL_SEGMENT_BYTES);
        let found = read_records(fs, &config, |_, payload| payload.to_vec())?;
        let logged = wal::last_signed(&wal::decode_all(&found));
        let config = blocks::log_config(&self.data.join(BLOCKS), chain, SMALL_SEGMENT_BYTES);
        let highest = |highest: &mut Option<Height>, _, record: &Record<'_>| {
            let block = blocks::decode_prefix(record.payload);
            *highest = (*highest).max(block.map(|block| block.height));
        };
        let committed = read_with(fs, &config, || None, highest)?.map(LastSigned::end_of);
        let config = log_config(&dir, chain, SMALL_SEGMENT_BYTES);
        let found = read_records(fs, &config, |_, payload| payload.to_vec())?;
        // For each seat the first commit counts. Reversed, it replaces the later ones in the map.
        let commits = found
            .iter()
            .filter_map(|found| decode(&found.payload))
            .rev()
            .collect();
        let slots = slots.iter().map(|(_, slot)| slot.last_signed);
        let last = slots.chain(logged).chain(committed).reduce(LastSigned::max);
        let point = last.map_or_else(|| SignPoint::end_of(Height::ZERO), |last| last.point);
        Ok(SignStateExport {
            identity: self.identity,
            point,
            commits,
        })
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
            return Err(SignStateError::OtherKey {
                expected: self.identity,
            });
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
        Ok(Imported {
            point,
            commits_added,
            conflicts,
        })
    }

    fn import_commits(
        &self,
        dir: &Path,
        commits: &BTreeMap<SeatKey, Digest>,
    ) -> Result<(usize, Vec<SeatKey>), SignStateError> {
        let fs = Arc::clone(&self.fs);
        let mut own = SeatCommits::open(fs, dir, self.identity.chain, SMALL_SEGMENT_BYTES)?;
        let (mut added, mut conflicts) = (0, Vec::new());
        for (&seat, &commit) in commits {
            let is_new = !own.by_seat().contains_key(&seat);
            match own.record(seat, commit) {
                Err(SignStateError::OtherCommit { seat }) => conflicts.push(seat),
                other => {
                    other?;
                    added += usize::from(is_new);
                }
            }
        }
        own.sync()?;
        Ok((added, conflicts))
    }

    fn import_last_signed(
        &self,
        dir: &Path,
        slots: &[(usize, Slot)],
        point: SignPoint,
    ) -> Result<SignPoint, SignStateError> {
        let fs = self.fs.as_ref();
        let imported = LastSigned {
            point,
            digest: None,
        };
        let last_signed = slots
            .iter()
            .fold(imported, |last, (_, slot)| last.max(slot.last_signed));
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
