//! Explorer pages for the list of validators, and for one validator with its recent signatures,
//! unbonding stake, slashes and evidence.

use std::cmp::Reverse;

use serde_json::Value;

use super::chart::signatures;
use super::evidence::{evidence_table, slash_table};
use super::markup::{Html, html};
use super::member::member;
use super::table::{fields, rows, table};
use crate::pages::number;

/// Renders all validators, largest stake first. `misses` counts missed deadlines in recent jobs,
/// not missed blocks.
pub(crate) fn list(document: &Value) -> Html {
    let mut rows = rows(document, "validators");
    rows.sort_by_key(|row| Reverse(number(row, "stake")));
    let columns = "moniker validator=id state stake active_stake misses jailed_until";
    table("validator-rows", columns, &rows, &html!("None."))
}

/// Renders one validator. `is_signed` says for each recent block, oldest first, whether the
/// validator signed it. `evidence` and `slashes` cover all validators and are filtered here.
pub(crate) fn show(
    validator: &Value,
    is_signed: &[bool],
    evidence: &Value,
    slashes: &Value,
) -> Html {
    let is_own = |row: &&Value| row["validator"] == validator["id"];
    let (mut evidence, mut slashes) = (rows(evidence, "evidence"), rows(slashes, "slashes"));
    evidence.retain(is_own);
    slashes.retain(is_own);
    let names = "moniker id operator stake active_stake seat_locked misses \
        jail_cause jailed_until peer_id consensus_pk session_pk";
    let signed = is_signed.iter().filter(|is_signed| **is_signed).count();
    let unbonding = rows(validator, "unbonding");
    html!(
        r#"<p id="state">{}</p>
        <div id="uptime">{}<p>Signed {} of the last {} blocks.</p></div>{}
        <h2>Unbonding</h2>{}
        <h2>Slashes</h2>{}
        <h2>Evidence</h2>{}"#,
        member(validator, "state"),
        signatures(is_signed),
        signed,
        is_signed.len(),
        fields(validator, names),
        table("unbonding", "amount matures", &unbonding, &html!("Nothing.")),
        slash_table(&slashes),
        evidence_table(&evidence)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Goal: a moniker cannot change anything else on the page.
    #[test]
    fn hostile_monikers_are_text() {
        let moniker = "<img src=x onerror=alert(1)>";
        let row = |id: &str, stake: &str| json!({"id": id, "moniker": moniker, "stake": stake});
        let page = list(&json!({"validators": [row("a", "5"), row("b", "30")]})).into_string();
        let escaped = "&lt;img src=x onerror=alert(1)&gt;";
        assert_eq!((page.matches(escaped).count(), page.contains("<img")), (2, false));
        assert!(page.find("/validators/b") < page.find("/validators/a"), "{page}");

        let evidence = json!({"evidence": [{"validator": "a"}, {"validator": "b"}]});
        let validator = row("a", "5");
        let page = show(&validator, &[true, false, true], &evidence, &Value::Null).into_string();
        assert!(page.contains("Signed 2 of the last 3") && page.contains(escaped), "{page}");
        assert!(page.contains("/validators/a") && !page.contains("/validators/b"), "{page}");
    }
}
