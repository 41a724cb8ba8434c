//! `palisade node pool`: issues and revokes the credentials of a validator's broker and workers.

mod host;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::Exit;
use palisade_node::certificates::parse_host;
use palisade_operating::service::ServiceManager;
use palisade_pool::access::x509::date;
use palisade_pool::access::{
    BROKER_CONFIG_FILE, BrokerAddress, BrokerSettings, PoolAuthority, WorkerName,
};
use serde::Serialize;

use crate::context::Context;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("change"))]
#[command(group = ArgGroup::new("issues_credentials").args(["add", "renew"]))]
#[command(group = ArgGroup::new("configures_broker").args(["broker", "renew"]).multiple(true))]
pub(crate) struct PoolArgs {
    /// Create the credentials file for a worker, or for a group of identical workers. The name has lowercase
    /// letters, digits and hyphens, and appears in the node's public audit log.
    ///
    /// Give --broker for the first worker. The command then creates the pool, and adds it to node.toml. Under
    /// systemd, it also starts the broker, and drains and restarts the node.
    #[arg(long, value_name = "NAME", group = "change")]
    add: Option<WorkerName>,
    /// Revoke all certificates of a worker, and reload the broker if systemd runs it on this host.
    #[arg(long, value_name = "NAME", group = "change")]
    revoke: Option<WorkerName>,
    /// Issue new credentials to broker, node and all workers. The old ones stay valid until they expire.
    #[arg(long, group = "change")]
    renew: bool,
    /// Address at which node and workers reach the broker; the default port is 4222. With --add, it creates the
    /// pool. With --renew, the broker's certificate keeps the previous names too.
    #[arg(long, value_name = "HOST[:PORT]", requires = "issues_credentials")]
    broker: Option<BrokerAddress>,
    /// Additional host name or IP address for the broker's certificate; may be repeated.
    #[arg(long = "broker-name", value_name = "HOST", value_parser = parse_host)]
    #[arg(requires = "configures_broker")]
    broker_names: Vec<String>,
    /// Address that the broker binds; by default all interfaces, unless --broker is on loopback.
    #[arg(long, value_name = "IP:PORT", requires = "configures_broker")]
    listen: Option<SocketAddr>,
    /// Folder of the pool; by default `pool` in the home. With this option, `node.toml` and the services are left alone.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// With --add: do not ask before restarting the node.
    #[arg(long, requires = "add", conflicts_with_all = ["revoke", "renew"])]
    yes: bool,
}

#[derive(Clone, Copy, Debug)]
enum PoolAction<'a> {
    List,
    Add(&'a WorkerName),
    Revoke(&'a WorkerName),
    Renew,
}

impl PoolArgs {
    fn action(&self) -> PoolAction<'_> {
        match (&self.add, &self.revoke) {
            (Some(name), _) => PoolAction::Add(name),
            (None, Some(name)) => PoolAction::Revoke(name),
            (None, None) if self.renew => PoolAction::Renew,
            (None, None) => PoolAction::List,
        }
    }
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

pub(super) fn run(context: &Context, args: &PoolArgs) -> Result<Exit> {
    let dir = args.dir.clone().unwrap_or_else(|| context.home.root().join("pool"));
    let dir = std::path::absolute(dir)?;
    // Only the pool in the home of the service belongs to this host's broker.
    let has_systemd =
        args.dir.is_none() && matches!(context.service_manager(), Ok(ServiceManager::Systemd));
    let action = args.action();
    let mut authority = match (action, &args.broker) {
        (PoolAction::Add(_), Some(address)) => {
            let address = address.clone();
            let other_names = args.broker_names.clone();
            let broker = BrokerSettings { address, other_names, listen: args.listen };
            match args.dir {
                Some(_) => create(&dir, broker)?,
                None => create_in_home(context, &dir, broker, || context.confirm(args.yes))?,
            }
        }
        _ => PoolAuthority::open(&dir)?,
    };
    match action {
        PoolAction::List => {}
        PoolAction::Add(name) => authority.add(name)?,
        PoolAction::Revoke(name) => authority.revoke(name)?,
        PoolAction::Renew => {
            let previous = authority.broker().clone();
            authority.renew(BrokerSettings {
                other_names: [previous.names(), args.broker_names.clone()].concat(),
                address: args.broker.clone().unwrap_or(previous.address),
                listen: args.listen.or(previous.listen),
            })?;
        }
    }
    let has_changed = !matches!(action, PoolAction::List);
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
    let service = context.service_manager()?;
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
    let broker = match (args.action(), &args.broker) {
        _ if pool.broker_reloaded => "the broker is reloaded".to_owned(),
        (PoolAction::Add(_), Some(address)) => {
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
    match args.action() {
        PoolAction::Add(name) => format!(
            "added {name}\n{broker}\nnext: copy {} to the worker's host as /etc/palisade-worker.pem, and \
             run there:\n  systemctl enable --now palisade-worker\n\
             or, without systemd:\n  palisade node worker --credentials FILE",
            authority.worker_file(name).display()
        ),
        PoolAction::Revoke(name) => format!("revoked {name}\n{broker}"),
        PoolAction::Renew => format!(
            "{}\n{broker}\nnext: copy each file to its host\n\
             Restart workers that systemd runs. Others need that only if an address has changed.",
            table(pool)
        ),
        PoolAction::List => table(pool),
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
