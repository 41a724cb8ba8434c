//! `palisade account …`: balances, transfers, and transactions that are signed offline.

mod broadcast;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_api::accounts::{AccountTransaction, Payment};
use palisade_api::amount::{format_pal, parse_amount};
use palisade_keystore::dev;
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::tx::{Transfer, TxBody};
use palisade_protocol::units::Amount;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::shared_options::{CHECKPOINT, CONFIG, DeclareOptions as _, NODE, PASSWORD, PAYMENT};
use crate::text::list_lines;
use crate::transactions::address::address_of;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};
use crate::transactions::unsigned;

#[derive(Subcommand, Debug)]
pub(crate) enum AccountCommand {
    /// Show an account's balance and nonce, or its transactions.
    Show {
        /// An address, or a development account such as client-0; your own account by default.
        account: Option<String>,
        /// List the transactions that the account sent or that changed its balance, newest first.
        #[arg(long)]
        transactions: bool,
        /// Maximum number of transactions, up to 100.
        #[arg(long, default_value_t = 20, requires = "transactions")]
        limit: u8,
        /// Continue the list after this transaction, that is, show only older ones.
        #[arg(long, value_name = "ID", requires = "transactions")]
        after: Option<TxId>,
    },
    /// Send PAL to another account.
    #[command(uses = &[PAYMENT])]
    Transfer {
        /// Address of the recipient, or a development account such as client-1.
        to: String,
        /// Amount, such as 1.5PAL or 1500000upal.
        #[arg(value_parser = parse_positive_amount, allow_negative_numbers = true)]
        amount: u64,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Request funds from the faucet of a local chain.
    Faucet {
        /// Address to fund; your own account by default.
        account: Option<String>,
    },
    /// Show a transaction that was written with --unsigned, and sign it. Needs no network.
    #[command(uses = &[CONFIG, PASSWORD])]
    Sign(unsigned::SignArgs),
    /// Send a transaction that `account sign` has signed. Needs no key.
    #[command(uses = &[NODE, CHECKPOINT])]
    Broadcast(broadcast::BroadcastArgs),
}

fn parse_positive_amount(text: &str) -> Result<u64, String> {
    match parse_amount(text) {
        Ok(0) => Err("the amount must be more than zero".to_owned()),
        Err(_) if text.parse::<Address>().is_ok() || dev::wallet_index(text).is_some() => {
            Err("the recipient comes first, and then the amount".to_owned())
        }
        parsed => parsed,
    }
}

pub(crate) fn run(context: &Context, command: &AccountCommand) -> Result<Exit> {
    let node = || context.node_client();
    match command {
        AccountCommand::Show { account, transactions: false, .. } => {
            show(context, &node()?, account.as_deref())
        }
        AccountCommand::Show { account, transactions: true, limit, after } => {
            let node = node()?;
            let address = address_of(&node, account.as_deref())?;
            list_txs(context, &node, &address, *limit, *after)
        }
        AccountCommand::Transfer { to, amount, sender } => {
            transfer(context, &node()?, sender, to, *amount)
        }
        AccountCommand::Faucet { account } => faucet(context, &node()?, account.as_deref()),
        AccountCommand::Sign(args) => unsigned::sign(context, args),
        AccountCommand::Broadcast(args) => broadcast::run(context, args),
    }
}

fn show(context: &Context, node: &NodeClient, account: Option<&str>) -> Result<Exit> {
    let address = address_of(node, account)?;
    let account = node.transport.account(&address)?;
    context.output.document(&account, || {
        format!("{address}  {}  nonce {}", format_pal(account.balance.0), account.nonce)
    });
    Ok(Exit::Ok)
}

fn list_txs(
    context: &Context,
    node: &NodeClient,
    address: &Address,
    limit: u8,
    after: Option<TxId>,
) -> Result<Exit> {
    let page = node.transport.account_txs(address, limit, after)?;
    context.note_pruning(page.covers);
    context.output.document(&page, || {
        let lines = list_lines(&page.txs, format_tx);
        match page.after {
            None => lines,
            Some(last) => format!(
                "{lines}\nnext: palisade account show {address} --transactions --after {last}"
            ),
        }
    });
    Ok(Exit::Ok)
}

/// Formats a row of an account's transactions.
fn format_tx(row: &AccountTransaction) -> String {
    let mut line = format!("{:>9}  {}  {}", row.height.0, row.id, row.kind.name());
    if let (Some(amount), Some(from), Some(to)) = (row.amount, row.from, row.to) {
        line.push_str(&format!("  {} from {from} to {to}", format_pal(amount.0)));
    }
    if let Some(code) = &row.error {
        line.push_str(&format!("  failed: {code}"));
    }
    line
}

fn transfer(
    context: &Context,
    node: &NodeClient,
    args: &SenderArgs,
    to: &str,
    amount: u64,
) -> Result<Exit> {
    let to = address_of(node, Some(to))?;
    let sender = SendingAccount::new(context, node, args, |chain| node.account_key(chain))?;
    let body = TxBody::Transfer(Transfer { to, amount: Amount(amount) });
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        context.output.document(&IncludedTx::new("palisade.transfer/1", tx, included), || {
            format!("{} to {to}, included at height {}", format_pal(amount), included.height)
        });
    })
}

#[derive(Serialize)]
struct IncludedPayment<'a> {
    #[serde(flatten)]
    payment: &'a Payment,
    height: u64,
}

/// Requests funds from the faucet of a local chain and waits for the transfer.
fn faucet(context: &Context, node: &NodeClient, account: Option<&str>) -> Result<Exit> {
    let address = address_of(node, account)?;
    let payment = node.transport.faucet(&address)?;
    let height = node.transport.wait_for_inclusion(&payment.id)?.height.0;
    context.output.document(&IncludedPayment { payment: &payment, height }, || {
        format!("{} to {address}, included at height {height}", format_pal(payment.amount.0))
    });
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use palisade_api::ErrorCode;
    use palisade_protocol::tx::TxKind;
    use palisade_protocol::units::Height;

    use super::*;

    #[test]
    fn failed_transfers_say_why() {
        let id = TxId::ZERO;
        let from = Address([1; 20]);
        let to = Address([2; 20]);
        let mut row = AccountTransaction {
            id,
            height: Height(7),
            index: 0,
            kind: TxKind::Transfer,
            from: Some(from),
            to: Some(to),
            amount: Some(Amount(1_500_000)),
            error: Some(ErrorCode::TxInsufficientBalance),
        };
        let transfer = format!("7  {id}  transfer  1.5 PAL from {from} to {to}");
        let failed = format!("{transfer}  failed: tx.insufficient_balance");
        assert_eq!(format_tx(&row).trim_start(), failed);
        row.kind = TxKind::Bond;
        row.to = None;
        row.amount = None;
        row.error = None;
        assert_eq!(format_tx(&row).trim_start(), format!("7  {id}  bond"));
    }
}
