//! Contacts the nodes that a user or an invitation names, and keeps them in `net.persistent`, which a running
//! node follows.

use anyhow::Result;
use palisade_api::{ErrorCode, Problem};
use palisade_home::{ChainGenesis, Home};
use palisade_membership::genesis::parse_genesis;
use palisade_net::{PassKey, PeerId};
use palisade_node::bootstrap::BootstrapConnection;
use palisade_node::config::check::parse_peer;
use palisade_node::config::load::LoadedConfig;
use palisade_protocol::digest::ChainId;
use palisade_terminal::{note, while_busy};

use crate::address;
use crate::host::Host;

/// Checks `[ID@]HOST:PORT` or a multiaddress, and returns it as it is.
pub fn parse_peer_argument(text: &str) -> Result<String, String> {
    if text.contains('@') || address::of_host_and_port(text).is_none() {
        for address in address::to_multiaddrs(text) {
            parse_peer(&address).map_err(|error| format!("{error}, or HOST:PORT"))?;
        }
    }
    Ok(text.to_owned())
}

pub fn download_genesis(
    chain: ChainId,
    addresses: &[String],
    key: Option<&PassKey>,
) -> Result<(BootstrapConnection, ChainGenesis)> {
    let mut contact = connect(chain, addresses, key)?;
    let bytes = while_busy("downloading the genesis", || contact.genesis())?;
    Ok((contact, parse_genesis(bytes)?))
}

fn connect(
    chain: ChainId,
    addresses: &[String],
    key: Option<&PassKey>,
) -> Result<BootstrapConnection> {
    while_busy("connecting to a node", || BootstrapConnection::open(chain, addresses, key))
}

/// The id that has answered is kept, so that later nobody else can pose as that peer.
pub fn with_peer_id(mut addresses: Vec<String>, contact: &BootstrapConnection) -> Vec<String> {
    for address in addresses.iter_mut().filter(|address| !address.contains("/p2p/")) {
        *address = format!("{address}/p2p/{}", contact.peer_id());
    }
    addresses
}

/// The multiaddresses of `[ID@]HOST:PORT`, each with the peer's id. The node is asked for that if it is missing.
pub fn identify_peer(chain: ChainId, text: &str) -> Result<Vec<String>> {
    let addresses = address::to_multiaddrs(text);
    if addresses.iter().all(|address| address.contains("/p2p/")) {
        return Ok(addresses);
    }
    let contact = connect(chain, &addresses, None)?;
    Ok(with_peer_id(addresses, &contact))
}

/// Adds the addresses of an invitation to the peers of the home's node. The others stay, because the invitation
/// may be older than they are.
pub fn add_invited(host: Host<'_>, addresses: &[String]) -> Result<()> {
    let loaded = host.config()?;
    let mut persistent = loaded.config.net.persistent.clone();
    extend(&mut persistent, without_own(host.home, addresses)?);
    if persistent == loaded.config.net.persistent {
        return Ok(());
    }
    // The invitation's key is of use without them.
    let added = check_editable(&loaded)
        .and_then(|()| host.edit_config(&loaded, |config| config.net.persistent = persistent));
    note(&match added {
        Ok(()) => "added the invitation's addresses to net.persistent".to_owned(),
        Err(problem) => {
            format!("warning: the invitation's addresses are not used: {}", problem.detail)
        }
    });
    Ok(())
}

fn check_editable(loaded: &LoadedConfig) -> Result<(), Problem> {
    if !loaded.config.takes_persistent_peers() {
        let text = "a seed dials nobody, and a validator with sentries only those";
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint("Run this command on a sentry, or change net.sentries and restart the node."));
    }
    match loaded.variable_of("net.persistent") {
        Some(variable) => {
            Err(Problem::new(ErrorCode::Usage, format!("{variable} overrides node.toml"))
                .hint("Change or unset that variable, and restart the node."))
        }
        None => Ok(()),
    }
}

/// Leaves out the addresses of the home's own node.
pub fn without_own(home: &Home, addresses: &[String]) -> Result<Vec<String>> {
    let own_id = home.peer_id()?;
    let is_own = |address: &str| own_id.iter().any(|id| address::is_of_peer(address, id));
    Ok(addresses.iter().filter(|address| !is_own(address)).cloned().collect())
}

fn extend(persistent: &mut Vec<String>, addresses: Vec<String>) {
    for address in addresses {
        if !persistent.contains(&address) {
            persistent.push(address);
        }
    }
}

/// Removes and adds persistent peers, and returns all that the node has then. Each of `add` is `[ID@]HOST:PORT`
/// or a multiaddress.
pub fn change(host: Host<'_>, add: &[String], remove: &[PeerId]) -> Result<Vec<String>> {
    let chain = host.home.chain()?;
    let loaded = host.config()?;
    let mut persistent = loaded.config.net.persistent.clone();
    if !add.is_empty() || !remove.is_empty() {
        check_editable(&loaded)?;
        for peer in remove.iter().map(PeerId::to_string) {
            if persistent.extract_if(.., |it| address::is_of_peer(it, &peer)).count() == 0 {
                let text = format!("{peer} is not in net.persistent");
                let hint = "palisade node peers lists the addresses, each of which ends in its id.";
                return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
            }
        }
        for text in add {
            let addresses = identify_peer(chain.id, text)?;
            if without_own(host.home, &addresses)?.is_empty() {
                let problem = Problem::new(ErrorCode::Usage, format!("{text} is this node itself"));
                return Err(problem.hint("Give the address of another member's node.").into());
            }
            extend(&mut persistent, addresses);
        }
        host.edit_config(&loaded, |config| config.net.persistent.clone_from(&persistent))?;
    }
    Ok(persistent)
}
