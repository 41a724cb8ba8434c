//! Sends transactions, each with its own nonce, and waits until a block includes them.
//!
//! Once a transaction was sent, no replacement is signed while both could be included. Instead the
//! same bytes are sent again, if necessary to other nodes; the chain includes them only once.
//! Errors after the first send contain the id of the transaction. `sending` chooses nonces and
//! sends, `follower` finds the outcome, and `decisions` has their pure parts.

mod account;
mod decisions;
mod follower;
mod job_files;
mod nonce_spender;
mod sending;
mod sent_txs;
mod tx_errors;

use palisade_api::delivery::OnShortage;
use palisade_api::txs::{
    Simulation, Transaction, TransactionId, TransactionResult, TransactionSchema, TransactionStatus,
};
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::digest::{Address, JobId, TxId};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

pub(crate) use self::decisions::is_not_admitted;
use self::decisions::is_refusal;
pub(crate) use self::follower::{Follower, ProvenState, TxOutcome};
pub(crate) use self::job_files::JobFiles;
pub(crate) use self::sending::{NonceSlot, Payment};
pub use self::tx_errors::unknown_tx;
pub(crate) use self::tx_errors::{expired, require_applied};
use self::tx_errors::{in_doubt, not_found, unproven};
use crate::client::Client;
use crate::error::Result;
use crate::signed_tx::SignedTx;
use crate::transport::{FAULTY_NODE_HINT, POLL_INTERVAL, Transport};
use crate::wallet::Wallet;

/// The block that includes a transaction. The result is the word of a node, because blocks
/// do not record results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    pub height: Height,
    /// `None` if the node has synced later and does not know the result.
    pub result: Option<TransactionResult>,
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
    /// transaction body for a nonce, and may be called for several.
    ///
    /// A retry is never charged twice. A dishonest node could reject a transaction and still have
    /// it included, so if the same payment was rejected before, its transaction is sent again
    /// instead of a new one.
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
        let chain = &self.genesis.chain_id;
        let (payment, inclusion) = self.pay(wallet, |slot| {
            // The body may depend on the nonce, so it is built for each rejected transaction's own.
            for earlier in slot.rejected {
                if earlier.tx.body() == Some(body(earlier.tx.nonce)?) {
                    return Ok(Payment::of(earlier.tx.clone()));
                }
            }
            let NonceSlot { nonce, height, .. } = slot;
            let blocks = SignedTx::valid_blocks(&self.genesis.params);
            Ok(Payment::of(SignedTx::sign(chain, &wallet.key, nonce, height, blocks, body(nonce)?)))
        })?;
        Ok((payment.tx, inclusion))
    }

    /// As [`Self::transact`], for a payment that `sign` makes.
    pub(crate) fn pay<'a>(
        &self,
        wallet: &Wallet,
        mut sign: impl FnMut(NonceSlot<'_>) -> Result<Payment<'a>>,
    ) -> Result<(Payment<'a>, Inclusion)> {
        loop {
            let payment = self.send(wallet, &mut sign)?.payment;
            match self.follow(&payment)? {
                TxOutcome::Included(found) => return Ok((payment, require_applied(&found)?)),
                // A committed block has used the nonce, so this transaction can never be included, and a
                // new one is safe.
                TxOutcome::Replaced(other) => {
                    let nonce = payment.tx.nonce;
                    self.transport.progress(&format!("{other} used nonce {nonce}: signing again"));
                }
                TxOutcome::Expired => return Err(expired(&payment.tx)),
            }
        }
    }

    /// Waits for a transaction that was sent earlier, and sends it again if it is in the
    /// journal and a node has lost it. Fails unless it took effect. A prefix of the id is enough once
    /// it is included. The job that it submitted is verified as in [`Transport::tx_with_job`].
    pub fn resume(&self, id: &str) -> Result<Transaction> {
        let id = id.parse().or_else(|_| self.transport.tx(id).map(|found| found.id))?;
        let found = match self.find_sent(&id)? {
            None => self.transport.wait_until_included(&id)?,
            Some(tx) => match self.follow(&Payment::of(tx.clone()))? {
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

    /// The error for a transaction that a node does not know. It is `tx.in_doubt` if the journal has
    /// it, because the next payment of its account resends it, or if the node lacks old blocks.
    #[must_use]
    pub fn unknown_tx_error(&self, answer: &Transaction) -> Problem {
        match self.find_sent(&answer.id) {
            Ok(Some(tx)) => in_doubt(&tx.id, Some(tx.valid_until), &not_found(answer)),
            Ok(None) => unknown_tx(answer),
            Err(problem) => in_doubt(&answer.id, None, &problem),
        }
    }

    /// Sends a transaction that was signed elsewhere, without waiting for a block.
    ///
    /// # Errors
    /// `tx.in_doubt`, with the id, if sending fails but the transaction may still be included.
    pub fn send_signed(&self, bytes: &[u8]) -> Result<TransactionId> {
        let signed = decode(bytes)?;
        let id = signed.tx_id(&self.genesis.chain_id);
        self.transport.send_tx(&id, bytes, OnShortage::Refuse).map_err(|error| {
            // A node that lacks old blocks cannot tell whether this very transaction used the nonce.
            if error.code == ErrorCode::TxStaleNonce {
                let doubt = self
                    .transport
                    .tx(&id.to_string())
                    .map_or_else(|error| in_doubt(&id, None, &error), |found| unknown_tx(&found));
                return if doubt.code == ErrorCode::TxInDoubt { doubt } else { error };
            }
            if is_refusal(&error) {
                error
            } else {
                in_doubt(&id, Some(signed.message.valid_until), &error)
            }
        })
    }

    /// Waits for a transaction of [`Self::send_signed`]. Fails unless it took effect.
    ///
    /// A node drops a transaction that has become invalid, such as a vote on a proposal that others have just
    /// decided, and keeps no record of that. So it is sent once more, and the rejection gives the reason.
    pub fn wait_for_signed(&self, bytes: &[u8]) -> Result<Transaction> {
        let id = decode(bytes)?.tx_id(&self.genesis.chain_id).to_string();
        let is_unknown =
            || self.transport.tx(&id).is_ok_and(|found| found.status == TransactionStatus::Unknown);
        match self.resume(&id) {
            Err(problem) if problem.code == ErrorCode::TxInDoubt && is_unknown() => {
                self.send_signed(bytes)?;
                self.resume(&id)
            }
            outcome => outcome,
        }
    }

    /// Asks a node what a signed transaction would cause now, without sending it.
    pub fn simulate(&self, bytes: &[u8]) -> Result<Simulation> {
        self.transport.simulate_tx(&decode(bytes)?.tx_id(&self.genesis.chain_id), bytes)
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
            let found = self.repeat(|| self.check_ready().and_then(|_| self.tx(&id.to_string())));
            let found = found.map_err(|error| in_doubt(id, None, &error))?;
            match found.status {
                TransactionStatus::Included => return Ok(found),
                // Without the transaction's nonce and last height, nothing can prove that it has
                // not been included, and never will be.
                TransactionStatus::Unknown => {
                    let mut answers =
                        self.each_node().skip(1).filter_map(|node| node.tx(&id.to_string()).ok());
                    let included =
                        answers.find(|other| other.status == TransactionStatus::Included);
                    return included.ok_or_else(|| unproven(&found));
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
        let chain = self.status()?.chain_id;
        let block = self.canonical_block(height)?;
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
        covers: None,
    }
}
