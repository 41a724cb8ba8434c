//! `palisade invite`, and the invitation that it prints: one line with all that a new node needs.
//!
//! ```text
//! palisade-invite:CHECKSUM:GENESIS HASH:SIZE:ROOT:MULTIADDR,MULTIADDR
//! ```
//! It is neither secret nor signed, and gives no right. The newcomer trusts it because of who has sent it.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use anyhow::Result;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::Chain;
use palisade_node::bootstrap::Contact;
use palisade_node::config::NetSection;
use palisade_node::config::check::parse_peer;
use palisade_node::config::values::parse_multiaddr;
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::history::Checkpoint;
use serde::Serialize;

use super::{Context, init, net_address};

pub(super) const PREFIX: &str = "palisade-invite:";
const PEERS_MAX: usize = 4;
const LINE_BYTES_MAX: usize = 4_096;

#[derive(clap::Args, Debug)]
pub(crate) struct InviteArgs {
    /// Address at which the newcomer reaches this node; can be repeated. By default its sentries, or the
    /// addresses that it announces or listens on.
    #[arg(long, value_name = "HOST:PORT")]
    address: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Invitation {
    pub(super) chain: ChainId,
    pub(super) checkpoint: Checkpoint,
    /// Multiaddresses with peer ids, that of the sender first.
    pub(super) peers: Vec<String>,
}

#[derive(Serialize)]
struct Invited {
    schema: &'static str,
    invitation: String,
}

pub(crate) fn run(context: &Context, args: &InviteArgs) -> Result<Exit> {
    if context.global.api.is_some() {
        refuse!(ErrorCode::Usage, "an invitation is made on the node's host: leave out --api");
    }
    let node = context.node_client()?;
    node.transport.wait_until_ready()?;
    print(context, &node.status()?, &args.address)
}

/// Prints an invitation to the chain of this home's node, which has this status.
pub(super) fn print(context: &Context, status: &Status, addresses: &[String]) -> Result<Exit> {
    let net = context.checked_config()?.config.net;
    let with_id =
        |address: &String| format!("{}/p2p/{}", net_address::to_multiaddr(address), status.peer_id);
    let mut peers: Vec<String> = match addresses {
        [] if !net.sentries.is_empty() => net.sentries.clone(),
        [] => own_addresses(&net).iter().map(with_id).collect(),
        addresses => addresses.iter().map(with_id).collect(),
    };
    let hint =
        "Name the address at which others reach this node: palisade invite --address HOST:PORT";
    let Some(first) = peers.first() else {
        return Err(Problem::new(ErrorCode::Usage, "this node has no address").hint(hint).into());
    };
    if is_private(first) && !net.allow_private && !context.home.chain()?.genesis.is_local() {
        context.output.progress(&format!("warning: {first} is a private address. {hint}"));
    }
    peers.extend(net.persistent);
    peers.truncate(PEERS_MAX);
    for peer in &peers {
        parse_peer(peer).map_err(|error| Problem::new(ErrorCode::Usage, error).hint(hint))?;
    }
    let invitation = Invitation { chain: status.chain_id, checkpoint: status.checkpoint, peers };
    let document = Invited { schema: "palisade.invitation/1", invitation: invitation.to_string() };
    context.output.document(&document, || invitation.to_string());
    context.output.progress("next: send this line to the newcomer, who runs palisade join LINE");
    Ok(Exit::Ok)
}

fn own_addresses(net: &NetSection) -> Vec<String> {
    let reachable = |address: &String| match parse_multiaddr(address) {
        Some((socket, _)) if socket.ip().is_unspecified() && address.ends_with("/quic-v1") => {
            Some(net_address::of_socket(SocketAddr::new(net_address::own_ip()?, socket.port())))
        }
        Some((socket, _)) if !socket.ip().is_unspecified() => Some(address.clone()),
        _ => None,
    };
    net.announce.clone().unwrap_or_else(|| net.listen.iter().filter_map(reachable).collect())
}

fn is_private(address: &str) -> bool {
    parse_multiaddr(address).is_some_and(|(socket, _)| net_address::is_private(socket.ip()))
}

impl Invitation {
    /// Whether the chain seems to run in a private network.
    pub(super) fn is_private(&self) -> bool {
        self.peers.iter().all(|peer| is_private(peer))
    }

