//! Limits the bytes that each account may upload to this node before a job refers to them.
//!
//! Uploads cost no fee, so the routes in `blobs` charge them to a quota. A client uploads a file as
//! chunks, followed by a manifest from which the node assembles the file. An upload stops counting
//! when a job refers to it, or after an hour. From then on only the blob store's own quota applies,
//! which evicts unreferenced blobs.
//!
//! Uploads that no longer count are removed from [`UploadQuotas`] every few seconds, and before
//! an upload is refused.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{ErrorCode, Problem};
use protocol::digest::{Address, Digest};
use protocol::manifest::FileDigest;
use protocol::params::Params;

/// Quota of an account in addition to the largest model and input, for manifests and small files.
const EXTRA_BYTES: u64 = 4 << 20;
/// Quota of all accounts together.
const TOTAL_BYTES: u64 = 6 << 30;
/// Quota that every account has even if [`TOTAL_BYTES`] is used up: a small input and model.
const GUARANTEED_BYTES: u64 = 8 << 20;
/// Minimum charge for an upload, because small files need a directory entry, too.
const UPLOAD_BYTES_MIN: u64 = 16 << 10;
/// Time for which an upload is counted.
const COUNTED_TIME: Duration = Duration::from_secs(3_600);
/// Minimum time between two searches for uploads that no longer count, unless a quota is used up.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
struct Upload {
    bytes: u64,
    since: Instant,
}

#[derive(Debug, Default)]
struct AccountUploads {
    /// By the hash of a chunk, or the manifest root of a file.
    uploads: BTreeMap<Digest, Upload>,
    /// Sum of their bytes.
    bytes: u64,
}

/// The counted uploads of all accounts.
#[derive(Debug)]
pub(crate) struct UploadQuotas {
    /// Quota of each account while the total is not used up.
    account_quota: u64,
    accounts: BTreeMap<Address, AccountUploads>,
    /// Sum of the bytes of all accounts.
    bytes: u64,
    cleaned_at: Option<Instant>,
}

impl UploadQuotas {
    /// Quotas with which an account can upload the largest model and input that the chain allows.
    pub(crate) fn new(params: &Params) -> Self {
        let files = params.model_bytes_max.saturating_add(params.input_bytes_max);
        Self {
            account_quota: files.saturating_add(EXTRA_BYTES),
            accounts: BTreeMap::new(),
            bytes: 0,
            cleaned_at: None,
        }
    }

    fn counted(&self, account: &Address) -> u64 {
        self.accounts.get(account).map_or(0, |own| own.bytes)
    }

    /// The quota of an account that wants to add these bytes.
    fn quota(&self, added_bytes: u64) -> u64 {
        if self.bytes.saturating_add(added_bytes) > TOTAL_BYTES {
            GUARANTEED_BYTES
        } else {
            self.account_quota.max(GUARANTEED_BYTES)
        }
    }

    fn add(&mut self, account: Address, key: Digest, bytes: u64, now: Instant) {
        let own = self.accounts.entry(account).or_default();
        let upload = own.uploads.entry(key).or_insert(Upload { bytes: 0, since: now });
        for sum in [&mut upload.bytes, &mut own.bytes, &mut self.bytes] {
            *sum = sum.saturating_add(bytes);
        }
    }

    /// Charges an upload to the account before it is stored, or fails if the quota is exceeded.
    /// Bytes that are already counted under `key` are not charged again. `is_used` tells whether a
    /// job refers to a root.
    pub(crate) fn count(
        &mut self,
        account: Address,
        key: Digest,
        bytes: u64,
        now: Instant,
        is_used: impl Fn(&Digest) -> bool,
    ) -> Result<(), Problem> {
        let before = self.accounts.get(&account).and_then(|own| own.uploads.get(&key));
        let before = before.map_or(0, |upload| upload.bytes);
        let added_bytes = bytes.max(UPLOAD_BYTES_MIN).saturating_sub(before);
        self.increase(account, key, added_bytes, now, is_used)
    }

    /// Counts a file before it is assembled. A chunk can occur in it many times, so a file can be
    /// much larger than the uploaded chunks.
    pub(crate) fn count_file(
        &mut self,
        account: Address,
        root: Digest,
        file: &FileDigest,
        now: Instant,
        is_used: impl Fn(&Digest) -> bool,
    ) -> Result<(), Problem> {
        self.merge_chunks(account, root, &file.chunks);
        self.count(account, root, file.size, now, is_used)
    }

