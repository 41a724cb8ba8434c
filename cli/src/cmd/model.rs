//! `palisade model …`: imports, lists, pushes, publishes and removes models.

mod import;
mod listings;
mod registry;
mod remove;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_api::models::{ModelDetails, ModelInput, ModelOutput};
use palisade_api::registry::RegistryEntry;
use palisade_models::ModelStore;
use palisade_protocol::tensor::Dtype;
use palisade_sdk::ModelHandle;
use serde::Serialize;

use crate::context::Context;
use crate::models::card::CardDocument;
use crate::models::source::read_file;
use crate::shared_options::{DeclareOptions as _, NODE, PAYMENT};
use crate::text::labelled_lines;

#[derive(Subcommand, Debug)]
pub(crate) enum ModelCommand {
    /// Import a model from Hugging Face or a folder, and give it a name on this machine.
    Import(import::ImportArgs),
    /// List the models of the network, those that members have listed, or your imports.
    ///
    /// By default it lists the models that are registered or that the node stores, with their deposits and last use.
    #[command(uses = &[NODE])]
    List {
        /// List the names of the models that are imported on this machine. Needs no node.
        #[arg(long, conflicts_with = "listed")]
        local: bool,
        /// List the names under which members vouch for models, as the node reports them.
        #[arg(long)]
        listed: bool,
    },
    /// Show task, inputs, outputs, licence, origin, deposits and holders of a model.
    #[command(uses = &[NODE])]
    Show {
        /// An .onnx file, the name of an imported model, a member's listing, or the root of a model that the node stores.
        model: String,
    },
    /// Upload a model, pay its fee and deposit, and wait until jobs can use it.
    ///
    /// A job does this by itself if necessary. Validators store the model for as long as somebody has a deposit on
    /// it. A model that is not listed is dropped after a long time without a job, and its deposits are returned.
    #[command(uses = &[PAYMENT])]
    Push(registry::PushArgs),
    /// Bind a name of your member to a model for ever, and so vouch for it. Jobs and proofs can then name it.
    ///
    /// It pushes the model first, unless your member has a deposit on it. It also restores a listing that was
    /// withdrawn or suspended. If the member's account is offline, push the model with one of its wallets first.
    #[command(uses = &[PAYMENT])]
    Publish(listings::PublishArgs),
    /// Take back your deposit on a model and withdraw its listings, or delete an import.
    ///
    /// The deposit returns once the model's open jobs have ended. Unless somebody else has a deposit on the model,
    /// new jobs are refused at once. Only the member's account can remove a model that it has listed.
    #[command(uses = &[PAYMENT])]
    Remove(remove::RemoveArgs),
}

/// The output of `model show`.
#[derive(Serialize)]
struct ShowDocument {
    /// From the manifest, which the root authenticates. Absent if only its entry in the registry is known.
    #[serde(flatten)]
    details: Option<ModelDetails>,
    schema: &'static str,
    /// What the author says about a text model.
    #[serde(flatten)]
    card: Option<CardDocument>,
    /// As the node reports it; null if no node answers.
    registry: Option<RegistryEntry>,
}

pub(crate) fn run(context: &Context, command: &ModelCommand) -> Result<Exit> {
    match command {
        ModelCommand::Import(args) => return import::import(context, args),
        ModelCommand::List { local: true, .. } => return Ok(import::names(context)),
        ModelCommand::Remove(args) => return remove::run(context, args),
        ModelCommand::Publish(args) => return listings::publish(context, args),
        ModelCommand::List { listed: true, .. } => listings::list(context)?,
        ModelCommand::Push(args) => registry::push(context, args)?,
        ModelCommand::List { .. } => registry::list(context)?,
        ModelCommand::Show { model } => show(context, model)?,
    }
    Ok(Exit::Ok)
}

