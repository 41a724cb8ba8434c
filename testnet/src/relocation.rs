//! Moves a stopped testnet to another address slot if a running testnet occupies its slot.
//!
//! The slot is the second byte of the nodes' loopback addresses, see [`crate::address_slot`].
//! `testnet up` calls this module before it starts an existing testnet, and the supervisor if another
//! testnet has taken the slot since then.

use std::fs;

use anyhow::Result;
use palisade_pool::access::PoolAuthority;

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
/// A [`Problem`] if all slots are in use, the addresses come from `testnet init --addr`, or a
/// file cannot be written.
pub(crate) fn update_addresses(net: &mut Net) -> Result<AddressSlot> {
    let slot = match AddressSlot::acquire(net.plan.slot, &net.dir) {
        Err(_) if SLOTS.contains(&net.plan.slot) => AddressSlot::allocate(&net.dir)?,
        acquired => acquired?,
    };
    net.plan.slot = slot.number();
    for node in &mut net.plan.nodes {
        node.p2p = with_slot(&node.p2p, slot.number());
        let path = net.dir.home(&node.name).join("node.toml");
        // An unreadable configuration is skipped here. The node reports it when it starts.
        let old = fs::read_to_string(&path).unwrap_or_default();
        let new = with_slot(&old, slot.number());
        if new != old {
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

/// Replaces the address slot in all multiaddresses of a text, and in the address of the broker.
fn with_slot(text: &str, slot: u8) -> String {
    let mut text = text.to_owned();
    for prefix in ["/ip4/127", "broker = \"127"] {
        for old in SLOTS {
            text = text.replace(&format!("{prefix}.{old}."), &format!("{prefix}.{slot}."));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_testnets_are_replaced() {
        let text = "a = \"/ip4/127.77.1.1/udp/8640\"\nb = \"/ip4/127.99.77.1/tcp/1\"\n\
                    c = \"/ip4/127.0.0.1/tcp/77\"\n";
        let moved = "a = \"/ip4/127.80.1.1/udp/8640\"\nb = \"/ip4/127.80.77.1/tcp/1\"\n\
                     c = \"/ip4/127.0.0.1/tcp/77\"\n";
        assert_eq!(with_slot(text, 80), moved);
        assert_eq!(with_slot(moved, 80), moved);
        assert_eq!(with_slot("broker = \"127.77.2.1:1\"", 80), "broker = \"127.80.2.1:1\"");
    }
}
