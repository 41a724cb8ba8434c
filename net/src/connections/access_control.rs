//! Access control on a members' chain: a node serves only the peers that it *recognises*, by the proof of a
//! validator or by a [`crate::Pass`]. On an open chain it recognises every peer.
//!
//! Any other peer gets the genesis and the reason for its refusal. It may stay connected, because this
//! node may be behind, and then needs that peer's blocks to learn that it is a member.

use std::sync::Arc;

use libp2p::PeerId;
use palisade_protocol::digest::Digest;

use crate::environment::Environment;
use crate::identity::pass::{PassIssuers, check_passes};
use crate::peers::Peers;
use crate::wire::decode;
use crate::wire::frame::RequestFrame;
use crate::wire::messages::{BlobRequest, PeerTip, StatusMessage};
use crate::wire::request_protocol::RequestProtocol;

pub(crate) struct AccessControl {
    env: Arc<Environment>,
    issuers: PassIssuers,
}

impl AccessControl {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self { issuers: env.config.pass_issuers.clone().unwrap_or_default(), env }
    }

    /// Replaces the issuers. All peers must be checked again after that.
    pub(crate) fn set_issuers(&mut self, issuers: PassIssuers) {
        self.issuers = issuers;
    }

    /// Decides about a peer whose proofs have just been verified. Returns whether the decision, or
    /// its reason, has changed.
    pub(crate) fn check(&self, peers: &mut Peers, peer: PeerId) -> bool {
        let Some(entry) = peers.get_mut(&peer) else { return false };
        let Some(handshake) = &entry.handshake else { return false };
        let config = &self.env.config;
        let needs_pass = config.requires_passes() && handshake.validator.is_none();
        let checked = needs_pass.then(|| {
            check_passes(&handshake.passes, &self.issuers, &config.chain, peer, self.env.now_ms())
        });
        let previous = entry.our_refusal;
        entry.our_refusal = checked.and_then(Result::err);
        entry.pass_expires_ms = checked.and_then(Result::ok);
        entry.our_refusal != previous
    }
}

/// What this node tells a peer about itself.
pub(crate) fn status_for(env: &Environment, peers: &Peers, peer: &PeerId) -> StatusMessage {
    let may_see_tip = !env.config.requires_passes() || peers.is_recognised(peer);
    let greeted = peers.get(peer).filter(|entry| entry.handshake.is_some());
    StatusMessage {
        tip: if may_see_tip { env.node.chain.tip() } else { PeerTip::default() },
        refusal: greeted.and_then(|entry| entry.our_refusal),
    }
}

/// Whether this node answers a request even if it does not recognise the peer.
pub(crate) fn is_public(
    env: &Environment,
    protocol: RequestProtocol,
    request: &RequestFrame,
) -> bool {
    match (protocol, request) {
        (RequestProtocol::Hello | RequestProtocol::Status, _) => true,
        // The key of the genesis is the id of the chain.
        (RequestProtocol::Blob, RequestFrame::Bytes(bytes)) => {
            decode::<(BlobRequest, Option<Digest>)>(bytes).is_ok_and(|(request, _)| {
                request.key == env.config.chain.0 && request.input_piece().is_none()
            })
        }
        _ => false,
    }
}
