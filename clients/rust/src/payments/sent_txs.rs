//! On-disk record of the transactions that were sent and may not be in a block yet. `payments`
//! writes it, and all processes of a user share it.
//!
//! ```text
//! $XDG_STATE_HOME/palisade/sent/<address>.lock          locked while a nonce is chosen and used
//!                              /<address>-<chain>.txt   each transaction as a line in hexadecimal
//! ```
//! The lock gives each transaction its own nonce. The record lets a later command resend a
//! transaction that a node has lost, even if the process that signed it was killed, and detect a
//! node that reports a used nonce as free. All clients of a user share these files
//! (docs/reference/transactions.md).
//!
//! The line of a [`Rejected`] transaction is `rejected <transaction> [<job secret>]`.
//!
//! A file is either appended to or replaced, never edited. So a process can tell from its inode and
//! length that nobody else has written it, and then need neither read it nor ask a node for a nonce.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_keystore::file::{private_dir, read_limited, write_private};
use palisade_protocol::digest::{Address, ChainId, TxId};
use palisade_protocol::job::JobSecret;

use super::decisions::AccountView;
use super::signed_tx::SignedTx;
use crate::lock;

/// Maximum size of a file. It holds the pending transactions (`NONCE_AHEAD_MAX`) and the last
/// included ones (`decisions::NONCES_KEPT`), most of which have about 1 KiB as text.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Age at which the files of other chains are removed. Their transactions have long expired.
const FILE_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Number of digits of the chain id in a file name.
const CHAIN_DIGITS: usize = 16;

/// The most rejected transactions in a file. The oldest is dropped first.
const REJECTED_MAX: usize = 1_024;
const REJECTED_PREFIX: &str = "rejected ";

/// A transaction whose sender was told that it was rejected. A faulty node may still have it included.
/// It does not hold its nonce, and is sent again only if the payment is retried.
#[derive(Clone, Debug)]
pub(crate) struct Rejected {
    pub(crate) tx: SignedTx,
    /// The secret that the client drew for a job. Without it, an equal input cannot be recognised.
    pub(crate) secret: Option<JobSecret>,
}

impl Rejected {
    fn parse(line: &str, chain: &ChainId) -> Option<Self> {
        let mut words = line.strip_prefix(REJECTED_PREFIX)?.split(' ').map(hex::decode);
        let tx = SignedTx::decode(chain, &words.next()?.ok()?)?;
        Some(Self { tx, secret: words.next().and_then(|bytes| JobSecret::of_bundle(&bytes.ok()?)) })
    }

    fn to_line(&self) -> String {
        let secret = self.secret.map(|secret| format!(" {}", hex::encode(secret.0)));
        format!("{REJECTED_PREFIX}{}{}\n", hex::encode(&self.tx.bytes), secret.unwrap_or_default())
    }
}

/// The directory `palisade/sent` with the lock files and transaction files of all accounts.
#[derive(Clone, Debug)]
pub(crate) struct SentDir {
    path: PathBuf,
    /// What this process knows about the files that are not locked by it, by path.
    known: Arc<Mutex<BTreeMap<PathBuf, Contents>>>,
    /// The transactions of this process that have the nonce of a rejected one.
    rivals: Arc<Mutex<BTreeSet<TxId>>>,
}

/// A file as this process has last read or written it.
#[derive(Debug, Default)]
struct Contents {
    txs: Vec<SignedTx>,
    rejected: Vec<Rejected>,
    /// The file and its length, if lines can be appended to it. It is kept open so that no other
    /// file can get its inode.
    open: Option<(File, u64)>,
    /// The last proven state of the account, and until when that is used.
    view: Option<(AccountView, Deadline)>,
}

/// The sent transactions of one account on one chain. It holds the account's lock, so no other
/// thread or process can send a transaction of the account until it is dropped.
#[derive(Debug)]
pub(super) struct SentTxs<'a> {
    dir: &'a SentDir,
    file: PathBuf,
    contents: Contents,
    /// The lock file. Closing it releases the lock.
    _lock: File,
}

