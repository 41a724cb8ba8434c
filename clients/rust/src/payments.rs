//! Sends transactions, each with its own nonce, and waits until a block includes them.
//!
//! Once a transaction was sent, no replacement is signed while both could be included. Instead the
//! same bytes are sent again, if necessary to other nodes; the chain includes them only once.
//! Errors after the first send contain the id of the transaction. The pure decisions are in
//! `decisions`, and the record of sent transactions is in `sent_txs`.

mod decisions;
mod nonce_spender;
mod sent_txs;
mod signed_tx;
mod tx_errors;

use api::txs::{
    Simulation, Transaction, TransactionId, TransactionResult, TransactionSchema, TransactionStatus,
};
use api::{ErrorCode, Problem, refuse};
use protocol::digest::{Address, JobId, TxId};
use protocol::signed::Signed;
use protocol::tx::{Transfer, Tx, TxBody};
use protocol::units::{Amount, Height};

pub(crate) use self::decisions::is_retryable;
use self::decisions::{
    AccountView, NonceStep, SendError, SentStep, after_send_error, after_unknown, is_refusal,
    next_nonce,
};
pub(crate) use self::sent_txs::SentDir;
use self::sent_txs::SentTxs;
pub use self::signed_tx::SignedTx;
use self::tx_errors::{expired, in_doubt, refused, require_applied};
use crate::clock::Deadline;
use crate::transport::{FAULTY_NODE_HINT, POLL_INTERVAL};
use crate::{Client, Result, Transport, Wallet};

/// Number of turns that nodes get to have a transaction included before the wait for it ends.
const TURNS: u32 = 6;

/// The block that includes a transaction. This is the word of a node, not a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    pub height: Height,
    /// `None` if the node has synced later and does not know the result.
    pub result: Option<TransactionResult>,
}

/// Final state of a sent transaction.
enum TxOutcome {
    /// A block has the transaction. The value is the node's report about it. If it was found
    /// only by searching the blocks, the value has no `result`, and it counts as applied even if
    /// the ledger has refused it.
    Included(Transaction),
    /// A block with a verified commit certificate has this other transaction with the same nonce.
    Replaced(TxId),
    /// The chain has passed the last height that could include it.
    Expired,
}

impl TxOutcome {
    /// Whether a node claims without proof that the transaction had no effect.
    fn is_unproven(&self) -> bool {
        match self {
            Self::Included(found) => matches!(found.result, Some(TransactionResult::Failed { .. })),
            Self::Replaced(_) => false,
            Self::Expired => true,
        }
    }
}

