//! Explorer pages for an account and for a transaction.

use maud::{Markup, html};
use palisade_api::accounts::{Account, AccountTransactionList};
use palisade_api::txs::Transaction;

use super::format::{Format as _, FullId, StateLabel, Text};
use super::names::DisplayNames;
use super::table::{cell, fields, next_page_link, pruning_note, table, tile, tiles};

/// Renders an account with one page of its transactions, or with the reason why the node cannot
/// list them yet.
pub(crate) fn account(
    account: &Account,
    txs: Result<&AccountTransactionList, &str>,
    names: &DisplayNames,
) -> Markup {
    let rows = txs.iter().flat_map(|list| &list.txs).map(|tx| {
        [
            cell("height", tx.height),
            cell("transaction", tx.id),
            cell("kind", tx.kind.name()),
            cell("from", tx.from.map(|address| names.account(address))),
            cell("to", tx.to.map(|address| names.account(address))),
            cell("amount", tx.amount),
            cell("error", tx.error.as_ref().map(Text)),
        ]
    });
    let empty = txs.err().unwrap_or("None in the blocks that this node has.");
    let next_nonce = html! { "the next transaction needs " (account.next_nonce) };
    html! {
        (FullId(account.address).format())
        (tiles(&[
            tile("balance", "Balance", account.balance, ""),
            tile("nonce", "Nonce", account.nonce, next_nonce),
            tile("member", "Member", names.member(account.address), "its jobs carry this name"),
        ]))
        section {
            h2 { "Transactions" }
            (table("transactions", rows, empty))
            (next_page_link(txs.ok().and_then(|list| list.after)))
            @if let Ok(list) = txs { (pruning_note(list.covers)) }
        }
    }
}

/// Renders the status of a transaction and its position in the chain.
pub(crate) fn transaction(tx: &Transaction) -> Markup {
    let result = tx.result.as_ref().and_then(|result| serde_json::to_string(result).ok());
    html! {
        (FullId(tx.id).format())
        section #transaction {
            (fields(&[
                cell("status", StateLabel(tx.status.name())),
                cell("height", tx.height),
                cell("index", tx.index),
                cell("result", result),
                cell("job", tx.job),
            ]))
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_api::accounts::{AccountSchema, AccountTransaction, AccountTransactionListSchema};
    use palisade_protocol::digest::{Address, TxId};
    use palisade_protocol::tx::TxKind;
    use palisade_protocol::units::{Amount, Height};

    use super::*;

    #[test]
    fn an_account_lists_its_transactions() {
        let address = Address([1; 20]);
        let sender = Address([2; 20]);
        let owner =
            Account { schema: AccountSchema, address, balance: Amount(5), nonce: 0, next_nonce: 0 };
        let row = AccountTransaction {
            id: TxId::ZERO,
            height: Height(7),
            index: 0,
            kind: TxKind::Transfer,
            from: Some(sender),
            to: Some(address),
            amount: Some(Amount(1_500_000)),
            error: None,
        };
        let page = |txs, after| {
            let list = AccountTransactionList {
                schema: AccountTransactionListSchema,
                address,
                txs,
                after,
                covers: crate::pages::samples::COVERS,
            };
            account(&owner, Ok(&list), &DisplayNames::default()).into_string()
        };
        let listed = page(vec![row], Some(TxId::ZERO));
        for part in
            ["/tx/0000", "/blocks/7", &format!("/accounts/{sender}"), "1.5 PAL", "?after=0000"]
        {
            assert!(listed.contains(part), "{part}: {listed}");
        }
        let empty = page(Vec::new(), None);
        assert!(empty.contains("None in the blocks") && !empty.contains("?after"));
        let unavailable =
            account(&owner, Err("the index is being built"), &DisplayNames::default())
                .into_string();
        assert!(unavailable.contains("the index is being built"));
        assert!(!unavailable.contains("None in the blocks"));
    }
}
