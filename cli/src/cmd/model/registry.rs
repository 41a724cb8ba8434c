//! `palisade model push` and `palisade model list`: the chain's registry of models.

use std::collections::BTreeMap;

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::members::Listing;
use palisade_api::models::{ModelInfo, ModelListSchema};
use palisade_api::printable;
use palisade_api::registry::{Deposit, DepositState, ModelState, Registry, RegistryEntry};
use palisade_clock::timestamp::rfc3339;
use palisade_models::ModelStore;
use palisade_protocol::units::{Amount, TimeMs};
use palisade_sdk::{LICENCE_UNKNOWN, PushOrder, Registration};
use serde::Serialize;

use super::listings::describe_bar;
use crate::context::Context;
use crate::models::card::CardDocument;
use crate::models::source;

const MINUTE_MS: u64 = 60_000;
const MINUTES_PER_HOUR: u64 = 60;
const MINUTES_PER_DAY: u64 = 24 * MINUTES_PER_HOUR;

#[derive(clap::Args, Debug)]
pub(crate) struct PushArgs {
    /// An .onnx file, the name of an imported model, a folder, or a model on Hugging Face (OWNER/NAME).
    #[arg(value_name = "MODEL")]
    file: String,
    /// Label of an ONNX file, which is part of its root; the file name by default.
    #[arg(long)]
    name: Option<String>,
    /// Licence of an ONNX file as an SPDX expression.
    #[arg(long, default_value = LICENCE_UNKNOWN)]
    licence: String,
    #[command(flatten)]
    price: PriceArgs,
    /// Do not wait until jobs can use the model.
    #[arg(long)]
    no_wait: bool,
}

#[derive(clap::Args, Debug)]
pub(super) struct PriceArgs {
    /// The most that the model's fee and deposit may be together, such as 20PAL. Both rise as the registry
    /// fills. By default 16 times the price in an empty registry, or the chain's deposit_per_gib if that is more.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    max_price: Option<u64>,
}

impl PriceArgs {
    pub(super) fn order(&self) -> PushOrder {
        PushOrder { max_price: self.max_price.map(Amount) }
    }
}

/// The output of `model push`.
#[derive(Serialize)]
struct PushDocument<'a> {
    schema: &'static str,
    root: String,
    name: &'a str,
    size: u64,
    model_fee: String,
    model_deposit: String,
    /// Null if the account or its member had a deposit already.
    tx: Option<String>,
    registry: &'a RegistryEntry,
}

/// The output of `model list`: all pages of the node's files, and of the chain's registry.
#[derive(Serialize)]
struct ModelListDocument<'a> {
    schema: ModelListSchema,
    models: &'a [ModelInfo],
    registry: &'a [RegistryEntry],
    registry_bytes: u64,
    registry_bytes_max: u64,
}

pub(super) fn push(context: &Context, args: &PushArgs) -> Result<()> {
    let node = context.node_client()?;
    let model = if std::path::Path::new(&args.file).is_file()
        && ModelStore::of_user().root_of(&args.file).is_err()
    {
        source::read_file(&args.file, args.name.as_deref(), &args.licence)?
    } else {
        source::open(context, &args.file, None)?
    };
    let chain = node.chain()?;
    let wallet = node.account_key(&chain)?;
    let client = node.paying_client(&chain, &wallet)?;
    let Registration { fee, deposit, tx, entry } =
        client.push_model(&wallet, &model, args.price.order())?;
    let entry = if args.no_wait { entry } else { client.wait_until_ready(&wallet, &model)? };
    let root = model.root();
    let document = PushDocument {
        schema: "palisade.model-push/1",
        root: root.to_string(),
        name: &model.manifest.name,
        size: model.manifest.file.size,
        model_fee: fee.to_string(),
        model_deposit: deposit.to_string(),
        tx: tx.map(|tx| tx.id.to_string()),
        registry: &entry,
    };
    context.output.document(&document, || {
        let paid = match document.tx {
            Some(_) => format!(
                "fee {}, and a deposit of {} that palisade model remove returns",
                format_pal(fee.0),
                format_pal(deposit.0)
            ),
            None => "nothing was paid, because you have a deposit on it already".to_owned(),
        };
        format!(
            "{root}  {}\n{paid}\n{}\nnext: palisade run {root} {}",
            printable(document.name),
            describe_state(&entry),
            CardDocument::of(&model.manifest).example_input()
        )
    });
    Ok(())
}

