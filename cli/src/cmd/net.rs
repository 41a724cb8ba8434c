//! `palisade net …` prints peers, bans and firewall rules, and checks the network settings;
//! `palisade drain` stops the node from taking jobs.

use anyhow::Result;
use api::{Exit, Problem};
use clap::Subcommand;
use net::{JsonPeerStore, PeerStore as _};
use node::clock::{rfc3339, unix_millis};
use node::firewall::{self, Firewall, ServicePort};
use serde_json::{Value, json};

use super::Context;
use super::chain::list_lines;
use crate::admin;
use crate::client::{number, text};

#[derive(Subcommand, Debug)]
pub(crate) enum NetCommand {
    /// List the peers of this node.
    Peers,
    /// List banned peers, with the end of each ban.
    Bans,
    /// Check that the network settings suit the role of this node.
    Check,
    /// Print firewall rules for this node: palisade net firewall | nft -f -
    Firewall(FirewallArgs),
}

#[derive(clap::Args, Debug)]
pub(crate) struct FirewallArgs {
    /// Syntax of the rules.
    #[arg(long, value_enum, default_value_t)]
    format: RuleFormat,
    /// Also drop everything that is not for this node, except for the ports of --keep.
    #[arg(long, requires = "keep")]
    lockdown: bool,
    /// Port of another service that stays open, such as tcp/22 for SSH; repeat for more.
    #[arg(long, value_name = "PROTOCOL/PORT", requires = "lockdown")]
    keep: Vec<ServicePort>,
    /// Print only the commands that update the banned addresses in rules that are already loaded.
    #[arg(long, conflicts_with_all = ["lockdown", "format"])]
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

#[derive(clap::Args, Debug)]
pub(crate) struct DrainArgs {
    /// End the drain: take new jobs again.
    #[arg(long)]
    off: bool,
}

pub(crate) fn run(context: &Context, command: &NetCommand) -> Result<Exit> {
    match command {
        NetCommand::Peers => list(context, "peers", |row| {
            format!(
                "{:<54} {:<9} {:<9} {:>7} {}",
                text(row, "peer_id"),
                text(row, "role"),
                text(row, "direction"),
                row["score"],
                text(row, "state")
            )
        }),
        NetCommand::Bans => list(context, "bans", |row| {
            format!(
                "{:<54} until {} {}",
                text(row, "peer_id"),
                rfc3339(number(row, "until") / 1_000),
                text(row, "reason")
            )
        }),
        NetCommand::Check => check(context),
        NetCommand::Firewall(args) if args.bans => print_banned_addresses(context),
        NetCommand::Firewall(args) => print_firewall(context, args),
    }
}

/// Prints the array `key` (`peers` or `bans`) of the running node's response to `GET /v1/peers`.
fn list(context: &Context, key: &str, line: fn(&Value) -> String) -> Result<Exit> {
    // Prefer the admin API, because anonymous callers see no addresses. If the local admin socket
    // fails, fall back to the public API; if an explicit `--admin-api` fails, report the error.
    let is_remote = context.global.admin_api.is_some();
    let has_socket = context.global.api.is_none() && context.home.admin_socket().exists();
    let value = match (is_remote || has_socket).then(|| admin::get(context, "/v1/peers")) {
        Some(peers) if is_remote || peers.is_ok() => peers?,
        _ => {
            let node = context.node_client()?;
            // Fails if a different node answers at the address of this home's node.
            node.status()?;
            node.api.get("/v1/peers")?
        }
    };
    context.output.document(&value, || list_lines(&value, key, line));
    Ok(Exit::Ok)
}

fn check(context: &Context) -> Result<Exit> {
    let config = context.checked_config()?.config;
    // `checked_config` has already failed if the genesis file is invalid, so an error here means
    // that there is none yet.
    let chain = context.home.chain().ok();
    let warnings = config.warnings(chain.as_ref().map(|chain| &chain.genesis));
    let role = config.node.role;
    let document = json!({
        "schema": "palisade.net-check/1", "ok": true, "role": role, "warnings": warnings,
    });
    context.output.document(&document, || {
        let lines = warnings.iter().map(|warning| format!("warning: {warning}"));
        let result = format!("ok: the settings suit a {}", text(&document, "role"));
        lines.chain([result]).collect::<Vec<_>>().join("\n")
    });
    Ok(Exit::Ok)
}

fn print_firewall(context: &Context, args: &FirewallArgs) -> Result<Exit> {
    let config = context.checked_config()?.config;
    let kept = args.keep.iter().copied().collect();
    let rules = Firewall::new(&config, args.lockdown.then_some(&kept))?;
    let metrics = config.metrics.listen;
    if !metrics.ip().is_loopback() && !config.metrics_use_tls(metrics) {
        context.output.progress(
            "warning: metrics.listen is open to other hosts without TLS, but these rules block remote access to its port",
        );
    }
    let document = rules.to_json();
    context.output.document(&document, || match args.format {
        RuleFormat::Nft => rules.to_text(),
        RuleFormat::Json => document.to_string(),
    });
    Ok(Exit::Ok)
}

/// Prints the firewall commands that update the banned IP addresses, which are those with several
/// banned peers (see `net::banned_addresses`). The bans are read from the node's data directory, so
/// the node need not be running.
fn print_banned_addresses(context: &Context) -> Result<Exit> {
    let bans = JsonPeerStore::new(context.home.data_dir()).load_bans();
    let bans = bans.map_err(|error| Problem::from_storage_error(&error))?;
    let now_ms = unix_millis();
    let banned = net::banned_addresses(&bans, now_ms);
    let rows: Vec<Value> =
        banned.iter().map(|(ip, until_ms)| json!({"address": ip, "until": until_ms})).collect();
    let document = json!({"schema": "palisade.banned-addresses/1", "banned": rows});
    context.output.document(&document, || firewall::bans::to_text(&banned, now_ms));
    Ok(Exit::Ok)
}

/// Runs `palisade drain`: the node keeps voting but takes no new jobs, until `--off` is given or
/// the node restarts. The API calls this operation `quiesce`.
pub(crate) fn drain(context: &Context, args: &DrainArgs) -> Result<Exit> {
    let request = json!({"on": !args.off});
    let mut value = admin::post(context, None, "/v1/admin/quiesce", &request)?;
    value["schema"] = json!("palisade.quiesce/1");
    context.output.document(&value, || {
        if args.off {
            "the node takes new jobs again"
        } else {
            "the node takes no new jobs, but keeps voting"
        }
        .to_owned()
    });
    Ok(Exit::Ok)
}
