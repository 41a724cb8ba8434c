//! `palisade evidence …`: evidence that a validator has signed twice.

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::evidence::Evidence;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::envelope::EnvelopeError;
use palisade_protocol::evidence::{Equivocation, EquivocationError, EvidenceKind};
use palisade_protocol::limits::EVIDENCE_MESSAGE_BYTES_MAX;
use palisade_protocol::tx::{SubmitEvidence, TxBody};

use super::Context;
use super::account::IncludedTx;
use super::chain::{key_value_lines, list_lines};
use super::tx::read_signed_message;

#[derive(Subcommand, Debug)]
pub(crate) enum EvidenceCommand {
    /// List all evidence on the chain.
    List,
    /// Show one piece of evidence.
    Show {
        /// Id of the evidence, or at least its first 8 digits.
        id: String,
    },
    /// Report two conflicting messages that one validator signed.
    Submit {
        /// File with the first signed message, as envelope bytes or hexadecimal.
        first: PathBuf,
        /// File with the second signed message, in either form.
        second: PathBuf,
    },
}

pub(crate) fn run(context: &Context, command: &EvidenceCommand) -> Result<Exit> {
    let node = context.node_client()?;
    match command {
        EvidenceCommand::List => {
            let list = node.transport.evidence_list()?;
            context.output.document(&list, || list_lines(&list.evidence, evidence_line));
        }
        EvidenceCommand::Show { id } => {
            let item = node.transport.evidence(id)?;
            context.output.document(&item, || key_value_lines(&item));
        }
        EvidenceCommand::Submit { first, second } => {
            let chain = node.chain()?;
            let signer = node.wallet(&chain)?;
            let read = |path: &PathBuf| {
                let max = EVIDENCE_MESSAGE_BYTES_MAX;
                read_signed_message(path, max, ErrorCode::EvidenceRejected)
            };
            let a = read(first)?;
            let b = read(second)?;
            let pair = parse_pair(&a, &b)?;
            // The files may come from a node, and evidence that the ledger refuses still costs a fee.
            pair.verify(&chain.id)
                .map_err(|error| Problem::new(ErrorCode::EvidenceNotContradicting, error))?;
            let kind = pair.kind();
            let body = TxBody::SubmitEvidence(SubmitEvidence { kind, a, b });
            let (tx, included) = node.transact(&chain, &signer, |_| Ok(body.clone()))?;
            let document = IncludedTx::new("palisade.evidence-submit/1", &tx, &included);
            context.output.document(&document, || {
                format!("{} included at height {}", kind.name(), included.height)
            });
        }
    }
    Ok(Exit::Ok)
}

fn evidence_line(row: &Evidence) -> String {
    format!("{:>8} {:<16} {} {}", row.height.0, row.kind, row.validator.to_text(), row.id)
}

/// Parses two messages as a double vote or a double proposal. They are parsed as votes
/// first, and as proposals if their envelopes have another kind. Fails if they are neither.
fn parse_pair(a: &[u8], b: &[u8]) -> Result<Equivocation, Problem> {
    let check = |kind| Equivocation::parse(kind, a, b);
    check(EvidenceKind::DoubleVote)
        .or_else(|error| match error {
            EquivocationError::Envelope(EnvelopeError::Kind(_)) => {
                check(EvidenceKind::DoubleProposal)
            }
            _ => Err(error),
        })
        .map_err(|error| Problem::new(ErrorCode::EvidenceRejected, error))
}
