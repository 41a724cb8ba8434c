//! Explorer pages for the list of validators, and for one validator with its last vote,
//! earnings, slashes and evidence.

use std::cmp::Reverse;

use maud::{Markup, html};
use palisade_api::evidence::{Evidence, Slash};
use palisade_api::models::ModelInfo;
use palisade_api::validators::{Joining, Validator, ValidatorDetails, ValidatorState};
use palisade_protocol::units::{Amount, ByteLen};

use super::chart::Meter;
use super::earnings;
use super::evidence::{evidence_table, slash_table};
use super::format::{Format as _, FullId, Id, StateLabel, Text};
use super::names::{DisplayNames, validator_link};
use super::scale::Fraction;
use super::table::{cell, fields, table, tile, tiles};

/// Number of validators in the chart of earnings.
const EARNERS_MAX: usize = 20;

/// Renders all validators, largest stake first, and their offences.
pub(crate) fn list(validators: &[Validator], evidence: &[Evidence], slashes: &[Slash]) -> Markup {
    let names = DisplayNames::new(validators, &[]);
    let mut sorted: Vec<&Validator> = validators.iter().collect();
    sorted.sort_by_key(|validator| Reverse(validator.stake));
    let total = validators.iter().map(|row| row.power).fold(Amount::ZERO, Amount::saturating_add);
    let rows = sorted.into_iter().map(|validator| {
        let held = validator.held_slashes.iter().map(|slash| slash.amount);
        let share = Fraction::of(validator.power.0, total.0);
        [
            cell("validator", validator_link(validator)),
            cell("state", state(validator)),
            cell("stake", validator.stake),
            cell("share of voting power", Meter { value: share, threshold: None }),
            cell("availability", StateLabel(validator.availability.state.name())),
            cell("hosts", u32::from(validator.hosts)),
            cell("open seats", validator.open_seats),
            cell("held slash", held.reduce(Amount::saturating_add)),
        ]
    });
    html! {
        section { (table("validator-rows", rows, "None.")) }
        section { h2 { "Earnings per validator" } (earnings::chart(validators, EARNERS_MAX)) }
        section { h2 { "Slashes" } (slash_table(slashes.iter().rev(), &names)) }
        section { h2 { "Double signing" } (evidence_table(evidence.iter().rev(), &names)) }
    }
}

fn state(validator: &Validator) -> Markup {
    html! {
        (StateLabel(validator.state.name()).format())
        @if let Some(height) = validator.jailed_until { " " small { "until " (height.0) } }
    }
}

/// Says how far a new validator is with the chain's models.
fn joining(progress: &Joining, names: &DisplayNames) -> Markup {
    html! {
        p {
            "It gets voting power after it has fetched the chain's models. It holds "
            (progress.models_held) " of " (progress.models_needed) " ("
            (ByteLen(progress.bytes_held).format()) " of " (ByteLen(progress.bytes_needed).format()) ")."
        }
        @if !progress.models_stopped.is_empty() {
            p {
                strong { "Warning: " }
                "its host lacks the memory for these models, which will then no longer be ready:"
                @for root in &progress.models_stopped { " " (names.model(*root)) }
            }
        }
    }
}

/// Renders one validator. `votes` is `None` if it is not in the set, or if this node cannot
/// tell. `evidence` and `slashes` cover all validators and are filtered here. `models` are those
/// that would stop if it joined.
pub(crate) fn show(
    details: &ValidatorDetails,
    votes: Option<bool>,
    evidence: &[Evidence],
    slashes: &[Slash],
    models: &[ModelInfo],
) -> Markup {
    let validator = &details.validator;
    let names = DisplayNames::new(std::slice::from_ref(validator), models);
    let unbonding = details.unbonding.iter();
    let unbonding =
        unbonding.map(|row| [cell("amount", row.amount), cell("matures", row.matures.0)]);
    let held = validator.held_slashes.iter().map(|slash| {
        [
            cell("offence", Text(slash.offence)),
            cell("job", slash.job),
            cell("amount", slash.amount),
            cell("held until", slash.until.0),
        ]
    });
    let slashes = slashes.iter().rev().filter(|slash| slash.validator == validator.id);
    let evidence = evidence.iter().rev().filter(|evidence| evidence.validator == validator.id);
    html! {
        (FullId(validator.id.to_text()).format())
        (summary(validator))
        div #joining { @if let Some(progress) = &validator.joining { (joining(progress, &names)) } }
        section #uptime { h2 { "Votes" } (uptime(validator, votes)) }
        (properties(validator))
        div.columns {
            section { h2 { "Unbonding" } (table("unbonding", unbonding, "Nothing.")) }
            section { h2 { "Held slashes" } (table("held-slashes", held, "None.")) }
        }
        section { h2 { "Slashes" } (slash_table(slashes, &names)) }
        section { h2 { "Double signing" } (evidence_table(evidence, &names)) }
    }
}

