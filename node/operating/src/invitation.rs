//! [`Invitation`]: one line with all that a new node needs.
//!
//! ```text
//! palisade-invite:CHECKSUM:GENESIS HASH:SIZE:ROOT:KEY:MULTIADDR,MULTIADDR
//! ```
//! The newcomer trusts it because of who has sent it. On a members' chain it is a secret, because its key signs
//! passes for three weeks. On an open chain that field is empty.

mod other_peers;

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use anyhow::Result;
use palisade_api::admin::InvitationKey;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem};
use palisade_home::{ChainGenesis, Home};
use palisade_net::{PassKey, PassRefusal};
use palisade_node::bootstrap::BootstrapConnection;
use palisade_node::config::NetSection;
use palisade_node::config::check::parse_peer;
use palisade_node::config::values::parse_multiaddr;
use palisade_node::keys::invitations::{self, Inviter};
use palisade_protocol::digest::{ChainId, sha256};
use palisade_protocol::history::Checkpoint;
use palisade_sdk::admin_socket;
use palisade_terminal::note;

use crate::host::Host;
use crate::{address, peers};

pub const PREFIX: &str = "palisade-invite:";
/// Four nodes, each with QUIC and TCP. Release 0.3 refuses an invitation with more.
const PEERS_MAX: usize = 8;
const LINE_BYTES_MAX: usize = 4_096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    pub chain: ChainId,
    pub checkpoint: Checkpoint,
    /// `None` on an open chain.
    pub key: Option<PassKey>,
    /// Multiaddresses with peer ids, that of the sender first.
    pub peers: Vec<String>,
}

/// An invitation to the chain of this home's node, which has this status. Without `addresses`, it names the
/// node's sentries, or the addresses that it announces or listens on.
pub fn issue(host: Host<'_>, status: &Status, addresses: &[String]) -> Result<Invitation> {
    let config = host.config()?.config;
    let others = other_peers::addresses(host.home, &config)?;
    let net = config.net;
    let with_id = |address: String| format!("{address}/p2p/{}", status.peer_id);
    let mut peers: Vec<String> = match addresses {
        [] if !net.sentries.is_empty() => net.sentries.clone(),
        [] => own_addresses(&net).into_iter().map(with_id).collect(),
        addresses => {
            addresses.iter().flat_map(|it| address::to_multiaddrs(it)).map(with_id).collect()
        }
    };
    let hint = "Name the address at which others reach this node: palisade member invite --address HOST:PORT";
    let Some(first) = peers.first() else {
        return Err(Problem::new(ErrorCode::Usage, "this node has no address").hint(hint).into());
    };
    if is_private(first) && !net.allow_private && !host.home.chain()?.genesis.is_local() {
        note(&format!("warning: {first} is a private address. {hint}"));
    }
    peers.extend(others);
    let peers = with_both_transports(&peers);
    for peer in &peers {
        parse_peer(peer).map_err(|error| Problem::new(ErrorCode::Usage, error).hint(hint))?;
    }
    let key = new_key(host.home)?;
    Ok(Invitation { chain: status.chain_id, checkpoint: status.checkpoint, key, peers })
}

/// Has the running node issue the key of an invitation; `None` on an open chain.
fn new_key(home: &Home) -> Result<Option<PassKey>> {
    let InvitationKey { key, .. } =
        admin_socket::post(&home.admin_socket(), "/v1/admin/invitation", &serde_json::Map::new())?;
    let malformed = || crate::admin::false_response("the key of the invitation is malformed");
    Ok((!key.is_empty()).then(|| PassKey::import(&key).ok_or_else(malformed)).transpose()?)
}

/// Gives the key of an invitation to the node of a home.
pub fn store_key(home: &Home, key: Option<&PassKey>) -> Result<(), Problem> {
    key.map_or(Ok(()), |key| invitations::store(home, Inviter::Member, key))
}

/// Gives a home that is set up the key and the peers of an invitation. Returns the Unix time in milliseconds at
/// which the key ends; `None` on an open chain.
pub fn use_for_passes(host: Host<'_>, invitation: &Invitation) -> Result<Option<u64>> {
    if invitation.chain != host.home.chain()?.id {
        return Err(unusable("the invitation is for another chain than this home").into());
    }
    let until = invitation.key.as_ref().and_then(PassKey::expires_ms);
    if until.is_some_and(|until| until < palisade_clock::wall().0) {
        return Err(unusable("the invitation has expired").into());
    }
    store_key(host.home, invitation.key.as_ref())?;
    peers::add_invited(host, &invitation.peers)?;
    Ok(until)
}

