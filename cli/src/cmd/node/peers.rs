//! `palisade node peers`: edits `net.persistent`, which a running node follows.

use anyhow::Result;
use palisade_api::Exit;
use palisade_net::PeerId;
use palisade_operating::peers::{self, parse_peer_argument};
use serde::Serialize;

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
    let persistent = peers::change(context.host(), &args.add, &args.remove)?;
    if !args.add.is_empty() || !args.remove.is_empty() {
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
