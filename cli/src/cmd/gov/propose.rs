//! `palisade gov propose …`, with a subcommand for each action.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Subcommand;
use palisade_api::governance::Proposal;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::KeyRole;
use palisade_keystore::file::read_user_file;
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::governance::{Action, Guardian, Upgrade};
use palisade_protocol::tx::{Propose, TxBody};
use palisade_protocol::units::Height;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::account::{IncludedTx, address_of};
use crate::cmd::sender::{SenderArgs, SendingAccount};

const TEXT_BYTES_MAX: u64 = 16 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum ProposeCommand {
    /// Change parameters. Each can at most be halved or doubled. Needs over 2/3 of the voting power, and applies after a delay.
    Params {
        /// New values in the units of `palisade chain params`, such as seat_base=15000.
        #[arg(required = true, value_name = "NAME=VALUE", value_parser = parse_change)]
        changes: Vec<(String, u64)>,
        #[command(flatten)]
        args: ProposeArgs,
    },
    /// Schedule an upgrade. Needs over 2/3 of the voting power, and applies after a delay.
    ///
    /// `upgrade describe` of the new binary prints its values.
    Upgrade {
        /// The first block under the new rules. It must come after the vote and the timelock.
        #[arg(long)]
        height: u64,
        /// The new version of the protocol.
        #[arg(long)]
        protocol: u32,
        /// Hash of the new binary; repeat it for each build.
        #[arg(long, required = true, value_name = "HEX")]
        sha256: Vec<Digest>,
        /// Digest of the new engine's conformance vectors.
        #[arg(long, value_name = "HEX")]
        conformance: Digest,
        #[command(flatten)]
        args: ProposeArgs,
    },
    /// Name the guardian, which can pause new jobs once. Needs over 2/3 of the voting power, and applies after a delay.
    Guardian {
        /// The two to seven accounts that make up the guardian.
        #[arg(required = true, value_name = "ADDRESS")]
        addresses: Vec<String>,
        /// How many of them must ask for a pause.
        #[arg(long, default_value_t = 2)]
        threshold: u8,
        /// Length of the appointment in blocks; by default the maximum, guardian_blocks_max.
        #[arg(long)]
        blocks: Option<u64>,
        #[command(flatten)]
        args: ProposeArgs,
    },
    /// Cancel the pending upgrade. Needs over half of the voting power.
    CancelUpgrade(ProposeArgs),
    /// Cancel pending slashes for wrong results and false seals. Needs over half of the voting power.
    CancelSlashes {
        /// Ids of the validators.
        #[arg(required = true, value_name = "VALIDATOR")]
        validators: Vec<String>,
        #[command(flatten)]
        args: ProposeArgs,
    },
    /// Pause new jobs. This replaces the end of a current pause, also with an earlier one.
    Pause {
        /// Length of the pause in blocks. The default is pause_blocks, and the maximum is ten times that.
        #[arg(long)]
        blocks: Option<u64>,
        #[command(flatten)]
        args: ProposeArgs,
    },
    /// End the pause. Needs over half of the voting power.
    Resume(ProposeArgs),
}

#[derive(clap::Args, Debug)]
pub(crate) struct ProposeArgs {
    /// File with the reasons. The proposal has only its SHA-256, so publish the file yourself.
    #[arg(long, value_name = "FILE")]
    text: Option<PathBuf>,
    #[command(flatten)]
    sender: SenderArgs,
}

fn parse_change(text: &str) -> Result<(String, u64)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    Ok((
        name.to_owned(),
        value.parse().context("the value must be a whole number; money is in upal")?,
    ))
}

