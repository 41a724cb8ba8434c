//! `testnet up`: creates or resumes a testnet and starts its nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use palisade_clock::Stopwatch;
use palisade_protocol::digest::Address;
use palisade_protocol::units::Amount;

use super::{manifest_of, print_document};
use crate::address_slot::{AddressSlot, SLOTS};
use crate::cli::{Context, DEFAULT_NODES, Output, UpArgs};
use crate::error;
use crate::files::{Endpoints, NetDir};
use crate::manifest::{Manifest, default_names};
use crate::monitoring::{write_prometheus_config, write_targets};
use crate::net::{Lifetime, Net};
use crate::net_lock::NetLock;
use crate::net_namespace::NetNamespace;
use crate::plan::Isolation;
use crate::relocation::update_addresses;
use crate::setup::Setup;

/// `testnet up` warns about more nodes than this, because they can overload a machine with two cores.
const NODES_WARN_ABOVE: usize = 7;

pub(crate) fn run(args: &UpArgs, context: &Context) -> Result<()> {
    let clock = Stopwatch::start();
    let request = UpRequest::read(args)?;
    let net_lock = NetLock::acquire(&request.dir)?;
    let mut net = prepare(&request, &net_lock, context)?;
    let lifetime = if args.detach { Lifetime::Detached } else { Lifetime::WithParent };
    let endpoints = net.start(lifetime)?;
    drop(net_lock);
    if let Some(warning) = net.sandbox_warning() {
        context.progress(&warning);
    }
    context.progress(&format!("first block on every node after {:.1} s", clock.seconds()));
    if args.monitoring {
        let command = write_prometheus_config(&net.dir, &endpoints.api)?;
        context.progress(&format!("to monitor the testnet: {command}"));
        context.progress("it also scrapes: palisade gateway --metrics 127.0.0.1:9615");
    }
    // Updates the scrape targets if this or an earlier `up --monitoring` configured Prometheus.
    write_targets(&net.dir, &endpoints)?;
    print_document(context, &endpoints, || describe(&net, &endpoints))?;
    if args.detach {
        return Ok(());
    }
    watch(&net, context)
}

/// The validated arguments. They are checked completely before any file is changed.
struct UpRequest<'a> {
    args: &'a UpArgs,
    dir: NetDir,
    manifest: Manifest,
    fund: Vec<(Address, Amount)>,
}

impl<'a> UpRequest<'a> {
    fn read(args: &'a UpArgs) -> Result<Self> {
        let fund = args.fund.iter().map(|text| parse_funding(text));
        let mut request = Self {
            args,
            dir: NetDir::of(&args.net_args.name)?,
            manifest: manifest(args)?,
            fund: fund.collect::<Result<_>>()?,
        };
        if args.netns {
            request.manifest.mode = Isolation::Netns;
        }
        request.manifest.doppelganger_check |= args.doppelganger_check;
        Ok(request)
    }

    fn setup(&self, slot: u8) -> Setup<'_> {
        let name = &self.args.net_args.name;
        Setup {
            fund: &self.fund,
            allow_degraded: &self.args.allow_degraded,
            api_port: self.args.api_port,
            metrics_port: self.args.metrics_port,
            ..Setup::local(name, &self.dir, &self.manifest, slot)
        }
    }
}

/// Opens the existing testnet, or creates a new one.
fn prepare(request: &UpRequest<'_>, net_lock: &NetLock, context: &Context) -> Result<Net> {
    if !request.args.fresh && request.dir.file("plan.json").exists() {
        return resume(request.args, &request.dir, context);
    }
    // Validate the setup before any file is changed. Any address slot will do for that.
    request.setup(*SLOTS.start()).check()?;
    if request.args.fresh {
        net_lock.remove_net()?;
    }
    let nodes = request.manifest.node.len();
    if nodes > NODES_WARN_ABOVE {
        let block_ms = request.manifest.params()?.block_interval_ms.0;
        context.progress(&format!(
            "{nodes} nodes with a block every {block_ms} ms: if this machine cannot keep up, raise the \
             block time"
        ));
    }
    context.progress(&format!("new testnet in {}", request.dir.path().display()));
    let slot = AddressSlot::allocate(&request.dir)?;
    net_lock.create_net(&request.setup(slot.number()))
}

