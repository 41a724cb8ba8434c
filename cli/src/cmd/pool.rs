//! `palisade pool …`: issues and revokes the credentials of a validator's broker and workers.

mod host;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_node::certificates::parse_host;
use palisade_pool::access::x509::date;
use palisade_pool::access::{
    BROKER_CONFIG_FILE, BrokerAddress, BrokerSettings, PoolAuthority, WorkerName,
};
use serde::Serialize;

use super::Context;
use super::setup::ServiceManager;

#[derive(clap::Args, Debug)]
pub(crate) struct PoolArgs {
    /// Folder of the pool; by default `pool` in the home. With this option, `node.toml` and the services are left alone.
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: PoolCommand,
}

#[derive(Subcommand, Debug)]
enum PoolCommand {
    /// Create the credentials file for a worker, or for a group of identical workers.
    ///
    /// Give --broker for the first worker. The command then creates the pool, and adds it to node.toml. Under
    /// systemd, it also starts the broker, and drains and restarts the node.
    #[command(mut_arg("names", |arg| arg.requires("broker")))]
    #[command(mut_arg("listen", |arg| arg.requires("broker")))]
    Add {
        /// Name of the worker: lowercase letters, digits and hyphens. It appears in the node's public audit log.
        name: WorkerName,
        /// For a new pool: the address at which node and workers reach the broker; the default port is 4222.
        #[arg(long, value_name = "HOST[:PORT]")]
        broker: Option<BrokerAddress>,
        #[command(flatten)]
        options: BrokerOptions,
        /// Do not ask before restarting the node.
        #[arg(long)]
        yes: bool,
    },
    /// Revoke all certificates of a worker, and reload the broker if systemd runs it on this host.
    Revoke {
        /// Name of the worker.
        name: WorkerName,
    },
    /// Issue new credentials to broker, node and all workers. The old ones stay valid until they expire.
    Renew {
        /// New address of the broker. Its certificate keeps the previous names too.
        #[arg(long, value_name = "HOST[:PORT]")]
        broker: Option<BrokerAddress>,
        #[command(flatten)]
        options: BrokerOptions,
    },
    /// List the node, broker and workers, and when their certificates expire.
    List,
}

#[derive(clap::Args, Debug)]
struct BrokerOptions {
    /// Additional host name or IP address for the broker's certificate; may be repeated.
    #[arg(long = "broker-name", value_name = "HOST", value_parser = parse_host)]
    names: Vec<String>,
    /// Address that the broker binds; by default all interfaces, unless --broker is on loopback.
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
}

/// The pool after the command.
#[derive(Serialize)]
struct PoolDocument<'a> {
    schema: &'static str,
    address: &'a BrokerAddress,
    broker_names: Vec<String>,
    listen: SocketAddr,
    broker: PoolCredential<'a>,
    node: PoolCredential<'a>,
    workers: Vec<PoolCredential<'a>>,
    /// If false, a change takes effect only when the operator reloads the broker.
    broker_reloaded: bool,
}

#[derive(Serialize)]
struct PoolCredential<'a> {
    name: &'a str,
    /// Its file, or the broker's folder.
    path: String,
    /// The day at whose start its newest certificate expires.
    expires: String,
}

pub(crate) fn run(context: &Context, args: &PoolArgs) -> Result<Exit> {
    let dir = args.dir.clone().unwrap_or_else(|| context.home.root().join("pool"));
    let dir = std::path::absolute(dir)?;
    // Only the pool in the home of the service belongs to this host's broker.
    let has_systemd =
        args.dir.is_none() && matches!(ServiceManager::find(context), Ok(ServiceManager::Systemd));
    let mut authority = match &args.command {
        PoolCommand::Add { broker: Some(address), options, yes, .. } => {
            let address = address.clone();
            let other_names = options.names.clone();
            let broker = BrokerSettings { address, other_names, listen: options.listen };
            match args.dir {
                Some(_) => create(&dir, broker)?,
                None => create_in_home(context, &dir, broker, || context.confirm(*yes))?,
            }
        }
        _ => PoolAuthority::open(&dir)?,
    };
    match &args.command {
        PoolCommand::List => {}
        PoolCommand::Add { name, .. } => authority.add(name)?,
        PoolCommand::Revoke { name } => authority.revoke(name)?,
        PoolCommand::Renew { broker, options } => {
            let previous = authority.broker().clone();
            authority.renew(BrokerSettings {
                other_names: [previous.names(), options.names.clone()].concat(),
                address: broker.clone().unwrap_or(previous.address),
                listen: options.listen.or(previous.listen),
            })?;
        }
    }
    let has_changed = !matches!(args.command, PoolCommand::List);
    let broker_reloaded = has_changed && has_systemd && host::reload_broker()?;
    let pool = PoolDocument { broker_reloaded, ..describe(&authority) };
    context.output.document(&pool, || to_text(args, &authority, &pool));
    Ok(Exit::Ok)
}

