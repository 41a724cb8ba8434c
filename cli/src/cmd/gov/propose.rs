//! `palisade gov propose`, with an option for each action.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use palisade_api::governance::Proposal;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_clock::timestamp::parse_rfc3339;
use palisade_keystore::KeyRole;
use palisade_keystore::file::read_user_file;
use palisade_ledger::governance::check_param_changes;
use palisade_protocol::digest::{Digest, ValidatorId, sha256};
use palisade_protocol::governance::{self, Action, Guardian};
use palisade_protocol::params::Params;
use palisade_protocol::tx::{Propose, TxBody};
use palisade_protocol::units::{Height, TimeMs};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::release::{self, Release};
use crate::transactions::address::address_of;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};

const TEXT_BYTES_MAX: u64 = 16 << 20;

const RULES: &str =
    "Changes of the rules (need over 2/3 of the voting power, and apply after a delay)";
const EMERGENCIES: &str = "Emergencies (need over half of the voting power)";

#[derive(clap::Args, Debug)]
pub(crate) struct ProposeArgs {
    #[command(flatten)]
    action: ActionArgs,
    #[command(flatten)]
    release: ReleaseArgs,
    /// With --guardian: how many of its accounts must ask for a pause.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 2,
        conflicts_with_all = ["set", "upgrade", "cancel_upgrade", "cancel_slashes", "pause", "resume"]
    )]
    threshold: u8,
    /// With --guardian: the length of the appointment, by default the maximum, guardian_blocks_max. With --pause:
    /// the length of the pause, by default pause_blocks, and at most ten times that.
    #[arg(long, conflicts_with_all = ["set", "upgrade", "cancel_upgrade", "cancel_slashes", "resume"])]
    blocks: Option<u64>,
    /// File with the reasons. The proposal has only its SHA-256, so publish the file yourself.
    #[arg(long, value_name = "FILE")]
    text: Option<PathBuf>,
    #[command(flatten)]
    sender: SenderArgs,
}

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
struct ActionArgs {
    /// Change parameters, in the units of `palisade chain show --params`, such as seat_base=15000. Each can at
    /// most be halved or doubled.
    #[arg(long, num_args = 1.., value_name = "NAME=VALUE", value_parser = parse_change, help_heading = RULES)]
    set: Vec<(String, u64)>,
    /// Schedule an upgrade to this binary at --time. The binary is run as your user to read its values. Without
    /// BINARY, give them with --protocol, --sha256 and --conformance.
    #[arg(long, value_name = "BINARY", help_heading = RULES)]
    upgrade: Option<Option<PathBuf>>,
    /// Name the two to seven accounts of the guardian, which can pause new jobs once.
    #[arg(long, num_args = 1.., value_name = "ADDRESS", help_heading = RULES)]
    guardian: Vec<String>,
    /// Cancel the pending upgrade.
    #[arg(long, help_heading = EMERGENCIES)]
    cancel_upgrade: bool,
    /// Cancel the pending slashes of the validators with these ids, for wrong results and false seals.
    #[arg(long, num_args = 1.., value_name = "VALIDATOR", help_heading = EMERGENCIES)]
    cancel_slashes: Vec<String>,
    /// Pause new jobs. This replaces the end of a current pause, also with an earlier one.
    #[arg(long, help_heading = EMERGENCIES)]
    pause: bool,
    /// End the pause.
    #[arg(long, help_heading = EMERGENCIES)]
    resume: bool,
}

