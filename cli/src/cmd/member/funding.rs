//! `palisade member admit --fund`: gives a new member its first money, once.
//!
//! The payment fills the applicant's account up to what it needs, and only while that account has sent no
//! transaction. Until then its balance cannot fall, so a later command finds nothing left to pay.
//!
//! That leaves members who wait for the same vote, and would all pay in the block after it. They take turns,
//! which each computes from the closed proposal. A payment is valid only until the end of its payer's turn,
//! so when the next turn begins, it is in a block or never will be.

use std::time::Duration;

use anyhow::{Context as _, Result};
use palisade_api::amount::format_pal;
use palisade_api::duration::format_blocks;
use palisade_api::governance::ProposalDetails;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::genesis::founding::founder_balance;
use palisade_protocol::governance::ProposalState;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::{ACCOUNT_FEE, Transfer, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_terminal::Task;

use super::application::Application;
use super::vote::{Ballot, not_passed};
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::sender::Sender;

/// The length of one member's turn to pay.
const TURN_BLOCKS: u64 = 8;
/// Covers the storage fee of a new account, and the fee of the transfer.
const FEES_MAX: Amount = Amount(2 * ACCOUNT_FEE.0);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A payment that an applicant is owed.
pub(super) struct Funding<'a> {
    context: &'a Context,
    node: &'a NodeClient,
    payer: &'a Sender<'a>,
    to: Address,
    /// The balance that the applicant needs.
    needed: Amount,
}

impl<'a> Funding<'a> {
    /// Says what will be sent; `None` if that is nothing. A payer that lacks the money still votes.
    pub(super) fn new(
        context: &'a Context,
        node: &'a NodeClient,
        payer: &'a Sender<'a>,
        application: &Application,
    ) -> Result<Option<Self>> {
        let (params, to) = (&payer.chain.genesis.params, application.key.address());
        let bond = if application.may_validate { params.self_bond_min } else { Amount::ZERO };
        let needed = bond.saturating_add(founder_balance(params));
        let funding = Self { context, node, payer, to, needed };
        let owed = funding.owed()?;
        if owed == Amount::ZERO {
            context.output.notice(&format!(
                "--fund sends nothing, because the account has its money or is already in use; to send \
                 more: palisade account transfer {to} AMOUNT"
            ));
            return Ok(None);
        }
        let balance = node.transport.account(&payer.address())?.balance;
        if let Err(Problem { detail, hint, .. }) = funding.check_balance(balance, owed) {
            context.output.notice(&format!("warning: this only votes, because {detail}. {hint}"));
            return Ok(None);
        }
        context.output.notice(&format!(
            "once the vote has passed, it gets {} from {}, unless another member pays first",
            format_pal(owed.0),
            payer.address()
        ));
        Ok(Some(funding))
    }

    fn owed(&self) -> Result<Amount> {
        let account = self.node.transport.account(&self.to)?;
        Ok(if account.nonce == 0 {
            self.needed.saturating_sub(account.balance)
        } else {
            Amount::ZERO
        })
    }

    fn check_balance(&self, balance: Amount, owed: Amount) -> Result<(), Problem> {
        if balance >= owed.saturating_add(FEES_MAX) {
            return Ok(());
        }
        let (payer, has, owed) = (self.payer.address(), format_pal(balance.0), format_pal(owed.0));
        let detail = format!("{payer} has {has}, and --fund sends {owed} plus fees");
        Err(Problem::new(ErrorCode::TxInsufficientBalance, detail).hint(self.transfer_hint()))
    }

    fn transfer_hint(&self) -> String {
        let amount = format_pal(self.needed.0).replace([' ', ','], "");
        format!("Any account can pay: palisade account transfer {} {amount}", self.to)
    }