/// Accepts the pool of an earlier run with the same options, so that a failed command can be repeated.
fn create(dir: &Path, broker: BrokerSettings) -> Result<PoolAuthority> {
    let earlier = PoolAuthority::open(dir).ok().filter(|pool| *pool.broker() == broker);
    Ok(earlier.map_or_else(|| PoolAuthority::init(dir, broker), Ok)?)
}

fn create_in_home(
    context: &Context,
    dir: &Path,
    broker: BrokerSettings,
    confirm: impl FnOnce() -> Result<()>,
) -> Result<PoolAuthority> {
    let service = ServiceManager::find(context)?;
    let config = host::new_config(context, &broker.address)?;
    if service == ServiceManager::Systemd && host::node_needs_restart(context)? {
        context
            .output
            .notice("the node will be restarted, and then takes no jobs until a worker runs");
        confirm()?;
    }
    let authority = create(dir, broker)?;
    host::switch_node(context, service, &authority, config.as_deref())?;
    Ok(authority)
}

fn describe(authority: &PoolAuthority) -> PoolDocument<'_> {
    let member = |name, path: PathBuf, expiry| PoolCredential {
        name,
        path: path.display().to_string(),
        expires: date(expiry),
    };
    let workers = authority
        .workers()
        .map(|(name, expiry)| member(name.as_str(), authority.worker_file(name), expiry));
    let settings = authority.broker();
    PoolDocument {
        schema: "palisade.pool/1",
        address: &settings.address,
        broker_names: settings.names(),
        listen: settings.listen_address(),
        broker: member("broker", authority.broker_dir(), authority.expiry()),
        node: member("node", authority.node_file(), authority.expiry()),
        workers: workers.collect(),
        broker_reloaded: false,
    }
}

fn to_text(args: &PoolArgs, authority: &PoolAuthority, pool: &PoolDocument<'_>) -> String {
    let folder = &pool.broker.path;
    let broker = match &args.command {
        _ if pool.broker_reloaded => "the broker is reloaded".to_owned(),
        PoolCommand::Add { broker: Some(address), .. } => {
            let settings = args.dir.as_ref().map_or_else(String::new, |_| {
                let file = &pool.node.path;
                format!(" with workers.broker = \"{address}\" and workers.credentials = {file:?}")
            });
            format!(
                "next: nats-server -c {BROKER_CONFIG_FILE}, in {folder} or a copy of it\n\
                 next: restart the node{settings}"
            )
        }
        _ => format!(
            "next: reload the broker (SIGHUP) with the new files in {folder}; until then it uses the old ones"
        ),
    };
    match &args.command {
        PoolCommand::Add { name, .. } => format!(
            "added {name}\n{broker}\nnext: copy {} to the worker's host as /etc/palisade-worker.pem, and \
             run there:\n  systemctl enable --now palisade-worker\n\
             or, without systemd:\n  palisade worker --credentials FILE",
            authority.worker_file(name).display()
        ),
        PoolCommand::Revoke { name } => format!("revoked {name}\n{broker}"),
        PoolCommand::Renew { .. } => format!(
            "{}\n{broker}\nnext: copy each file to its host\n\
             Restart workers that systemd runs. Others need that only if an address has changed.",
            table(pool)
        ),
        PoolCommand::List => table(pool),
    }
}

fn table(pool: &PoolDocument<'_>) -> String {
    let members = || [&pool.broker, &pool.node].into_iter().chain(&pool.workers);
    let width = members().map(|member| member.name.len()).max().unwrap_or(0);
    let mut lines = vec![format!(
        "the broker at {} listens on {}, with a certificate for {}",
        pool.address,
        pool.listen,
        pool.broker_names.join(", ")
    )];
    lines.extend(
        members().map(|it| format!("{:width$}  expires {}  {}", it.name, it.expires, it.path)),
    );
    lines.join("\n")
}
