//! Explorer pages for listings, for the registry of models, and for the model files that this node
//! stores.

use maud::{Markup, html};
use palisade_api::members::{Listing, ListingList};
use palisade_api::models::{ModelDetails, ModelList};
use palisade_api::registry::{DEPOSITS_SHOWN_MAX, ModelState, Registry, RegistryEntry};
use palisade_protocol::units::{Amount, ByteLen, TimeMs};

use super::chart::Meter;
use super::format::{Format as _, FullId, Id, StateLabel, Text};
use super::names::{DisplayNames, model_link};
use super::scale::Fraction;
use super::table::{cell, fields, next_page_link, table, tile, tiles};

const CLAIMS: &str =
    "A model's name and licence are its uploader's claims. Only its root identifies it.";

/// Renders one page of the listings, of the registry and of the models that this node stores.
pub(crate) fn list(
    listings: &ListingList,
    registry: &Registry,
    stored: &ModelList,
    names: &DisplayNames,
) -> Markup {
    let entries = registry.models.iter().map(|entry| {
        [
            cell("model", names.model(entry.root)),
            cell("state", StateLabel(entry.state.name())),
            cell("held by", held_share(entry)),
            cell("size", entry.size.map(ByteLen)),
            cell("deposits", deposited(entry)),
            cell("last use", entry.used_ms),
            cell("dropped", drop_time(entry)),
        ]
    });
    let rows = stored.models.iter().map(|model| {
        [
            cell("model", model_link(model.root, Some(&model.name))),
            cell("kind", Text(model.kind)),
            cell("licence", &model.licence),
            cell("size", ByteLen(model.size)),
        ]
    });
    let empty = html! {
        "No model is registered: " code { "palisade model push FILE" } " registers one."
    };
    let used = registry.registry_bytes;
    let max = registry.registry_bytes_max;
    // Both lists are ordered by root, so the lower cursor skips no row of either.
    let after = registry.after.into_iter().chain(stored.after).min();
    html! {
        section {
            h2 { "Listings" }
            (listing_table(&listings.listings, names))
            @if let Some(next) = &listings.next {
                p.more { a href={ "?from=" (next.as_str()) } { "More" } }
            }
        }
        section {
            h2 { "Registry" }
            p #registry {
                "Models take " (ByteLen(used).format()) " of " (ByteLen(max).format())
                " (" (Fraction::of(used, max).text()) "). Fee and deposit rise as the registry fills."
            }
            (table("registry-rows", entries, empty))
            p.note { (CLAIMS) }
        }
        section { h2 { "Stored on this node" } (table("model-rows", rows, "None.")) }
        (next_page_link(after))
    }
}

fn listing_table(listings: &[Listing], names: &DisplayNames) -> Markup {
    let rows = listings.iter().map(|listing| {
        [
            cell("listing", &listing.name),
            cell("model", names.model(listing.model)),
            cell("jobs can name it", usability(listing)),
            cell("listed", listed_at(listing)),
        ]
    });
    let empty = html! {
        "None. A member lists a model under its own name with " code { "palisade model publish" } "."
    };
    table("listing-rows", rows, empty)
}

/// When a listing was made. One that a successor chain has inherited as suspended has no time.
fn listed_at(listing: &Listing) -> Option<TimeMs> {
    (listing.time_ms != TimeMs::ZERO).then_some(listing.time_ms)
}

const fn usability(listing: &Listing) -> &'static str {
    if listing.suspended {
        "no: suspended"
    } else if listing.withdrawn {
        "no: withdrawn"
    } else {
        "yes"
    }
}

/// The holders' share of the voting power, against the share that makes a model ready.
fn held_share(entry: &RegistryEntry) -> Meter {
    let share = |power: Amount| Fraction::of(power.0, entry.total_power.0);
    Meter { value: share(entry.held_power), threshold: Some(share(entry.needed_power)) }
}

/// The sum of the deposits on a model. The document may lack some if its list is full.
fn deposited(entry: &RegistryEntry) -> Markup {
    let amounts = entry.deposits.iter().map(|deposit| deposit.amount);
    html! {
        @if entry.deposits.len() == DEPOSITS_SHOWN_MAX { "at least " }
        (amounts.reduce(Amount::saturating_add).format())
    }
}

