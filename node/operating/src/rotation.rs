//! `palisade validator rotate`: replaces the validator's consensus or session key
//! with a `RotateKey` transaction, signed with the operator key.
//!
//! In a rotation, the validator's running node generates the new keys. In a takeover, they are those of
//! a new node. Either node signs with them from the height at which the chain accepts them.

use anyhow::Result;
use palisade_api::admin::{KeyRole, Rotation, RotationRequest};
use palisade_api::validators::ValidatorState;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_ledger::staking::new_keys_valid_from;
use palisade_protocol::tx::{ChangePeer, NewKey, Registrant, RotateKey, TxBody};
use palisade_sdk::{Inclusion, SignedTx};
use serde::Serialize;

use crate::admin;
use crate::client::node_client::NodeClient;
use crate::cmd::quorum;
use crate::cmd::registration::KeyHost;
use crate::context::Context;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::SendingAccount;

const ROLES: [KeyRole; 2] = [KeyRole::Consensus, KeyRole::Session];

#[derive(Serialize)]
struct Rotated {
    #[serde(flatten)]
    tx: IncludedTx,
    /// First height at which the new keys sign.
    from: u64,
}

/// Rotates the key of `role`, or both keys if it is `None`. An interrupted command can be
/// repeated, because the node returns the same keys until the rotation is included or expires.
pub(super) fn rotate(
    context: &Context,
    operator: &SendingAccount<'_>,
    role: Option<&str>,
) -> Result<Exit> {
    let mut roles = ROLES.to_vec();
    roles.retain(|known| role.is_none_or(|role| role == known.name()));
    let body = |registrant: &Registrant| {
        let request = RotationRequest {
            operator: registrant.operator.to_string(),
            nonce: registrant.nonce,
            roles: roles.clone(),
            valid_until: operator.valid_until().map(|height| height.0),
        };
        let prepared = context.output.while_busy("the node creates the new keys", || {
            admin::post(context, operator.wallet(), "/v1/admin/rotation", &request)
        })?;
        Ok(TxBody::RotateKey(checked_body(prepared, &roles, registrant)?))
    };
    operator.send(&[&body], |tx, included| print(context, operator, &roles, tx, included))
}

/// Gives the operator's validator the peer id and all keys of this node. The peer id comes first, so
/// that an interrupted command can be repeated.
pub(super) fn take_over(
    context: &Context,
    node: &NodeClient,
    operator: &SendingAccount<'_>,
    force: bool,
) -> Result<Exit> {
    let address = operator.address();
    let validators = node.transport.validators()?.validators;
    let has_left = |state| matches!(state, ValidatorState::Unbonding | ValidatorState::Tombstoned);
    let Some(row) = validators.iter().find(|row| row.operator == address && !has_left(row.state))
    else {
        return Err(super::not_operator(address).into());
    };
    if let Some(from) = row.next_keys_from {
        refuse!(ErrorCode::StakingRotationPending, "new keys take effect at height {from}");
    }
    let host = KeyHost::find(context, operator.wallet(), operator.chain.id)?;
    let own =
        host.registration(&Registrant { chain: operator.chain.id, operator: address, nonce: 0 })?;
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
        context.output.progress("warning: the old host still votes");
        if !force {
            quorum::check_without(node, row.id)?;
        }
    }
    let peer = |_: &Registrant| Ok(TxBody::ChangePeer(ChangePeer { peer_id: own.peer_id.clone() }));
    let keys = |registrant: &Registrant| {
        let keys = host.registration(registrant)?;
        Ok(TxBody::RotateKey(RotateKey {
            serial: row.rotations.saturating_add(1),
            consensus: (!keeps_consensus_key)
                .then_some(NewKey { key: keys.consensus_pk, proof: keys.consensus_proof }),
            session: Some(NewKey { key: keys.session_pk, proof: keys.session_proof }),
        }))
    };
    let roles = if keeps_consensus_key { &[KeyRole::Session][..] } else { &ROLES };
    operator.send(&[&peer, &keys], |tx, included| print(context, operator, roles, tx, included))
}

fn print(
    context: &Context,
    operator: &SendingAccount<'_>,
    roles: &[KeyRole],
    tx: &SignedTx,
    included: &Inclusion,
) {
    let from = new_keys_valid_from(included.height, &operator.chain.genesis.params).0;
    let tx = IncludedTx::new("palisade.validator-rotate/1", tx, included);
    context.output.document(&Rotated { tx, from }, || {
        let roles: Vec<&str> = roles.iter().map(|role| role.name()).collect();
        format!(
            "new keys ({}) sign from height {from} on\nnext: keep the node running; it switches keys automatically",
            roles.join(", ")
        )
    });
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
        return Err(admin::false_response(format!("the node's new {role} key {fault}")));
    }
    Ok(body)
}
