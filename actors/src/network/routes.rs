//! Finds the peer through which a message about a job reaches a validator.

use std::collections::HashSet;
use std::sync::Arc;

use palisade_ledger::State;
use palisade_net::{NetHandle, PeerId, PeerInfo, Role};
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::params::Access;

use crate::blob_fetch::access::is_excluded;

#[derive(Clone, Debug)]
pub(crate) struct Routes {
    pub(crate) net: NetHandle,
    sentries: Arc<HashSet<PeerId>>,
    private_peers: Arc<HashSet<PeerId>>,
    /// Whether this node keeps connections to the validators by itself.
    is_in_mesh: bool,
}

/// The roles of a node's peers in its configuration, which [`palisade_net::start`] consumes.
#[derive(Debug)]
pub(crate) struct PeerRoles {
    sentries: HashSet<PeerId>,
    private_peers: HashSet<PeerId>,
    role: Role,
}

impl PeerRoles {
    pub(crate) fn of(config: &palisade_net::NetConfig) -> Self {
        let sentries = config.sentries.clone();
        let private_peers = config.private_peers.clone();
        Self { sentries, private_peers, role: config.role }
    }
}

/// Whether validators pass small inputs, and requests for them, on to each other. On an open chain, any peer could use that to spend a
/// validator's bandwidth and its quotas at the others.
pub(crate) fn validators_relay_inputs(state: &State) -> bool {
    state.params().access == Access::Members
}

/// One of the peers that pass `filter`. Different jobs and validators get different ones.
fn choose(
    peers: &[PeerInfo],
    (job, validator): (&JobId, &ValidatorId),
    filter: impl Fn(&PeerInfo) -> bool,
) -> Option<PeerId> {
    let mut peers = peers.iter().filter(|row| filter(row));
    let turn = usize::from(job.as_bytes()[0] ^ validator.as_bytes()[0]);
    peers.nth(turn.checked_rem(peers.clone().count())?).map(|row| row.peer)
}

impl Routes {
    pub(crate) fn new(net: NetHandle, topology: PeerRoles) -> Self {
        Self {
            net,
            is_in_mesh: matches!(topology.role, Role::Validator | Role::Sentry),
            sentries: Arc::new(topology.sentries),
            private_peers: Arc::new(topology.private_peers),
        }
    }

    pub(crate) fn is_own_sentry(&self, peer: &PeerId) -> bool {
        self.sentries.contains(peer)
    }

    /// Whether this is a validator behind this sentry.
    pub(crate) fn is_private(&self, peer: &PeerId) -> bool {
        self.private_peers.contains(peer)
    }

    /// The node of a validator, else one of its sentries, else one of this node's sentries.
    pub(crate) fn next_hop(&self, validator: &ValidatorId, job: &JobId) -> Option<PeerId> {
        let view = self.net.view();
        let turn = (job, validator);
        choose(&view.peers, turn, |row| row.belongs_to(validator) && row.role == Role::Validator)
            .or_else(|| choose(&view.peers, turn, |row| row.belongs_to(validator)))
            .or_else(|| choose(&view.peers, turn, |row| self.is_own_sentry(&row.peer)))
    }

    /// As [`Self::next_hop`]. If there is no such peer, dials the validator for the next time.
    pub(crate) fn reach(
        &self,
        state: &State,
        validator: &ValidatorId,
        job: &JobId,
    ) -> Option<PeerId> {
        let peer = self.next_hop(validator, job);
        if peer.is_none()
            && let Some(node) = state.validators.get(validator)
            && let Ok(node) = node.peer_id.parse()
        {
            let _tried_again_later = self.net.connect(node);
        }
        peer
    }

    /// A peer that may pass an input on to a validator to which this node has no connection, as when both can only
    /// dial out. It reads the input, so it is a validator that the job could call as well.
    pub(crate) fn relay(
        &self,
        state: &State,
        validator: &ValidatorId,
        job: &JobId,
    ) -> Option<PeerId> {
        if !validators_relay_inputs(state) {
            return None;
        }
        let view = self.net.view();
        let among = |suits: &dyn Fn(&ValidatorId) -> bool| {
            choose(&view.peers, (job, validator), |row| row.validator.as_ref().is_some_and(suits))
        };
        // A drained validator may be about to stop, but may also be the only one that accepts connections.
        among(&|id| state.is_callable(id))
            .or_else(|| among(&|id| state.is_member(id) && !is_excluded(state, id)))
    }

    /// The node that a validator has registered, if it is connected. A validator that has left the set
    /// proves nothing, but still has outputs.
    pub(crate) fn registered_node(&self, state: &State, validator: &ValidatorId) -> Option<PeerId> {
        let node = state.validators.get(validator)?.peer_id.parse().ok()?;
        self.net.view().peers.iter().any(|row| row.peer == node).then_some(node)
    }

    /// For a node outside the validators' mesh: a peer that is closer to it, other than `except`.
    /// It may be anybody, so it must get nothing private that is not encrypted.
    pub(crate) fn fallback_hop(
        &self,
        validator: &ValidatorId,
        job: &JobId,
        except: Option<PeerId>,
    ) -> Option<PeerId> {
        let view = self.net.view();
        let turn = (job, validator);
        let is_other = |row: &PeerInfo| !self.is_in_mesh && Some(row.peer) != except;
        choose(&view.peers, turn, |row| is_other(row) && row.validator.is_some())
            .or_else(|| choose(&view.peers, turn, |row| is_other(row) && row.role == Role::Full))
    }
}