impl Contents {
    /// Reads a file; it is empty if there is none. Damaged lines are skipped, because they cannot be
    /// resent.
    fn read(file: &Path, chain: &ChainId) -> Result<Self, Problem> {
        let bytes = match read_limited(file, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            // `read_limited` reports a missing file with this code.
            Err(problem) if problem.code == ErrorCode::KeyUnknown => return Ok(Self::default()),
            // An unreadable file must not count as empty, or the next write would lose its content.
            Err(problem) => {
                return Err(Problem::new(ErrorCode::StorageFailed, problem.detail).hint(HINT));
            }
        };
        let text = String::from_utf8_lossy(&bytes);
        let decoded = text.lines().filter_map(|line| hex::decode(line).ok());
        let txs = decoded.filter_map(|bytes| SignedTx::decode(chain, &bytes)).collect();
        // A line that is appended to a torn one would be lost with it.
        let open = text.ends_with('\n').then(|| open_to_append(file)).flatten();
        let rejected = text.lines().filter_map(|line| Rejected::parse(line, chain)).collect();
        Ok(Self { txs, rejected, open, view: None })
    }

    fn is_current(&self, path: &Path) -> bool {
        let (Some((file, length)), Ok(found)) = (&self.open, fs::metadata(path)) else {
            return false;
        };
        found.len() == *length && file.metadata().is_ok_and(|own| own.ino() == found.ino())
    }
}

fn open_to_append(path: &Path) -> Option<(File, u64)> {
    let file = OpenOptions::new().append(true).open(path).ok()?;
    let length = file.metadata().ok()?.len();
    Some((file, length))
}

impl SentDir {
    pub(crate) fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), known: Arc::default(), rivals: Arc::default() }
    }

    /// Locks the account. Waits while another process holds the lock.
    pub(super) fn lock(&self, chain: &ChainId, account: &Address) -> Result<SentTxs<'_>, Problem> {
        let lock_file = self.lock_file(account)?;
        lock_file.lock().map_err(|error| self.problem(&error))?;
        let file = self.path.join(format!("{account}-{}", file_suffix(chain)));
        let known = lock(&self.known).remove(&file);
        let contents = match known {
            Some(known) if known.is_current(&file) => known,
            known => {
                self.remove_old_files(account, &file);
                let mut contents = Contents::read(&file, chain)?;
                let txs = known.into_iter().flat_map(|known| known.txs);
                let mut inputs: BTreeMap<TxId, _> = txs.map(|tx| (tx.id, tx.input)).collect();
                for tx in &mut contents.txs {
                    tx.input = inputs.remove(&tx.id).flatten();
                }
                contents
            }
        };
        Ok(SentTxs { dir: self, file, contents, _lock: lock_file })
    }

    /// Makes the next payment of an account ask a node for its nonce.
    pub(crate) fn forget_view(&self, chain: &ChainId, account: &Address) {
        // If this fails, so does the next payment.
        drop(self.lock(chain, account).map(|mut sent| sent.forget_view()));
    }

    /// Removes a transaction that is proven to have expired.
    pub(super) fn forget(&self, chain: &ChainId, tx: &SignedTx) {
        let sent = self.lock(chain, &tx.signer.address());
        // If the removal fails, the account's next command may resend the transaction.
        drop(sent.and_then(|mut sent| {
            sent.forget_view();
            sent.retain(|other| other.id != tx.id)
        }));
    }

    /// Removes the rejected transactions whose nonce `tx` has taken, if `is_committed` proves that.
    /// By the time that a retry needs their outcome, nodes may have pruned the block.
    pub(crate) fn drop_rivals(
        &self,
        chain: &ChainId,
        tx: &SignedTx,
        is_committed: impl FnOnce() -> bool,
    ) {
        let has_rivals = lock(&self.rivals).remove(&tx.id);
        if has_rivals
            && is_committed()
            && let Ok(mut sent) = self.lock(chain, &tx.signer.address())
        {
            sent.contents.rejected.retain(|other| other.tx.nonce != tx.nonce);
            drop(sent.replace());
        }
    }

    /// Finds a transaction of any account by its id.
    pub(super) fn find(&self, chain: &ChainId, id: &TxId) -> Option<SignedTx> {
        let suffix = format!("-{}", file_suffix(chain));
        let files = fs::read_dir(&self.path).ok()?.filter_map(Result::ok);
        let is_of_chain = |path: &PathBuf| path.to_string_lossy().ends_with(&suffix);
        let files = files.map(|entry| entry.path()).filter(is_of_chain);
        let read = |file: PathBuf| Contents::read(&file, chain).unwrap_or_default().txs;
        files.flat_map(read).find(|tx| tx.id == *id)
    }

    fn lock_file(&self, account: &Address) -> Result<File, Problem> {
        private_dir(&self.path).map_err(|problem| problem.hint(HINT))?;
        let mut options = OpenOptions::new();
        let options = options.create(true).truncate(false).write(true).mode(0o600);
        let opened = options.open(self.path.join(format!("{account}.lock")));
        opened.map_err(|error| self.problem(&error))
    }

    /// Removes the files of a locked account for chains that are not used any more, such as former
    /// testnets. Modification times can be wrong, so `current_file` is never removed.
    fn remove_old_files(&self, account: &Address, current_file: &Path) {
        let prefix = format!("{account}-");
        let files = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let is_old = |file: &fs::DirEntry| {
            let age = file.metadata().and_then(|data| data.modified());
            let age = age.ok().and_then(|time| time.elapsed().ok());
            age.is_some_and(|age| age > FILE_AGE_MAX)
        };
        let is_unused = |file: &fs::DirEntry| {
            file.file_name().to_string_lossy().starts_with(&prefix) && file.path() != current_file
        };
        for file in files.filter(is_unused).filter(is_old) {
            drop(fs::remove_file(file.path()));
        }
    }

    fn problem(&self, error: &std::io::Error) -> Problem {
        Problem::new(ErrorCode::StorageFailed, format!("{}: {error}", self.path.display()))
            .hint(HINT)
    }
}

