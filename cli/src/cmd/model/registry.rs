//! `palisade model push` and `palisade model list`: the chain's registry of models.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::models::{Model, ModelListSchema};
use palisade_api::printable;
use palisade_api::registry::{Lease, LeaseList, LeaseState};
use palisade_models::Store;
use palisade_protocol::units::Amount;
use palisade_sdk::{LICENCE_UNKNOWN, LeaseOrder, Registration};
use serde::Serialize;

use super::card::CardDocument;
use crate::cmd::Context;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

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
    /// Number of days from now for which the model stays registered. Only added time is charged. By
    /// default the chain's shortest lease, unless half of that is still left.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    days: Option<u32>,
    /// The most rent to pay, such as 2PAL; by default 5 PAL, or 16 times the rent in an empty registry if higher.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    max_rent: Option<u64>,
    /// Do not wait until enough validators hold the model.
    #[arg(long)]
    no_wait: bool,
}

/// The output of `model push`.
#[derive(Serialize)]
struct PushDocument<'a> {
    schema: &'static str,
    root: String,
    name: &'a str,
    size: u64,
    rent: String,
    /// Null if the lease was long enough already.
    tx: Option<String>,
    lease: &'a Lease,
}

/// The output of `model list`: all pages of the node's files, and of the chain's leases.
#[derive(Serialize)]
struct ListDocument<'a> {
    schema: ModelListSchema,
    models: &'a [Model],
    leases: &'a [Lease],
    registry_bytes: u64,
    registry_bytes_max: u64,
}

pub(super) fn push(context: &Context, args: &PushArgs) -> Result<()> {
    let node = context.node_client()?;
    let model = if std::path::Path::new(&args.file).is_file()
        && Store::of_user().root_of(&args.file).is_err()
    {
        super::read_file(&args.file, args.name.as_deref(), &args.licence)?
    } else {
        super::open(context, &args.file, None)?
    };
    let chain = node.chain()?;
    let (client, wallet) = (node.client(&chain), node.wallet(&chain)?);
    let order = LeaseOrder {
        duration: args.days.map(|days| DAY * days),
        max_rent: args.max_rent.map(Amount),
    };
    let Registration { rent, tx, lease } = client.push_model(&wallet, &model, order)?;
    let lease = if args.no_wait { lease } else { client.wait_until_ready(&wallet, &model)? };
    let (root, name) = (model.root(), &model.manifest.name);
    let document = PushDocument {
        schema: "palisade.model-push/1",
        root: root.to_string(),
        name,
        size: model.manifest.file.size,
        rent: rent.to_string(),
        tx: tx.map(|tx| tx.id.to_string()),
        lease: &lease,
    };
    context.output.document(&document, || {
        format!(
            "{root}  {}\nrent {}\n{}\nnext: palisade run {root} {}",
            printable(name),
            format_pal(rent.0),
            describe(&lease),
            CardDocument::of(&model.manifest).example_input()
        )
    });
    Ok(())
}

pub(super) fn list(context: &Context) -> Result<()> {
    let node = context.node_client()?;
    let models = &node.transport.models()?;
    let LeaseList { ref leases, registry_bytes, registry_bytes_max, .. } =
        node.transport.leases()?;
    let document = ListDocument {
        schema: ModelListSchema,
        models,
        leases,
        registry_bytes,
        registry_bytes_max,
    };
    context.output.document(&document, || {
        let (used, max) = (registry_bytes >> 20, registry_bytes_max >> 20);
        format!("{}\n{used} of {max} MiB of the registry are leased", format_models(models, leases))
    });
    Ok(())
}

/// One line for each model that is stored or registered. Names come from the uploader and are escaped.
pub(super) fn format_models(models: &[Model], leases: &[Lease]) -> String {
    let stored = |model: &Model| (model.root, (model.size, printable(&model.name), None));
    let mut rows: BTreeMap<_, _> = models.iter().map(stored).collect();
    for lease in leases {
        let absent = || (lease.size.unwrap_or(0), "(not on this node)".to_owned(), None);
        rows.entry(lease.root).or_insert_with(absent).2 = Some(describe(lease));
    }
    let lines = rows.into_iter().map(|(root, (size, name, lease))| {
        format!("{root}  {:<56} {size:>10} B  {name}", lease.as_deref().unwrap_or("unregistered"))
    });
    let lines: Vec<String> = lines.collect();
    if lines.is_empty() { "none".to_owned() } else { lines.join("\n") }
}

pub(super) fn describe(lease: &Lease) -> String {
    let Some(until) = lease.until_ms.filter(|_| lease.state != LeaseState::Unregistered) else {
        return lease.state.to_string();
    };
    let (until, purpose) = match lease.ready_by_ms {
        Some(deadline) if deadline < until => (deadline, " to become ready"),
        _ => (until, ""),
    };
    let left = match until.0.saturating_sub(lease.time_ms.0).div_ceil(60_000) {
        minutes @ ..120 => format!("{minutes} min"),
        minutes @ ..4_320 => format!("{} h", minutes / 60),
        minutes => format!("{} days", minutes / 1_440),
    };
    let percent = lease.held_power.share(100, lease.total_power.0.max(1)).0;
    let lacks_memory = lease.size.is_some_and(|bytes| bytes > lease.loadable_bytes_max);
    let cause = if lacks_memory { " (too few validators have the memory for it)" } else { "" };
    format!("{}{cause}, held by {percent} % of the voting power, {left} left{purpose}", lease.state)
}