pub(super) fn list(context: &Context) -> Result<()> {
    let node = context.node_client()?;
    let models = &node.transport.models()?;
    let Registry { models: ref entries, registry_bytes, registry_bytes_max, .. } =
        node.transport.registry(None)?;
    let listings = node.transport.listings()?;
    let document = ModelListDocument {
        schema: ModelListSchema,
        models,
        registry: entries,
        registry_bytes,
        registry_bytes_max,
    };
    context.output.document(&document, || {
        format!(
            "{}\n{} of {} MiB of the registry are in use; palisade model remove MODEL takes back a deposit",
            format_models(models, entries, &listings),
            registry_bytes >> 20,
            registry_bytes_max >> 20
        )
    });
    Ok(())
}

/// A paragraph for each model that is stored or registered. Names come from the uploader and are escaped.
pub(super) fn format_models(
    models: &[ModelInfo],
    entries: &[RegistryEntry],
    listings: &[Listing],
) -> String {
    let stored = |model: &ModelInfo| (model.root, (model.size, printable(&model.name), None));
    let mut rows: BTreeMap<_, _> = models.iter().map(stored).collect();
    for entry in entries {
        let absent = || (entry.size.unwrap_or(0), "(not on this node)".to_owned(), None);
        rows.entry(entry.root).or_insert_with(absent).2 = Some(entry);
    }
    let paragraphs = rows.into_iter().map(|(root, (size, name, entry))| {
        let state = entry.map_or_else(|| ModelState::Unregistered.to_string(), describe_state);
        let mut text = format!("{root}  {state:<42} {size:>10} B  {name}");
        for (key, value) in entry.iter().flat_map(|entry| details(entry, listings)) {
            text += &format!("\n  {key:<9} {value}");
        }
        text
    });
    let paragraphs: Vec<String> = paragraphs.collect();
    if paragraphs.is_empty() { "none".to_owned() } else { paragraphs.join("\n") }
}

pub(super) fn describe_state(entry: &RegistryEntry) -> String {
    match entry.state {
        ModelState::Unregistered => entry.state.to_string(),
        ModelState::Removing => format!("{}, once its open jobs have ended", entry.state),
        ModelState::Pending | ModelState::Ready => {
            let percent = entry.held_power.share(100, entry.total_power.0.max(1)).0;
            let lacks_memory = entry.size.is_some_and(|bytes| bytes > entry.loadable_bytes_max);
            let cause =
                if lacks_memory { " (too few validators have the memory for it)" } else { "" };
            format!("{}{cause}, held by {percent} % of the voting power", entry.state)
        }
    }
}

/// Keys and values for the last use of a model, its end, its deposits, and those of `listings` that name it.
pub(super) fn details(entry: &RegistryEntry, listings: &[Listing]) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if let Some(used) = entry.used_ms {
        let age = describe_span(entry.time_ms.saturating_sub(used));
        rows.push(("last use", format!("{}, {age} ago", rfc3339(used.0 / 1_000))));
    }
    rows.extend(describe_end(entry).map(|text| ("dropped", text)));
    rows.extend(entry.deposits.iter().map(|deposit| ("deposit", describe_deposit(deposit))));
    let own = listings.iter().filter(|listing| listing.model == entry.root);
    rows.extend(
        own.map(|listing| ("listing", format!("{}{}", listing.name, describe_bar(listing)))),
    );
    rows
}

/// When the chain drops a model by itself.
fn describe_end(entry: &RegistryEntry) -> Option<String> {
    let left = |end: TimeMs| describe_span(end.saturating_sub(entry.time_ms));
    match (entry.state, entry.ready_by_ms, entry.dropped_at_ms) {
        (ModelState::Unregistered | ModelState::Removing, ..) => None,
        (_, Some(end), Some(_)) => Some(format!("in {}, unless it becomes ready", left(end))),
        (_, None, Some(end)) => Some(format!("in {}, unless it gets a job", left(end))),
        (_, _, None) => Some("never, because it is listed".to_owned()),
    }
}

fn describe_deposit(deposit: &Deposit) -> String {
    let owner =
        deposit.member.as_ref().map_or_else(|| deposit.payer.to_string(), ToString::to_string);
    let remark = match deposit.state {
        DepositState::Unconfirmed => ", which validators have not confirmed yet",
        DepositState::Active => "",
        DepositState::Removed => ", which returns once the open jobs have ended",
    };
    format!("{} of {owner}{remark}", format_pal(deposit.amount.0))
}

/// In the largest unit of which it has at least two.
fn describe_span(span: TimeMs) -> String {
    let minutes = span.0 / MINUTE_MS;
    if minutes >= 2 * MINUTES_PER_DAY {
        format!("{} days", minutes / MINUTES_PER_DAY)
    } else if minutes >= 2 * MINUTES_PER_HOUR {
        format!("{} h", minutes / MINUTES_PER_HOUR)
    } else {
        format!("{minutes} min")
    }
}
