//! `palisade validator rotate`: replaces the validator's consensus, session or VRF key.
//!
//! The running node generates the new keys and their proofs of possession. This command submits
//! them in a `RotateKey` transaction, signed with the operator key. The node switches to the new
//! keys at the height from which the chain accepts them.

use anyhow::Result;
use api::admin::{KeyRole, Rotation, RotationRequest};
use api::{Exit, Problem};
use ledger::staking::new_keys_valid_from;
use node::problem::from_error;
use protocol::tx::{NewKey, NewVrfKey, Registrant, RotateKey, TxBody};
use serde::Serialize;

use crate::admin;
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::account::IncludedTx;

const ROLES: [KeyRole; 3] = [KeyRole::Consensus, KeyRole::Session, KeyRole::Vrf];

#[derive(Serialize)]
struct Rotated {
    #[serde(flatten)]
    tx: IncludedTx,
    /// First height at which the new keys sign.
    from: u64,
}

/// Rotates the key of `role`, or all three keys if it is `None`. An interrupted command can be
/// repeated, because the node returns the same keys until the rotation is included or expires.
pub(super) fn run(context: &Context, node: &NodeClient, role: Option<&str>) -> Result<Exit> {
    let chain = node.chain()?;
    let operator = node.signer(&chain, keystore::KeyRole::Operator)?;
    let mut roles = ROLES.to_vec();
    roles.retain(|known| role.is_none_or(|role| role == known.name()));
    let (tx, included) = node.client(&chain).transact(&operator, |nonce| {
        let registrant = Registrant { chain: chain.id, operator: operator.address(), nonce };
        let request = RotationRequest {
            operator: registrant.operator.to_string(),
            nonce,
            roles: roles.clone(),
        };
        let prepared = admin::post(context, Some(&operator), "/v1/admin/rotation", &request)
            .map_err(|error| from_error(&error))?;
        checked_body(prepared, &roles, &registrant).map(TxBody::RotateKey)
    })?;
    let from = new_keys_valid_from(included.height, &chain.genesis.params).0;
    let tx = IncludedTx::new("palisade.validator-rotate/1", &tx, &included);
    context.output.document(&Rotated { tx, from }, || {
        let roles: Vec<&str> = roles.iter().map(|role| role.name()).collect();
        format!(
            "new keys ({}) sign from height {from} on\nnext: keep the node running; it switches keys automatically",
            roles.join(", ")
        )
    });
    Ok(Exit::Ok)
}

/// Converts the node's response to a transaction body. It must replace exactly the keys of `roles`,
/// and prove the possession of each for this transaction.
fn checked_body(
    prepared: Rotation,
    roles: &[KeyRole],
    registrant: &Registrant,
) -> Result<RotateKey, Problem> {
    let new_key = |new: api::admin::NewKey| NewKey { key: new.key, proof: new.proof };
    let body = RotateKey {
        serial: prepared.serial,
        consensus: prepared.consensus.map(new_key),
        session: prepared.session.map(new_key),
        vrf: prepared.vrf.map(|new| NewVrfKey { key: new.key, proof: new.proof }),
    };
    let proofs = [
        body.consensus.map(|key| registrant.check_key(&key)),
        body.session.map(|key| registrant.check_key(&key)),
        body.vrf.map(|key| registrant.check_vrf_key(&key)),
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
