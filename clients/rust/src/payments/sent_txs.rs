//! On-disk record of the transactions that were sent and may not be in a block yet. `payments`
//! writes it, and all processes of a user share it.
//!
//! ```text
//! $XDG_STATE_HOME/palisade/sent/<address>.lock          locked while a nonce is chosen and used
//!                              /<address>-<chain>.txt   each transaction as a line in hexadecimal
//! ```
//! The lock gives each transaction its own nonce. The record lets a later command resend a
//! transaction that a node has lost, even if the process that signed it was killed, and detect a
//! node that reports a used nonce as free. The Python client uses the same files
//! (docs/reference/transactions.md).

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::{ErrorCode, Problem};
use keystore::file::{private_dir, read_limited, write_private};
use protocol::digest::{Address, ChainId, TxId};

use super::signed_tx::SignedTx;

/// Maximum size of a file. A file holds about 50 transactions at most, each of up to 64 KiB as
/// text: 16 pending ones (`NONCE_AHEAD_MAX`) and 32 included ones (`decisions::NONCES_KEPT`).
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Age at which the files of other chains are removed. Their transactions have long expired.
const FILE_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Number of digits of the chain id in a file name.
const CHAIN_DIGITS: usize = 16;

/// The directory `palisade/sent` with the lock files and transaction files of all accounts.
#[derive(Clone, Debug)]
pub(crate) struct SentDir(PathBuf);

/// The sent transactions of one account on one chain. It holds the account's lock, so no other
/// process can send a transaction of the account until it is dropped.
#[derive(Debug)]
pub(super) struct SentTxs {
    file: PathBuf,
    txs: Vec<SignedTx>,
    /// The lock file. Closing it releases the lock.
    _lock: File,
}

impl SentDir {
    /// The directory of this user, which does not depend on the home of a node.
    pub(crate) fn of_user() -> Self {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let base = variable("XDG_STATE_HOME").map(PathBuf::from);
        let base = base.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".local/state")));
        let base = base.unwrap_or_else(|| PathBuf::from("."));
        Self(base.join("palisade/sent"))
    }

    pub(crate) fn at(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// Locks the account. Waits while another process holds the lock.
    pub(super) fn lock(&self, chain: &ChainId, account: &Address) -> Result<SentTxs, Problem> {
        let lock = self.lock_file(account)?;
        lock.lock().map_err(|error| self.problem(&error))?;
        let file = self.0.join(format!("{account}-{}", file_suffix(chain)));
        self.remove_old_files(account, &file);
        Ok(SentTxs { txs: read_txs(&file, chain)?, file, _lock: lock })
    }

    /// Removes a transaction that, according to a node, has expired or failed. If the node was
    /// wrong and the nonce is still free, the next transaction reuses the nonce, so at most one of
    /// the two is included.
    pub(super) fn forget(&self, chain: &ChainId, tx: &SignedTx) {
        let sent = self.lock(chain, &tx.signer.address());
        // If the removal fails, the account's next command may resend the transaction.
        drop(sent.and_then(|mut sent| sent.retain(|other| other.id != tx.id)));
    }

    /// Finds a transaction of any account by its id.
    pub(super) fn find(&self, chain: &ChainId, id: &TxId) -> Option<SignedTx> {
        let suffix = format!("-{}", file_suffix(chain));
        let files = fs::read_dir(&self.0).ok()?.filter_map(Result::ok);
        let is_of_chain = |path: &PathBuf| path.to_string_lossy().ends_with(&suffix);
        let files = files.map(|entry| entry.path()).filter(is_of_chain);
        let read = |file: PathBuf| read_txs(&file, chain).unwrap_or_default();
        files.flat_map(read).find(|tx| tx.id == *id)
    }

    fn lock_file(&self, account: &Address) -> Result<File, Problem> {
        private_dir(&self.0).map_err(|problem| problem.hint(HINT))?;
        let mut options = OpenOptions::new();
        let options = options.create(true).truncate(false).write(true).mode(0o600);
        let opened = options.open(self.0.join(format!("{account}.lock")));
        opened.map_err(|error| self.problem(&error))
    }

    /// Removes the files of a locked account for chains that are not used any more, such as former
    /// testnets. Modification times can be wrong, so `current_file` is never removed.
    fn remove_old_files(&self, account: &Address, current_file: &Path) {
        let prefix = format!("{account}-");
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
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
        Problem::new(ErrorCode::StorageFailed, format!("{}: {error}", self.0.display())).hint(HINT)
    }
}