/// Hint for all errors in accessing these files.
const HINT: &str = "Nothing was sent: set XDG_STATE_HOME to a directory that you can write to.";

/// The suffix of the names of a chain's files.
pub(crate) fn file_suffix(chain: &ChainId) -> String {
    let digits: String = chain.to_string().chars().take(CHAIN_DIGITS).collect();
    format!("{digits}.txt")
}

impl SentTxs<'_> {
    pub(super) fn txs(&self) -> &[SignedTx] {
        &self.contents.txs
    }

    pub(super) fn rejected(&self) -> &[Rejected] {
        &self.contents.rejected
    }

    /// The view of [`Self::keep_view`], unless it is too old or another process has paid since.
    pub(super) fn view(&self) -> Option<AccountView> {
        self.contents.view.filter(|(_, until)| !until.passed()).map(|(view, _)| view)
    }

    pub(super) fn keep_view(&mut self, view: AccountView, until: Deadline) {
        self.contents.view = Some((view, until));
        // Inputs take much more memory than their transactions, and included ones are not needed.
        let included = self.contents.txs.iter_mut().filter(|tx| tx.nonce < view.nonce);
        included.for_each(|tx| tx.input = None);
    }

    pub(super) fn forget_view(&mut self) {
        self.contents.view = None;
    }

    /// Adds transactions durably, with one sync for all. This must happen before they are sent.
    pub(super) fn add(&mut self, txs: &[SignedTx]) -> Result<(), Problem> {
        let before = self.contents.txs.len();
        self.contents.txs.extend_from_slice(txs);
        let is_resent = |earlier: &mut Rejected| txs.iter().any(|tx| tx.id == earlier.tx.id);
        let resent: Vec<_> = self.contents.rejected.extract_if(.., is_resent).collect();
        let is_rival = |tx: &&SignedTx| self.rejected().iter().any(|it| it.tx.nonce == tx.nonce);
        lock(&self.dir.rivals).extend(txs.iter().filter(is_rival).map(|tx| tx.id));
        let written = match self.contents.open.as_mut().filter(|_| resent.is_empty()) {
            Some((file, length)) => {
                let text = to_lines(txs);
                *length += text.len() as u64;
                let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_data());
                written.map_err(|error| self.dir.problem(&error))
            }
            None => self.replace(),
        };
        written.inspect_err(|_| {
            // The failed write may still have stored the transactions, and the next command would
            // then send them, so the file is rewritten without them.
            self.contents.txs.truncate(before);
            self.contents.rejected.extend(resent);
            drop(self.replace());
        })
    }

    /// Marks transactions as rejected, which frees their nonces.
    pub(super) fn reject(&mut self, new: Vec<Rejected>) -> Result<(), Problem> {
        if new.is_empty() {
            return Ok(());
        }
        let Contents { txs, rejected, .. } = &mut self.contents;
        txs.retain(|tx| new.iter().all(|new| new.tx.id != tx.id));
        lock(&self.dir.rivals).retain(|id| new.iter().all(|new| new.tx.id != *id));
        rejected.extend(new);
        rejected.drain(..rejected.len().saturating_sub(REJECTED_MAX));
        self.replace()
    }

    /// Removes the transactions that are no longer needed.
    pub(super) fn prune(&mut self, view: &AccountView) -> Result<(), Problem> {
        let Contents { txs, rejected, .. } = &mut self.contents;
        let before = txs.len() + rejected.len();
        txs.retain(|tx| view.must_keep(tx));
        rejected.retain(|earlier| view.must_keep_rejected(&earlier.tx));
        if txs.len() + rejected.len() == before { Ok(()) } else { self.replace() }
    }

    /// Removes the transactions that do not satisfy the condition.
    pub(super) fn retain(&mut self, keep: impl Fn(&SignedTx) -> bool) -> Result<(), Problem> {
        let before = self.contents.txs.len();
        self.contents.txs.retain(keep);
        if self.contents.txs.len() == before {
            return Ok(());
        }
        self.replace()
    }

    fn replace(&mut self) -> Result<(), Problem> {
        // After a failure the file is read again, because it may have either content.
        self.contents.open = None;
        let mut text = to_lines(&self.contents.txs);
        text.extend(self.contents.rejected.iter().map(Rejected::to_line));
        write_private(&self.file, text.as_bytes()).map_err(|problem| problem.hint(HINT))?;
        self.contents.open = open_to_append(&self.file);
        Ok(())
    }
}

