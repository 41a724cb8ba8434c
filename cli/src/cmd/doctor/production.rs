//! Checks of `palisade doctor --profile production` for a running validator: its status, and rows
//! P1 to P8 of docs/security/checklists.md. Items that a program cannot check are listed as manual.

use serde_json::Value;

use super::row::{CheckRow, Verdict};
use crate::client::node_client::NodeClient;
use crate::client::{number, text};

/// All rows of the checklist, from the responses of the running node.
pub(super) fn rows(node: &anyhow::Result<NodeClient>) -> Vec<CheckRow> {
    let fetch = |request: fn(&NodeClient) -> anyhow::Result<Value>| -> Result<Value, String> {
        let node = node.as_ref().map_err(ToString::to_string)?;
        request(node).map_err(|error| error.to_string())
    };
    vec![
        can_earn(&fetch(|node| node.api.status())),
        validators(&fetch(|node| node.api.get("/v1/validators"))),
        CheckRow::manual(
            "P2 exposure",
            "only the p2p port is reachable from outside",
            "scan the host from another one; palisade net check; palisade net firewall",
        ),
        CheckRow::manual(
            "P3 backups",
            "backups contain no hot key and no sign-state; a restore was tested",
            "list the content of the newest backup",
        ),
        CheckRow::manual(
            "P4 signer",
            "no second copy of the consensus key runs or could be started",
            "erase copies; always move the key together with its sign-state",
        ),
        CheckRow::manual(
            "P5 audit log",
            "`palisade audit verify` runs daily",
            "run it from a timer, and report a failure",
        ),
        CheckRow::manual(
            "P6 people",
            "incident contacts answered within 30 days",
            "page the contacts; docs/security/incidents.md",
        ),
        CheckRow::manual(
            "P7 monitoring",
            "`palisade status --check` is watched; exit codes 70 to 78 page somebody",
            "docs/operations/monitoring.md",
        ),
        CheckRow::manual(
            "P8 disclosure",
            "SECURITY.md's contact is reachable",
            "send a test message to the contact",
        ),
    ]
}

fn can_earn(status: &Result<Value, String>) -> CheckRow {
    let (needed, remedy) = ("`can_earn` is true", "palisade status --why");
    let (verdict, found) = match status {
        Err(error) => (Verdict::Fail, error.clone()),
        Ok(status) if status["can_earn"].as_bool() == Some(true) => {
            (Verdict::Pass, format!("height {}", number(status, "height")))
        }
        Ok(status) => (Verdict::Fail, text(status, "reason").to_owned()),
    };
    CheckRow::new("status", verdict, found, (needed, remedy))
}

/// Checks that at least four validators are active and that each has less than a third of the
/// stake. A validator with a third could halt the chain alone.
///
/// Row P1 limits the stake of an operator, and an operator account has at most one active
/// validator. The chain does not show who owns the accounts, so this check still passes if one
/// party holds a third through several of them.
fn validators(list: &Result<Value, String>) -> CheckRow {
    let (needed, remedy) = (
        "four active validators or more, none with a third of the stake",
        "palisade chain validators; more operators must join",
    );
    let row =
        |verdict, found: String| CheckRow::new("P1 validators", verdict, found, (needed, remedy));
    let list = match list {
        Ok(list) => list,
        Err(error) => return row(Verdict::Fail, error.clone()),
    };
    let active: Vec<u64> = list["validators"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|validator| text(validator, "state") == "active")
        .map(|validator| number(validator, "stake"))
        .collect();
    let total: u128 = active.iter().map(|stake| u128::from(*stake)).sum();
    let largest = u128::from(active.iter().copied().max().unwrap_or(0));
    let is_met = active.len() >= 4 && largest * 3 < total;
    let percent = (largest * 100).checked_div(total).unwrap_or(0);
    row(Verdict::of(is_met), format!("{} active, the largest has {percent} %", active.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn verdict(stakes: &[(&str, u64)]) -> Verdict {
        let rows: Vec<Value> = stakes
            .iter()
            .map(|(state, stake)| json!({"state": state, "stake": stake.to_string()}))
            .collect();
        validators(&Ok(json!({"validators": rows}))).verdict
    }

    #[test]
    fn few_or_uneven_validators_fail() {
        let four = [("active", 10); 4];
        assert_eq!(verdict(&four), Verdict::Pass);
        assert_eq!(verdict(&four[..3]), Verdict::Fail);
        let jailed = [("active", 10), ("active", 10), ("active", 10), ("jailed", 10)];
        assert_eq!(verdict(&jailed), Verdict::Fail);
        let uneven = [("active", 15), ("active", 10), ("active", 10), ("active", 10)];
        assert_eq!(verdict(&uneven), Verdict::Fail);
        assert_eq!(validators(&Err("no answer".into())).verdict, Verdict::Fail);
    }
}
