//! `palisade pool …`: issues and revokes the credentials of a validator's broker and workers.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_node::certificates::parse_host;
use palisade_pool::access::x509::date;
use palisade_pool::access::{
    Authority, BROKER_CONFIG_FILE, BrokerAddress, BrokerSettings, WorkerName,
};
use serde::Serialize;

use super::Context;

const RELOAD: &str = "reload the broker (SIGHUP, or systemctl reload palisade-broker)";

#[derive(clap::Args, Debug)]
pub(crate) struct PoolArgs {
    /// Folder of the pool; by default `pool` in the home.
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(subcommand)]
    command: PoolCommand,
}

#[derive(Subcommand, Debug)]
enum PoolCommand {
    /// Create a certificate authority, the credentials of node and broker, and the broker's configuration.
    Init {
        /// Address at which node and workers reach the broker; the default port is 4222.
        #[arg(long, value_name = "HOST[:PORT]")]
        broker: BrokerAddress,
        #[command(flatten)]
        options: BrokerOptions,
    },
    /// Issue the credentials of a worker, or of a group of replicas.
    Add {
        /// Name of the worker: lowercase letters, digits and hyphens. It appears in the node's public audit log.
        name: WorkerName,
    },
    /// Revoke all certificates of a worker. This takes effect when the broker is reloaded.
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
    /// List the members of the pool, and when their certificates expire.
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
struct Pool<'a> {
    schema: &'static str,
    address: &'a BrokerAddress,
    broker_names: Vec<String>,
    listen: SocketAddr,
    broker: Member<'a>,
    node: Member<'a>,
    workers: Vec<Member<'a>>,
}

#[derive(Serialize)]
struct Member<'a> {
    name: &'a str,
    dir: String,
    /// The day at whose start its newest certificate expires.
    expires: String,
}

pub(crate) fn run(context: &Context, args: &PoolArgs) -> Result<Exit> {
    let dir = args.dir.clone().unwrap_or_else(|| context.home.root().join("pool"));
    let dir = std::path::absolute(dir)?;
    let mut authority = match &args.command {
        PoolCommand::Init { broker, options } => {
            let (address, other_names) = (broker.clone(), options.names.clone());
            Authority::init(&dir, BrokerSettings { address, other_names, listen: options.listen })?
        }
        _ => Authority::open(&dir)?,
    };
    match &args.command {
        PoolCommand::Init { .. } | PoolCommand::List => {}
        PoolCommand::Add { name } => drop(authority.add(name)?),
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
    let pool = describe(&authority);
    context.output.document(&pool, || to_text(args, &authority, &pool));
    Ok(Exit::Ok)
}

fn describe(authority: &Authority) -> Pool<'_> {
    let member = |name, dir: PathBuf, expiry| Member {
        name,
        dir: dir.display().to_string(),
        expires: date(expiry),
    };
    let workers = authority
        .workers()
        .map(|(name, expiry)| member(name.as_str(), authority.worker_dir(name), expiry));
    let settings = authority.broker();
    Pool {
        schema: "palisade.pool/1",
        address: &settings.address,
        broker_names: settings.names(),
        listen: settings.listen_address(),
        broker: member("broker", authority.broker_dir(), authority.expiry()),
        node: member("node", authority.node_dir(), authority.expiry()),
        workers: workers.collect(),
    }
}

fn to_text(args: &PoolArgs, authority: &Authority, pool: &Pool<'_>) -> String {
    let (address, broker_dir) = (pool.address, &pool.broker.dir);
    let reload = format!("{RELOAD} with the new {broker_dir}/{BROKER_CONFIG_FILE}");
    match &args.command {
        PoolCommand::Init { .. } => {
            let (credentials, flag) = args.dir.as_ref().map_or_else(Default::default, |dir| {
                let credentials = format!("\n  credentials = {:?}", pool.node.dir);
                (credentials, format!(" --dir {}", dir.display()))
            });
            format!(
                "{}\nnext: palisade pool add NAME{flag}, for each worker\n\
                 then: nats-server -c {BROKER_CONFIG_FILE}, in {broker_dir} or a copy of it\n\
                 then: add this to node.toml, and restart the node:\n  \
                 [workers]\n  broker = \"{address}\"{credentials}",
                table(pool)
            )
        }
        PoolCommand::Add { name } => format!(
            "added {name}\nnext: {reload}\nthen: copy {} to the worker's host as DIR, and run:\n  \
             palisade worker --broker {address} --credentials DIR",
            authority.worker_dir(name).display()
        ),
        PoolCommand::Revoke { name } => {
            format!(
                "revoked {name}; it keeps its access until the broker is reloaded\nnext: {reload}"
            )
        }
        PoolCommand::Renew { .. } => format!(
            "{}\nnext: copy each folder to its host, and {RELOAD}\n\
             Restart workers that systemd runs. Others need that only if an address has changed.",
            table(pool)
        ),
        PoolCommand::List => table(pool),
    }
}

fn table(pool: &Pool<'_>) -> String {
    let members = || [&pool.broker, &pool.node].into_iter().chain(&pool.workers);
    let width = members().map(|member| member.name.len()).max().unwrap_or(0);
    let mut lines = vec![format!(
        "the broker at {} listens on {}, with a certificate for {}",
        pool.address,
        pool.listen,
        pool.broker_names.join(", ")
    )];
    lines.extend(
        members().map(|it| format!("{:width$}  expires {}  {}", it.name, it.expires, it.dir)),
    );
    lines.join("\n")
}
