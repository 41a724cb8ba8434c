//! Replaces a validator's consensus or session key.
//!
//! In a rotation, the validator's running node generates the new keys. In a takeover, they are those of a new node,
//! because the old one is lost. Either node signs with them from the height at which the chain accepts them.

use anyhow::Result;
use palisade_api::admin::{KeyRole, Rotation, RotationRequest};
use palisade_api::validators::ValidatorState;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_membership::quorum;
use palisade_protocol::tx::{ChangePeer, NewKey, Registrant, RotateKey, TxBody};
use palisade_protocol::units::Height;
use palisade_sdk::{Transport, Wallet};
use palisade_terminal::{note, while_busy};

use crate::admin::{AdminApi, false_response};
use crate::host::Host;
use crate::registration::{KeyHost, not_operator};

/// The keys that a rotation can replace.
pub const ROLES: [KeyRole; 2] = [KeyRole::Consensus, KeyRole::Session];

/// The transaction that gives the validator new keys from its running node. An interrupted rotation can be
/// repeated, because the node returns the same keys until it is included or expires. `valid_until` is the last
/// height of a transaction that is signed offline.
pub fn new_keys(
    admin: &AdminApi,
    roles: &[KeyRole],
    registrant: &Registrant,
    valid_until: Option<Height>,
) -> Result<TxBody, Problem> {
    let request = RotationRequest {
        operator: registrant.operator.to_string(),
        nonce: registrant.nonce,
        roles: roles.to_vec(),
        valid_until: valid_until.map(|height| height.0),
    };
    let prepared =
        while_busy("the node creates the new keys", || admin.post("/v1/admin/rotation", &request))?;
    Ok(TxBody::RotateKey(checked_body(prepared, roles, registrant)?))
}

/// What a takeover does if the old host still votes, and the chain would stop without that vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldHost {
    KeepIfNeeded,
    Replace,
}

/// The two transactions that move an operator's validator to the node of a host. [`Self::change_peer`] comes
/// first, so that an interrupted takeover can be repeated.
#[derive(Debug)]
pub struct Takeover {
    keys: KeyHost,
    peer_id: String,
    serial: u32,
    keeps_consensus_key: bool,
}

impl Takeover {
    /// Checks that the validator of `account` can move here. `wallet` is its key, unless that is offline.
    pub fn plan(
        host: Host<'_>,
        node: &Transport,
        account: &Registrant,
        wallet: Option<&Wallet>,
        old_host: OldHost,
    ) -> Result<Self> {
        let address = account.operator;
        let validators = node.validators()?.validators;
        let has_left =
            |state| matches!(state, ValidatorState::Unbonding | ValidatorState::Tombstoned);
        let Some(row) =
            validators.iter().find(|row| row.operator == address && !has_left(row.state))
        else {
            return Err(not_operator(address).into());
        };
        if let Some(from) = row.next_keys_from {
            refuse!(ErrorCode::StakingRotationPending, "new keys take effect at height {from}");
        }
        let keys = KeyHost::find(host, wallet, account.chain)?;
        let own = keys.registration(account)?;
        // The consensus key at a remote signer outlives its node.
        let keeps_consensus_key =
            row.consensus_pk == own.consensus_pk && row.session_pk != own.session_pk;
        let holder = validators.iter().find(|it| it.consensus_pk == own.consensus_pk);
        if let Some(holder) = holder.filter(|_| !keeps_consensus_key) {
            let problem = Problem::new(
                ErrorCode::StakingKeyTaken,
                format!("{} has this node's keys", holder.moniker),
            );
            return Err(problem.hint("A takeover runs on a new host; palisade validator rotate replaces the keys of this one.").into());
        }
        if !keeps_consensus_key && row.last_vote >= Some(node.status()?.height.previous()) {
            note("warning: the old host still votes");
            if old_host == OldHost::KeepIfNeeded {
                quorum::check_without(node, row.id)?;
            }
        }
        let serial = row.rotations.saturating_add(1);
        Ok(Self { keys, peer_id: own.peer_id, serial, keeps_consensus_key })
    }

    pub fn change_peer(&self) -> TxBody {
        TxBody::ChangePeer(ChangePeer { peer_id: self.peer_id.clone() })
    }

    pub fn rotate_keys(&self, registrant: &Registrant) -> Result<TxBody> {
        let keys = self.keys.registration(registrant)?;
        Ok(TxBody::RotateKey(RotateKey {
            serial: self.serial,
            consensus: (!self.keeps_consensus_key)
                .then_some(NewKey { key: keys.consensus_pk, proof: keys.consensus_proof }),
            session: Some(NewKey { key: keys.session_pk, proof: keys.session_proof }),
        }))
    }

    /// The keys that are replaced.
    pub const fn roles(&self) -> &'static [KeyRole] {
        if self.keeps_consensus_key { &[KeyRole::Session] } else { &ROLES }
    }
}

/// Converts the node's response to a transaction body. It must replace exactly the keys of `roles`,
/// and prove the possession of each for this transaction.
fn checked_body(
    prepared: Rotation,
    roles: &[KeyRole],
    registrant: &Registrant,
) -> Result<RotateKey, Problem> {
    let new_key = |new: palisade_api::admin::NewKey| NewKey { key: new.key, proof: new.proof };
    let body = RotateKey {
        serial: prepared.serial,
        consensus: prepared.consensus.map(new_key),
        session: prepared.session.map(new_key),
    };
    let proofs = [
        body.consensus.map(|key| registrant.check_key(&key)),
        body.session.map(|key| registrant.check_key(&key)),
    ];
    for (role, proof) in ROLES.iter().zip(proofs) {
        let fault = match (roles.contains(role), proof) {
            (true, Some(Ok(()))) | (false, None) => continue,
            (true, Some(Err(_))) => "has an invalid proof of possession",
            (true, None) => "is missing",
            (false, Some(_)) => "was not requested",
        };
        return Err(false_response(format!("the node's new {role} key {fault}")));
    }
    Ok(body)
}
