//! Decides what fits into the blob store, and what is evicted for it.
//!
//! An *upload* is what a client has sent and neither a job nor the registry has named yet. Uploads cost no
//! fee, so those of one account have a quota, and all together get half of the capacity. Beyond that, the oldest
//! uploads of other accounts are evicted: accounts cost little, and refusing the newest would let a few of
//! them keep everybody out. Everything else is the *cache*, which is evicted least recently used
//! first. What an open job or the registry names is never evicted.

use std::collections::BTreeMap;

use palisade_protocol::digest::{Address, Digest};

use super::catalog::{BlobCatalog, BlobKey};
use super::{BlobClass, BlobError, BlobStore, io_error};

#[derive(Clone, Copy, Debug)]
struct UploadedBlob {
    key: BlobKey,
    account: Address,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct EvictionOrder {
    clock: u64,
    /// The position of each entry in `uploads` or in `cache`.
    positions: BTreeMap<BlobKey, u64>,
    uploads: BTreeMap<u64, UploadedBlob>,
    cache: BTreeMap<u64, BlobKey>,
    accounts: BTreeMap<Address, u64>,
    upload_bytes: u64,
}

impl EvictionOrder {
    fn move_to_end(&mut self, key: BlobKey) -> u64 {
        self.remove(&key);
        self.clock += 1;
        self.positions.insert(key, self.clock);
        self.clock
    }

    pub(super) fn add_upload(&mut self, key: BlobKey, account: Address, bytes: u64) {
        let position = self.move_to_end(key);
        self.uploads.insert(position, UploadedBlob { key, account, bytes });
        *self.accounts.entry(account).or_default() += bytes;
        self.upload_bytes += bytes;
    }

    /// Adds an entry to the cache. If it was an upload, it no longer counts against its account.
    pub(super) fn add_cached(&mut self, key: BlobKey) {
        let position = self.move_to_end(key);
        self.cache.insert(position, key);
    }

    pub(super) fn is_upload(&self, key: &BlobKey) -> bool {
        self.positions.get(key).is_some_and(|position| self.uploads.contains_key(position))
    }

    /// Notes a use of a stored entry. Reading an upload does not keep it longer.
    pub(super) fn touch(&mut self, key: BlobKey) {
        if !self.is_upload(&key) {
            self.add_cached(key);
        }
    }

    pub(super) fn remove(&mut self, key: &BlobKey) {
        let Some(position) = self.positions.remove(key) else { return };
        self.cache.remove(&position);
        if let Some(UploadedBlob { account, bytes, .. }) = self.uploads.remove(&position) {
            self.upload_bytes -= bytes;
            match self.held_by(&account) - bytes {
                0 => self.accounts.remove(&account),
                left => self.accounts.insert(account, left),
            };
        }
    }

    fn held_by(&self, account: &Address) -> u64 {
        self.accounts.get(account).copied().unwrap_or(0)
    }

    /// The oldest upload of another account than `own`.
    fn upload_to_evict(&self, own: Option<Address>) -> Option<BlobKey> {
        self.uploads.values().find(|upload| Some(upload.account) != own).map(|upload| upload.key)
    }
}

impl BlobCatalog {
    fn cached_to_evict(&self) -> Option<BlobKey> {
        let is_unused =
            |key: &BlobKey| matches!(key, BlobKey::Manifest(_, root) if !self.is_pinned(root));
        self.order.cache.values().copied().find(is_unused)
    }
}

/// The most that a store may hold if its disk has `usable_bytes` for it beyond the reserve. It leaves
/// an eighth of them to the blocks, because a node with less than the reserve takes no jobs.
#[must_use]
pub fn store_capacity(quota_bytes: u64, usable_bytes: u64) -> u64 {
    quota_bytes.min(usable_bytes / 8 * 7)
}

/// The capacity that a store needs for models of this total length. The largest is on the disk twice
/// while it is assembled, and an eighth of the capacity stays free for the inputs of jobs.
#[must_use]
pub const fn capacity_for_models(total_bytes: u64, largest_bytes: u64) -> u64 {
    total_bytes.saturating_add(largest_bytes).div_ceil(7).saturating_mul(8)
}

impl BlobStore {
    /// The [`store_capacity`] with the disk as it is now; zero if that cannot be measured.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.measure_capacity(&self.catalog()).unwrap_or(0)
    }

    /// Returns whether an input is stored, and makes it the last to be evicted. That protects it from
    /// a flood of uploads between the admission of its job and the next block, which pins it.
    #[must_use]
    pub fn renew_input(&self, root: Digest) -> bool {
        let order = &mut self.catalog().order;
        let key = BlobKey::Manifest(BlobClass::Input, root);
        let Some(position) = order.positions.get(&key) else { return false };
        match order.uploads.get(position).copied() {
            Some(upload) => order.add_upload(key, upload.account, upload.bytes),
            None => order.add_cached(key),
        }
        true
    }