    /// Adds `added_bytes` to the count of `key`, unless the account would exceed its quota.
    fn increase(
        &mut self,
        account: Address,
        key: Digest,
        added_bytes: u64,
        now: Instant,
        is_used: impl Fn(&Digest) -> bool,
    ) -> Result<(), Problem> {
        let fits = |quotas: &Self| {
            quotas.counted(&account).saturating_add(added_bytes) <= quotas.quota(added_bytes)
        };
        // A job's record stays in the state only for a while, so its files must be looked up in time.
        let is_due = |cleaned_at| now.saturating_duration_since(cleaned_at) >= CLEANUP_INTERVAL;
        if self.cleaned_at.is_none_or(is_due) || !fits(self) {
            self.remove_expired_and_used(now, &is_used);
        }
        if !fits(self) {
            let (counted, quota) = (self.counted(&account), self.quota(added_bytes));
            let text = format!("{counted} bytes not used by a job; the quota is now {quota}");
            return Err(Problem::new(ErrorCode::BlobQuota, text));
        }
        self.add(account, key, added_bytes, now);
        Ok(())
    }

    /// Moves the counted bytes of `chunks` to the entry of their file, `root`. The entries of the
    /// chunks remain with zero bytes, so [`Self::has_uploaded`] still finds them.
    pub(crate) fn merge_chunks(&mut self, account: Address, root: Digest, chunks: &[Digest]) {
        let Some(AccountUploads { uploads, .. }) = self.accounts.get_mut(&account) else {
            return;
        };
        let (mut bytes, mut first_since) = (0_u64, None);
        for hash in chunks {
            if let Some(chunk) = uploads.get_mut(hash) {
                bytes = bytes.saturating_add(std::mem::take(&mut chunk.bytes));
                first_since.get_or_insert(chunk.since);
            }
        }
        let Some(since) = first_since else { return };
        let file = uploads.entry(root).or_insert(Upload { bytes: 0, since });
        file.bytes = file.bytes.saturating_add(bytes);
    }

    /// Removes all that is counted under `key`. Called for a chunk that could not be stored.
    pub(crate) fn remove(&mut self, account: &Address, key: &Digest) {
        if let Some(own) = self.accounts.get_mut(account)
            && let Some(removed) = own.uploads.remove(key)
        {
            own.bytes = own.bytes.saturating_sub(removed.bytes);
            self.bytes = self.bytes.saturating_sub(removed.bytes);
        }
    }

    /// Charges the account for an attempt to assemble a file whose content did not match its
    /// manifest. Unlike with [`Self::count`], repeated attempts add up.
    pub(crate) fn add_failed(&mut self, account: Address, root: Digest, bytes: u64, now: Instant) {
        self.add(account, root, bytes.max(UPLOAD_BYTES_MIN), now);
    }

    /// Whether the table still has an upload of this blob by this account, even an expired one.
    /// `blobs` takes this as proof that the account may read the chunk and use it in a manifest.
    /// Once the entry is removed, the account has to upload a private chunk again to do either.
    pub(crate) fn has_uploaded(&self, account: &Address, key: &Digest) -> bool {
        let uploads = self.accounts.get(account);
        uploads.is_some_and(|own| own.uploads.contains_key(key))
    }

