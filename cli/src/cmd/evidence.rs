//! `palisade evidence …` and `palisade slash list`: evidence of equivocation and its penalties.

use std::path::PathBuf;

use anyhow::Result;
use api::amount::format_pal;
use api::{ErrorCode, Exit, Problem};
use clap::Subcommand;
use protocol::envelope::EnvelopeError;
use protocol::evidence::{Equivocation, EquivocationError, EvidenceKind};
use protocol::limits::EVIDENCE_MESSAGE_BYTES_MAX;
use protocol::tx::{SubmitEvidence, TxBody};
use serde_json::Value;

use super::Context;
use super::account::included_tx_document;
use super::chain::{key_value_lines, list_lines};
use super::tx::{check_id, read_signed_message};
use crate::client::{number, text};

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

#[derive(Subcommand, Debug)]
pub(crate) enum SlashCommand {
    /// List all slashes on the chain.
    List,
}

pub(crate) fn run(context: &Context, command: &EvidenceCommand) -> Result<Exit> {
    let node = context.node_client()?;
    match command {
        EvidenceCommand::List => {
            let value = node.api.get("/v1/evidence")?;
            context.output.document(&value, || list_lines(&value, "evidence", evidence_line));
        }
        EvidenceCommand::Show { id } => {
            let id = check_id(id, ErrorCode::EvidenceUnknown)?;
            let value = node.api.get(&format!("/v1/evidence/{id}"))?;
            context.output.document(&value, || key_value_lines(&value));
        }
        EvidenceCommand::Submit { first, second } => {
            let chain = node.chain()?;
            let signer = node.wallet(&chain)?;
            let read = |path: &PathBuf| {
                let max = EVIDENCE_MESSAGE_BYTES_MAX;
                read_signed_message(path, max, ErrorCode::EvidenceRejected)
            };
            let (a, b) = (read(first)?, read(second)?);
            let kind = detect_kind(&a, &b)?;
            let body = TxBody::SubmitEvidence(SubmitEvidence { kind, a, b });
            let (tx, included) = node.transact(&chain, &signer, |_| Ok(body.clone()))?;
            let document = included_tx_document("palisade.evidence-submit/1", &tx, &included);
            context.output.document(&document, || {
                format!("{} included at height {}", kind.name(), number(&included, "height"))
            });
        }
    }
    Ok(Exit::Ok)
}

/// Runs `palisade slash list`.
pub(crate) fn slashes(context: &Context, command: &SlashCommand) -> Result<Exit> {
    let SlashCommand::List = command;
    let value = context.node_client()?.api.get("/v1/slashes")?;
    context.output.document(&value, || {
        list_lines(&value, "slashes", |row| {
            let amount = format_pal(number(row, "amount"));
            format!(
                "{:>8} {:<16} {amount:>14} {}",
                number(row, "height"),
                text(row, "offence"),
                text(row, "validator")
            )
        })
    });
    Ok(Exit::Ok)
}

fn evidence_line(row: &Value) -> String {
    format!(
        "{:>8} {:<16} {} {}",
        number(row, "height"),
        text(row, "kind"),
        text(row, "validator"),
        text(row, "id")
    )
}

/// Determines whether two messages are a double vote or a double proposal. They are parsed as votes
/// first, and as proposals if their envelopes have another kind. Fails if they are neither.
fn detect_kind(a: &[u8], b: &[u8]) -> Result<EvidenceKind, Problem> {
    let check = |kind| Equivocation::parse(kind, a, b).map(|_| kind);
    check(EvidenceKind::DoubleVote)
        .or_else(|error| match error {
            EquivocationError::Envelope(EnvelopeError::Kind(_)) => {
                check(EvidenceKind::DoubleProposal)
            }
            _ => Err(error),
        })
        .map_err(|error| Problem::new(ErrorCode::EvidenceRejected, error))
}