    pub(super) fn measure_capacity(&self, catalog: &BlobCatalog) -> Result<u64, BlobError> {
        let free = (self.0.free_space)(&self.0.layout.dir).map_err(io_error("measure"))?;
        let usable = free.saturating_add(catalog.bytes).saturating_sub(self.0.config.reserve.0);
        Ok(store_capacity(self.0.config.quota_bytes, usable))
    }

    /// Evicts until `needed` more bytes fit. `account` is the client that uploads them.
    pub(super) fn evict_to_fit(
        &self,
        catalog: &mut BlobCatalog,
        needed: u64,
        account: Option<Address>,
    ) -> Result<(), BlobError> {
        let held = account.map(|account| catalog.order.held_by(&account));
        let quota = self.0.upload_quota_bytes.load(std::sync::atomic::Ordering::Relaxed);
        if let Some(held) = held.filter(|held| held + needed > quota) {
            return Err(BlobError::UploadQuota { held, quota });
        }
        loop {
            let capacity = self.measure_capacity(catalog)?;
            let no_space = |used, capacity| BlobError::NoSpace { needed, used, capacity };
            let uploads = catalog.order.upload_bytes;
            let used = catalog.bytes + catalog.promised_bytes;
            let key = match held {
                // Evicting would not help.
                Some(held) if held + needed > capacity / 2 => {
                    return Err(no_space(held, capacity / 2));
                }
                Some(_) if uploads + needed > capacity / 2 => {
                    catalog.order.upload_to_evict(account).ok_or(no_space(uploads, capacity / 2))?
                }
                _ if used + needed > capacity => catalog
                    .cached_to_evict()
                    .or_else(|| catalog.order.upload_to_evict(account))
                    .ok_or(no_space(used, capacity))?,
                _ => return Ok(()),
            };
            catalog.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use palisade_protocol::digest::sha256;
    use palisade_protocol::units::{ByteLen, TimeMs};

    use super::super::{BlobConfig, BlobRetention, CHUNK_BYTES, ChunkSender};
    use super::*;

    const RESERVE: u64 = 32 << 20;

    /// A disk of 48 MiB, on which the file `blocks` lies beside the chunks.
    fn free_space(dir: &Path) -> std::io::Result<u64> {
        let chunks = std::fs::read_dir(dir.join("tmp"))?.count() * CHUNK_BYTES;
        let blocks = dir.join("blocks").metadata().map_or(0, |file| file.len());
        Ok((48 << 20) - chunks as u64 - blocks)
    }

    #[test]
    fn neither_uploads_nor_downloads_take_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let config = BlobConfig {
            dir: dir.path().to_path_buf(),
            quota_bytes: u64::MAX,
            upload_quota_bytes: u64::MAX,
            reserve: ByteLen(RESERVE),
            link_models_from: Vec::new(),
        };
        let store = BlobStore::open_with(config, free_space).unwrap();
        let pinned = [(Digest::ZERO, TimeMs(0))].into();
        store.retain(BlobRetention { pinned, ..BlobRetention::default() });
        let stored_mib = |sender| {
            let fits = |byte: &u8| {
                let chunk = vec![*byte; CHUNK_BYTES];
                match store.put_chunk(sender, sha256(&chunk), &chunk) {
                    Err(BlobError::NoSpace { .. }) => false,
                    outcome => outcome.map(|()| true).unwrap(),
                }
            };
            (0..=u8::MAX).take_while(fits).count() / 4
        };
        assert_eq!(stored_mib(ChunkSender::Client(Address([1; 20]))), 7);
        assert_eq!(stored_mib(ChunkSender::Client(Address([2; 20]))), 7);

        // The store gives way to the blocks, too.
        let blocks = std::fs::File::create(dir.path().join("blocks")).unwrap();
        blocks.set_len(12 << 20).unwrap();
        assert!(free_space(dir.path()).unwrap() < RESERVE);
        let pinned = [(Digest::ZERO, TimeMs(0))].into();
        store.retain(BlobRetention {
            pinned,
            sweep_at: Some(TimeMs(0)),
            ..BlobRetention::default()
        });
        assert!(free_space(dir.path()).unwrap() > RESERVE);

        blocks.set_len(0).unwrap();
        assert_eq!(stored_mib(ChunkSender::Peers(Digest::ZERO)), 14);
        assert_eq!(stored_mib(ChunkSender::Client(Address([3; 20]))), 0);
        assert_eq!(free_space(dir.path()).unwrap(), RESERVE + (2 << 20));
    }
}
