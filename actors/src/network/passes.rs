//! The passes of a members' chain: whose passes this node accepts, and the signing of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use palisade_clock::wall;
use palisade_ledger::State;
use palisade_ledger::staking::{ExitReason, Validator};
use palisade_net::{NetHandle, OwnPasses, PASS_LIFETIME_MS, PassIssuers, PassKey, PeerId};
use palisade_protocol::digest::{ChainId, ValidatorId};
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::params::Access;
use palisade_protocol::units::TimeMs;

use crate::validator_keys::SharedKeyring;

const RENEW_AFTER: TimeMs = TimeMs(PASS_LIFETIME_MS / 2);
/// How often the node looks for new keys, and at the age of its passes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of blocks for which the passes of a replaced session key still count, so that a rotation
/// disconnects nobody.
const REPLACED_KEY_BLOCKS: u64 = 64;

/// Reads the keys of the invitations that the operator has given to this node.
pub type Invitations = Arc<dyn Fn() -> Vec<PassKey> + Send + Sync>;

/// The accounts, wallets and session keys of all members; `None` on an open chain.
pub(crate) fn issuers(state: &State) -> Option<PassIssuers> {
    if state.params().access == Access::Open {
        return None;
    }
    let mut keys: BTreeSet<_> =
        state.members.iter().flat_map(|(_, member)| member.addresses()).collect();
    let since = state.height().minus(REPLACED_KEY_BLOCKS);
    for (id, row) in state.validators.iter().filter(|(id, row)| may_issue(state, id, row)) {
        keys.insert(row.session_pk.address());
        // Only a validator that has rotated its keys has these rows.
        keys.extend(state.keys_at(id, since).map(|row| row.session_pk.address()));
        keys.extend(state.keys_since(*id, since).map(|(_, row)| row.session_pk.address()));
    }
    let executed = state.proposals.iter().filter(|(_, row)| row.state == ProposalState::Executed);
    let expulsions = executed.filter(|(_, row)| matches!(row.action, Action::Expel { .. }));
    let last_expulsion_ms = expulsions.map(|(_, row)| row.due.time_ms.0).max().unwrap_or(0);
    Some(PassIssuers { keys, last_expulsion_ms })
}

/// A member that has stopped validating can follow the chain until its stake has returned. That must end,
/// because its session key can no longer be replaced. The keys of a double signer may be stolen.
fn may_issue(state: &State, id: &ValidatorId, row: &Validator) -> bool {
    match row.exit {
        None => true,
        Some(ExitReason::Gone | ExitReason::Removed) => {
            state.name_of(&row.operator).is_some() && state.unbonding_of(id).next().is_some()
        }
        Some(ExitReason::Tombstoned(_)) => false,
    }
}

/// Signs the passes of this node and its sentries. It does not look at the state, which may be old or
/// missing.
#[derive(Clone)]
pub(crate) struct PassSigner {
    chain: ChainId,
    peer: PeerId,
    sentries: Vec<PeerId>,
    keys: SharedKeyring,
    read_invitations: Invitations,
    invitations: Vec<PassKey>,
    signed_with: Vec<PassKey>,
    signed_at: TimeMs,
}

impl PassSigner {
    pub(crate) fn new(
        keys: SharedKeyring,
        read_invitations: Invitations,
        config: &palisade_net::NetConfig,
    ) -> Self {
        Self {
            chain: config.chain,
            peer: config.node_key.peer_id(),
            sentries: config.sentries.iter().copied().collect(),
            keys,
            invitations: read_invitations(),
            read_invitations,
            signed_with: Vec::new(),
            signed_at: TimeMs::ZERO,
        }
    }

    fn pass_keys(&self) -> Vec<PassKey> {
        let own = self.keys.pass_issuers().into_iter().map(PassKey::of_member);
        own.chain(self.invitations.iter().cloned()).collect()
    }

    pub(crate) fn sign(&mut self, now: TimeMs) -> OwnPasses {
        self.signed_with = self.pass_keys();
        self.signed_at = now;
        let passes_of =
            |peer| self.signed_with.iter().map(|key| key.sign(&self.chain, peer, now.0)).collect();
        OwnPasses {
            own: passes_of(self.peer),
            of_sentries: self.sentries.iter().map(|peer| (*peer, passes_of(*peer))).collect(),
        }
    }

    fn is_due(&self, now: TimeMs) -> bool {
        let is_fresh = now.checked_sub(self.signed_at).is_some_and(|age| age < RENEW_AFTER);
        !is_fresh || self.pass_keys() != self.signed_with
    }

    /// Spawns a task that gives the network new passes: every [`RENEW_AFTER`], when a rotation adds a key,
    /// and when a node that is refused gets an invitation.
    pub(crate) fn start_renewal(mut self, net: &NetHandle) {
        let handle = net.clone();
        net.spawn(async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if !handle.view().refusals.is_empty() {
                    let read = Arc::clone(&self.read_invitations);
                    if let Ok(invitations) = tokio::task::spawn_blocking(move || read()).await {
                        self.invitations = invitations;
                    }
                }
                if self.is_due(wall()) && handle.set_passes(self.sign(wall())).is_err() {
                    // The queue is full, so the next check tries again.
                    self.signed_at = TimeMs::ZERO;
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use palisade_net::{NetConfig, NodeKey, Role};
    use palisade_protocol::keys::SecretKey;

    use super::*;
    use crate::validator_keys::NodeKeyring;

    #[test]
    fn passes_are_renewed_before_they_expire_and_for_each_new_key() {
        let key = |seed| SecretKey::from_bytes(&[seed; 32]).unwrap();
        let keys =
            SharedKeyring::new(NodeKeyring { session: Some(key(1)), ..NodeKeyring::default() });
        let node_key = NodeKey::from_secret(&key(2)).unwrap();
        let mut config = NetConfig::new(ChainId::of_genesis(b""), node_key, Role::Validator);
        let sentry = PeerId::random();
        config.sentries.insert(sentry);
        let mut signer = PassSigner::new(keys.clone(), Arc::new(Vec::new), &config);
        assert_eq!(signer.sign(TimeMs::ZERO).own.len(), 1);
        assert!(!signer.is_due(TimeMs(RENEW_AFTER.0 - 1)));
        assert!(signer.is_due(RENEW_AFTER));

        keys.add_session([key(3)]);
        assert!(signer.is_due(TimeMs::ZERO));
        let passes = signer.sign(TimeMs::ZERO);
        let expected = PassKey::of_member(Arc::new(key(3))).sign(&config.chain, sentry, 0);
        assert_eq!(passes.own.len(), 2);
        assert!(passes.of_sentries[&sentry].contains(&expected));
    }
}
