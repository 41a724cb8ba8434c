//! Moves a stopped testnet to another address slot if a running testnet occupies its slot.
//!
//! The slot is the second byte of the nodes' loopback addresses, see [`crate::address_slot`].
//! `testnet up` calls this module before it starts an existing testnet, and the supervisor if another
//! testnet has taken the slot since then.

use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};

use anyhow::Result;
use palisade_node::config::Config;
use palisade_node::config::edit::edit;
use palisade_pool::access::{BrokerAddress, PoolAuthority};

use crate::address_slot::{AddressSlot, SLOTS};
use crate::error;
use crate::files::write_atomically;
use crate::net::Net;
use crate::pool::broker_at;

/// Chooses a free slot, preferably the current one, and writes it to the plan and to every node's
/// configuration. The files are also updated if the slot stays, which repairs an interrupted move.
/// The whole plan is saved, including the caller's changes. Returns the locked slot.
///
/// # Errors
/// A `Problem` if all slots are in use, the addresses come from `testnet up --files-only --addr`, or a
/// file cannot be written.
pub(crate) fn update_addresses(net: &mut Net) -> Result<AddressSlot> {
    let slot = match AddressSlot::acquire(net.plan.slot, &net.dir) {
        Err(_) if SLOTS.contains(&net.plan.slot) => AddressSlot::allocate(&net.dir)?,
        acquired => acquired?,
    };
    net.plan.slot = slot.number();
    for node in &mut net.plan.nodes {
        move_multiaddress(&mut node.p2p, slot.number());
        let path = net.dir.home(&node.name).join("node.toml");
        // An unreadable or invalid configuration is skipped here. The node reports it when it starts.
        let old = fs::read_to_string(&path).unwrap_or_default();
        if let Ok(new) = edit(&old, |config| move_config(config, slot.number()))
            && new != old
        {
            write_atomically(&path, new.as_bytes()).map_err(error::from_io)?;
        }
        // The credentials of a pool name its broker's address.
        if node.pool.is_some() {
            let mut pool = PoolAuthority::open(&net.dir.pool(&node.name))?;
            let broker = broker_at(&node.p2p_socket()?.ip().to_string())?;
            if pool.broker().address != broker.address {
                pool.renew(broker)?;
            }
        }
    }
    net.dir.write("plan.json", &net.plan).map_err(error::from_io)?;
    Ok(slot)
}

/// Moves the addresses of the node, of its peers and of its broker to `slot`.
fn move_config(config: &mut Config, slot: u8) {
    let net = &mut config.net;
    let lists = [&mut net.listen, &mut net.persistent, &mut net.sentries];
    for address in lists.into_iter().chain(&mut net.announce).flatten() {
        move_multiaddress(address, slot);
    }
    if let Some(workers) = &mut config.workers
        && let Some(broker) = broker_in_slot(&workers.broker, slot)
    {
        workers.broker = broker;
    }
}

fn move_multiaddress(address: &mut String, slot: u8) {
    if let Some((ip, rest)) = address.strip_prefix("/ip4/").and_then(|it| it.split_once('/'))
        && let Some(ip) = ip.parse().ok().and_then(|ip| ip_in_slot(ip, slot))
    {
        *address = format!("/ip4/{ip}/{rest}");
    }
}

/// `None` if the broker is in no slot.
fn broker_in_slot(broker: &BrokerAddress, slot: u8) -> Option<BrokerAddress> {
    let socket: SocketAddrV4 = broker.to_string().parse().ok()?;
    SocketAddrV4::new(ip_in_slot(*socket.ip(), slot)?, socket.port()).to_string().parse().ok()
}

/// `None` if the address is in no slot, like `127.0.0.1` or that of another host.
fn ip_in_slot(ip: Ipv4Addr, slot: u8) -> Option<Ipv4Addr> {
    let [first, old_slot, third, fourth] = ip.octets();
    let is_in_slot = ip.is_loopback() && SLOTS.contains(&old_slot);
    is_in_slot.then_some(Ipv4Addr::new(first, slot, third, fourth))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_in_slot(slot: u8) -> String {
        format!(
            r#"[node]
moniker = "/ip4/127.77.1.1/"

[net]
listen = ["/ip4/127.{slot}.1.1/udp/8640/quic-v1"] # not /ip4/127.77.9.9/tcp/1
announce = ["/ip4/127.{slot}.1.2/tcp/1"]
sentries = ["/ip4/127.{slot}.77.1/tcp/1"]
persistent = ["/ip4/127.{slot}.2.1/tcp/1", "/ip4/127.0.0.1/tcp/77", "/ip4/10.77.0.1/tcp/1"]

[workers]
broker = "127.{slot}.1.1:4222"
"#
        )
    }

    #[test]
    fn only_addresses_of_testnets_are_moved() {
        for old_slot in [77, 80] {
            let moved = edit(&config_in_slot(old_slot), |config| move_config(config, 80));
            assert_eq!(moved.unwrap(), config_in_slot(80));
        }
    }
}