    /// Removes the uploads that are older than [`COUNTED_TIME`] or that a job refers to.
    fn remove_expired_and_used(&mut self, now: Instant, is_used: &impl Fn(&Digest) -> bool) {
        for own in self.accounts.values_mut() {
            own.uploads.retain(|key, upload| {
                now.saturating_duration_since(upload.since) < COUNTED_TIME && !is_used(key)
            });
            own.bytes =
                own.uploads.values().map(|upload| upload.bytes).fold(0, u64::saturating_add);
        }
        self.accounts.retain(|_, own| !own.uploads.is_empty());
        self.bytes = self.accounts.values().map(|own| own.bytes).fold(0, u64::saturating_add);
        self.cleaned_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock;

    const MIB: u64 = 1 << 20;
    /// Quota of an account in these tests: a model of 512 MiB, an input of 84 MiB, `EXTRA_BYTES`.
    const ACCOUNT_BYTES: u64 = 600 * MIB;

    fn uploads() -> UploadQuotas {
        UploadQuotas::new(&Params { input_bytes_max: 84 * MIB, ..Params::local() })
    }

    fn key(number: u64) -> Digest {
        protocol::digest::sha256(&number.to_le_bytes())
    }

    fn account(number: u8) -> Address {
        Address([number; 20])
    }

    fn total_of_account_1(uploads: &UploadQuotas) -> u64 {
        uploads.counted(&account(1))
    }

    /// Goal: uploads count until a job uses them or an hour has passed.
    #[test]
    fn quota_is_freed_by_jobs_and_time() {
        let (mut uploads, now) = (uploads(), clock::instant());
        let add = |uploads: &mut UploadQuotas, number, now, used: Option<Digest>| {
            uploads.count(account(1), key(number), MIB, now, |key| Some(*key) == used)
        };
        let max_uploads = ACCOUNT_BYTES / MIB;
        for number in 0..max_uploads {
            add(&mut uploads, number, now, None).unwrap();
        }
        let refused = add(&mut uploads, max_uploads, now, None).unwrap_err();
        assert_eq!(refused.code, ErrorCode::BlobQuota);
        // Chunks that become part of a file are not counted again.
        let chunks: Vec<Digest> = (0..64).map(key).collect();
        uploads.merge_chunks(account(1), key(1_000), &chunks);
        assert_eq!(total_of_account_1(&uploads), ACCOUNT_BYTES);
        assert!(add(&mut uploads, 2_000, now, None).is_err());
        add(&mut uploads, 2_000, now, Some(key(1_000))).unwrap();
        assert_eq!(total_of_account_1(&uploads), (max_uploads - 63) * MIB);
        for number in 3_000..3_063 {
            add(&mut uploads, number, now, None).unwrap();
        }
        assert!(add(&mut uploads, 4_000, now, None).is_err());
        add(&mut uploads, 4_000, now + COUNTED_TIME, None).unwrap();
    }

    /// Goal: a file is charged its full size, however few chunks were uploaded for it. Method:
    /// files of different lengths that all repeat one chunk.
    #[test]
    fn repeated_chunks_count_each_time() {
        let (mut uploads, now) = (uploads(), clock::instant());
        uploads.count(account(1), key(1), 256 << 10, now, |_| false).unwrap();
        let mut make = |root, mib: u64| {
            let file = FileDigest {
                sha256: key(root + 1_000),
                size: mib * MIB,
                chunks: vec![key(1); usize::try_from(mib * 4).unwrap()],
            };
            uploads.count_file(account(1), key(root), &file, now, |_| false)
        };
        make(10, 500).unwrap();
        make(11, 100).unwrap();
        assert_eq!(make(12, 1).unwrap_err().code, ErrorCode::BlobQuota);
        // Asking again for the same file costs nothing new.
        make(10, 500).unwrap();
        assert_eq!(total_of_account_1(&uploads), ACCOUNT_BYTES);
        assert!(uploads.has_uploaded(&account(1), &key(1)));
        assert!(!uploads.has_uploaded(&account(2), &key(1)));
    }

    /// Goal: the quota also bounds the work for manifests that do not match their file.
    #[test]
    fn failed_files_count_each_time() {
        let (mut uploads, now) = (uploads(), clock::instant());
        let allowed = (0..1_000).take_while(|_| {
            uploads.add_failed(account(1), key(1), 100 * MIB, now);
            uploads.count(account(1), key(2), 1, now, |_| false).is_ok()
        });
        assert_eq!(allowed.count(), 5);
    }

    /// Goal: an account keeps its guaranteed quota when other accounts have used up the total.
    #[test]
    fn each_account_keeps_a_minimum_quota() {
        let (mut uploads, now) = (uploads(), clock::instant());
        for number in 0..40 {
            for chunk in 0..ACCOUNT_BYTES / (4 * MIB) {
                let chunk = key(u64::from(number) * 1_000 + chunk);
                let _full = uploads.count(account(number), chunk, 4 * MIB, now, |_| false);
            }
        }
        let all = uploads.accounts.values().flat_map(|own| own.uploads.values());
        let total: u64 = all.map(|upload| upload.bytes).sum();
        assert_eq!(total, uploads.bytes);
        assert!((TOTAL_BYTES..TOTAL_BYTES + 40 * GUARANTEED_BYTES).contains(&total));
        let stored = (0..1_000).filter(|number| {
            let chunk = key(1_000_000 + number);
            uploads.count(account(99), chunk, 1, now, |_| false).is_ok()
        });
        assert_eq!(stored.count() as u64, GUARANTEED_BYTES / UPLOAD_BYTES_MIN);
    }
}
