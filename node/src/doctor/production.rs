//! Checks of `palisade node check --profile production` for a running validator: its status, and rows
//! P1 to P10 of docs/security/checklists.md. Items that a program cannot check are listed as manual.

use palisade_api::printable;
use palisade_api::status::Status;
use palisade_api::validators::{ValidatorList, ValidatorState};

use super::{CheckRow, DoctorVerdict};

/// All rows of the checklist, from the responses of the running node or the errors of the requests.
pub fn rows(
    status: Result<Status, String>,
    validators: Result<ValidatorList, String>,
) -> Vec<CheckRow> {
    let stakes =
        validators.map(|list| list.validators.iter().map(|row| (row.state, row.power.0)).collect());
    vec![
        can_earn(status),
        stake_spread(stakes),
        CheckRow::manual(
            "P2 exposure",
            "only the p2p port is reachable from outside",
            "scan the host from another one; palisade node check --config-only; palisade node print firewall",
        ),
        CheckRow::manual(
            "P3 backups",
            "backups contain no hot key and no sign-state; a restore was tested",
            "palisade node backup; docs/operations/recovery.md",
        ),
        CheckRow::manual(
            "P4 signer",
            "no second copy of the consensus key runs or could be started",
            "erase copies; always move the key together with its sign-state",
        ),
        CheckRow::manual(
            "P5 audit log",
            "`palisade node audit` runs daily",
            "run it from a timer, and report a failure",
        ),
        CheckRow::manual(
            "P6 people",
            "incident contacts answered within 30 days",
            "page the contacts; docs/operations/runbooks.md#incident-response",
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
        CheckRow::manual(
            "P9 votes",
            "the operator key can sign a vote within a day",
            "docs/operations/governing.md",
        ),
        CheckRow::manual(
            "P10 guardian",
            "it has another month, and different people hold its keys",
            "palisade gov show",
        ),
    ]
}

fn can_earn(status: Result<Status, String>) -> CheckRow {
    let needed = "`can_earn` is true";
    let remedy = "palisade status --why";
    let (verdict, found) = match status {
        Err(error) => (DoctorVerdict::Fail, printable(&error)),
        Ok(status) if status.can_earn => (DoctorVerdict::Pass, format!("height {}", status.height)),
        Ok(Status { reason: Some(reason), .. }) => (DoctorVerdict::Fail, reason.to_string()),
        Ok(_) => (DoctorVerdict::Fail, "the node names no reason".to_owned()),
    };
    CheckRow::new("status", verdict, found, (needed, remedy))
}

/// Checks that at least four validators are active and that each has less than a third of the
/// voting power. A validator with a third could halt the chain alone.
///
/// Row P1 limits the stake of an operator, and an operator account has at most one active
/// validator. The chain does not show who owns the accounts, so this check still passes if one
/// party holds a third through several of them.
fn stake_spread(stakes: Result<Vec<(ValidatorState, u64)>, String>) -> CheckRow {
    let needed = "four active validators or more, none with a third of the power";
    let remedy = "palisade chain validators; more operators must join";
    let row =
        |verdict, found: String| CheckRow::new("P1 validators", verdict, found, (needed, remedy));
    let active: Vec<u64> = match stakes {
        Ok(rows) => rows
            .into_iter()
            .filter_map(|(state, stake)| (state == ValidatorState::Active).then_some(stake))
            .collect(),
        Err(error) => return row(DoctorVerdict::Fail, printable(&error)),
    };
    let total: u128 = active.iter().map(|stake| u128::from(*stake)).sum();
    let largest = u128::from(active.iter().copied().max().unwrap_or(0));
    let is_met = active.len() >= 4 && largest * 3 < total;
    let percent = (largest * 100).checked_div(total).unwrap_or(0);
    row(DoctorVerdict::of(is_met), format!("{} active, the largest has {percent} %", active.len()))
}

#[cfg(test)]
mod tests {
    use ValidatorState::{Active, Jailed};

    use super::*;

    fn verdict(stakes: &[(ValidatorState, u64)]) -> DoctorVerdict {
        stake_spread(Ok(stakes.to_vec())).verdict
    }

    #[test]
    fn few_or_uneven_validators_fail() {
        let four = [(Active, 10); 4];
        assert_eq!(verdict(&four), DoctorVerdict::Pass);
        assert_eq!(verdict(&four[..3]), DoctorVerdict::Fail);
        let jailed = [(Active, 10), (Active, 10), (Active, 10), (Jailed, 10)];
        assert_eq!(verdict(&jailed), DoctorVerdict::Fail);
        let uneven = [(Active, 15), (Active, 10), (Active, 10), (Active, 10)];
        assert_eq!(verdict(&uneven), DoctorVerdict::Fail);
        assert_eq!(stake_spread(Err("no answer".into())).verdict, DoctorVerdict::Fail);
    }
}
