//! `palisade validator update --operator`: gives a validator to another operator key.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_ledger::TxError;
use palisade_protocol::digest::Address;
use palisade_protocol::tx::{Registrant, ReplaceOperator, TxBody};

use super::{SCHEMA, operated_validator};
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};
use crate::transactions::unsigned::{key_of, replacement_in_words};

pub(super) fn run(
    context: &Context,
    node: &NodeClient,
    args: &SenderArgs,
    to: Address,
    yes: bool,
) -> Result<Exit> {
    let old =
        SendingAccount::new(context, node, args, |chain| node.operator_other_than(chain, to))?;
    let validator = operated_validator(node, &old)?.id;
    // The ledger would refuse this only after two offline keys have signed.
    let is_operator = node.transport.validators()?.validators.iter().any(|row| row.operator == to);
    if is_operator {
        refuse!(ErrorCode::StakingOperatorTaken, "{}", TxError::OperatorTaken { address: to });
    }
    let id = validator.to_text();
    if let Some((file, path)) = old.unsigned_file(&[])? {
        return file.awaiting_consent(to).write(context, path);
    }
    let key_file = key_of(context, to).map_err(|_| {
        Problem::new(ErrorCode::KeyUnknown, format!("this home lacks the key of {to}"))
            .hint("If it is on another machine, add --unsigned FILE.")
    })?;
    context.output.notice(&format!("{id}: {}", replacement_in_words(to)));
    context.confirm(yes)?;
    let new = node.open(&key_file, old.chain.genesis.is_local())?;
    let body = |registrant: &Registrant| -> Result<TxBody> {
        Ok(TxBody::ReplaceOperator(ReplaceOperator { operator: registrant.prove(&new.key) }))
    };
    old.send(&[&body], |tx, included| {
        context.output.document(&IncludedTx::new(SCHEMA, tx, included), || {
            format!(
                "{to} operates {id} since height {}\nnext: transfer the balance of {} to it, for its fees",
                included.height,
                old.address()
            )
        });
    })
}