/// Hint for all errors in accessing these files.
const HINT: &str = "Nothing was sent: set XDG_STATE_HOME to a directory that you can write to.";

/// The suffix of the names of a chain's files.
fn file_suffix(chain: &ChainId) -> String {
    let digits: String = chain.to_string().chars().take(CHAIN_DIGITS).collect();
    format!("{digits}.txt")
}

/// Reads the transactions of a file; none if there is no file. Damaged lines are skipped, because
/// they cannot be resent.
fn read_txs(file: &Path, chain: &ChainId) -> Result<Vec<SignedTx>, Problem> {
    let bytes = match read_limited(file, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        // `read_limited` reports a missing file with this code.
        Err(problem) if problem.code == ErrorCode::KeyUnknown => return Ok(Vec::new()),
        // An unreadable file must not count as empty, or the next write would lose its content.
        Err(problem) => {
            return Err(Problem::new(ErrorCode::StorageFailed, problem.detail).hint(HINT));
        }
    };
    let text = String::from_utf8_lossy(&bytes);
    let decoded = text.lines().filter_map(|line| hex::decode(line).ok());
    let txs = decoded.filter_map(|bytes| SignedTx::decode(chain, &bytes));
    Ok(txs.collect())
}

impl SentTxs {
    pub(super) fn txs(&self) -> &[SignedTx] {
        &self.txs
    }

    /// Adds a transaction durably. This must happen before it is sent.
    pub(super) fn add(&mut self, tx: SignedTx) -> Result<(), Problem> {
        self.txs.push(tx);
        self.write().inspect_err(|_| {
            // The failed write may still have stored the transaction, and the next command would
            // then send it, so the file is rewritten without it.
            self.txs.pop();
            drop(self.write());
        })
    }

    /// Removes the transactions that do not satisfy the condition.
    pub(super) fn retain(&mut self, keep: impl Fn(&SignedTx) -> bool) -> Result<(), Problem> {
        let before = self.txs.len();
        self.txs.retain(keep);
        if self.txs.len() == before {
            return Ok(());
        }
        self.write()
    }

    fn write(&self) -> Result<(), Problem> {
        let line = |tx: &SignedTx| format!("{}\n", hex::encode(&tx.bytes));
        let text: String = self.txs.iter().map(line).collect();
        write_private(&self.file, text.as_bytes()).map_err(|problem| problem.hint(HINT))
    }
}

#[cfg(test)]
mod tests {
    use protocol::keys::SecretKey;
    use protocol::tx::{Transfer, TxBody};
    use protocol::units::{Amount, Height};

    use super::*;

    fn payment(chain: &ChainId, key: &SecretKey, nonce: u64) -> SignedTx {
        let body = TxBody::Transfer(Transfer { to: key.public().address(), amount: Amount(1) });
        SignedTx::sign(chain, key, nonce, Height(7), body)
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
            locked.add(tx.clone()).unwrap();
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
        locked.add(payment(&chain, &key, 3)).unwrap();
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
        assert_eq!(sent.lock(&chain, &account).unwrap().txs().len(), 1);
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
        let file = sent.lock(&chain, &account).unwrap().file;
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
        locked.add(tx.clone()).unwrap();
        let line = hex::encode(&tx.bytes);
        let torn = &line[..line.len() - 2];
        fs::write(&locked.file, format!("{torn}\nnot hex\n{line}\n")).unwrap();
        drop(locked);
        assert_eq!(sent.find(&chain, &tx.id), Some(tx));
    }
}
