//! `palisade join` without an invitation: registers a node that was set up by hand.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::KeyRole;
use palisade_operating::registration::{
    KeyHost, check_synced, describe_risks, initial_bond, registered, warn_of_unused_bond,
};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::tx::{Registrant, TxBody};
use palisade_protocol::units::Amount;
use serde::Serialize;

use crate::client::checkpoint::CheckpointArg;
use crate::context::Context;
use crate::operator::validator;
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
    check_synced(&node.transport)?;
    let self_bond = initial_bond(&node.transport, &chain, asked_upal, "palisade join")?.0;
    let operator = SendingAccount::with_role(context, node, sender, KeyRole::Operator)?;
    let host = KeyHost::find(context.host(), operator.wallet(), operator.chain.id)?;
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
    if let Some(validator) = registered(&node.transport, address, &draft)? {
        let id = validator.id.to_text();
        let text = format!("nothing to do: {id} is already registered with this node's keys");
        // A script would take success to mean that the unsigned file is there.
        if operator.wallet().is_none() {
            let problem = Problem::new(ErrorCode::TxInapplicable, text);
            return Err(problem.hint(format!("palisade status --validator {id}")).into());
        }
        context.output.notice(&text);
        warn_of_unused_bond(&validator, asked_upal);
        return validator::run(context, Some(&id));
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
