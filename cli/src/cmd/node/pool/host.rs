//! Puts a change of the pool into effect on the node's host: in `node.toml`, and in the services of systemd.

use std::time::Duration;

use anyhow::Result;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{read_private, write_private};
use palisade_node::config::WorkersSection;
use palisade_node::config::edit::edit;
use palisade_node::config::load::CONFIG_BYTES_MAX;
use palisade_operating::Frontend as _;
use palisade_operating::service::{ServiceManager, systemctl};
use palisade_pool::access::{BrokerAddress, PoolAuthority, PoolMember, probe};

use crate::cmd::node::drain;
use crate::context::Context;

const BROKER_UNIT: &str = "palisade-broker";
const BROKER_START_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns `node.toml` with the section `[workers]`, or `None` if the node already uses this broker.
pub(super) fn new_config(context: &Context, broker: &BrokerAddress) -> Result<Option<String>> {
    let path = context.home.config_file();
    let bytes = read_private(&path, CONFIG_BYTES_MAX).map_err(|problem| {
        Problem::new(ErrorCode::FileUnreadable, problem.detail)
            .hint("Run this in the home of a validator, or add --dir DIR to write only the pool.")
    })?;
    let mut loaded = context.checked_config()?;
    match loaded.config.workers.replace(WorkersSection::new(broker.clone())) {
        Some(workers) if workers.broker == *broker => Ok(None),
        Some(workers) => {
            let text = format!("the node uses the broker at {}", workers.broker);
            let hint =
                "Give that address, or change workers.broker in node.toml and restart the node.";
            Err(Problem::new(ErrorCode::ConfigInvalid, text).hint(hint).into())
        }
        None => {
            loaded.check(Some(&context.home.chain()?.genesis.chain_name))?;
            let workers = loaded.config.workers;
            Ok(Some(edit(str::from_utf8(&bytes)?, |config| config.workers = workers)?))
        }
    }
}

/// Whether the node is running, and was started without a pool.
pub(super) fn node_needs_restart(context: &Context) -> Result<bool> {
    Ok(ServiceManager::is_running(&context.home)
        && context.admin_api()?.get::<Status>("/v1/admin/status")?.pool.is_none())
}

/// Makes the node use the pool. Under systemd, the node is left as it is unless the broker accepts it.
pub(super) fn switch_node(
    context: &Context,
    service: ServiceManager,
    authority: &PoolAuthority,
    config: Option<&str>,
) -> Result<()> {
    let path = context.home.config_file();
    let save = || config.map_or(Ok(()), |text| write_private(&path, text.as_bytes()));
    if service == ServiceManager::Systemd {
        context.output.progress("starting the broker");
        start_broker(authority).map_err(with_broker_hint)?;
        if node_needs_restart(context)? {
            return drain::while_drained(context, || {
                save()?;
                context.output.progress("restarting the node");
                Ok(systemctl(&["restart", "palisade"])?)
            });
        }
    }
    Ok(save()?)
}

fn start_broker(authority: &PoolAuthority) -> Result<(), Problem> {
    systemctl(&["enable", BROKER_UNIT])?;
    // A broker that is running may have the files of an earlier pool.
    systemctl(&["restart", BROKER_UNIT])?;
    let mut problem = None;
    let accepted = palisade_clock::poll(BROKER_START_TIMEOUT, || {
        problem =
            probe(&authority.broker().address, &authority.node_file(), &PoolMember::Node).problem;
        problem.is_none().then_some(())
    });
    let text = problem.map(|problem| problem.to_string()).unwrap_or_default();
    accepted.ok_or_else(|| Problem::new(ErrorCode::CheckBroker, text))
}

/// Returns false if systemd runs no broker on this host.
pub(super) fn reload_broker() -> Result<bool, Problem> {
    if systemctl(&["is-active", BROKER_UNIT]).is_err() {
        return Ok(false);
    }
    systemctl(&["reload", BROKER_UNIT]).map(|()| true).map_err(|problem| {
        problem.hint(
            "The change is saved, but not in effect. See journalctl -u palisade-broker, and then run \
             systemctl reload palisade-broker.",
        )
    })
}

fn with_broker_hint(problem: Problem) -> Problem {
    problem.hint(
        "Check that nats-server and palisade-broker.service are installed, and see journalctl -u \
         palisade-broker. Then repeat this command. If a new pool has the wrong address, first delete \
         the folder pool in the home.",
    )
}