impl Client {
    /// Sends `amount` to another account.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub fn transfer(
        &self,
        wallet: &Wallet,
        to: Address,
        amount: Amount,
    ) -> Result<(SignedTx, Inclusion)> {
        self.transact(wallet, |_| Ok(TxBody::Transfer(Transfer { to, amount })))
    }

    /// Signs and sends a transaction, and waits until a block includes it. `body` builds the
    /// transaction body for a nonce, and is called again with a new nonce if another transaction has
    /// used the first.
    ///
    /// # Errors
    /// `tx.in_doubt` if the transaction was sent and may still be included: do not pay again before
    /// [`Self::resume`] has told its outcome. A transaction that is included but not applied by the
    /// ledger is an error too.
    pub fn transact(
        &self,
        wallet: &Wallet,
        mut body: impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<(SignedTx, Inclusion)> {
        loop {
            let tx = self.send_next(wallet, &mut body)?;
            match self.follow(&tx)? {
                TxOutcome::Included(found) => return Ok((tx, require_applied(&found)?)),
                TxOutcome::Replaced(other) => {
                    self.transport
                        .progress(&format!("{other} used nonce {}: signing again", tx.nonce));
                }
                TxOutcome::Expired => return Err(expired(&tx)),
            }
        }
    }

    /// Waits for a transaction that was sent earlier, and sends it again if it is in this user's
    /// record and a node has lost it. Fails unless it took effect. A prefix of the id is enough once
    /// it is included. The job that it submitted is verified as in [`Transport::tx_with_job`].
    pub fn resume(&self, id: &str) -> Result<Transaction> {
        let id = id.parse().or_else(|_| self.transport.tx(id).map(|found| found.id))?;
        let found = match self.sent.find(&self.genesis.chain_id, &id) {
            None => self.transport.wait_until_included(&id)?,
            Some(tx) => match self.follow(&tx)? {
                TxOutcome::Included(found) => found,
                TxOutcome::Replaced(other) => refuse!(
                    ErrorCode::TxStaleNonce,
                    "transaction {id} can never be included and paid nothing: {other} used nonce {}",
                    tx.nonce
                ),
                TxOutcome::Expired => return Err(expired(&tx)),
            },
        };
        require_applied(&found)?;
        self.transport.check_job(found).map_err(|problem| in_doubt(&id, None, &problem))
    }

    /// The error for a transaction that a node does not know. If this user has sent it, the error is
    /// `tx.in_doubt`: it may still be included, because the next payment of its account resends it.
    #[must_use]
    pub fn unknown_tx_error(&self, id: &TxId) -> Problem {
        match self.sent.find(&self.genesis.chain_id, id) {
            Some(tx) => {
                let cause = Problem::new(ErrorCode::TxUnknown, "the node does not know it");
                in_doubt(id, Some(tx.valid_until), &cause)
            }
            None => Problem::new(ErrorCode::TxUnknown, id),
        }
    }

    /// Sends a transaction that was signed elsewhere, without waiting for a block.
    ///
    /// # Errors
    /// `tx.in_doubt`, with the id, if sending fails but the transaction may still be included.
    pub fn send_signed(&self, bytes: &[u8]) -> Result<TransactionId> {
        let signed = decode(bytes)?;
        let id = signed.tx_id(&self.genesis.chain_id);
        self.transport.send_tx(&id, bytes).map_err(|error| {
            if is_refusal(&error) {
                error
            } else {
                in_doubt(&id, Some(signed.message.valid_until), &error)
            }
        })
    }

    /// Asks a node what a signed transaction would cause now, without sending it.
    pub fn simulate(&self, bytes: &[u8]) -> Result<Simulation> {
        self.transport.simulate_tx(&decode(bytes)?.tx_id(&self.genesis.chain_id), bytes)
    }

    /// Signs and sends the account's next transaction. Other processes of this user wait meanwhile.
    /// It also succeeds if sending has failed without a final rejection: `follow` then resends the
    /// transaction or finds its outcome.
    fn send_next(
        &self,
        wallet: &Wallet,
        body: &mut impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<SignedTx> {
        let account = wallet.address();
        // Wait before taking the lock, so that a node that is down does not block other processes.
        self.transport.wait_until_ready()?;
        let mut sent = self.sent.lock(&self.genesis.chain_id, &account)?;
        let view = self.wait_for_nonce(&account, &mut sent)?;
        let nonce = view.next_nonce;
        let tx =
            SignedTx::sign(&self.genesis.chain_id, &wallet.key, nonce, view.height, body(nonce)?);
        self.transport.progress(&format!("transaction {}", tx.id));
        // Once the transaction is recorded, a later command can resend it if this process is
        // killed.
        sent.add(tx.clone())?;
        let Err(error) = self.transport.send_tx(&tx.id, &tx.bytes) else {
            return Ok(tx);
        };
        match after_send_error(&error) {
            SendError::InDoubt => {
                self.transport.advance();
                Ok(tx)
            }
            SendError::Refused if self.is_accepted_by_another_node(&tx) => Ok(tx),
            SendError::Refused => match sent.retain(|other| other.id != tx.id) {
                Ok(()) => Err(refused(&tx, error)),
                // The transaction is still recorded, so the next command resends it.
                Err(_) => Err(in_doubt(&tx.id, Some(tx.valid_until), &error)),
            },
        }
    }

    /// Offers a transaction that the current node has refused to the next ready node. Returns
    /// `false` if that node refuses it too, or if no other node is ready.
    ///
    /// A faulty node could refuse a transaction and still get it included after the user has paid
    /// again, so a second node is asked. If that node does not answer, it may have accepted the
    /// transaction, and the result is `true`. Nodes that are not ready are skipped, so that a node
    /// that is merely down does not turn a refusal into doubt.
    fn is_accepted_by_another_node(&self, tx: &SignedTx) -> bool {
        for _ in 1..self.transport.node_count() {
            self.transport.advance();
            if self.transport.check_ready().is_ok() {
                return !self.resend_is_refused(tx);
            }
        }
        false
    }

    /// Sends a transaction again, and returns whether the current node has refused it.
    fn resend_is_refused(&self, tx: &SignedTx) -> bool {
        let error = self.transport.send_tx(&tx.id, &tx.bytes).err();
        error.is_some_and(|error| after_send_error(&error) == SendError::Refused)
    }

    /// Waits for a free nonce, and resends earlier transactions that the node lacks.
    fn wait_for_nonce(&self, account: &Address, sent: &mut SentTxs) -> Result<AccountView> {
        let deadline = Deadline::after(self.transport.timeouts().retry);
        loop {
            self.transport.wait_until_ready()?;
            let view = match self.view(account) {
                Ok(view) => view,
                Err(error) if deadline.passed() || !is_retryable(&error, true) => {
                    return Err(error);
                }
                Err(_) => {
                    std::thread::sleep(POLL_INTERVAL);
                    continue;
                }
            };
            sent.retain(|tx| view.must_keep(tx))?;
            let refused_id = match next_nonce(&view, sent.txs()) {
                NonceStep::Use(_) => return Ok(view),
                NonceStep::Wait => None,
                NonceStep::SendAgain(tx) => {
                    let is_refused =
                        self.resend_is_refused(tx) && !self.is_accepted_by_another_node(tx);
                    is_refused.then_some(tx.id)
                }
            };
            if let Some(id) = refused_id {
                // The new transaction reuses the refused one's nonce, so at most one is included.
                sent.retain(|tx| tx.id != id)?;
                continue;
            }
            if deadline.passed() {
                let (next, nonce) = (view.next_nonce, view.nonce);
                refuse!(
                    ErrorCode::MempoolSignerFull,
                    "{account} has no free nonce: next is {next} in the mempool, {nonce} on the chain"
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Fetches the height of the current node, and then the nonces of the account.
    fn view(&self, account: &Address) -> Result<AccountView> {
        let height = self.height()?;
        let account = self.transport.account(account)?;
        let nonce = account.nonce;
        Ok(AccountView { height, nonce, next_nonce: account.next_nonce.max(nonce) })
    }

    /// Waits for the final state of a transaction. After the timeout, the error says that it may
    /// still be included. A claim that the transaction expired or failed is accepted only from two
    /// different nodes, unless just one node is known.
    ///
    /// A node can keep a transaction pending for ever: it may be faulty, or have had no peer to pass
    /// it to. So each node gets only a part of the time, and then the next one gets the transaction.
    fn follow(&self, tx: &SignedTx) -> Result<TxOutcome> {
        let timeout = self.transport.timeouts().retry;
        let deadline = Deadline::after(timeout);
        let mut turn = Deadline::after(timeout / TURNS);
        // The first node that has claimed that the transaction expired or failed.
        let mut first_claimant: Option<&str> = None;
        loop {
            let node = self.transport.url();
            let outcome = self.find_outcome(tx);
            let is_unproven = matches!(&outcome, Ok(Some(outcome)) if outcome.is_unproven());
            let has_other_nodes = self.transport.node_count() > 1;
            let is_unconfirmed =
                is_unproven && has_other_nodes && *first_claimant.get_or_insert(node) == node;
            // Without a final outcome, the match yields the error to report if the time is up.
            let error = match outcome {
                _ if is_unconfirmed => {
                    self.transport.advance();
                    let text =
                        format!("no other node confirms {node}'s claim that nothing was paid");
                    Problem::new(ErrorCode::ApiTimeout, text)
                }
                Ok(Some(TxOutcome::Included(found))) => {
                    if let Some(height) = found.height {
                        self.transport.record_height(height);
                    }
                    if is_unproven {
                        self.sent.forget(&self.genesis.chain_id, tx);
                    }
                    return Ok(TxOutcome::Included(found));
                }
                Ok(Some(TxOutcome::Expired)) => {
                    self.sent.forget(&self.genesis.chain_id, tx);
                    return Ok(TxOutcome::Expired);
                }
                Ok(Some(outcome)) => return Ok(outcome),
                Ok(None) => {
                    let error = self.transport.timeout_error();
                    if turn.passed() {
                        self.transport.advance();
                        turn = Deadline::after(timeout / TURNS);
                    }
                    error
                }
                Err(error) => {
                    self.transport.advance();
                    error
                }
            };
            if deadline.passed() {
                return Err(in_doubt(&tx.id, Some(tx.valid_until), &error));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Asks the current node for the final state of a transaction; `None` if it has none yet.
    /// Resends the transaction if the node lacks it.
    fn find_outcome(&self, tx: &SignedTx) -> Result<Option<TxOutcome>> {
        let look_up = || self.transport.tx(&tx.id.to_string());
        let outcome_of = |found: Transaction| {
            (found.status == TransactionStatus::Included).then_some(TxOutcome::Included(found))
        };
        let found = look_up()?;
        if found.status != TransactionStatus::Unknown {
            return Ok(outcome_of(found));
        }
        self.transport.check_ready()?;
        // `after_unknown` needs a view that is older than the answer "unknown", so the transaction
        // is looked up again after the view is read.
        let view = self.view(&tx.signer.address())?;
        let found = look_up()?;
        if found.status != TransactionStatus::Unknown {
            return Ok(outcome_of(found));
        }
        match after_unknown(tx, &view) {
            SentStep::SendAgain => self.transport.send_tx(&tx.id, &tx.bytes).map(|_| None),
            SentStep::Expired => Ok(Some(TxOutcome::Expired)),
            SentStep::FindSpender => Ok(Some(match self.find_spender(tx, view.height)? {
                Some((height, id)) if id == tx.id => {
                    TxOutcome::Included(found_in_block(id, height))
                }
                Some((_, other)) => TxOutcome::Replaced(other),
                None => TxOutcome::Expired,
            })),
        }
    }
}

impl Transport {
    /// Waits until a block has a transaction of which only the id is known, such as the faucet's.
    /// Unlike [`Client::resume`], this cannot resend the transaction, and accepts the answer of one
    /// node. Fails unless it took effect.
    pub fn wait_for_inclusion(&self, id: &TxId) -> Result<Inclusion> {
        require_applied(&self.wait_until_included(id)?)
    }

    fn wait_until_included(&self, id: &TxId) -> Result<Transaction> {
        let deadline = Deadline::after(self.timeouts().retry);
        loop {
            let found = self.repeat(|| self.check_ready().and_then(|()| self.tx(&id.to_string())));
            let found = found.map_err(|error| in_doubt(id, None, &error))?;
            match found.status {
                TransactionStatus::Included => return Ok(found),
                TransactionStatus::Unknown => {
                    refuse!(ErrorCode::TxUnknown, "{id} is not in a block or in the mempool")
                }
                _ if deadline.passed() => return Err(in_doubt(id, None, &self.timeout_error())),
                TransactionStatus::Pending => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// As [`Self::tx`], but `job` is verified, so that a node cannot direct the user to the result
    /// of another job. It is `None` until a block includes the transaction.
    pub fn tx_with_job(&self, id: &str) -> Result<Transaction> {
        self.check_job(self.tx(id)?)
    }

    fn check_job(&self, found: Transaction) -> Result<Transaction> {
        let (Some(job), Some(height)) = (found.job, found.height) else {
            return Ok(Transaction { job: None, ..found });
        };
        if self.submitted_job(&found.id, height)? != Some(job) {
            let text = format!("the node names job {job}, which {} did not submit", found.id);
            return Err(Problem::new(ErrorCode::ApiBadRequest, text).hint(FAULTY_NODE_HINT));
        }
        Ok(found)
    }

    /// Computes the id of the job that a transaction of this block submits. Neither the block nor
    /// the chain id needs a proof, because `id` is a hash of the transaction and the chain id.
    fn submitted_job(&self, id: &TxId, height: Height) -> Result<Option<JobId>> {
        let (chain, block) = (self.status()?.chain_id, self.canonical_block(height)?);
        let mut txs = block.body.0.iter().filter_map(|bytes| decode(bytes).ok());
        Ok(txs.find(|tx| tx.tx_id(&chain) == *id).and_then(|Signed { message: tx, .. }| {
            match tx.body {
                TxBody::SubmitJob(submit) => {
                    Some(submit.spec.job_id(&chain, &tx.signer.address(), tx.nonce))
                }
                _ => None,
            }
        }))
    }

    fn timeout_error(&self) -> Problem {
        let seconds = self.timeouts().retry.as_secs();
        Problem::new(ErrorCode::ApiTimeout, format!("not included in a block after {seconds} s"))
    }
}

fn decode(bytes: &[u8]) -> Result<Signed<Tx>> {
    Signed::from_bytes(bytes).map_err(|error| Problem::new(ErrorCode::parse(error.code()), error))
}

/// The report about a transaction that was found by searching the blocks.
fn found_in_block(id: TxId, height: Height) -> Transaction {
    Transaction {
        schema: TransactionSchema,
        id,
        status: TransactionStatus::Included,
        height: Some(height),
        index: None,
        result: None,
        job: None,
    }
}