fn unusable(text: &str) -> Problem {
    Problem::new(ErrorCode::Usage, text).hint("Ask a member for a new one: palisade member invite")
}

/// The first distinct addresses, each also for TCP, because the newcomer's firewall may block UDP.
fn with_both_transports(addresses: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for address in addresses.iter().flat_map(|address| address::with_tcp(address)) {
        if all.len() < PEERS_MAX && !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

fn own_addresses(net: &NetSection) -> Vec<String> {
    let reachable = |address: &String| {
        let (socket, _) = parse_multiaddr(address)?;
        if !socket.ip().is_unspecified() {
            return Some(vec![address.clone()]);
        }
        Some(address::of_socket(SocketAddr::new(address::own_ip()?, socket.port())))
    };
    net.announce
        .clone()
        .unwrap_or_else(|| net.listen.iter().filter_map(reachable).flatten().collect())
}

fn is_private(address: &str) -> bool {
    parse_multiaddr(address).is_some_and(|(socket, _)| address::is_private(socket.ip()))
}

impl Invitation {
    /// Downloads the genesis from one of the peers.
    pub fn fetch_chain(&self) -> Result<ChainGenesis> {
        let (contact, chain) = peers::download_genesis(self.chain, &self.peers, self.key.as_ref())?;
        self.check_key(&contact)?;
        self.check_age(&contact, &chain)?;
        Ok(chain)
    }

    fn is_sender(&self, contact: &BootstrapConnection) -> bool {
        self.peers.first().is_some_and(|sender| sender.ends_with(&contact.peer_id().to_string()))
    }

    fn check_key(&self, contact: &BootstrapConnection) -> Result<(), Problem> {
        match contact.refusal() {
            None => Ok(()),
            // That node may be behind, and not know the sender yet.
            Some(PassRefusal::UnknownIssuer) if !self.is_sender(contact) => Ok(()),
            Some(refusal) => {
                Err(unusable(&format!("the chain refuses this host, because {refusal}")))
            }
        }
    }

    /// A node would wait in vain for the last block of a checkpoint that even its sender has pruned.
    fn check_age(
        &self,
        contact: &BootstrapConnection,
        chain: &ChainGenesis,
    ) -> Result<(), Problem> {
        let height = self.checkpoint.size.saturating_sub(chain.genesis.history.size());
        if self.is_sender(contact) && contact.tip().oldest.0 > height.max(1) {
            let problem = Problem::new(ErrorCode::CheckpointInvalid, "the invitation is too old");
            return Err(problem.hint("Ask for a new one: palisade member invite"));
        }
        Ok(())
    }

    fn parse(line: &str) -> Option<Self> {
        let line: String = line.split_whitespace().collect();
        let (sum, body) = line.strip_prefix(PREFIX)?.split_once(':')?;
        let fields: Vec<&str> = body.splitn(5, ':').collect();
        let [chain, size, root, key, peers] = fields[..] else { return None };
        let invitation = Self {
            chain: chain.parse().ok()?,
            checkpoint: format!("{size}:{root}").parse().ok()?,
            key: if key.is_empty() { None } else { Some(PassKey::import(key)?) },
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
        let key = self.key.as_ref().and_then(PassKey::export).unwrap_or_default();
        let body = format!("{}:{}:{key}:{}", self.chain, self.checkpoint, self.peers.join(","));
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
                    "Ask for the whole line that palisade member invite prints. It begins with {PREFIX}"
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
        let key = || palisade_keystore::format::random_key().unwrap();
        let chain = ChainId::of_genesis(b"one");
        Invitation {
            chain,
            key: Some(PassKey::invite(&key(), &chain, key(), 0)),
            checkpoint: Checkpoint { size: 40, root: sha256(b"root") },
            peers: vec![peer("/ip6/2001:db8::1"), peer("/dns/node.example")],
        }
    }

    #[test]
    fn an_invitation_survives_a_mail_program() {
        for invitation in [invitation(), Invitation { key: None, ..invitation() }] {
            let mut line = invitation.to_string();
            line.insert_str(72, "\r\n  ");
            assert_eq!(format!(" {line}\n").parse(), Ok(invitation));
        }
    }

    #[test]
    fn an_invitation_has_each_address_once_for_each_transport() {
        let quic = "/ip4/192.0.2.1/udp/1/quic-v1/p2p/A".to_owned();
        let both = [quic.clone(), "/ip4/192.0.2.1/tcp/1/p2p/A".to_owned()];
        assert_eq!(with_both_transports(&[quic]), both);
        assert_eq!(with_both_transports(&both), both);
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
