//! `palisade gov …`: proposals, votes, and the guardian's pause.

mod propose;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::amount::format_pal;
use palisade_api::governance::{Action, Governance, Proposal, ProposalDetails, ProposalList};
use palisade_api::members::MemberList;
use palisade_api::validators::Validator;
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_keystore::KeyRole;
use palisade_membership::proposals::{describe_end, reason_of};
use palisade_membership::warnings;
use palisade_protocol::tx::{Pause, TxBody, Vote};
use palisade_protocol::units::Amount;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::shared_options::{DeclareOptions as _, NODE};
use crate::text::{describe_deadline, labelled_lines, list_lines};
use crate::transactions::sender::{SenderArgs, SendingAccount};

const SCHEMA: &str = "palisade.gov-tx/1";

#[derive(Subcommand, Debug)]
pub(crate) enum GovCommand {
    /// Propose a change, on which the validators then vote. Signed with the operator's key.
    ///
    /// If the same action is already proposed, this is a yes vote on that proposal.
    #[command(override_usage = "palisade gov propose [OPTIONS] \
        <--set|--upgrade|--guardian|--cancel-upgrade|--cancel-slashes|--pause|--resume>")]
    Propose(Box<propose::ProposeArgs>),
    /// Cast or change the vote of this home's validator. Signed with the operator's key.
    Vote {
        /// Number of the proposal.
        id: u64,
        /// Your vote. Until a passed proposal applies, over half of the voting power can veto it with no.
        #[arg(value_parser = ["yes", "no"])]
        choice: String,
        /// Do not ask for confirmation if there is a warning about the proposed member.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        sender: SenderArgs,
    },
    /// Show the protocol version, a coming upgrade, the pause, the guardian, and the proposals, newest first.
    #[command(uses = &[NODE])]
    Show {
        /// Number of a proposal: show what it changes, who has voted, and when it is decided.
        #[arg(value_name = "PROPOSAL")]
        id: Option<u64>,
    },
    /// Ask for a pause of new jobs, as one of the guardian's addresses. Signed with the wallet's key.
    ///
    /// The pause begins when enough addresses have requested it. A guardian can pause only once.
    Pause(SenderArgs),
}

pub(crate) fn run(context: &Context, command: &GovCommand) -> Result<Exit> {
    let node = &context.node_client()?;
    let output = context.output;
    match command {
        GovCommand::Propose(args) => return propose::run(context, node, args),
        GovCommand::Vote { id, choice, yes, sender } => {
            let proposal = node.transport.proposal(*id)?.proposal;
            if !proposal.state.is_open() {
                let all = node.transport.proposals()?.proposals;
                refuse!(ErrorCode::GovNotOpen, "{}", describe_end(&proposal, &all));
            }
            output.progress(&format!("proposal {id}: {}", in_words(node, &proposal.action)));
            let warnings = warnings_about(node, &proposal)?;
            warnings.iter().for_each(|text| output.notice(&format!("warning: {text}")));
            if choice == "yes" && !warnings.is_empty() {
                context.confirm(*yes)?;
            }
            let body = TxBody::Vote(Vote { proposal: *id, yes: choice == "yes" });
            SendingAccount::with_role(context, node, sender, KeyRole::Operator)?
                .send_one(SCHEMA, &body)?;
        }
        GovCommand::Show { id: Some(id) } => {
            let details = node.transport.proposal(*id)?;
            let text = proposal_lines(node, &details)?;
            output.document(&details, || text);
        }
        GovCommand::Show { id: None } => print_overview(context, node)?,
        GovCommand::Pause(sender) => {
            SendingAccount::with_role(context, node, sender, KeyRole::Wallet)?
                .send_one(SCHEMA, &TxBody::Pause(Pause))?;
            // The request is sent, whether or not the node answers again.
            if let Ok(governance) = node.transport.governance() {
                output.progress(&status_lines(&governance));
            }
        }
    }
    Ok(Exit::Ok)
}

/// The output of `gov show` without a proposal.
#[derive(Serialize)]
struct OverviewDocument {
    #[serde(flatten)]
    list: ProposalList,
    governance: Governance,
}

fn print_overview(context: &Context, node: &NodeClient) -> Result<()> {
    let list = node.transport.proposals()?;
    let governance = Governance { proof: None, ..node.transport.governance()? };
    let members = node.transport.members()?;
    let document = OverviewDocument { list, governance };
    context.output.document(&document, || {
        let all = &document.list.proposals;
        let proposals = list_lines(all, |row| proposal_line(node, &members, row, all));
        format!("{}\n\nproposals:\n{proposals}", status_lines(&document.governance))
    });
    Ok(())
}

