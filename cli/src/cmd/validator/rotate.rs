//! `palisade validator rotate`: replaces the validator's consensus, session or VRF key.
//!
//! The running node generates the new keys and their proofs of possession. This command submits
//! them in a `RotateKey` transaction, signed with the operator key. The node switches to the new
//! keys at the height from which the chain accepts them.

use anyhow::Result;
use api::Exit;
use keystore::KeyRole;
use ledger::staking::new_keys_valid_from;
use node::keys::rotation::ROTATED_ROLES;
use protocol::keys::Signature;
use protocol::tx::{NewKey, NewVrfKey, RotateKey, TxBody};
use protocol::units::Height;
use protocol::vrf::VrfProof;
use serde_json::{Value, json};

use crate::admin;
use crate::client::node_client::NodeClient;
use crate::client::{number, text};
use crate::cmd::Context;
use crate::cmd::account::included_tx_document;

/// Rotates the key of `role`, or all three keys if it is `None`. An interrupted command can be
/// repeated, because the node returns the same keys until the rotation is included or expires.
pub(super) fn run(context: &Context, node: &NodeClient, role: Option<&str>) -> Result<Exit> {
    let chain = node.chain()?;
    let operator = node.signer(&chain, KeyRole::Operator)?;
    let address = operator.key.public().address().to_string();
    let roles: Vec<&str> = match role {
        Some(role) => vec![role],
        None => ROTATED_ROLES.map(KeyRole::as_str).to_vec(),
    };
    let (tx, included) = node.transact(&chain, &operator, |nonce| {
        let request = json!({"operator": address, "nonce": nonce, "roles": roles});
        let prepared = admin::post(context, Some(&operator), "/v1/admin/rotation", &request)?;
        Ok(TxBody::RotateKey(RotateKey {
            serial: u32::try_from(number(&prepared, "serial"))?,
            consensus: new_key(&prepared["consensus"])?,
            session: new_key(&prepared["session"])?,
            vrf: new_vrf_key(&prepared["vrf"])?,
        }))
    })?;
    let height = Height(number(&included, "height"));
    let valid_from = new_keys_valid_from(height, &chain.genesis.params).0;
    let mut document = included_tx_document("palisade.validator-rotate/1", &tx, &included);
    document["from"] = json!(valid_from);
    context.output.document(&document, || {
        format!(
            "new keys ({}) sign from height {valid_from} on\nnext: keep the node running; it switches keys automatically",
            roles.join(", ")
        )
    });
    Ok(Exit::Ok)
}

/// Parses a key and its proof from the node's response; `None` if this key is not being rotated.
fn new_key(value: &Value) -> Result<Option<NewKey>> {
    if value.is_null() {
        return Ok(None);
    }
    Ok(Some(NewKey {
        key: text(value, "key").parse()?,
        proof: Signature::from_slice(&hex::decode(text(value, "proof"))?)?,
    }))
}

/// Like [`new_key`], but for a VRF key.
fn new_vrf_key(value: &Value) -> Result<Option<NewVrfKey>> {
    if value.is_null() {
        return Ok(None);
    }
    let proof = hex::decode(text(value, "proof"))?;
    Ok(Some(NewVrfKey {
        key: text(value, "key").parse()?,
        proof: VrfProof(proof.as_slice().try_into()?),
    }))
}
