//! [`Journal`]: what a client must remember so that it never pays twice and never loses an answer.
//!
//! ```text
//! lock the account -> choose a nonce -> sign -> commit -> send -> unlock -> ... -> close the job
//! ```
//! A node sees a transaction only after it is committed, and a caller sees an answer only after its job is
//! closed. The crate `palisade-records` keeps a journal in SQLite or PostgreSQL. Without one, a client
//! keeps its transactions in memory, and no answers.

mod memory;

use std::fmt::Debug;

use palisade_api::Problem;
use palisade_protocol::digest::{Address, ChainId, Digest, JobId, TxId};
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::Amount;

pub use self::memory::MemoryJournal;
use crate::error::Result;
use crate::outcome::{JobResult, ProvenJob};
use crate::signed_tx::SignedTx;

/// Stores the payments of clients, which may run in several processes and on several hosts.
pub trait Journal: Debug + Send + Sync {
    /// Waits until no other client holds the lock of this account, and takes it.
    fn lock(&self, chain: &ChainId, account: &Address) -> Result<Box<dyn AccountLock + '_>>;

    /// The bytes of a stored transaction of any account, unless it was rejected.
    fn find_tx(&self, chain: &ChainId, id: &TxId) -> Result<Option<Vec<u8>>>;

    /// Stores how a job has ended, and forgets its input. This does nothing if the job is closed already,
    /// except that answers may follow [`JobEnding::Unanswered`]. The caller holds no [`AccountLock`].
    fn close_job(&self, job: &JobId, ending: JobEnding<'_>) -> Result<()>;
}

/// The sole right to use the nonces of an account, until it is dropped. A journal may take the lock from
/// a client that hangs, whose commits must then fail.
pub trait AccountLock {
    /// A number that each commit replaces, so that a client knows whether its copy is current. It must be
    /// random, because clients with different journals can share a copy, and 0 before the first commit.
    fn revision(&self) -> u64;

    /// All stored transactions of the account.
    fn transactions(&mut self) -> Result<Vec<StoredTx>>;

    /// Applies all of a change durably, or none of it.
    fn commit(&mut self, change: &Change<'_>) -> Result<(), CommitError>;
}

/// Why [`AccountLock::commit`] has failed, and what that means for its change.
#[derive(Clone, Debug)]
pub enum CommitError {
    /// Nothing was changed, for example because of a limit.
    NotApplied(Problem),
    /// The change may have taken effect, as when the connection breaks during the commit.
    InDoubt(Problem),
}

impl From<CommitError> for Problem {
    fn from(error: CommitError) -> Self {
        let (CommitError::NotApplied(problem) | CommitError::InDoubt(problem)) = error;
        problem
    }
}

/// A transaction that was sent, and that a node may still lose, or report as unused.
#[derive(Clone)]
pub struct StoredTx {
    pub id: TxId,
    pub nonce: u64,
    /// Canonical encoding of the `Signed<Tx>`.
    pub bytes: Vec<u8>,
    /// Whether its sender was told that it was rejected. A faulty node may still have it included.
    pub is_rejected: bool,
    /// The secret of a rejected job. Without it, a retry with equal requests cannot be recognised.
    pub secret: Option<JobSecret>,
}

/// Omits the secret.
impl Debug for StoredTx {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredTx").field("id", &self.id).finish_non_exhaustive()
    }
}

/// What one commit changes about an account.
#[derive(Debug, Default)]
pub struct Change<'a> {
    /// Each is added, or replaces the transaction with its id.
    pub stored: Vec<StoredTx>,
    pub removed: Vec<TxId>,
    /// The payment that is about to be sent. Its transaction is among `stored`.
    pub payment: Option<NewPayment<'a>>,
}

/// A signed transaction that no node has seen yet, or a rejected one that its sender repeats.
#[derive(Clone, Copy, Debug)]
pub struct NewPayment<'a> {
    pub tx: &'a SignedTx,
    /// The most that it can cost, with its fee. Transfers, stakes and deposits are no costs.
    pub cost_max: Amount,
    /// The most that it locks as the deposit on a model.
    pub deposit_max: Amount,
    pub job: Option<NewJob<'a>>,
}

/// The job that a [`NewPayment`] submits.
#[derive(Clone, Copy)]
pub struct NewJob<'a> {
    pub id: JobId,
    pub model: Digest,
    /// The first job of its order, which is the same for all attempts at a request.
    pub first_job: JobId,
    /// The input file, which has the job's secret and its requests.
    pub input: &'a [u8],
    /// The position of each request in its order.
    pub positions: &'a [usize],
}

/// Omits the input.
impl Debug for NewJob<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewJob").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A job that was committed and is not closed, for [`Client::recover_job`](crate::Client::recover_job).
#[derive(Clone)]
pub struct OpenJob {
    pub id: JobId,
    /// Canonical encoding of the `Signed<Tx>`.
    pub tx: Vec<u8>,
    /// `None` if its sender did not want the requests stored, or if one of them was erased.
    pub input: Option<Vec<u8>>,
    /// Whether its sender was told that it was rejected. Nobody else may send it again then.
    pub is_rejected: bool,
}

/// Omits the input.
impl Debug for OpenJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenJob").field("id", &self.id).finish_non_exhaustive()
    }
}

/// How a job has ended.
#[derive(Clone, Copy, Debug)]
pub enum JobEnding<'a> {
    /// Each request has a response, which may be an error. The result has the requests too, unless the
    /// job was recovered without its input.
    Answered(&'a JobResult),
    /// Its statement shows that it has no output.
    Failed(&'a ProvenJob),
    /// Nodes no longer have its output, and this machine cannot compute it. `None` if they do not even have its
    /// statement, so that it is unknown whether it has run.
    Unanswered(Option<&'a ProvenJob>),
    /// It has never run and never will: it has expired, the ledger has refused it, or another
    /// transaction, which is given, has used its nonce.
    Void { replaced_by: Option<TxId> },
}
