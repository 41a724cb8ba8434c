//! Sends transactions, each with its own nonce, and waits until a block includes them.
//!
//! Once a transaction was sent, no replacement is signed while both could be included. Instead the
//! same bytes are sent again, if necessary to other nodes; the chain includes them only once.
//! Errors after the first send contain the id of the transaction. The pure decisions are in
//! `decisions`, and the record of sent transactions is in `sent_txs`.

use anyhow::Result;
use api::{ErrorCode, Problem, refuse};
use node::home::Chain;
use node::problem::from_error;
use protocol::digest::{Address, TxId};
use protocol::tx::TxBody;
use protocol::units::Height;
use serde_json::{Value, json};
use testnet::clock::Deadline;

use super::decisions::{
    AccountView, NonceStep, SendError, SentStep, after_send_error, after_unknown, is_refusal,
    is_retryable, next_nonce,
};
use super::node_client::{NodeClient, Signer};
use super::readiness::POLL_INTERVAL;
use super::sent_txs::SentTxs;
use super::signed_tx::SignedTx;
use super::tx_errors::{expired, in_doubt, refused, require_applied};
use super::{number, text};

/// Final state of a sent transaction.
enum TxOutcome {
    /// A block has the transaction. The value is the node's JSON document about it. If it was found
    /// only by searching the blocks, the value has no `result`, and it counts as applied even if
    /// the ledger has refused it.
    Included(Value),
    /// A block with a verified commit certificate has this other transaction with the same nonce.
    Replaced(TxId),
    /// The chain has passed the last height that could include it.
    Expired,
}

impl TxOutcome {
    /// Whether a node claims without proof that the transaction had no effect.
    fn is_unproven(&self) -> bool {
        match self {
            Self::Included(tx_json) => tx_json["result"]["applied"] == false,
            Self::Replaced(_) => false,
            Self::Expired => true,
        }
    }
}

impl NodeClient {
    /// The height of the node, or an error if it is on another chain.
    pub(crate) fn height(&self, chain: &Chain) -> Result<Height> {
        let status = self.status()?;
        let node_chain = text(&status, "chain_id");
        if node_chain != chain.id.to_string() {
            refuse!(
                ErrorCode::ChainOther,
                "the node is on chain {node_chain}, this command is for {}",
                chain.id
            );
        }
        Ok(Height(number(&status, "height")))
    }

