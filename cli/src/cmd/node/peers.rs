//! `palisade node peers`: edits `net.persistent`, which a running node follows.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_net::PeerId;
use palisade_node::config::load::LoadedConfig;
use serde::Serialize;

use super::edit_config;
use crate::cmd::init::{identify_peer, parse_peer_argument};
use crate::cmd::net_address;
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct PeersArgs {
    /// Address for peers of a node, or its multiaddress; can be repeated. Without its id, it is asked for that
    /// now. A host name is resolved for each dial.
    #[arg(long, value_name = "[ID@]HOST:PORT", value_parser = parse_peer_argument)]
    add: Vec<String>,
    /// Peer whose addresses to remove; can be repeated. It is not banned, and may be added again at once.
    #[arg(long, value_name = "ID")]
    remove: Vec<PeerId>,
}

#[derive(Serialize)]
struct PersistentPeers<'a> {
    schema: &'static str,
    persistent: &'a [String],
}

pub(super) fn run(context: &Context, args: &PeersArgs) -> Result<Exit> {
    let chain = context.home.chain()?;
    let loaded = context.checked_config()?;
    let mut persistent = loaded.config.net.persistent.clone();
    if !args.add.is_empty() || !args.remove.is_empty() {
        check_editable(&loaded)?;
        for peer in args.remove.iter().map(PeerId::to_string) {
            if persistent.extract_if(.., |it| net_address::is_of_peer(it, &peer)).count() == 0 {
                let text = format!("{peer} is not in net.persistent");
                let hint = "palisade node peers lists the addresses, each of which ends in its id.";
                return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
            }
        }
        for text in &args.add {
            let addresses = identify_peer(context, chain.id, text)?;
            if without_own(context, &addresses)?.is_empty() {
                let problem = Problem::new(ErrorCode::Usage, format!("{text} is this node itself"));
                return Err(problem.hint("Give the address of another member's node.").into());
            }
            extend(&mut persistent, addresses);
        }
        edit_config(context, &loaded, |config| config.net.persistent.clone_from(&persistent))?;
        context.output.progress(
            "saved; a running node follows within seconds\nnext: palisade status --peers",
        );
    }
    let document =
        PersistentPeers { schema: "palisade.persistent-peers/1", persistent: &persistent };
    context.output.document(&document, || match persistent.is_empty() {
        true => "no persistent peers".to_owned(),
        false => persistent.join("\n"),
    });
    Ok(Exit::Ok)
}

/// Adds the addresses of an invitation to the peers of the home's node. The others stay, because the invitation
/// may be older than they are.
pub(in crate::cmd) fn add_invited(context: &Context, addresses: &[String]) -> Result<()> {
    let loaded = context.checked_config()?;
    let mut persistent = loaded.config.net.persistent.clone();
    extend(&mut persistent, without_own(context, addresses)?);
    if persistent == loaded.config.net.persistent {
        return Ok(());
    }
    // The invitation's key is of use without them.
    let added = check_editable(&loaded)
        .and_then(|()| edit_config(context, &loaded, |config| config.net.persistent = persistent));
    context.output.progress(&match added {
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
pub(in crate::cmd) fn without_own(context: &Context, addresses: &[String]) -> Result<Vec<String>> {
    let own_id = context.home.peer_id()?;
    let is_own = |address: &str| own_id.iter().any(|id| net_address::is_of_peer(address, id));
    Ok(addresses.iter().filter(|address| !is_own(address)).cloned().collect())
}

fn extend(persistent: &mut Vec<String>, addresses: Vec<String>) {
    for address in addresses {
        if !persistent.contains(&address) {
            persistent.push(address);
        }
    }
}
