//! `palisade node print firewall`: the nftables rules for a node, and the commands that update its bans.

use std::net::IpAddr;

use anyhow::Result;
use palisade_api::{Exit, Problem};
use palisade_net::{JsonPeerStore, PeerStore as _};
use palisade_node::firewall::{self, Firewall, ServicePort, Subnet};
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug, Default, PartialEq)]
#[command(next_help_heading = "Options for `firewall`")]
pub(super) struct FirewallArgs {
    /// Syntax of the rules; by default nft.
    #[arg(long, value_enum)]
    format: Option<RuleFormat>,
    /// Also drop everything that is not for this node, except for the ports of --keep.
    #[arg(long, requires = "keep")]
    lockdown: bool,
    /// Port of another service that stays open, such as tcp/22 for SSH; repeat for more.
    #[arg(long, value_name = "PROTOCOL/PORT", requires = "lockdown")]
    keep: Vec<ServicePort>,
    /// Address or subnet of the workers that may reach a broker on this host. Can be repeated.
    #[arg(long = "worker", value_name = "CIDR", conflicts_with = "bans")]
    workers: Vec<Subnet>,
    /// Print only the commands that update the banned addresses in rules that are already loaded.
    #[arg(long, conflicts_with_all = ["lockdown", "keep", "format"])]
    bans: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum RuleFormat {
    /// For nft -f.
    #[default]
    Nft,
    /// For nft -j -f.
    Json,
}

pub(super) fn run(context: &Context, args: &FirewallArgs) -> Result<Exit> {
    if args.bans { print_banned_addresses(context) } else { print_rules(context, args) }
}

fn print_rules(context: &Context, args: &FirewallArgs) -> Result<Exit> {
    let config = context.checked_config()?.config;
    let kept = args.keep.iter().copied().collect();
    let rules = Firewall::new(&config, args.lockdown.then_some(&kept), &args.workers)?;
    if args.lockdown && config.workers.is_some() && args.workers.is_empty() {
        context.output.progress(
            "warning: if the broker runs on this host, admit its workers with --worker CIDR",
        );
    }
    let metrics = config.metrics.listen;
    if !metrics.ip().is_loopback() && !config.metrics_use_tls(metrics) {
        context.output.progress(
            "warning: metrics.listen is open to other hosts without TLS, but these rules block remote access to its port",
        );
    }
    let document = rules.to_json();
    context.output.document(&document, || match args.format.unwrap_or_default() {
        RuleFormat::Nft => rules.to_text(),
        RuleFormat::Json => document.to_string(),
    });
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct BannedAddresses {
    schema: &'static str,
    banned: Vec<BannedAddress>,
}

#[derive(Serialize)]
struct BannedAddress {
    address: IpAddr,
    /// Unix time in milliseconds.
    until: u64,
}

/// Prints the firewall commands that update the banned IP addresses, which are those with several
/// banned peers (see `palisade_net::banned_addresses`). The bans are read from the node's data directory, so
/// the node need not be running.
fn print_banned_addresses(context: &Context) -> Result<Exit> {
    let bans = JsonPeerStore::new(context.home.data_dir())
        .load_bans()
        .map_err(|error| Problem::from_storage_error(&error))?;
    let now_ms = palisade_clock::wall().0;
    let banned = palisade_net::banned_addresses(&bans, now_ms);
    let rows = banned.iter().map(|(&address, &until)| BannedAddress { address, until });
    let document =
        BannedAddresses { schema: "palisade.banned-addresses/1", banned: rows.collect() };
    context.output.document(&document, || firewall::bans::to_text(&banned, now_ms));
    Ok(Exit::Ok)
}
