//! Sends transactions, each with its own nonce, and waits until a block includes them.
//!
//! Once a transaction was sent, no replacement is signed while both could be included. Instead the same
//! bytes are sent again, if necessary to other nodes; the chain includes them only once. Every error
//! contains the id of the transaction.

use anyhow::Result;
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
use crate::home::Chain;
use crate::problem::{Problem, from_error, refuse};

/// Final state of a sent transaction.
enum TxEnd {
    Included(Value),
    /// A certified block has this other transaction with the same nonce.
    Replaced(TxId),
    /// The chain has passed the last height that could include it.
    Expired,
}

impl TxEnd {
    /// Whether a node says that nothing was paid, for which it gives no proof.
    fn is_unproven(&self) -> bool {
        match self {
            Self::Included(found) => found["result"]["applied"] == false,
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
                "chain.other",
                "the node is on chain {node_chain}, this command is for {}",
                chain.id
            );
        }
        Ok(Height(number(&status, "height")))
    }

    /// Signs and sends a transaction, and waits until a block includes it. `body` gets the nonce, and is
    /// called again with a new one if another transaction has used the first.
    pub(crate) fn transact(
        &self,
        chain: &Chain,
        signer: &Signer,
        mut body: impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<(SignedTx, Value)> {
        loop {
            let tx = self.send_next(chain, signer, &mut body)?;
            match self.follow(chain, &tx)? {
                TxEnd::Included(found) => return Ok((tx, found)),
                TxEnd::Replaced(other) => {
                    let text = format!("{other} used nonce {}: signing again", tx.nonce);
                    self.output().progress(&text);
                }
                TxEnd::Expired => return Err(expired(&tx)),
            }
        }
    }

    /// Waits for a transaction that an earlier command has sent, and sends it again if necessary. Returns
    /// it as JSON once a block includes it.
    pub(crate) fn resume(&self, chain: &Chain, id: &TxId) -> Result<Value> {
        let Some(tx) = self.sent.find(&chain.id, id) else {
            return self.wait_for_inclusion(id);
        };
        match self.follow(chain, &tx)? {
            TxEnd::Included(found) => Ok(found),
            TxEnd::Replaced(other) => refuse!(
                "tx.stale_nonce",
                "transaction {id} paid nothing and never will: {other} has its nonce {}",
                tx.nonce
            ),
            TxEnd::Expired => Err(expired(&tx)),
        }
    }

    /// The error for a transaction that a node does not know. If a command of this user has sent it, the error is
    /// `tx.in_doubt`: it may still be included, because the next payment of its account resends it.
    pub(crate) fn unknown(&self, id: &TxId) -> anyhow::Error {
        let chain = self.chain().ok();
        match chain.and_then(|chain| self.sent.find(&chain.id, id)) {
            Some(tx) => {
                let cause = Problem::new("tx.unknown", "the node does not know it").into();
                in_doubt(id, Some(tx.valid_until), &cause)
            }
            None => Problem::new("tx.unknown", id).into(),
        }
    }

    /// Sends a transaction that was signed elsewhere. If it may be included in spite of an error, the error
    /// contains its id.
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
    pub(crate) fn wait_for_inclusion(&self, id: &TxId) -> Result<Value> {
        let deadline = Deadline::after(self.timeout);
        loop {
            let found = self.repeat(|| {
                self.check_ready()?;
                self.api.get(&format!("/v1/tx/{id}"))
            });
            let found = found.map_err(|error| in_doubt(id, None, &error))?;
            match text(&found, "status") {
                "included" => return require_applied(id, found),
                "unknown" => refuse!("tx.unknown", "{id}: no block has it, and it waits for none"),
                _ if deadline.passed() => return Err(in_doubt(id, None, &self.no_block())),
                _ => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Signs and sends the account's next transaction. Other processes of this user wait meanwhile.
    fn send_next(
        &self,
        chain: &Chain,
        signer: &Signer,
        body: &mut impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<SignedTx> {
        let account = signer.key.public().address();
        // Before the lock is taken: waiting for a node that is down would delay all other processes.
        self.wait_until_ready()?;
        let mut sent = self.sent.lock(&chain.id, &account)?;
        let view = self.wait_for_nonce(chain, &account, &mut sent)?;
        let nonce = view.next_nonce;
        let tx = SignedTx::sign(&chain.id, &signer.key, nonce, view.height, body(nonce)?);
        // From here on a later command can resend the transaction if this one is killed.
        self.output().progress(&format!("transaction {}", tx.id));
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
            SendError::Refused if self.is_taken_by_another_node(&tx) => Ok(tx),
            SendError::Refused => match sent.retain(|other| other.id != tx.id) {
                Ok(()) => Err(refused(&tx, problem)),
                // The next command sends it again.
                Err(_) => Err(in_doubt(&tx.id, Some(tx.valid_until), &error)),
            },
        }
    }

    /// Offers a transaction that the current node has refused to the next ready node. Returns `true` unless that
    /// node refuses it too, or there is none. A faulty node could refuse a transaction and still get it included
    /// after the user has paid again. Nodes that are not ready are skipped: once it is sent, no answer counts as
    /// acceptance.
    fn is_taken_by_another_node(&self, tx: &SignedTx) -> bool {
        for _ in 1..self.api.nodes.count() {
            self.api.nodes.advance();
            if self.check_ready().is_ok() {
                return !self.is_refused(tx);
            }
        }
        false
    }

    /// Sends a transaction again. Returns whether the current node has refused it.
    fn is_refused(&self, tx: &SignedTx) -> bool {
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
            let refused = match next_nonce(&view, sent.txs()) {
                NonceStep::Use(_) => return Ok(view),
                NonceStep::Wait => None,
                NonceStep::SendAgain(tx) => {
                    let is_refused = self.is_refused(tx) && !self.is_taken_by_another_node(tx);
                    is_refused.then_some(tx.id)
                }
            };
            if let Some(id) = refused {
                // The next transaction reuses its nonce, so at most one of them is included.
                sent.retain(|tx| tx.id != id)?;
                continue;
            }
            if deadline.passed() {
                let (next, nonce) = (view.next_nonce, view.nonce);
                refuse!(
                    "mempool.signer_full",
                    "{account} has no free nonce: the next one is {next}, that of the next block {nonce}"
                );
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn view(&self, chain: &Chain, account: &Address) -> Result<AccountView> {
        let height = self.height(chain)?;
        let found = self.api.get(&format!("/v1/accounts/{account}"))?;
        let nonce = number(&found, "nonce");
        Ok(AccountView {
            height,
            nonce,
            next_nonce: number(&found, "next_nonce").max(nonce),
        })
    }

    /// Waits for the final state of a transaction. After the timeout the error says that it may still be
    /// included. That nothing was paid counts only if two nodes say so, unless just one is known.
    fn follow(&self, chain: &Chain, tx: &SignedTx) -> Result<TxEnd> {
        let deadline = Deadline::after(self.timeout);
        // The first node that says that nothing was paid.
        let mut first: Option<&str> = None;
        loop {
            let node = self.api.base();
            let end = self.find_end(chain, tx);
            let is_unproven = matches!(&end, Ok(Some(end)) if end.is_unproven());
            let has_another = self.api.nodes.count() > 1;
            let is_alone = is_unproven && has_another && *first.get_or_insert(node) == node;
            let error: anyhow::Error = match end {
                _ if is_alone => {
                    self.api.nodes.advance();
                    let text = format!("no other node confirms what {node} says: nothing was paid");
                    Problem::new("api.timeout", text).into()
                }
                Ok(Some(TxEnd::Included(found))) => {
                    self.see_height(Height(number(&found, "height")));
                    let applied = require_applied(&tx.id, found);
                    if applied.is_err() {
                        self.sent.forget(&chain.id, tx);
                    }
                    return applied.map(TxEnd::Included);
                }
                Ok(Some(TxEnd::Expired)) => {
                    self.sent.forget(&chain.id, tx);
                    return Ok(TxEnd::Expired);
                }
                Ok(Some(end)) => return Ok(end),
                Ok(None) => self.no_block(),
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

    /// Asks the current node for the final state of a transaction, and resends it if the node lacks it.
    fn find_end(&self, chain: &Chain, tx: &SignedTx) -> Result<Option<TxEnd>> {
        let path = format!("/v1/tx/{}", tx.id);
        let look_up = || -> Result<Option<Value>> {
            let found = self.api.get(&path)?;
            Ok((text(&found, "status") != "unknown").then_some(found))
        };
        let end_of = |found: Value| {
            let is_included = text(&found, "status") == "included";
            is_included.then_some(TxEnd::Included(found))
        };
        if let Some(found) = look_up()? {
            return Ok(end_of(found));
        }
        self.check_ready()?;
        let view = self.view(chain, &tx.signer.address())?;
        if let Some(found) = look_up()? {
            return Ok(end_of(found));
        }
        match after_unknown(tx, &view) {
            SentStep::SendAgain => self.api.send_tx(&tx.bytes).map(|_| None),
            SentStep::Expired => Ok(Some(TxEnd::Expired)),
            SentStep::FindSpender => {
                let Some((height, id)) = self.find_spender(chain, tx, view.height)? else {
                    return Ok(Some(TxEnd::Expired));
                };
                let found = json!({"id": id.to_string(), "status": "included", "height": height.0});
                let end = if id == tx.id {
                    TxEnd::Included(found)
                } else {
                    TxEnd::Replaced(id)
                };
                Ok(Some(end))
            }
        }
    }

    fn no_block(&self) -> anyhow::Error {
        let text = format!("no block has it after {} s", self.timeout.as_secs());
        Problem::new("api.timeout", text).into()
    }
}