/// The values of `--upgrade`.
#[derive(clap::Args, Debug)]
#[group(
    multiple = true,
    conflicts_with_all = ["set", "guardian", "cancel_upgrade", "cancel_slashes", "pause", "resume"]
)]
struct ReleaseArgs {
    /// When the new rules begin, such as 2027-03-06T21:00:00Z. It must come after the vote and the timelock.
    #[arg(long, value_parser = parse_time, help_heading = "Upgrade")]
    time: Option<TimeMs>,
    /// In place of --time: the first block under the new rules. A chain of protocol 1 needs this.
    #[arg(long, conflicts_with = "time", help_heading = "Upgrade")]
    height: Option<u64>,
    /// Hash of a build of the release other than BINARY; repeat it for each.
    #[arg(long, value_name = "HEX", help_heading = "Upgrade")]
    sha256: Vec<Digest>,
    /// Without BINARY: the new version of the protocol.
    #[arg(long, help_heading = "Upgrade")]
    protocol: Option<u32>,
    /// Without BINARY: the digest of the new engine's conformance vectors.
    #[arg(long, value_name = "HEX", help_heading = "Upgrade")]
    conformance: Option<Digest>,
}

impl ProposeArgs {
    fn action(&self, context: &Context, node: &NodeClient, params: &Params) -> Result<Action> {
        let given = &self.action;
        Ok(if let Some(binary) = &given.upgrade {
            self.release.action(context, node, params, binary.as_deref())?
        } else if !given.guardian.is_empty() {
            let addresses = given.guardian.iter().map(|text| address_of(node, Some(text)));
            let addresses = addresses.collect::<Result<_>>()?;
            Action::SetGuardian {
                guardian: Guardian { addresses, threshold: self.threshold },
                blocks: self.blocks.unwrap_or(params.guardian_blocks_max),
            }
        } else if given.cancel_upgrade {
            Action::CancelUpgrade
        } else if !given.cancel_slashes.is_empty() {
            let ids = given.cancel_slashes.iter().map(|name| find_validator(node, name));
            Action::CancelSlashes { validators: ids.collect::<Result<_>>()? }
        } else if given.pause {
            Action::SetPause { blocks: self.blocks.unwrap_or(params.pause_blocks) }
        } else if given.resume {
            Action::SetPause { blocks: 0 }
        } else {
            Action::SetParams { changes: given.set.clone() }
        })
    }
}

impl ReleaseArgs {
    fn action(
        &self,
        context: &Context,
        node: &NodeClient,
        params: &Params,
        binary: Option<&Path>,
    ) -> Result<Action> {
        match (self.time, self.height.map(Height)) {
            (Some(time_ms), _) => {
                Ok(Action::ScheduleTimedUpgrade { time_ms, release: self.release(binary)? })
            }
            (None, Some(height)) => {
                let upgrade = self.release(binary)?.at(height);
                warn_if_early(context, node, params, height)?;
                Ok(Action::ScheduleUpgrade(upgrade))
            }
            (None, None) => Err(usage("--upgrade needs --time or --height").into()),
        }
    }

    fn release(&self, binary: Option<&Path>) -> Result<governance::Release, Problem> {
        let mut binary_hashes = self.sha256.clone();
        match (binary, self.protocol, self.conformance) {
            (Some(binary), None, None) => {
                let Release { protocol, sha256, conformance } = release::describe(binary)?;
                binary_hashes.retain(|other| *other != sha256);
                binary_hashes.insert(0, sha256);
                Ok(governance::Release { protocol, binary_hashes, conformance })
            }
            (None, Some(protocol), Some(conformance)) if !binary_hashes.is_empty() => {
                Ok(governance::Release { protocol, binary_hashes, conformance })
            }
            _ => Err(usage(
                "--upgrade needs either a binary, or all of --protocol, --sha256 and --conformance",
            )),
        }
    }
}

fn usage(text: &str) -> Problem {
    Problem::new(ErrorCode::Usage, text).hint("palisade gov propose --help")
}

fn parse_time(text: &str) -> Result<TimeMs> {
    let seconds = parse_rfc3339(text)
        .context("expected a time with its zone, such as 2027-03-06T22:00:00+01:00")?;
    Ok(TimeMs(seconds * 1_000))
}