    /// Signs and sends a transaction, waits until a block includes it, and returns it with the
    /// node's JSON about it. `body` builds the transaction body for a nonce, and is called again
    /// with a new nonce if another transaction has used the first. A transaction that is included
    /// but not applied by the ledger is an error.
    pub(crate) fn transact(
        &self,
        chain: &Chain,
        signer: &Signer,
        mut body: impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<(SignedTx, Value)> {
        loop {
            let tx = self.send_next(chain, signer, &mut body)?;
            match self.follow(chain, &tx)? {
                TxOutcome::Included(tx_json) => return Ok((tx, tx_json)),
                TxOutcome::Replaced(other) => {
                    let text = format!("{other} used nonce {}: signing again", tx.nonce);
                    self.output().progress(&text);
                }
                TxOutcome::Expired => return Err(expired(&tx)),
            }
        }
    }

    /// Waits for a transaction that an earlier command has sent, and sends it again if necessary.
    /// Returns it as JSON once a block includes it.
    pub(crate) fn resume(&self, chain: &Chain, id: &TxId) -> Result<Value> {
        let Some(tx) = self.sent.find(&chain.id, id) else {
            return self.wait_for_inclusion(id);
        };
        match self.follow(chain, &tx)? {
            TxOutcome::Included(tx_json) => Ok(tx_json),
            TxOutcome::Replaced(other) => refuse!(
                ErrorCode::TxStaleNonce,
                "transaction {id} can never be included and paid nothing: {other} used nonce {}",
                tx.nonce
            ),
            TxOutcome::Expired => Err(expired(&tx)),
        }
    }

    /// The error for a transaction that a node does not know. If a command of this user has sent
    /// it, the error is `tx.in_doubt`: the transaction may still be included, because the next
    /// payment of its account resends it.
    pub(crate) fn unknown_tx_error(&self, id: &TxId) -> anyhow::Error {
        let chain = self.chain().ok();
        match chain.and_then(|chain| self.sent.find(&chain.id, id)) {
            Some(tx) => {
                let cause = Problem::new(ErrorCode::TxUnknown, "the node does not know it").into();
                in_doubt(id, Some(tx.valid_until), &cause)
            }
            None => Problem::new(ErrorCode::TxUnknown, id).into(),
        }
    }

    /// Sends a transaction that was signed elsewhere. If sending fails but the transaction may
    /// still be included, the error is `tx.in_doubt` and contains its id.
    pub(crate) fn send_signed(&self, bytes: &[u8]) -> Result<Value> {
        self.api.send_tx(bytes).map_err(|error| {
            let is_refused = is_refusal(&from_error(&error));
            let chain = self.chain().ok().filter(|_| !is_refused);
            match chain.and_then(|chain| SignedTx::decode(&chain.id, bytes)) {
                Some(tx) => in_doubt(&tx.id, Some(tx.valid_until), &error),
                None => error,
            }
        })
    }

    /// Waits until a block has a transaction of which only the id is known, and returns it as JSON.
    /// Unlike `follow`, this cannot resend the transaction, and accepts the answer of one node.
    pub(crate) fn wait_for_inclusion(&self, id: &TxId) -> Result<Value> {
        let deadline = Deadline::after(self.timeout);
        loop {
            let tx_json = self.repeat(|| {
                self.check_ready()?;
                self.api.get(&format!("/v1/tx/{id}"))
            });
            let tx_json = tx_json.map_err(|error| in_doubt(id, None, &error))?;
            match text(&tx_json, "status") {
                "included" => return require_applied(id, tx_json),
                "unknown" => {
                    refuse!(ErrorCode::TxUnknown, "{id} is not in a block or in the mempool")
                }
                _ if deadline.passed() => return Err(in_doubt(id, None, &self.timeout_error())),
                _ => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Signs and sends the account's next transaction. Other processes of this user wait meanwhile.
    /// It also succeeds if sending has failed without a final rejection: `follow` then resends the
    /// transaction or finds its outcome.
    fn send_next(
        &self,
        chain: &Chain,
        signer: &Signer,
        body: &mut impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<SignedTx> {
        let account = signer.key.public().address();
        // Wait before taking the lock, so that a node that is down does not block other processes.
        self.wait_until_ready()?;
        let mut sent = self.sent.lock(&chain.id, &account)?;
        let view = self.wait_for_nonce(chain, &account, &mut sent)?;
        let nonce = view.next_nonce;
        let tx = SignedTx::sign(&chain.id, &signer.key, nonce, view.height, body(nonce)?);
        self.output().progress(&format!("transaction {}", tx.id));
        // Once the transaction is recorded, a later command can resend it if this process is
        // killed.
        sent.add(tx.clone())?;
        let Err(error) = self.api.send_tx(&tx.bytes) else {
            return Ok(tx);
        };
        let problem = from_error(&error);
        match after_send_error(&problem) {
            SendError::InDoubt => {
                self.api.nodes.advance();
                Ok(tx)
            }
            SendError::Refused if self.is_accepted_by_another_node(&tx) => Ok(tx),
            SendError::Refused => match sent.retain(|other| other.id != tx.id) {
                Ok(()) => Err(refused(&tx, problem)),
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
        for _ in 1..self.api.nodes.count() {
            self.api.nodes.advance();
            if self.check_ready().is_ok() {
                return !self.resend_is_refused(tx);
            }
        }
        false
    }

    /// Sends a transaction again, and returns whether the current node has refused it.
    fn resend_is_refused(&self, tx: &SignedTx) -> bool {
        let error = self.api.send_tx(&tx.bytes).err();
        error.is_some_and(|error| after_send_error(&from_error(&error)) == SendError::Refused)
    }

    /// Waits for a free nonce, and resends earlier transactions that the node lacks.
    fn wait_for_nonce(
        &self,
        chain: &Chain,
        account: &Address,
        sent: &mut SentTxs,
    ) -> Result<AccountView> {
        let deadline = Deadline::after(self.timeout);
        loop {
            self.wait_until_ready()?;
            let view = match self.view(chain, account) {
                Ok(view) => view,
                Err(error) if deadline.passed() || !is_retryable(&from_error(&error), true) => {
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
    fn view(&self, chain: &Chain, account: &Address) -> Result<AccountView> {
        let height = self.height(chain)?;
        let account_json = self.api.get(&format!("/v1/accounts/{account}"))?;
        let nonce = number(&account_json, "nonce");
        Ok(AccountView {
            height,
            nonce,
            next_nonce: number(&account_json, "next_nonce").max(nonce),
        })
    }

    /// Waits for the final state of a transaction. After the timeout, the error says that it may
    /// still be included. A claim that the transaction expired or failed is accepted only from two
    /// different nodes, unless just one node is known.
    fn follow(&self, chain: &Chain, tx: &SignedTx) -> Result<TxOutcome> {
        let deadline = Deadline::after(self.timeout);
        // The first node that has claimed that the transaction expired or failed.
        let mut first_claimant: Option<&str> = None;
        loop {
            let node = self.api.base();
            let outcome = self.find_outcome(chain, tx);
            let is_unproven = matches!(&outcome, Ok(Some(outcome)) if outcome.is_unproven());
            let has_other_nodes = self.api.nodes.count() > 1;
            let is_unconfirmed =
                is_unproven && has_other_nodes && *first_claimant.get_or_insert(node) == node;
            // Without a final outcome, the match yields the error to report if the time is up.
            let error: anyhow::Error = match outcome {
                _ if is_unconfirmed => {
                    self.api.nodes.advance();
                    let text =
                        format!("no other node confirms {node}'s claim that nothing was paid");
                    Problem::new(ErrorCode::ApiTimeout, text).into()
                }
                Ok(Some(TxOutcome::Included(tx_json))) => {
                    self.record_height(Height(number(&tx_json, "height")));
                    let applied = require_applied(&tx.id, tx_json);
                    if applied.is_err() {
                        self.sent.forget(&chain.id, tx);
                    }
                    return applied.map(TxOutcome::Included);
                }
                Ok(Some(TxOutcome::Expired)) => {
                    self.sent.forget(&chain.id, tx);
                    return Ok(TxOutcome::Expired);
                }
                Ok(Some(outcome)) => return Ok(outcome),
                Ok(None) => self.timeout_error(),
                Err(error) => {
                    self.api.nodes.advance();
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
    fn find_outcome(&self, chain: &Chain, tx: &SignedTx) -> Result<Option<TxOutcome>> {
        let path = format!("/v1/tx/{}", tx.id);
        let look_up = || -> Result<Option<Value>> {
            let tx_json = self.api.get(&path)?;
            Ok((text(&tx_json, "status") != "unknown").then_some(tx_json))
        };
        let outcome_of = |tx_json: Value| {
            let is_included = text(&tx_json, "status") == "included";
            is_included.then_some(TxOutcome::Included(tx_json))
        };
        if let Some(tx_json) = look_up()? {
            return Ok(outcome_of(tx_json));
        }
        self.check_ready()?;
        // `after_unknown` needs a view that is older than the answer "unknown", so the transaction
        // is looked up again after the view is read.
        let view = self.view(chain, &tx.signer.address())?;
        if let Some(tx_json) = look_up()? {
            return Ok(outcome_of(tx_json));
        }
        match after_unknown(tx, &view) {
            SentStep::SendAgain => self.api.send_tx(&tx.bytes).map(|_| None),
            SentStep::Expired => Ok(Some(TxOutcome::Expired)),
            SentStep::FindSpender => {
                let Some((height, id)) = self.find_spender(chain, tx, view.height)? else {
                    return Ok(Some(TxOutcome::Expired));
                };
                let tx_json =
                    json!({"id": id.to_string(), "status": "included", "height": height.0});
                let outcome = if id == tx.id {
                    TxOutcome::Included(tx_json)
                } else {
                    TxOutcome::Replaced(id)
                };
                Ok(Some(outcome))
            }
        }
    }

    fn timeout_error(&self) -> anyhow::Error {
        let text = format!("not included in a block after {} s", self.timeout.as_secs());
        Problem::new(ErrorCode::ApiTimeout, text).into()
    }
}