impl Drop for SentTxs<'_> {
    fn drop(&mut self) {
        lock(&self.dir.known).insert(self.file.clone(), std::mem::take(&mut self.contents));
    }
}

fn to_lines(txs: &[SignedTx]) -> String {
    txs.iter().map(|tx| hex::encode(&tx.bytes) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::tx::{Transfer, TxBody};
    use palisade_protocol::units::{Amount, Height};

    use super::*;

    fn payment(chain: &ChainId, key: &SecretKey, nonce: u64) -> SignedTx {
        let body = TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(1) });
        SignedTx::sign(chain, key, nonce, Height(7), 200, body)
    }

    #[test]
    fn sent_transactions_are_found_by_other_processes() {
        let dir = tempfile::tempdir().unwrap();
        let sent = SentDir::at(&dir.path().join("new/sent"));
        let (one, other) = (ChainId::of_genesis(b"one"), ChainId::of_genesis(b"other"));
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let account = key.public().address();
        let txs = [0, 1].map(|nonce| payment(&one, &key, nonce));
        let mut locked = sent.lock(&one, &account).unwrap();
        for tx in &txs {
            locked.add(std::slice::from_ref(tx)).unwrap();
        }
        drop(locked);
        assert_eq!(sent.find(&one, &txs[1].id), Some(txs[1].clone()));
        assert_eq!(sent.find(&other, &txs[1].id), None);
        let mut locked = sent.lock(&one, &account).unwrap();
        assert_eq!(locked.txs(), txs);
        locked.retain(|tx| tx.nonce > 0).unwrap();
        drop(locked);
        assert_eq!(sent.lock(&one, &account).unwrap().txs(), &txs[1..]);
    }

    #[test]
    fn files_of_former_chains_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let sent = SentDir::at(dir.path());
        let chain = ChainId::of_genesis(b"one");
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let account = key.public().address();
        let mut locked = sent.lock(&chain, &account).unwrap();
        locked.add(&[payment(&chain, &key, 3)]).unwrap();
        let current_file = locked.file.clone();
        drop(locked);
        let names = [
            format!("{account}-old.txt"),
            format!("{account}-new.txt"),
            "other-old.txt".to_owned(),
        ];
        let [old, new, other] = names.map(|name| dir.path().join(name));
        for path in [&old, &new, &other] {
            fs::write(path, "").unwrap();
        }
        for path in [&old, &other, &current_file] {
            let file = OpenOptions::new().write(true).open(path).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        assert_eq!(SentDir::at(dir.path()).lock(&chain, &account).unwrap().txs().len(), 1);
        assert!(!old.exists() && new.exists());
        assert!(other.exists(), "its account is not locked");
    }

    /// Goal: a read error is reported, so that no stored transaction is lost and no nonce is
    /// reused.
    #[test]
    fn an_unreadable_file_is_not_an_empty_one() {
        let dir = tempfile::tempdir().unwrap();
        let sent = SentDir::at(dir.path());
        let chain = ChainId::of_genesis(b"one");
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let account = key.public().address();
        let file = sent.lock(&chain, &account).unwrap().file.clone();
        fs::create_dir(file).unwrap();
        let problem = sent.lock(&chain, &account).unwrap_err();
        assert_eq!(problem.code, ErrorCode::StorageFailed);
        assert!(problem.hint.contains("Nothing was sent"));
    }

    #[test]
    fn damaged_lines_are_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let sent = SentDir::at(dir.path());
        let chain = ChainId::of_genesis(b"one");
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let tx = payment(&chain, &key, 3);
        let mut locked = sent.lock(&chain, &key.public().address()).unwrap();
        locked.add(std::slice::from_ref(&tx)).unwrap();
        let line = hex::encode(&tx.bytes);
        let torn = &line[..line.len() - 2];
        fs::write(&locked.file, format!("{torn}\nnot hex\n{line}\n{torn}")).unwrap();
        drop(locked);
        let next = [payment(&chain, &key, 4)];
        sent.lock(&chain, &key.public().address()).unwrap().add(&next).unwrap();
        for tx in [&tx, &next[0]] {
            assert_eq!(sent.find(&chain, &tx.id).as_ref(), Some(tx));
        }
    }

    #[test]
    fn nonces_are_counted_locally_only_while_no_other_process_pays() {
        let dir = tempfile::tempdir().unwrap();
        let (own, other) = (SentDir::at(dir.path()), SentDir::at(dir.path()));
        let chain = ChainId::of_genesis(b"one");
        let key = SecretKey::from_bytes(&[1; 32]).unwrap();
        let account = key.public().address();
        let view = AccountView { height: Height(7), nonce: 0 };
        let pay = |dir: &SentDir, nonce| {
            let mut locked = dir.lock(&chain, &account).unwrap();
            let had_view = locked.view().is_some();
            locked.keep_view(view, Deadline::after(Duration::MAX));
            locked.add(&[payment(&chain, &key, nonce)]).unwrap();
            had_view
        };
        let had_view = [pay(&own, 0), pay(&own, 1), pay(&other, 2), pay(&own, 3), pay(&own, 4)];
        assert_eq!(had_view, [false, true, false, false, true]);
        // The other process leaves a file of the same length.
        other.lock(&chain, &account).unwrap().retain(|tx| tx.nonce > 0).unwrap();
        pay(&other, 5);
        assert!(!pay(&own, 6));
        assert_eq!(own.lock(&chain, &account).unwrap().txs().len(), 6);
    }
}
