//! `palisade account …` and `palisade faucet`: balances, transactions and transfers.

use anyhow::Result;
use api::amount::{format_pal, parse_amount};
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::dev;
use palisade_sdk::{Inclusion, SignedTx};
use protocol::digest::{Address, TxId};
use protocol::tx::{Transfer, TxBody};
use protocol::units::Amount;
use serde_json::{Value, json};

use super::Context;
use super::chain::list_lines;
use crate::client::node_client::NodeClient;
use crate::client::{number, text};

#[derive(Subcommand, Debug)]
pub(crate) enum AccountCommand {
    /// Show an account's balance and nonce.
    Show {
        /// An address, or a development account such as client-0; your own account by default.
        account: Option<String>,
    },
    /// List the transactions that an account sent or that changed its balance, newest first.
    Txs {
        /// An address, or a development account such as client-0; your own account by default.
        account: Option<String>,
        /// Maximum number of transactions, up to 100.
        #[arg(long, default_value_t = 20)]
        limit: u8,
        /// Continue the list after this transaction, that is, show only older ones.
        #[arg(long, value_name = "ID")]
        after: Option<TxId>,
    },
    /// Send PAL to another account.
    Transfer {
        /// Address of the recipient, or a development account such as client-1.
        to: String,
        /// Amount, such as 1.5PAL or 1500000upal.
        #[arg(value_parser = parse_amount)]
        amount: u64,
    },
}

#[derive(clap::Args, Debug)]
pub(crate) struct FaucetArgs {
    /// Address to fund; your own account by default.
    account: Option<String>,
}

pub(crate) fn run(context: &Context, command: &AccountCommand) -> Result<Exit> {
    let node = context.node_client()?;
    match command {
        AccountCommand::Show { account } => show(context, &node, account.as_deref()),
        AccountCommand::Txs { account, limit, after } => {
            let address = address_of(&node, account.as_deref())?;
            list_txs(context, &node, &address, *limit, *after)
        }
        AccountCommand::Transfer { to, amount } => transfer(context, &node, to, *amount),
    }
}

/// Parses an address or the name of a development account (a publicly known key of local test
/// chains, such as `client-0`). `None` selects the user's own account.
pub(crate) fn address_of(node: &NodeClient, account: Option<&str>) -> Result<Address> {
    let Some(account) = account else {
        let chain = node.chain()?;
        return Ok(node.account_key(&chain)?.key.public().address());
    };
    if let Some(index) = dev::wallet_index(account) {
        if !node.chain()?.genesis.is_local() {
            refuse!(ErrorCode::KeyDev, "{account} on a chain that is not local");
        }
        return Ok(dev::wallet(index)?.public().address());
    }
    account.parse().map_err(|error| {
        Problem::new(ErrorCode::AccountMalformed, format!("{account}: {error}")).into()
    })
}

fn show(context: &Context, node: &NodeClient, account: Option<&str>) -> Result<Exit> {
    let address = address_of(node, account)?;
    let stored = node.api.get_optional(&format!("/v1/accounts/{address}"))?;
    let mut account = stored.unwrap_or_else(|| json!({"balance": "0", "nonce": 0}));
    account["schema"] = json!("palisade.account/1");
    account["address"] = json!(address.to_string());
    context.output.document(&account, || {
        format!(
            "{address}  {}  nonce {}",
            format_pal(number(&account, "balance")),
            number(&account, "nonce")
        )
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
    let after = after.map(|id| format!("&after={id}")).unwrap_or_default();
    let path = format!("/v1/accounts/{address}/txs?limit={limit}{after}");
    let page = node.api.get(&path)?;
    context.output.document(&page, || {
        let lines = list_lines(&page, "txs", format_tx);
        match text(&page, "after") {
            "" => lines,
            last => format!("{lines}\nnext: palisade account txs {address} --after {last}"),
        }
    });
    Ok(Exit::Ok)
}

/// Formats a row of an account's transactions.
fn format_tx(row: &Value) -> String {
    let transfer = match text(row, "to") {
        "" => String::new(),
        to => {
            let amount = format_pal(number(row, "amount"));
            format!("  {amount} from {} to {to}", text(row, "from"))
        }
    };
    let failure = match text(row, "error") {
        "" => String::new(),
        code => format!("  failed: {code}"),
    };
    let (height, id, kind) = (number(row, "height"), text(row, "id"), text(row, "kind"));
    format!("{height:>9}  {id}  {kind}{transfer}{failure}")
}

fn transfer(context: &Context, node: &NodeClient, to: &str, amount: u64) -> Result<Exit> {
    let chain = node.chain()?;
    let to = address_of(node, Some(to))?;
    let signer = node.account_key(&chain)?;
    let body = TxBody::Transfer(Transfer { to, amount: Amount(amount) });
    let (tx, included) = node.transact(&chain, &signer, |_| Ok(body.clone()))?;
    let document = included_tx_document("palisade.transfer/1", &tx, &included);
    context.output.document(&document, || {
        format!(
            "{} to {to}, included at height {}",
            format_pal(amount),
            number(&included, "height")
        )
    });
    Ok(Exit::Ok)
}

/// What commands print about an included transaction.
#[derive(serde::Serialize)]
pub(crate) struct IncludedTx {
    schema: &'static str,
    tx: String,
    nonce: u64,
    fee: String,
    height: u64,
    result: Option<api::txs::TransactionResult>,
}

impl IncludedTx {
    pub(crate) fn new(schema: &'static str, tx: &SignedTx, inclusion: &Inclusion) -> Self {
        let (height, result) = (inclusion.height.0, inclusion.result.clone());
        Self {
            schema,
            tx: tx.id.to_string(),
            nonce: tx.nonce,
            fee: tx.fee.to_string(),
            height,
            result,
        }
    }
}

/// The JSON document that commands print about an included transaction.
pub(crate) fn included_tx_document(schema: &str, tx: &SignedTx, included: &Value) -> Value {
    json!({
        "schema": schema, "tx": tx.id.to_string(), "nonce": tx.nonce,
        "fee": tx.fee.to_string(), "height": included["height"], "result": included["result"],
    })
}

/// Requests funds from the faucet of a local chain and waits for the transfer.
pub(crate) fn faucet(context: &Context, args: &FaucetArgs) -> Result<Exit> {
    let node = context.node_client()?;
    let address = address_of(&node, args.account.as_deref())?;
    let mut response =
        node.api.post_json("/v1/faucet", &json!({"address": address.to_string()}))?;
    let id = text(&response, "id").parse().map_err(|_| {
        Problem::new(ErrorCode::ApiBadRequest, "the response of the faucet names no transaction")
    })?;
    let included = node.wait_for_inclusion(&id)?;
    response["schema"] = json!("palisade.faucet/1");
    response["height"] = included["height"].clone();
    context.output.document(&response, || {
        format!(
            "{} to {address}, included at height {}",
            format_pal(number(&response, "amount")),
            number(&included, "height")
        )
    });
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_transfers_say_why() {
        let mut row = json!({
            "id": "12ab", "height": 7, "kind": "transfer", "from": "pal1a", "to": "pal1b",
            "amount": "1500000", "error": ErrorCode::TxInsufficientBalance,
        });
        let transfer = "7  12ab  transfer  1.5 PAL from pal1a to pal1b";
        let failed = format!("{transfer}  failed: tx.insufficient_balance");
        assert_eq!(format_tx(&row).trim_start(), failed);
        for member in ["to", "amount", "error"] {
            row[member] = Value::Null;
        }
        row["kind"] = json!("bond");
        assert_eq!(format_tx(&row).trim_start(), "7  12ab  bond");
    }
}