/// The validator with this id. Anybody can take any moniker, so one counts only on a local chain.
fn find_validator(node: &NodeClient, name: &str) -> Result<ValidatorId> {
    if name.starts_with("palval1") {
        return Ok(node.transport.validator(name)?.validator.id);
    }
    let mut rows = node.transport.validators()?.validators;
    rows.retain(|row| row.moniker == name);
    match &rows[..] {
        [only] if node.chain()?.genesis.is_local() => Ok(only.id),
        _ => Err(Problem::new(ErrorCode::ValidatorUnknown, name)
            .hint("Give its id, because anybody can take any moniker: palisade chain validators.")
            .into()),
    }
}

#[derive(Serialize)]
struct Proposed {
    #[serde(flatten)]
    tx: IncludedTx,
    /// `None` if the node has failed after the inclusion.
    proposal: Option<u64>,
}

pub(super) fn run(context: &Context, node: &NodeClient, command: &ProposeCommand) -> Result<Exit> {
    let params = node.chain()?.genesis.params;
    let (action, args) = match command {
        ProposeCommand::Params { changes, args } => {
            (Action::SetParams { changes: changes.clone() }, args)
        }
        &ProposeCommand::Upgrade { height, protocol, ref sha256, conformance, ref args } => {
            let timelock =
                params.timelock_blocks.max(params.timelock_ms.0 / params.block_interval_ms.0);
            let height = Height(height);
            let safe = node.status()?.height.plus(timelock);
            if height <= safe {
                context.output.notice(&format!("warning: the proposal fails unless its timelock ends before height {height}; on a busy chain it lasts beyond {safe}"));
            }
            (
                Action::ScheduleUpgrade(Upgrade {
                    height,
                    protocol,
                    binary_hashes: sha256.clone(),
                    conformance,
                }),
                args,
            )
        }
        ProposeCommand::Guardian { addresses, threshold, blocks, args } => {
            let addresses = addresses.iter().map(|text| address_of(node, Some(text)));
            let guardian =
                Guardian { addresses: addresses.collect::<Result<_>>()?, threshold: *threshold };
            (
                Action::SetGuardian {
                    guardian,
                    blocks: blocks.unwrap_or(params.guardian_blocks_max),
                },
                args,
            )
        }
        ProposeCommand::CancelUpgrade(args) => (Action::CancelUpgrade, args),
        ProposeCommand::CancelSlashes { validators, args } => {
            let ids = validators.iter().map(|name| find_validator(node, name));
            (Action::CancelSlashes { validators: ids.collect::<Result<_>>()? }, args)
        }
        ProposeCommand::Pause { blocks, args } => {
            (Action::SetPause { blocks: blocks.unwrap_or(params.pause_blocks) }, args)
        }
        ProposeCommand::Resume(args) => (Action::SetPause { blocks: 0 }, args),
    };
    let text =
        args.text.as_ref().map(|file| read_user_file(file, TEXT_BYTES_MAX, ErrorCode::Usage));
    let text_hash = text.transpose()?.map_or(Digest::ZERO, |text| sha256(&text));
    let proposed = palisade_api::governance::Action::from(action.clone());
    let body = TxBody::Propose(Propose { action, text_hash });
    let sender = SendingAccount::with_role(context, node, &args.sender, KeyRole::Operator)?;
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        let mut rows = node.transport.proposals().into_iter().flat_map(|list| list.proposals);
        let row = rows.find(|row| row.action == proposed && row.submitted <= included.height);
        let words = proposed.in_words(Some(&params));
        let text = match &row {
            Some(Proposal { id, submitted, .. }) if *submitted < included.height => format!(
                "proposal {id}: {words}\nit was already open, so this was a yes vote\nnext: palisade gov show {id}"
            ),
            Some(Proposal { id, .. }) => format!(
                "proposal {id}: {words}\nnext: each operator, this one too, runs palisade gov vote {id} yes"
            ),
            None => format!("proposed at height {}\nnext: palisade gov list", included.height),
        };
        let tx = IncludedTx::new(super::SCHEMA, tx, included);
        context.output.document(&Proposed { tx, proposal: row.map(|row| row.id) }, || text);
    })
}