/// Opens a stopped testnet for a new start. Rejects options that apply only to a new testnet.
/// The ports of an earlier start are forgotten, whereas `--netns` stays in effect.
fn resume(args: &UpArgs, dir: &NetDir, context: &Context) -> Result<Net> {
    let mut net = Net::open(dir.clone())?;
    // An explicit `--nodes 4` looks the same as the default, so it does not count as a change.
    let changes_nodes = args.nodes != DEFAULT_NODES && args.nodes != net.plan.nodes.len();
    let changes_genesis = args.file.is_some()
        || args.block_time.is_some()
        || args.access.is_some()
        || !args.fund.is_empty();
    let changes_workers = args.workers.is_some_and(|count| {
        let mut pools = net.plan.nodes.iter().map(|node| node.pool.as_ref());
        pools.any(|pool| pool.is_none_or(|pool| pool.workers.len() != usize::from(count)))
    });
    if changes_nodes || changes_workers || changes_genesis || !args.allow_degraded.is_empty() {
        let detail = format!(
            "testnet `{}` exists, and these options apply only to a new one",
            args.net_args.name
        );
        return Err(error::config(detail, "`--fresh` replaces the testnet").into());
    }
    net.require_down()?;
    context.progress(&format!("resuming testnet in {}", dir.path().display()));
    net.plan.api_port = args.api_port;
    net.plan.metrics_port = args.metrics_port;
    if args.netns {
        NetNamespace::check_permission()?;
        net.plan.mode = Isolation::Netns;
    }
    update_addresses(&mut net)?;
    Ok(net)
}

/// Reads the manifest from `--file`, or builds one from the other options.
fn manifest(args: &UpArgs) -> Result<Manifest> {
    if let Some(path) = &args.file {
        return read_manifest(path);
    }
    let mut manifest = manifest_of(&default_names(args.nodes)?, "palisade-local-1", args.workers)?;
    manifest.access = args.access.unwrap_or_default();
    if let Some(time) = &args.block_time {
        let time = toml::Value::String(time.clone());
        manifest.genesis.params.insert("block_time".to_owned(), time);
        manifest.params().map_err(|error| {
            let detail = format!("--block-time: {error}");
            error::config(detail, "use a duration, as in `--block-time 500ms`")
        })?;
    }
    Ok(manifest)
}

/// Reads a manifest file.
///
/// # Errors
/// If the file cannot be read or is invalid, or needs byzantine profiles that this build lacks.
fn read_manifest(path: &std::path::Path) -> Result<Manifest> {
    let text = std::fs::read_to_string(path).map_err(|error| {
        let detail = format!("{}: {error}", path.display());
        match error.kind() {
            // The file exists, but is not UTF-8 text.
            std::io::ErrorKind::InvalidData => {
                error::config(detail, "a manifest is TOML: docs/reference/manifest.md")
            }
            _ => error::not_found(detail, "check the path of the manifest file"),
        }
    })?;
    let manifest = Manifest::parse(&text).map_err(|error| {
        let detail = format!("{}: {error}", path.display());
        error::config(detail, "docs/reference/manifest.md lists the keys")
    })?;
    let has_byzantine_node = manifest.node.values().any(|node| !node.byzantine.is_empty());
    if has_byzantine_node && crate::byzantine::PROFILE_NAMES.is_empty() {
        return Err(error::needs_byzantine_feature("this manifest").into());
    }
    Ok(manifest)
}

fn parse_funding(text: &str) -> Result<(Address, Amount)> {
    let parsed = text
        .split_once(':')
        .and_then(|(address, pal)| Some((address.parse().ok()?, Amount::pal(pal.parse().ok()?))));
    parsed.ok_or_else(|| {
        let detail = format!("--fund: `{text}` is not ADDRESS:AMOUNT");
        error::config(detail, "use whole PAL, as in pal1…:1000").into()
    })
}

fn describe(net: &Net, endpoints: &Endpoints) -> String {
    let mut text = format!(
        "net {}   chain {}   {}\n",
        endpoints.name, endpoints.chain_name, endpoints.chain_id
    );
    for node in &endpoints.nodes {
        text.push_str(&format!("  {:<8} API {}   {}\n", node.name, node.api, node.validator));
    }
    for member in &endpoints.pool_processes {
        text.push_str(&format!("  {}\n", super::files::pool_row(member)));
    }
    text.push_str(&format!("explorer: {}/\n", endpoints.api));
    text.push_str(&format!(
        "proofs:   palisade verify FILE --model MODEL --checkpoint {0}   (or open {0}/verify)\n",
        endpoints.api
    ));
    let accounts = net.dir.file("accounts.json");
    text.push_str(&format!("accounts: {}\n", accounts.display()));
    text.push_str("DEV ONLY — publicly known keys");
    text
}

/// Prints a summary line for each new height until interrupted, then stops the testnet.
fn watch(net: &Net, context: &Context) -> Result<()> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    context.progress("running; press Ctrl-C to stop");
    let mut last = None;
    while !stop.load(Ordering::Relaxed) && net.supervisor()?.is_some() {
        let report = super::status::collect_status(net)?;
        if last.as_ref() != Some(&report.height) {
            last = Some(report.height);
            if context.output == Output::Human {
                context.progress(&report.summary_line());
            }
        }
        std::thread::park_timeout(Duration::from_millis(250));
    }
    net.stop()
}