    /// Downloads the genesis from one of the peers.
    pub(super) fn fetch_chain(&self, context: &Context) -> Result<Chain> {
        let (contact, chain) = init::download_genesis(context, self.chain, &self.peers)?;
        self.check_age(&contact, &chain)?;
        Ok(chain)
    }

    /// A node would wait in vain for the last block of a checkpoint that even its sender has pruned.
    fn check_age(&self, contact: &Contact, chain: &Chain) -> Result<(), Problem> {
        let id = contact.peer_id().to_string();
        let is_sender = self.peers.first().is_some_and(|sender| sender.ends_with(&id));
        let height = self.checkpoint.size.saturating_sub(chain.genesis.history.size());
        if is_sender && contact.tip().oldest.0 > height.max(1) {
            let problem = Problem::new(ErrorCode::CheckpointInvalid, "the invitation is too old");
            return Err(problem.hint("Ask for a new one: palisade invite"));
        }
        Ok(())
    }

    fn parse(line: &str) -> Option<Self> {
        let line: String = line.split_whitespace().collect();
        let (sum, body) = line.strip_prefix(PREFIX)?.split_once(':')?;
        let fields: Vec<&str> = body.splitn(4, ':').collect();
        let [chain, size, root, peers] = fields[..] else { return None };
        let invitation = Self {
            chain: chain.parse().ok()?,
            checkpoint: format!("{size}:{root}").parse().ok()?,
            peers: peers.split(',').map(parse_peer).collect::<Result<_, _>>().ok()?,
        };
        (sum == checksum(body) && invitation.peers.len() <= PEERS_MAX).then_some(invitation)
    }
}

/// Finds mistakes in copying. With a wrong checkpoint, a node would take its honest peers for liars.
fn checksum(body: &str) -> String {
    hex::encode(&sha256(body.as_bytes()).as_bytes()[..4])
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = format!("{}:{}:{}", self.chain, self.checkpoint, self.peers.join(","));
        write!(f, "{PREFIX}{}:{body}", checksum(&body))
    }
}

/// White space is ignored, because mail programs wrap long lines.
impl FromStr for Invitation {
    type Err = Problem;

    fn from_str(line: &str) -> Result<Self, Problem> {
        (line.len() <= LINE_BYTES_MAX).then(|| Self::parse(line)).flatten().ok_or_else(|| {
            Problem::new(ErrorCode::Usage, "this is not an invitation, or only part of one").hint(
                format!(
                    "Ask for the whole line that palisade invite prints. It begins with {PREFIX}"
                ),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invitation() -> Invitation {
        let peer = |host| format!("{host}/udp/8640/quic-v1/p2p/{}", palisade_net::PeerId::random());
        Invitation {
            chain: ChainId::of_genesis(b"one"),
            checkpoint: Checkpoint { size: 40, root: sha256(b"root") },
            peers: vec![peer("/ip6/2001:db8::1"), peer("/dns/node.example")],
        }
    }

    #[test]
    fn an_invitation_survives_a_mail_program() {
        let invitation = invitation();
        let mut line = invitation.to_string();
        line.insert_str(72, "\r\n  ");
        assert_eq!(format!(" {line}\n").parse(), Ok(invitation));
    }

    #[test]
    fn a_damaged_invitation_is_refused() {
        let line = invitation().to_string();
        for damaged in [
            line.replace(":40:", ":41:"),
            line.split(',').next().unwrap().to_owned(),
            format!("{line}{}", " ".repeat(LINE_BYTES_MAX)),
            Invitation { peers: vec!["/ip4/192.0.2.1/tcp/1".to_owned()], ..invitation() }
                .to_string(),
        ] {
            assert!(damaged.parse::<Invitation>().is_err(), "{damaged}");
        }
    }
}
