//! `testnet up --files-only`: writes the files of a testnet without starting it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use palisade_api::Problem;
use palisade_protocol::genesis::is_local_name;
use palisade_protocol::units::TimeMs;
use palisade_sdk::testnet::check_name;
use serde::Serialize;

use super::{manifest_of, print_document};
use crate::cli::{Context, FilesOnlyArgs, KeysFrom, UpArgs};
use crate::error;
use crate::files::NetDir;
use crate::home::KeySource;
use crate::manifest::{Access, default_names};
use crate::plan::NetPlan;
use crate::setup::{Addresses, NetSetup};

/// The last millisecond of the year 9999. Later times cannot be written in RFC 3339.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

pub(crate) fn run(up: &UpArgs, folder: &Path, context: &Context) -> Result<()> {
    let args = &up.files;
    let names = if args.names.is_empty() { default_names(up.nodes)? } else { args.names.clone() };
    check(args, names.len())?;
    let mut manifest = manifest_of(&names, &args.chain_name, up.workers)?;
    manifest.access = up.access.unwrap_or(Access::Open);
    let dir = NetDir::at(folder);
    if args.if_missing
        && let Some(plan) = dir.read::<NetPlan>("plan.json")?
    {
        return print_document(context, &InitDocument::of(&plan), || {
            format!("{} already contains chain {}", folder.display(), plan.chain_id)
        });
    }
    // No node is started, so no address slot is locked. The default addresses use the first slot.
    let slot = *crate::address_slot::SLOTS.start();
    let mut setup = NetSetup::local(&args.chain_name, &dir, &manifest, slot);
    setup.client = args.client.as_deref();
    if args.keys == KeysFrom::Random {
        setup.keys = KeySource::Random;
    }
    if !args.addr.is_empty() {
        setup.addresses = Addresses::Given(args.addr.clone());
    }
    if let Some(time) = args.genesis_time_ms {
        setup.genesis_time = TimeMs(time);
    }
    let plan = setup.write()?;
    print_document(context, &InitDocument::of(&plan), || {
        format!("wrote {} homes in {}, chain {}", plan.nodes.len(), folder.display(), plan.chain_id)
    })
}

/// Checks addresses, genesis time, and arguments that exclude each other.
fn check(args: &FilesOnlyArgs, nodes: usize) -> Result<(), Problem> {
    check_addresses(args, nodes)?;
    if args.keys == KeysFrom::Dev && !is_local_name(&args.chain_name) {
        let detail = format!("--chain-name {}: development keys are public", args.chain_name);
        let hint = "use `--keys random`, or begin the name with palisade-local- or palisade-dev-";
        return Err(error::config(detail, hint));
    }
    if let Some(time) = args.genesis_time_ms.filter(|time| *time > TIME_MS_MAX) {
        let detail = format!("--genesis-time-ms {time} is after the year 9999");
        let hint = "the time is in milliseconds since 1970";
        return Err(error::config(detail, hint));
    }
    if args.client.is_some() && args.keys == KeysFrom::Dev {
        let detail = "--client requires --keys random".to_owned();
        let hint = "use client-0 to client-3, which `palisade testnet status --accounts` lists";
        return Err(error::config(detail, hint));
    }
    if let Some(name) = &args.client {
        check_name("--client", name)?;
    }
    Ok(())
}

/// The printed document, schema `palisade.testnet-init/1`: the plan as it is on disk.
#[derive(Serialize)]
struct InitDocument<'a> {
    schema: &'static str,
    #[serde(flatten)]
    plan: &'a NetPlan,
}

impl<'a> InitDocument<'a> {
    const fn of(plan: &'a NetPlan) -> Self {
        let schema = "palisade.testnet-init/1";
        Self { schema, plan }
    }
}

/// Checks that each node has its own IPv4 address, because all nodes listen on the same port. On a
/// local chain, only loopback addresses are allowed, because development keys are public.
fn check_addresses(args: &FilesOnlyArgs, nodes: usize) -> Result<(), Problem> {
    let refuse = |detail| Err(error::config(detail, "--addr takes one address for each node"));
    if !args.addr.is_empty() && args.addr.len() != nodes {
        return refuse(format!("{} addresses for {nodes} nodes", args.addr.len()));
    }
    let mut used = BTreeSet::new();
    for text in &args.addr {
        let Ok(address) = text.parse::<Ipv4Addr>() else {
            return refuse(format!("--addr: `{text}` is not an IPv4 address"));
        };
        if !used.insert(address) {
            return refuse(format!("--addr: {address} is given to two nodes"));
        }
        if is_local_name(&args.chain_name) && !address.is_loopback() {
            let name = &args.chain_name;
            let detail = format!("--addr: {text} is not loopback, as local chain {name} requires");
            let hint = "use `--keys random --chain-name NAME`, where NAME begins with neither \
                        palisade-local- nor palisade-dev-";
            return Err(error::config(detail, hint));
        }
    }
    Ok(())
}
