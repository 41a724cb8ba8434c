//! `palisade join` without an invitation: registers a node that was set up by hand.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::duration::format_duration;
use palisade_api::validators::{Validator, ValidatorState};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::ChainGenesis;
use palisade_keystore::KeyRole;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::tx::{Registrant, TxBody};
use palisade_protocol::units::Amount;
use serde::Serialize;

use super::{initial_bond, warn_of_unused_bond};
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::cmd::registration::KeyHost;
use crate::cmd::status;
use crate::cmd::validator::check_synced;
use crate::context::Context;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};
use crate::transactions::stake_preview;

#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Without an invitation")]
pub(super) struct RegisterArgs {
    /// Display name of the validator; the configured moniker by default.
    #[arg(long)]
    moniker: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
    #[command(flatten)]
    checkpoint: CheckpointArg,
}

#[derive(Serialize)]
struct JoinedDocument {
    #[serde(flatten)]
    tx: IncludedTx,
    validator: String,
}

/// Without `asked_upal`, the stake is the chain's minimum.
pub(super) fn run(context: &Context, args: &RegisterArgs, asked_upal: Option<u64>) -> Result<Exit> {
    let RegisterArgs { ref moniker, yes, ref sender, ref checkpoint } = *args;
    let context = &context.with_checkpoint(checkpoint)?;
    let node = &context.node_client()?;
    let chain = node.chain()?;
    check_synced(node)?;
    let self_bond = initial_bond(node, &chain, asked_upal, "palisade join")?.0;
    let operator = SendingAccount::with_role(context, node, sender, KeyRole::Operator)?;
    let host = KeyHost::find(context, operator.wallet(), operator.chain.id)?;
    // The validator's id and the proofs of possession depend on the nonce.
    let body = |registrant: &Registrant| -> Result<TxBody> {
        let mut body = host.registration(registrant)?;
        body.moniker = moniker.clone().unwrap_or(body.moniker);
        body.self_bond = Amount(self_bond);
        Ok(TxBody::RegisterValidator(body))
    };
    let address = operator.address();
    let nonce = node.transport.account(&operator.address())?.nonce;
    let draft = body(&Registrant { chain: chain.id, operator: address, nonce })?;
    if let Some(validator) = registered(node, address, &draft)? {
        let id = validator.id.to_text();
        let text = format!("nothing to do: {id} is already registered with this node's keys");
        // A script would take success to mean that the unsigned file is there.
        if operator.wallet().is_none() {
            let problem = Problem::new(ErrorCode::TxInapplicable, text);
            return Err(problem.hint(format!("palisade status --validator {id}")).into());
        }
        context.output.notice(&text);
        warn_of_unused_bond(context, &validator, asked_upal);
        return status::validator::run(context, Some(&id));
    }
    stake_preview::show(context, node, address, &draft);
    context.output.progress(&describe_risks(&chain, self_bond));
    // `account sign` asks for the confirmation of an unsigned transaction.
    context.confirm(yes || operator.wallet().is_none())?;
    operator.send(&[&body], |tx, included| {
        let id = ValidatorId::derive(&chain.id, &operator.address(), tx.nonce).to_text();
        let tx = IncludedTx::new("palisade.validator-join/1", tx, included);
        context.output.document(&JoinedDocument { tx, validator: id.clone() }, || {
            format!(
                "{id} registered at height {}\nnext: palisade status --validator",
                included.height
            )
        });
    })
}

/// The operator's validator with the keys of this registration, unless it has left or is banned.
fn registered(node: &NodeClient, operator: Address, draft: &TxBody) -> Result<Option<Validator>> {
    let TxBody::RegisterValidator(keys) = draft else { return Ok(None) };
    Ok(node.transport.validators()?.validators.into_iter().find(|row| {
        row.operator == operator
            && row.consensus_pk == keys.consensus_pk
            && row.session_pk == keys.session_pk
            && !matches!(row.state, ValidatorState::Unbonding | ValidatorState::Tombstoned)
    }))
}

pub(super) fn describe_risks(chain: &ChainGenesis, self_bond: u64) -> String {
    let params = &chain.genesis.params;
    format!(
        "bond {}; double signing costs at least 5 % of the stake and bans the validator for good; a wrong \
         result or a copied one costs 5 % of the stake, at least {}, after a hold of {}; \
         unbonding takes at least {}",
        format_pal(self_bond),
        format_pal(params.wrong_slash_min.0),
        format_duration(params.slash_hold_ms.0),
        format_duration(params.unbonding_ms.0)
    )
}