/// When a model is dropped if nothing happens.
fn drop_time(entry: &RegistryEntry) -> Markup {
    match entry.state {
        ModelState::Removing => html! { "soon" },
        _ if entry.is_listed => html! { "never" },
        _ => entry.ready_by_ms.or(entry.dropped_at_ms).format(),
    }
}

/// Renders a model's listings, deposits and holders, and its `details` if this node has its manifest.
pub(crate) fn show(
    entry: &RegistryEntry,
    details: Option<&ModelDetails>,
    listings: &[Listing],
    names: &DisplayNames,
) -> Markup {
    let holders = entry.holders.iter().map(|holder| {
        [cell("validator", names.validator(holder.validator)), cell("voting power", holder.power)]
    });
    let deposits = entry.deposits.iter().map(|deposit| {
        [
            cell("member", &deposit.member),
            cell("paid by", deposit.payer),
            cell("amount", deposit.amount),
            cell("state", StateLabel(deposit.state.name())),
            cell("listed", if deposit.is_listed { "yes" } else { "no" }),
        ]
    });
    let meaning = match entry.state {
        ModelState::Ready => "jobs can use it",
        ModelState::Pending if entry.size > Some(entry.loadable_bytes_max) => {
            "too few validators have the memory for it"
        }
        ModelState::Pending => "too few validators hold it",
        ModelState::Removing => "its deposits were removed, so it gets no new jobs",
        ModelState::Unregistered => "jobs need a deposit first",
    };
    let condition = match entry.state {
        ModelState::Unregistered => "",
        ModelState::Removing => "when its open jobs have ended",
        _ if entry.is_listed => "while a member lists it",
        _ if entry.ready_by_ms.is_some() => "unless it becomes ready",
        _ => "unless it gets a job",
    };
    let held = held_share(entry);
    let needed = html! {
        "of the voting power; it needs over " (held.threshold.map(Fraction::text).format())
    };
    let size = entry.size.or(details.map(|details| details.model.size));
    html! {
        (FullId(entry.root).format())
        (tiles(&[
            tile("state", "State", StateLabel(entry.state.name()), meaning),
            tile("held", "Held by", held.value.text(), needed),
            tile("used", "Last use", entry.used_ms, "a job or a deposit"),
            tile("dropped", "Dropped", drop_time(entry), condition),
            tile("size", "Size", size.map(ByteLen), ""),
        ]))
        section { h2 { "Listings" } (listing_table(listings, names)) }
        section { h2 { "Deposits" } (table("deposit-rows", deposits, "None.")) }
        section { h2 { "Holders" } (table("holder-rows", holders, "None.")) }
        div #file {
            @if let Some(details) = details {
                (file(details))
            } @else {
                p { "This node does not store the file, and no peer has sent its manifest yet. So it cannot show its name, inputs or outputs." }
            }
        }
    }
}

/// Renders the manifest of a model, with its input and output tensors.
fn file(details: &ModelDetails) -> Markup {
    let model = &details.model;
    let inputs = details.inputs.iter().map(|input| {
        let dims: Vec<String> = input.dims.iter().map(ToString::to_string).collect();
        let dims = format!("[{}]", dims.join(", "));
        [cell("name", &input.name), cell("dtype", Text(input.dtype)), cell("dims", dims)]
    });
    let outputs = details.outputs.iter().map(|output| {
        [
            cell("name", &output.name),
            cell("dtype", output.dtype.map(Text)),
            cell("rank", output.rank),
        ]
    });
    html! {
        section {
            (fields(&[
                cell("name", &model.name),
                cell("kind", Text(model.kind)),
                cell("licence", &model.licence),
                cell("SHA-256", Id(model.sha256)),
            ]))
            p.note { (CLAIMS) }
        }
        div.columns {
            section { h2 { "Inputs" } (table("inputs", inputs, "None.")) }
            section { h2 { "Outputs" } (table("outputs", outputs, "None.")) }
        }
    }
}