fn warn_if_early(
    context: &Context,
    node: &NodeClient,
    params: &Params,
    height: Height,
) -> Result<()> {
    let timelock = params.timelock_blocks.max(params.timelock_ms.0 / params.block_interval_ms.0);
    let safe = node.status()?.height.plus(timelock);
    if height <= safe {
        context.output.notice(&format!(
            "warning: the proposal fails unless its timelock ends before height {height}; on a busy chain it \
             lasts beyond {safe}"
        ));
    }
    Ok(())
}

/// The proposal of an action that is already open counts as a vote, and its text is dropped.
fn warn_of_other_text(
    context: &Context,
    node: &NodeClient,
    action: &palisade_api::governance::Action,
    text_hash: Digest,
) -> Result<()> {
    let rows = node.transport.proposals()?.proposals;
    let open = rows.iter().find(|row| row.state.is_open() && row.action == *action);
    if let Some(Proposal { id, .. }) = open.filter(|row| row.text_hash != text_hash) {
        context.output.notice(&format!(
            "warning: --text has no effect, because proposal {id} has the same action with another text; \
             this is a yes vote on that proposal"
        ));
    }
    Ok(())
}

/// Finds the usual mistakes in a proposal that is signed offline. The ledger, which has all the rules, sees it
/// only after the trip to the machine with the key.
fn check_before_signing(node: &NodeClient, action: &Action) -> Result<()> {
    match action {
        Action::SetParams { changes } => {
            let params = node.client(&node.chain()?).params()?;
            check_param_changes(&params, changes)
                .map_err(|reason| Problem::new(ErrorCode::GovBadAction, reason))?;
        }
        Action::SetGuardian { guardian, .. } => {
            guardian.check().map_err(|reason| Problem::new(ErrorCode::GovBadAction, reason))?;
        }
        Action::ScheduleUpgrade(upgrade) => _ = check_upgrade(node, upgrade.protocol)?,
        Action::ScheduleTimedUpgrade { release, .. }
            if check_upgrade(node, release.protocol)? < 2 =>
        {
            refuse!(ErrorCode::GovBadAction, "an upgrade from protocol 1 needs --height");
        }
        Action::CancelUpgrade if node.transport.governance()?.upgrade.is_none() => {
            refuse!(ErrorCode::GovBadAction, "no upgrade is pending");
        }
        Action::SetPause { blocks: 0 } if node.transport.governance()?.paused_until.is_none() => {
            refuse!(ErrorCode::GovBadAction, "jobs are not paused");
        }
        _ => {}
    }
    Ok(())
}

/// Returns the current protocol.
fn check_upgrade(node: &NodeClient, protocol: u32) -> Result<u32> {
    let governance = node.transport.governance()?;
    if governance.upgrade.is_some() {
        refuse!(ErrorCode::GovBadAction, "another upgrade is pending");
    }
    let current = governance.protocol;
    if protocol <= current {
        refuse!(ErrorCode::GovBadAction, "the protocol must be newer than {current}");
    }
    Ok(current)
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

pub(super) fn run(context: &Context, node: &NodeClient, args: &ProposeArgs) -> Result<Exit> {
    let params = node.chain()?.genesis.params;
    let action = args.action(context, node, &params)?;
    let text =
        args.text.as_ref().map(|file| read_user_file(file, TEXT_BYTES_MAX, ErrorCode::Usage));
    let text_hash = text.transpose()?.map_or(Digest::ZERO, |text| sha256(&text));
    let proposed = palisade_api::governance::Action::from(action.clone());
    let sender = SendingAccount::with_role(context, node, &args.sender, KeyRole::Operator)?;
    if sender.wallet().is_none() {
        check_before_signing(node, &action)?;
    }
    if args.text.is_some() {
        warn_of_other_text(context, node, &proposed, text_hash)?;
    }
    let body = TxBody::Propose(Propose { action, text_hash });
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
            None => format!("proposed at height {}\nnext: palisade gov show", included.height),
        };
        let tx = IncludedTx::new(super::SCHEMA, tx, included);
        context.output.document(&Proposed { tx, proposal: row.map(|row| row.id) }, || text);
    })
}
