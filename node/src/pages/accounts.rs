//! Explorer pages for an account and for a transaction, rendered from the JSON of the HTTP API.

use serde_json::Value;

use super::markup::{Html, html};
use super::table::{fields, paginated_table};

/// Renders an account with one page of its transactions. If the node cannot list them yet,
/// `txs["unavailable"]` holds the reason, which is shown instead.
pub(crate) fn account(document: &Value, txs: &Value) -> Html {
    let columns = "height transaction=id kind from to amount error";
    let empty = match txs["unavailable"].as_str() {
        Some(reason) => html!("{}", reason),
        None => html!("None in the blocks that this node has."),
    };
    html!(
        "{}<h2>Transactions</h2>{}",
        fields(document, "address balance nonce next_nonce"),
        paginated_table(("transactions", "txs"), columns, txs, &empty)
    )
}

/// Renders the status of a transaction and its position in the chain.
pub(crate) fn transaction(document: &Value) -> Html {
    fields(document, "id status height index result job")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_account_lists_its_transactions() {
        let document = json!({"address": "pal1a", "balance": "5"});
        let row = json!({
            "id": "12ab", "height": 7, "index": 0, "kind": "transfer",
            "from": "pal1b", "to": "pal1a", "amount": "1500000", "error": null,
        });
        let page = |txs| account(&document, &txs).into_string();
        let listed = page(json!({"txs": [row], "after": "12ab"}));
        for part in ["/tx/12ab", "/blocks/7", "/accounts/pal1b", "1.5 PAL", "?after=12ab"] {
            assert!(listed.contains(part), "{part}: {listed}");
        }
        let empty = page(json!({"txs": [], "after": null}));
        assert!(empty.contains("None in the blocks") && !empty.contains("?after"));
        let unavailable = page(json!({"unavailable": "the index is being built"}));
        assert!(unavailable.contains("the index is being built"));
        assert!(!unavailable.contains("None in the blocks"));
    }
}