    /// Waits until the admission has passed and the applicant has its money. Returns what this payer has sent.
    pub(super) fn send_after(&self, ballot: &Ballot<'_>) -> Result<Amount> {
        let turns = self.turns(&self.wait_for_votes(ballot)?)?;
        let (transport, chain) = (&self.node.transport, &self.payer.chain);
        let key = &self.payer.wallet().context("the payer's key is offline")?.key;
        self.context.output.progress(&format!(
            "the vote has passed; members take turns to pay, so this takes up to {}",
            format_blocks(turns.count.saturating_mul(TURN_BLOCKS), &chain.genesis.params)
        ));
        let _task = Task::new("waiting for the applicant to be paid");
        let mut sent: Option<(TxId, Tx, Amount)> = None;
        loop {
            // The order matters. The balance that is read last includes all payments up to this height,
            // and up to this nonce of the payer.
            let height = transport.repeat(|| transport.status())?.height;
            let payer = transport.account(&self.payer.address())?;
            let amount = self.owed()?;
            if amount == Amount::ZERO {
                break;
            }
            let is_pending = payer.next_nonce > payer.nonce
                || sent.as_ref().is_some_and(|(_, tx, _)| tx.valid_until > height);
            if let Some(valid_until) = turns.end_of_own_turn(height).filter(|_| !is_pending) {
                self.check_balance(payer.balance, amount)?;
                let body = TxBody::Transfer(Transfer { to: self.to, amount });
                let tx = Tx::of_account(key.public(), payer.nonce, valid_until, body);
                let bytes = Signed::sign(tx.clone(), key, &chain.id).to_bytes();
                match self.node.client(chain).send_signed(&bytes) {
                    Ok(accepted) => sent = Some((accepted.id, tx, amount)),
                    Err(problem) if is_overtaken(&problem) => {}
                    Err(problem) => return Err(problem.into()),
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        // If the payment came too late for its turn, another member has paid instead.
        let nonce = transport.account(&self.payer.address())?.nonce;
        let paid = sent.filter(|(_, tx, _)| tx.nonce < nonce);
        self.context.output.progress(&match &paid {
            Some((id, _, amount)) => format!("sent {} in transaction {id}", format_pal(amount.0)),
            None => "another member has paid".to_owned(),
        });
        Ok(paid.map_or(Amount::ZERO, |(.., amount)| amount))
    }

    fn wait_for_votes(&self, ballot: &Ballot<'_>) -> Result<ProposalDetails> {
        let mut shown = String::new();
        loop {
            let Some(details) = ballot.newest()? else {
                return Err(not_passed(None).hint(self.transfer_hint()).into());
            };
            match details.proposal.state {
                ProposalState::Executed => return Ok(details),
                ProposalState::Voting => {}
                _ => return Err(not_passed(Some(&details)).into()),
            }
            let missing = ballot.missing_votes(&details)?;
            if missing != shown {
                self.context.output.progress(&format!(
                    "proposal {} has your yes vote, and waits for enough of {missing}; you can interrupt \
                     this command, and repeat it later",
                    details.proposal.id
                ));
                shown = missing;
            }
            std::thread::sleep(4 * POLL_INTERVAL);
        }
    }

    /// Each voter has a turn. The proposer has the first, because it is the most likely to pay.
    fn turns(&self, ProposalDetails { proposal, voters, .. }: &ProposalDetails) -> Result<Turns> {
        let mut order: Vec<_> = voters.iter().map(|voter| voter.validator).collect();
        order.sort_by_key(|id| (*id != proposal.proposer, *id));
        let rows = self.node.transport.validators()?.validators;
        let is_own =
            |id| rows.iter().any(|row| row.id == id && row.operator == self.payer.address());
        let Some((own, _)) = (0..).zip(&order).find(|(_, id)| is_own(**id)) else {
            let detail = format!("only the voters of proposal {} can use --fund", proposal.id);
            return Err(Problem::new(ErrorCode::GovNotVoter, detail)
                .hint(self.transfer_hint())
                .into());
        };
        Ok(Turns { after: proposal.due.height, own, count: order.len() as u64 })
    }
}

/// Whether a payment was refused only because the chain or another command of this account was faster.
fn is_overtaken(problem: &Problem) -> bool {
    [ErrorCode::TxExpired, ErrorCode::TxStaleNonce, ErrorCode::MempoolReplaceFee]
        .contains(&problem.code)
}

/// `count` turns of [`TURN_BLOCKS`] follow each other for ever, from the block after `after`.
struct Turns {
    after: Height,
    /// The number of this payer's turn, from 0.
    own: u64,
    count: u64,
}

impl Turns {
    /// The last height of the turn that has the block after `height`, if that turn is this payer's.
    fn end_of_own_turn(&self, height: Height) -> Option<Height> {
        let turn = height.0.checked_sub(self.after.0)? / TURN_BLOCKS;
        (turn % self.count == self.own).then(|| self.after.plus((turn + 1) * TURN_BLOCKS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_expires_before_another_member_may_pay() {
        let payers = [0, 1, 2].map(|own| Turns { after: Height(50), own, count: 3 });
        let allowed = |height| -> Vec<(u64, Height)> {
            let turn = |it: &Turns| Some((it.own, it.end_of_own_turn(Height(height))?));
            payers.iter().filter_map(turn).collect()
        };
        assert_eq!(allowed(49), []);
        for height in 50..200 {
            let [(payer, end)] = allowed(height)[..] else { panic!("{height}") };
            // Whoever reads the balance before the block `end` may not have seen this payment.
            assert!(end.0 > height && (height..end.0).all(|at| allowed(at) == [(payer, end)]));
            assert_eq!(allowed(end.0)[0].0, (payer + 1) % 3);
        }
    }
}
