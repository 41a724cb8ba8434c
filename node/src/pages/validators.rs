//! Explorer pages for the list of validators, and for one validator with its recent signatures,
//! unbonding stake, slashes and evidence.

use std::cmp::Reverse;

use api::evidence::{Evidence, Slash};
use api::validators::{Validator, ValidatorDetails};
use maud::{Markup, html};

use super::chart::signatures;
use super::evidence::{evidence_table, slash_table};
use super::format::{Format as _, Id, State, Text};
use super::table::{cell, fields, table};

/// Renders all validators, largest stake first. `misses` counts missed deadlines in recent jobs,
/// not missed blocks.
pub(crate) fn list(validators: &[Validator]) -> Markup {
    let mut sorted: Vec<&Validator> = validators.iter().collect();
    sorted.sort_by_key(|validator| Reverse(validator.stake));
    let rows = sorted.into_iter().map(|validator| {
        [
            cell("moniker", &validator.moniker),
            cell("validator", validator.id),
            cell("state", State(validator.state.name())),
            cell("stake", validator.stake),
            cell("active stake", validator.active_stake),
            cell("misses", validator.misses),
            cell("jailed until", validator.jailed_until.map(|height| height.0)),
        ]
    });
    table("validator-rows", rows, "None.")
}

/// Renders one validator. `is_signed` says for each recent block, oldest first, whether the
/// validator signed it. `evidence` and `slashes` cover all validators and are filtered here.
pub(crate) fn show(
    details: &ValidatorDetails,
    is_signed: &[bool],
    evidence: &[Evidence],
    slashes: &[Slash],
) -> Markup {
    let validator = &details.validator;
    let signed = is_signed.iter().filter(|is_signed| **is_signed).count();
    let unbonding = details.unbonding.iter();
    let unbonding =
        unbonding.map(|row| [cell("amount", row.amount), cell("matures", row.matures.0)]);
    html! {
        p #state { (State(validator.state.name()).format()) }
        div #uptime {
            (signatures(is_signed))
            p { "Signed " (signed) " of the last " (is_signed.len()) " blocks." }
        }
        (fields(&[
            cell("moniker", &validator.moniker),
            cell("id", Id(validator.id.to_text())),
            cell("operator", validator.operator),
            cell("stake", validator.stake),
            cell("active stake", validator.active_stake),
            cell("seat locked", validator.seat_locked),
            cell("misses", validator.misses),
            cell("jail cause", validator.jail_cause.map(Text)),
            cell("jailed until", validator.jailed_until.map(|height| height.0)),
            cell("peer id", Id(&validator.peer_id)),
            cell("consensus pk", Id(validator.consensus_pk)),
            cell("session pk", Id(validator.session_pk)),
        ]))
        h2 { "Unbonding" }
        (table("unbonding", unbonding, "Nothing."))
        h2 { "Slashes" }
        (slash_table(slashes.iter().filter(|slash| slash.validator == validator.id)))
        h2 { "Evidence" }
        (evidence_table(evidence.iter().filter(|evidence| evidence.validator == validator.id)))
    }
}

#[cfg(test)]
mod tests {
    use api::validators::ValidatorDetailsSchema;
    use protocol::units::Amount;

    use super::*;
    use crate::pages::samples;

    /// Goal: a moniker cannot change anything else on the page.
    #[test]
    fn hostile_monikers_are_text() {
        let row = |id, stake| Validator {
            moniker: "<img src=x onerror=alert(1)>".to_owned(),
            stake: Amount(stake),
            ..samples::validator(id)
        };
        let [a, b] =
            [1, 2].map(|id| format!("/validators/{}", samples::validator_id(id).to_text()));
        let page = list(&[row(1, 5), row(2, 30)]).into_string();
        let escaped = "&lt;img src=x onerror=alert(1)&gt;";
        assert_eq!((page.matches(escaped).count(), page.contains("<img")), (2, false));
        assert!(page.find(&b).unwrap() < page.find(&a).unwrap(), "{page}");

        let details = ValidatorDetails {
            schema: ValidatorDetailsSchema,
            validator: row(1, 5),
            unbonding: Vec::new(),
        };
        let evidence = [1, 2].map(samples::evidence);
        let page = show(&details, &[true, false, true], &evidence, &[]).into_string();
        assert!(page.contains("Signed 2 of the last 3") && page.contains(escaped), "{page}");
        assert!(page.contains(&a) && !page.contains(&b), "{page}");
    }
}
