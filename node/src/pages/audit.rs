//! Explorer page for this node's audit log, in which each record contains the hash of the previous
//! one.

use serde_json::Value;

use super::markup::{Html, html};
use super::table::{rows, table};
use crate::pages::number;

/// Renders one page of records, newest first, and reports whether their hashes link up. `document`
/// lists the records in ascending order.
///
/// The API computes each `hash` from the record's content, so a changed record breaks the link to
/// its successor. "Intact" says no more than that: it misses a change to the newest record of the
/// page, and a log that was rewritten with new hashes. Finding the latter takes the signed
/// checkpoints, so the page refers to `palisade audit verify`.
pub(crate) fn show(document: &Value) -> Html {
    let mut records = rows(document, "records");
    let verdict = match first_unlinked(&records) {
        Some(index) => {
            html!("<strong>Record {} is missing or breaks the hash chain.</strong>", index)
        }
        None => html!("The hash chain of the records on this page is intact."),
    };
    // The link to older records is omitted on the page that contains record 0.
    let older = match records.first().map_or(0, |record| number(record, "index")) {
        0 => Html::default(),
        first => html!(r#"<p><a href="?before={}">More</a></p>"#, first),
    };
    records.reverse();
    let columns = "index time_ms actor action subject hash";
    html!(
        r#"<p id="verdict">{}</p>
        <p id="verify"><code>palisade audit verify</code> checks the whole log with its signatures.</p>{}{}"#,
        verdict,
        table("audit-rows", columns, &records, &html!("None.")),
        older
    )
}

/// The first index at which a record is missing or does not contain the hash of the previous one.
fn first_unlinked(records: &[&Value]) -> Option<u64> {
    let next_index = |pair: &[&Value]| number(pair[0], "index") + 1;
    let is_linked = |pair: &[&Value]| {
        pair[1]["prev_hash"] == pair[0]["hash"] && number(pair[1], "index") == next_index(pair)
    };
    let mut pairs = records.windows(2);
    pairs.find(|pair| !is_linked(pair)).map(next_index)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn newest_records_are_first_and_link_to_older_ones() {
        let page = |first: u64| {
            let record = |index: u64, action| json!({"index": index, "action": action});
            let records = [record(first, "earlier"), record(first + 1, "later")];
            show(&json!({"records": records})).into_string()
        };
        let last = page(7);
        let [later, earlier] = ["later", "earlier"].map(|action| last.find(action).unwrap());
        assert!(later < earlier, "{last}");
        assert!(last.contains("href=\"?before=7\""), "{last}");
        assert!(!page(0).contains("?before"));
    }

    #[test]
    fn a_changed_or_missing_record_is_found() {
        // The hash of a record is its index.
        let record = |index, prev| json!({"index": index, "hash": index, "prev_hash": prev});
        let first = |records: &[Value]| first_unlinked(&records.iter().collect::<Vec<_>>());
        let [a, b, c] = [record(4, 3), record(5, 4), record(6, 5)];
        assert_eq!(first(&[a.clone(), b.clone(), c.clone()]), None);
        assert_eq!(first(&[a.clone(), c]), Some(5));
        assert_eq!(first(&[a, b, record(6, 9)]), Some(6));
        assert_eq!(first(&[]), None);
    }
}
