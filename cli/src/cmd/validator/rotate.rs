//! `palisade validator rotate`: replaces the validator's consensus or session key, or moves it to this node.

use anyhow::Result;
use palisade_api::Exit;
use palisade_api::admin::KeyRole;
use palisade_ledger::staking::new_keys_valid_from;
use palisade_operating::Frontend as _;
use palisade_operating::rotation::{self, OldHost, ROLES, Takeover};
use palisade_protocol::tx::Registrant;
use palisade_sdk::{Inclusion, SignedTx};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::SendingAccount;

#[derive(Serialize)]
struct Rotated {
    #[serde(flatten)]
    tx: IncludedTx,
    /// First height at which the new keys sign.
    from: u64,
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

/// Rotates the key of `role`, or both keys if it is `None`.
pub(super) fn rotate(
    context: &Context,
    operator: &SendingAccount<'_>,
    role: Option<&str>,
) -> Result<Exit> {
    let mut roles = ROLES.to_vec();
    roles.retain(|known| role.is_none_or(|role| role == known.name()));
    let admin = context.signed_admin_api(operator.wallet())?;
    let body = |registrant: &Registrant| {
        Ok(rotation::new_keys(&admin, &roles, registrant, operator.valid_until())?)
    };
    operator.send(&[&body], |tx, included| print(context, operator, &roles, tx, included))
}

pub(super) fn take_over(
    context: &Context,
    node: &NodeClient,
    operator: &SendingAccount<'_>,
    old_host: OldHost,
) -> Result<Exit> {
    let account = Registrant { chain: operator.chain.id, operator: operator.address(), nonce: 0 };
    let takeover =
        Takeover::plan(context.host(), &node.transport, &account, operator.wallet(), old_host)?;
    let peer = |_: &Registrant| Ok(takeover.change_peer());
    let keys = |registrant: &Registrant| takeover.rotate_keys(registrant);
    operator.send(&[&peer, &keys], |tx, included| {
        print(context, operator, takeover.roles(), tx, included)
    })
}
