//! Who stands behind a proof: who listed its model, who ran it, and whose history it was checked against.
//!
//! The sentences contain the names of members, which are safe to print. They mean something only in a
//! history that the recipient trusts, so only a proven report has them.

use std::collections::BTreeSet;

use palisade_primitives::statement::Statement;

use crate::content::ReportedModel;
use crate::headline::date;
use crate::marks::escape;
use crate::verify::Trusted;

/// Whether the model was listed by somebody who is known not to be the client. A client without a name
/// could be another account of the lister.
pub(crate) fn has_independent_listing(statement: &Statement) -> bool {
    let names = statement.listing.as_ref().zip(statement.client_name.as_ref());
    names.is_some_and(|(listing, client)| listing.name.member() != *client)
}

/// Whether all checkpoints came from the client's own domain. This catches a recipient's mistake, but not a
/// forger, who can write any name into a history of its own.
pub(crate) fn has_only_senders_sources(statement: &Statement, trusted: &[Trusted]) -> bool {
    let Some(client) = &statement.client_name else { return false };
    let is_senders =
        |host: &str| format!(".{}", host.trim_end_matches('.')).ends_with(&format!(".{client}"));
    trusted.iter().all(|trusted| trusted.source.as_deref().is_some_and(is_senders))
}

/// The sentences that follow the headline.
pub(crate) fn sentences(
    statement: &Statement,
    model: &ReportedModel,
    trusted: &[Trusted],
) -> Vec<String> {
    let listed = statement.listing.as_ref().map(|listing| {
        let lister = listing.name.member();
        let date = date(listing.time_ms.0);
        match (&statement.client_name, model.confirmed) {
            (Some(_), false) => {
                format!("Only the sender, {lister}, vouches for the model, since {date}.")
            }
            (None, false) => format!(
                "The model was listed by {lister} on {date}, but the sender has no name and could \
                 be {lister} itself."
            ),
            (Some(client), true) if *client == lister => {
                format!("The model was listed by {lister} (the sender) on {date}.")
            }
            (_, true) => format!("The model was listed by {lister} on {date}."),
        }
    });
    [listed, attesters(statement), Some(sources(trusted))].into_iter().flatten().collect()
}

/// `None` unless an attester has a name.
fn attesters(statement: &Statement) -> Option<String> {
    let names = statement.attesters.iter().filter_map(|attester| attester.name.as_ref());
    let show = |name| match statement.client_name.as_ref() {
        Some(client) if client == name => format!("{name} (the sender)"),
        _ => format!("{name}"),
    };
    let mut parts: Vec<String> = names.map(show).collect();
    match statement.attesters.len().saturating_sub(parts.len()) {
        _ if parts.is_empty() => return None,
        0 => {}
        1 => parts.push("1 validator without a name".to_owned()),
        count => parts.push(format!("{count} validators without a name")),
    }
    Some(format!("Signed by {}.", enumeration(&parts)))
}

fn sources(trusted: &[Trusted]) -> String {
    let hosts: BTreeSet<&String> = trusted.iter().filter_map(|it| it.source.as_ref()).collect();
    let copies = hosts.into_iter().map(|host| format!("{}'s copy of the history", escape(host)));
    let given = match trusted.iter().filter(|it| it.source.is_none()).count() {
        0 => None,
        1 => Some("the checkpoint that you gave".to_owned()),
        _ => Some("the checkpoints that you gave".to_owned()),
    };
    format!("Checked against {}.", enumeration(&Vec::from_iter(copies.chain(given))))
}

/// As in `a, b and c`.
fn enumeration(parts: &[String]) -> String {
    match parts {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => parts.concat(),
    }
}