fn summary(validator: &Validator) -> Markup {
    let active = html! { "its voting power is " (validator.power.format()) };
    let note = match validator.state {
        ValidatorState::Waiting => "the set is full, so its stake earns nothing",
        _ => "",
    };
    let earned = earnings::total(&validator.earnings);
    tiles(&[
        tile("state", "State", state(validator), note),
        tile("stake", "Stake", validator.stake, active),
        tile("earned", "Earned", earned, "in seats and blocks"),
    ])
}

fn uptime(validator: &Validator, votes: Option<bool>) -> Markup {
    html! {
        p {
            @match votes {
                Some(true) => { "It votes. " }
                Some(false) => { strong { "It does not vote." } " " }
                None => {}
            }
            @match validator.last_vote {
                Some(height) => { "This node saw its last vote at height " (height.0) "." }
                None => { "This node has seen no recent vote of it." }
            }
        }
    }
}

fn properties(validator: &Validator) -> Markup {
    html! {
        div.columns #properties {
            section {
                h2 { "Earnings" }
                (fields(&[
                    cell("earned in seats", validator.earnings.seats),
                    cell("earned in blocks", validator.earnings.blocks),
                    cell("paid to", validator.payout),
                ]))
            }
            section {
                h2 { "Work" }
                (fields(&[
                    cell("availability", StateLabel(validator.availability.state.name())),
                    cell("declared hosts", u32::from(validator.hosts)),
                    cell("counted hosts", u32::from(validator.counted_hosts)),
                    cell("open seats", validator.open_seats),
                    cell("open work in fuel", validator.open_work),
                    cell("turns to propose", validator.describe_turns()),
                ]))
            }
            section {
                h2 { "Identity" }
                (fields(&[
                    cell("member", &validator.member),
                    cell("moniker", &validator.moniker),
                    cell("operator", validator.operator),
                    cell("peer id", Id(&validator.peer_id)),
                    cell("consensus key", Id(validator.consensus_pk)),
                    cell("session key", Id(validator.session_pk)),
                ]))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_api::validators::{HeldSlash, ValidatorDetailsSchema};
    use palisade_protocol::digest::{Digest, JobId};
    use palisade_protocol::events::Availability;
    use palisade_protocol::limits::VALIDATORS_MAX;
    use palisade_protocol::units::Height;

    use super::*;
    use crate::pages::samples;

    #[test]
    fn availability_and_held_slashes_are_shown() {
        let slash = HeldSlash {
            offence: palisade_api::evidence::Offence::FalseSeal,
            job: Some(JobId::ZERO),
            amount: Amount::pal(5),
            until: Height(700),
        };
        let validator = Validator {
            availability: Availability::Silent.into(),
            held_slashes: vec![slash],
            ..samples::validator(1)
        };
        let page = list(std::slice::from_ref(&validator), &[], &[]).into_string();
        assert!(page.contains(">silent<") && page.contains(">5 PAL<"), "{page}");
        let details =
            ValidatorDetails { schema: ValidatorDetailsSchema, validator, unbonding: Vec::new() };
        let page = show(&details, None, &[], &[], &[]).into_string();
        for part in [">silent<", ">false_seal<", "/jobs/0000", ">5 PAL<", ">700<"] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn a_joining_validator_shows_its_progress_and_the_models_that_would_stop() {
        let joining = Joining {
            models_held: 1,
            models_needed: 3,
            bytes_held: 10,
            bytes_needed: 30,
            models_stopped: vec![Digest([7; 32])],
        };
        let validator = Validator { joining: Some(joining), ..samples::validator(1) };
        let details =
            ValidatorDetails { schema: ValidatorDetailsSchema, validator, unbonding: Vec::new() };
        let page = show(&details, None, &[], &[], &[samples::model(7, "large")]).into_string();
        for part in ["It holds 1 of 3", ">30 B<", "no longer be ready: <a", "<bdi>large<"] {
            assert!(page.contains(part), "{part}: {page}");
        }
    }

    #[test]
    fn the_largest_validator_set_is_listed_in_full() {
        let member = format!("{}.example", "m".repeat(55)).parse().ok();
        let validators = vec![Validator { member, ..samples::validator(1) }; VALIDATORS_MAX];
        let page = list(&validators, &[], &[]).into_string();
        assert_eq!(page.matches("<tr><td").count(), VALIDATORS_MAX);
    }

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
        let page = list(&[row(1, 5), row(2, 30)], &[], &[]).into_string();
        let escaped = "&lt;img src=x onerror=alert(1)&gt;";
        // Each validator is in the table and in the chart of earnings.
        assert_eq!((page.matches(escaped).count(), page.contains("<img")), (4, false));
        assert!(page.find(&b).unwrap() < page.find(&a).unwrap(), "{page}");

        let details = ValidatorDetails {
            schema: ValidatorDetailsSchema,
            validator: row(1, 5),
            unbonding: Vec::new(),
        };
        let evidence = [1, 2].map(samples::evidence);
        let page = show(&details, Some(false), &evidence, &[], &[]).into_string();
        assert!(page.contains("It does not vote.") && page.contains(escaped), "{page}");
        assert!(page.contains(&a) && !page.contains(&b), "{page}");
    }
}
