//! Explorer pages for the list of recent blocks, and for one block with its signatures and
//! transactions.

use serde_json::{Value, json};

use super::chart::signatures;
use super::markup::{Html, html};
use super::table::{fields, next_page_link, rows, table};
use crate::pages::number;

/// Renders one page of blocks, newest first.
pub(crate) fn list(document: &Value) -> Html {
    let rows = rows(document, "blocks");
    let columns = "height time_ms transactions=txs signatures=signers round builder id";
    let last = rows.last().map_or(0, |row| number(row, "height"));
    // The next page continues below the last height shown; block 1 is the oldest.
    let after = if last > 1 { json!(last) } else { Value::Null };
    let empty =
        html!("No block yet: <code>palisade status --why</code> says what the chain waits for.");
    html!("{}{}", table("block-rows", columns, &rows, &empty), next_page_link(&after))
}

/// Renders one block. `validators` are the ids of the validator set at its height, or empty if
/// the chain index does not have that set. In that case the page knows only the signers, so it
/// shows no validator as missing, even if some did not sign.
pub(crate) fn show(block: &Value, validators: &[String]) -> Html {
    let signers = rows(block, "signers");
    let is_signed = |id: &String| signers.iter().any(|signer| *signer == id);
    let signed: Vec<bool> = validators.iter().map(is_signed).collect();
    let missing = validators.iter().filter(|id| !is_signed(id));
    let missing: Vec<Value> = missing.map(|id| json!({"validator": id})).collect();
    let missing: Vec<&Value> = missing.iter().collect();
    let txs = rows(block, "txs").into_iter();
    let txs: Vec<Value> = txs.map(|id| json!({"transaction": id})).collect();
    let txs: Vec<&Value> = txs.iter().collect();
    let names = "height id time_ms builder round parent state_root";
    html!(
        r#"{}
        <h2>Signatures</h2><div id="signatures">{}<p>{} of {} validators.</p></div>
        <h3>Missing</h3>{}
        <h2>Transactions</h2>{}"#,
        fields(block, names),
        signatures(&signed),
        signers.len(),
        validators.len().max(signers.len()),
        table("missing", "validator", &missing, &html!("None.")),
        table("transactions", "transaction", &txs, &html!("None."))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validators_that_did_not_sign_are_listed() {
        let block = json!({"height": 7, "signers": ["a", "c"], "txs": ["12ab"]});
        let validators = ["a", "b", "c"].map(str::to_owned);
        let page = show(&block, &validators).into_string();
        assert!(page.contains("2 of 3 validators") && page.contains("/validators/b"), "{page}");
        assert!(!page.contains("/validators/a") && page.contains("/tx/12ab"), "{page}");
        let list = |height: u64| list(&json!({"blocks": [{"height": height}]})).into_string();
        assert!(list(7).contains("?after=7") && !list(1).contains("?after"));
    }
}
