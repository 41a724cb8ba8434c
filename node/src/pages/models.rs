//! Explorer pages for the registry of models, and for the model files that this node stores.

use maud::{Markup, html};
use palisade_api::models::{ModelDetails, ModelList};
use palisade_api::registry::{Lease, LeaseList, LeaseState};
use palisade_protocol::units::ByteLen;

use super::chart::Meter;
use super::format::{Format as _, FullId, Id, State, Text};
use super::names::{Names, model_link};
use super::scale::Fraction;
use super::table::{cell, fields, next_page_link, table, tile, tiles};

const CLAIMS: &str =
    "A model's name and licence are its uploader's claims. Only its root identifies it.";

/// Renders one page of the registry and of the models that this node stores.
pub(crate) fn list(registry: &LeaseList, stored: &ModelList, names: &Names) -> Markup {
    let leases = registry.leases.iter().map(|lease| {
        [
            cell("model", names.model(lease.root)),
            cell("state", State(lease.state.name())),
            cell("held by", held_share(lease)),
            cell("size", lease.size.map(ByteLen)),
            cell("lease ends", lease.until_ms),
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
    let (used, max) = (registry.registry_bytes, registry.registry_bytes_max);
    // Both lists are ordered by root, so the lower cursor skips no row of either.
    let after = registry.after.into_iter().chain(stored.after).min();
    html! {
        p.note { (CLAIMS) }
        section {
            h2 { "Registry" }
            p #registry {
                "Leases take " (ByteLen(used).format()) " of " (ByteLen(max).format())
                " (" (Fraction::of(used, max).text()) "). Rent rises as the registry fills."
            }
            (table("lease-rows", leases, empty))
        }
        section { h2 { "Stored on this node" } (table("model-rows", rows, "None.")) }
        (next_page_link(after))
    }
}

/// The holders' share of the voting power, against the half that makes a model ready.
fn held_share(lease: &Lease) -> Meter {
    let value = Fraction::of(lease.held_power.0, lease.total_power.0);
    Meter { value, threshold: Some(Fraction::of(1, 2)) }
}

/// Renders a model's lease and holders, and its `details` if this node has its manifest.
pub(crate) fn show(lease: &Lease, details: Option<&ModelDetails>, names: &Names) -> Markup {
    let holders = lease.holders.iter().map(|holder| {
        [cell("validator", names.validator(holder.validator)), cell("voting power", holder.power)]
    });
    let meaning = match lease.state {
        LeaseState::Ready => "jobs can use it",
        LeaseState::Pending if lease.size > Some(lease.loadable_bytes_max) => {
            "too few validators have the memory for it"
        }
        LeaseState::Pending => "too few validators hold it",
        LeaseState::Unregistered => "jobs need a lease first",
    };
    let held = held_share(lease).value.text();
    let size = lease.size.or(details.map(|details| details.model.size));
    html! {
            (FullId(lease.root).format())
            (tiles(&[
                tile("state", "State", State(lease.state.name()), meaning),
                tile("held", "Held by", held, "of the voting power; it needs over half"),
                match lease.ready_by_ms.filter(|deadline| Some(*deadline) < lease.until_ms) {
     None => tile("lease", "Lease ends", lease.until_ms, "anybody can extend it"),
     deadline => tile("lease", "Lease ends", deadline, "unless the model becomes ready"),
    },
                tile("size", "Size", size.map(ByteLen), ""),
            ]))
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
