//! What commands print about a transaction that was sent.

use palisade_api::txs::{Transaction, TransactionResult};
use palisade_protocol::digest::TxId;
use palisade_protocol::units::Amount;
use palisade_sdk::{Inclusion, SignedTx};
use serde::Serialize;

use crate::context::Context;
use crate::output::as_text;

/// The document that commands print about an included transaction. Id, nonce and fee are those
/// that the command has signed; height and result are what the node reports.
#[derive(Serialize)]
pub(crate) struct IncludedTx {
    schema: &'static str,
    #[serde(serialize_with = "as_text")]
    tx: TxId,
    nonce: u64,
    #[serde(serialize_with = "as_text")]
    fee: Amount,
    height: u64,
    result: Option<TransactionResult>,
}

impl IncludedTx {
    pub(crate) fn new(schema: &'static str, tx: &SignedTx, included: &Inclusion) -> Self {
        let height = included.height.0;
        let result = included.result.clone();
        Self { schema, tx: tx.id, nonce: tx.nonce, fee: tx.fee, height, result }
    }
}

pub(crate) fn print_tx(context: &Context, tx: &Transaction) {
    context.output.document(tx, || format_tx(tx));
}

/// Formats the status of a transaction as text. If the transaction has submitted a job, a second
/// line suggests `palisade job watch`.
fn format_tx(tx: &Transaction) -> String {
    let status = format!("{} {}", tx.id, tx.status);
    let Some(height) = tx.height else {
        return status;
    };
    let next = tx.job.map(|job| format!("\nnext: palisade job watch {job}"));
    format!("{status} at height {height}{}", next.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use palisade_api::txs::{TransactionSchema, TransactionStatus};
    use palisade_protocol::digest::{JobId, TxId};
    use palisade_protocol::units::Height;

    use super::*;

    #[test]
    fn after_an_included_job_the_next_command_is_named() {
        let id = TxId::ZERO;
        let job = JobId::ZERO;
        let next = format!("included at height 7\nnext: palisade job watch {job}");
        for (status, height, job, expected) in [
            (TransactionStatus::Included, Some(Height(7)), Some(job), next.as_str()),
            (TransactionStatus::Included, Some(Height(7)), None, "included at height 7"),
            (TransactionStatus::Pending, None, Some(job), "pending"),
        ] {
            let schema = TransactionSchema;
            let index = None;
            let result = None;
            let tx = Transaction { schema, id, status, height, index, result, job, covers: None };
            assert_eq!(format_tx(&tx), format!("{id} {expected}"));
        }
    }
}