fn show(context: &Context, name: &str) -> Result<()> {
    let store = ModelStore::of_user();
    let node = context.node_client();
    let is_file = name.ends_with(".onnx");
    let file = is_file.then(|| read_file(name, None, palisade_sdk::LICENCE_UNKNOWN)).transpose()?;
    let root = match (&file, name.parse()) {
        (Some(model), _) => model.root(),
        (None, Ok(listing)) => {
            let root = ModelHandle::root_of_listing(&context.node_client()?.transport, &listing)?;
            context.output.progress(&format!("the node says that {listing} is this model:"));
            root
        }
        (None, Err(_)) => store.root_of(name)?,
    };
    // An imported model is shown without a node too.
    let entry = node.as_ref().ok().and_then(|node| node.transport.registry_entry(&root).ok());
    let listings = node.as_ref().ok().and_then(|node| node.transport.listings().ok());
    let manifest = if let Some(model) = file {
        Some(model.manifest)
    } else if store.contains(&root) {
        Some(store.manifest(&root)?)
    } else if entry.as_ref().is_some_and(|entry| entry.size.is_some()) {
        palisade_sdk::optional(ModelHandle::find(&node?.transport, &root))?
    } else {
        Some(ModelHandle::find(&node?.transport, &root)?)
    };
    let details = manifest.as_ref().map(ModelDetails::from);
    let card = manifest.as_ref().map(CardDocument::of);
    let mut rows = details.as_ref().map(identity_rows).unwrap_or_default();
    rows.extend(card.iter().flat_map(CardDocument::rows));
    if let Some(entry) = &entry {
        rows.push(("registry", registry::describe_state(entry)));
        rows.extend(registry::details(entry, &listings.unwrap_or_default()));
        rows.extend(entry.holders.iter().map(|holder| ("holder", holder.moniker.clone())));
    }
    rows.extend(details.iter().flat_map(file_rows));
    let text = match details {
        Some(_) => labelled_lines(&rows),
        None => {
            format!("this node has not got the manifest of {root} yet\n{}", labelled_lines(&rows))
        }
    };
    let document = ShowDocument { details, schema: "palisade.model/1", card, registry: entry };
    context.output.document(&document, || text);
    Ok(())
}

fn identity_rows(ModelDetails { model, .. }: &ModelDetails) -> Vec<(&'static str, String)> {
    vec![
        ("name", model.name.clone()),
        ("root", model.root.to_string()),
        ("licence", model.licence.clone()),
    ]
}

/// The file and its tensors. They come last, because a decoder has dozens.
fn file_rows(
    ModelDetails { model, inputs, outputs, .. }: &ModelDetails,
) -> Vec<(&'static str, String)> {
    let mut rows = vec![
        ("kind", model.kind.to_string()),
        ("size", format!("{} bytes", model.size)),
        ("sha256", model.sha256.to_string()),
    ];
    rows.extend(inputs.iter().map(|ModelInput { name, dtype, dims }| {
        let dims = Vec::from_iter(dims.iter().map(ToString::to_string)).join(", ");
        ("input", format!("{name}: {} [{dims}]", dtype.name()))
    }));
    rows.extend(outputs.iter().map(|ModelOutput { name, dtype, rank }| {
        let dtype = dtype.map_or("of an undeclared type", Dtype::name);
        let rank = rank.map(|rank| format!(", of rank {rank}")).unwrap_or_default();
        ("output", format!("{name}: {dtype}{rank}"))
    }));
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_names_and_licences_are_escaped() {
        let mut manifest = ModelHandle::read("../examples/demo/echo.onnx").unwrap().manifest;
        manifest.name = "\x1b[2J\nx".to_owned();
        manifest.licence = "\u{202e}TIM".to_owned();
        manifest.inputs[0].name = "\u{9b}2J".to_owned();
        let shown = registry::format_models(&[(&manifest).into()], &[], &[]);
        assert!(shown.ends_with(" B  \\u{1b}[2J\\nx"), "{shown}");
        let details = (&manifest).into();
        let shown = labelled_lines(&[identity_rows(&details), file_rows(&details)].concat());
        assert_eq!(shown.lines().count(), 8, "{shown}");
        assert!(!shown.contains(['\x1b', '\u{202e}', '\u{9b}']), "{shown:?}");
    }
}