fn percent(part: Amount, proposal: &Proposal) -> String {
    let per_mille = part.share(1_000, proposal.total.0).0;
    format!("{}.{} %", per_mille / 10, per_mille % 10)
}

fn in_words(node: &NodeClient, action: &Action) -> String {
    action.in_words(node.chain().ok().as_ref().map(|chain| &chain.genesis.params))
}

fn warnings_about(node: &NodeClient, proposal: &Proposal) -> Result<Vec<String>> {
    if proposal.state.is_open() {
        Ok(warnings::about(&node.transport, &proposal.action)?)
    } else {
        Ok(Vec::new())
    }
}

fn proposal_line(
    node: &NodeClient,
    members: &MemberList,
    row: &Proposal,
    all: &[Proposal],
) -> String {
    let warning = members.warning_about(&row.action).filter(|_| row.state.is_open());
    let warning = warning.map(|text| format!("\n      warning: {text}")).unwrap_or_default();
    let reason = reason_of(row, all).map(|text| format!("\n      {text}")).unwrap_or_default();
    format!(
        "{:>4}  {:<10} {:>7} yes  {}{warning}{reason}",
        row.id,
        row.state.name(),
        percent(row.yes, row),
        in_words(node, &row.action)
    )
}

fn proposal_lines(
    node: &NodeClient,
    ProposalDetails { proposal, voters, .. }: &ProposalDetails,
) -> Result<String> {
    let mut lines =
        vec![("proposal", proposal.id.to_string()), ("action", in_words(node, &proposal.action))];
    lines.extend(warnings_about(node, proposal)?.into_iter().map(|warning| ("warning", warning)));
    if let (Action::SetParams { changes }, true) = (&proposal.action, proposal.state.is_open()) {
        let params = node.transport.params()?.params;
        lines.extend(
            changes.iter().filter_map(|it| {
                Some(("now", format!("{} is {}", it.name, params.get(&it.name)?)))
            }),
        );
    }
    let [yes, no, needed] =
        [proposal.yes, proposal.no, proposal.needed].map(|part| percent(part, proposal));
    lines.extend([
        (
            "state",
            format!(
                "{}: {} {}",
                proposal.state.name(),
                proposal.outlook(),
                describe_deadline(&proposal.due)
            ),
        ),
        ("tally", format!("{yes} yes, {no} no; it needs more than {needed} yes")),
        ("proposer", format!("{}, at height {}", proposal.proposer.to_text(), proposal.submitted)),
        ("text hash", proposal.text_hash.to_string()),
    ]);
    let all = node.transport.proposals()?.proposals;
    lines.extend(reason_of(proposal, &all).map(|reason| ("reason", reason)));
    let validators = node.transport.validators()?.validators;
    lines.extend(voters.iter().map(|voter| {
        let row = validators.iter().find(|row| row.id == voter.validator);
        let name = row.map(Validator::label).unwrap_or_default();
        let power = format_pal(voter.power.0);
        (voter.vote(), format!("{name:<16} {power:>14} {}", voter.validator.to_text()))
    }));
    Ok(labelled_lines(&lines))
}

fn status_lines(governance: &Governance) -> String {
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "none".to_owned());
    let guardian = governance.guardian.as_ref();
    let mut lines = vec![
        ("protocol", governance.protocol.to_string()),
        ("upgrade", or_none(governance.upgrade.as_ref().map(ToString::to_string))),
        (
            "pause",
            or_none(
                governance
                    .paused_until
                    .as_ref()
                    .map(|end| format!("until {}", describe_deadline(end))),
            ),
        ),
        (
            "guardian",
            or_none(guardian.map(|it| {
                let missing = usize::from(it.threshold).saturating_sub(it.requests.len());
                format!(
                    "pauses when {missing} more of these ask, until {}",
                    describe_deadline(&it.until)
                )
            })),
        ),
    ];
    if let Some(guardian) = guardian {
        lines.extend(guardian.addresses.iter().map(|address| {
            (
                if guardian.requests.contains(address) { "  asks to pause" } else { "" },
                address.to_string(),
            )
        }));
    }
    labelled_lines(&lines)
}
