//! The watermark on disk. Each chain has a file `sign-state/<chain id>`, so the signer keeps its watermark if
//! it is pointed at another chain and back.
//!
//! The file is replaced atomically: `SHA-256(FORMAT ‖ chain id ‖ record) ‖ record`.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use bincode::{Decode, Encode};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file;
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::digest::{ChainId, Digest, sha256};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::Guard;
use palisade_protocol::units::Height;

const FORMAT: &[u8] = b"palisade-signer/sign-state/1";
const FILE_BYTES_MAX: u64 = 4_096;
/// Number of keys that a record remembers. An older one no longer counts as retired.
const KEYS_MAX: usize = 8;

#[derive(Clone, Encode, Decode)]
pub(crate) struct SignRecord {
    pub(crate) guard: Guard,
    /// The height of the last vote. Unlike the guard's watermark, it is never just an operator's floor.
    pub(crate) voted: Height,
    /// The last keys that have voted, the newest first.
    pub(crate) keys: Vec<PublicKey>,
}

impl Canonical for SignRecord {
    const BYTES_MAX: usize = Guard::BYTES_MAX + 8 + 8 + KEYS_MAX * PublicKey::LEN;
}

impl SignRecord {
    pub(crate) fn add_vote(&mut self, key: PublicKey, guard: Guard) {
        self.voted = guard.watermark().height;
        self.guard = guard;
        self.keys.retain(|earlier| *earlier != key);
        self.keys.insert(0, key);
        self.keys.truncate(KEYS_MAX);
    }
}

/// The only writer of a home's sign-state.
pub(crate) struct SignRecordFile {
    pub(crate) chain: ChainId,
    path: PathBuf,
    _lock: File,
}

impl SignRecordFile {
    pub(crate) fn lock(home: &Path, chain: ChainId) -> Result<Self, Problem> {
        let failed = |error| Problem::from_storage_error(&error);
        // Unlike a lock file, the folder cannot be deleted under a running signer.
        let lock = File::open(home).map_err(failed)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => failed(error),
            TryLockError::WouldBlock => {
                Problem::new(ErrorCode::LockHeld, format!("a signer runs in {}", home.display()))
                    .hint("Stop it first: systemctl stop palisade-signer.")
            }
        })?;
        file::private_dir(&home.join("sign-state"))?;
        // This makes the new folder durable. Syncing a file inside it would not.
        lock.sync_all().map_err(failed)?;
        Ok(Self { chain, path: path(home, chain), _lock: lock })
    }

    /// Makes the record durable.
    pub(crate) fn store(&self, record: &SignRecord) -> Result<(), Problem> {
        let bytes = encode(record);
        let content = [checksum(self.chain, &bytes).as_ref(), &bytes].concat();
        file::write_private(&self.path, &content).map_err(|it| {
            Problem::new(ErrorCode::StorageFailed, it.detail)
                .hint("Check the signer's disk, and start it again.")
                .exit(Exit::Storage)
        })
    }
}

fn path(home: &Path, chain: ChainId) -> PathBuf {
    home.join("sign-state").join(chain.to_string())
}

/// Covers the chain's id, so the file of another chain counts as damaged if it is copied here.
fn checksum(chain: ChainId, record: &[u8]) -> Digest {
    sha256(&[FORMAT, chain.as_ref(), record].concat())
}

/// Reads the record of a chain; `None` if it is missing or damaged.
pub(crate) fn find(home: &Path, chain: ChainId) -> Result<Option<SignRecord>, Problem> {
    let content = match file::read_private(&path(home, chain), FILE_BYTES_MAX) {
        Err(it) if matches!(it.code, ErrorCode::KeyUnknown | ErrorCode::KeyMalformed) => {
            return Ok(None);
        }
        content => content?,
    };
    let intact =
        content.split_first_chunk().filter(|(sum, bytes)| checksum(chain, bytes).0 == **sum);
    Ok(intact.and_then(|(_, bytes)| decode_canonical(bytes).ok()))
}

/// As [`find`], but a missing record is an error. Starting from an empty one would let the key sign
/// again at heights where it has voted.
pub(crate) fn read(home: &Path, chain: ChainId) -> Result<SignRecord, Problem> {
    find(home, chain)?.ok_or_else(|| {
        let text = format!("{} is missing or damaged", path(home, chain).display());
        Problem::new(ErrorCode::SignStateMissing, text).hint(
            "palisade-signer floor HEIGHT creates one: give 0 for a new chain, and otherwise the chain's height plus 2. Never restore it from a backup. After a break-in at the node no floor is safe, and you need a new signer home and key: docs/operations/signer.md#after-a-break-in.",
        )
    })
}
