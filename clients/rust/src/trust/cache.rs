//! The file in which a user's clients share their trusted header.
//!
//! ```text
//! $XDG_STATE_HOME/palisade/trusted/<chain>-<origin>        the header, then its SHA-256
//!                                 /<chain>-<origin>.lock   locked while that file is replaced
//! ```
//! The origin is `genesis`, or the root of the checkpoint that the user has given. So a false
//! checkpoint misleads only the commands that name it. Without the file, a client starts there again.

use std::fs::File;
use std::path::PathBuf;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{private_dir, read_limited, write_private};
use palisade_protocol::codec::{Canonical as _, decode_canonical, encode};
use palisade_protocol::digest::sha256;
use palisade_protocol::light_client::TrustedHeader;

use crate::client::Client;
use crate::error::Result;
use crate::known::trust::TRUSTED_DIR;

/// The file is written at most once in this time, unless the validators change.
const WRITE_INTERVAL_MS: u64 = 60_000;
/// The length of the SHA-256 that follows the header.
const CHECKSUM_BYTES: u64 = 32;

impl Client {
    fn cache_file(&self) -> PathBuf {
        let origin = self.trust.origin().map(|checkpoint| checkpoint.root.to_string());
        let name = format!("{}-{}", self.genesis.chain_id, origin.as_deref().unwrap_or("genesis"));
        self.trust.state_dir.join(TRUSTED_DIR).join(name)
    }

    /// `None` if the file is missing or damaged.
    pub(super) fn read_cache(&self) -> Option<TrustedHeader> {
        let file =
            read_limited(&self.cache_file(), TrustedHeader::BYTES_MAX as u64 + CHECKSUM_BYTES)
                .ok()?;
        let (bytes, _) = file.split_last_chunk().filter(|(bytes, sum)| sha256(bytes).0 == **sum)?;
        let header: TrustedHeader = decode_canonical(bytes).ok()?;
        (header.chain() == self.genesis.chain_id).then_some(header)
    }

    /// Writes a header if its set has changed, and otherwise once a minute. A failure is only
    /// reported, because it must not cost the result of a job that is paid for.
    pub(super) fn update_cache(&self, old: Option<&TrustedHeader>, new: &TrustedHeader) {
        let minute = |header: &TrustedHeader| header.time_ms().0 / WRITE_INTERVAL_MS;
        let old = old.filter(|old| old.height().0 > 0);
        let is_due = old.is_none_or(|old| old.set() != new.set() || minute(old) != minute(new));
        if is_due && let Err(problem) = self.write_cache(new) {
            self.transport
                .progress(&format!("the trusted header is not saved: {}", problem.detail));
        }
    }

    fn write_cache(&self, header: &TrustedHeader) -> Result<()> {
        private_dir(&self.trust.state_dir.join(TRUSTED_DIR))?;
        let file = self.cache_file();
        let _lock = File::create(file.with_extension("lock"))
            .and_then(|lock_file| lock_file.lock().map(|()| lock_file))
            .map_err(|error| Problem::new(ErrorCode::StorageFailed, error))?;
        // Another process may have saved a newer header, which must not be replaced by an older one.
        if self.read_cache().is_some_and(|saved| saved.height() >= header.height()) {
            return Ok(());
        }
        let bytes = encode(header);
        write_private(&file, &[&bytes[..], &sha256(&bytes).0].concat())
    }
}
