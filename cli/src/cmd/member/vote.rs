//! `palisade member admit` and `expel`: one command for each member, whoever comes first.
//!
//! Proposing an action that is already open is a yes vote on it. So these commands send only `Propose`, and
//! two members who begin at once still vote on one proposal. An offline machine also sees the action, where
//! a `Vote` would show it only a number.

use anyhow::Result;
use palisade_api::governance::{self, ProposalDetails};
use palisade_api::members::MemberList;
use palisade_api::validators::Validator;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::KeyRole;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{Propose, TxBody};
use palisade_protocol::units::Amount;
use serde::Serialize;

use super::application::Application;
use super::funding::Funding;
use super::warnings;
use crate::client::node_client::NodeClient;
use crate::cmd::gov::describe_deadline;
use crate::cmd::sender::{BodyFn, Sender, SenderArgs};
use crate::cmd::{Context, quorum};
use crate::output::as_text;

/// The fewest equal validators that make blocks while one of them is off.
const FAULT_TOLERANT_VALIDATORS: usize = 4;

#[derive(clap::Args, Debug)]
pub(crate) struct AdmitArgs {
    /// The line that `palisade join` or `palisade member apply` has printed.
    #[arg(value_name = "LINE")]
    application: String,
    /// Wait until the vote has passed, and then send the applicant money for fees, and the minimum bond if it
    /// will validate. It gets this once, however many members ask for it. If you lack the money, the command
    /// only votes.
    #[arg(long, conflicts_with = "unsigned")]
    fund: bool,
    #[command(flatten)]
    vote: VoteArgs,
}

#[derive(clap::Args, Debug)]
pub(crate) struct ExpelArgs {
    /// The member's name.
    name: MemberName,
    #[command(flatten)]
    vote: VoteArgs,
}

#[derive(clap::Args, Debug)]
struct VoteArgs {
    /// Vote even if that removes a validator without which the chain would stop.
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

#[derive(Serialize)]
struct Voted<'a> {
    schema: &'static str,
    member: &'a str,
    /// `None` if the chain no longer has the proposal, or the genesis made the member.
    proposal: Option<u64>,
    /// Whether the member is now admitted, or expelled.
    passed: bool,
    /// What this command has sent to the applicant.
    #[serde(serialize_with = "as_text")]
    funded: Amount,
}

pub(super) fn admit(context: &Context, node: &NodeClient, args: &AdmitArgs) -> Result<Exit> {
    let application = Application::verify(&args.application, &node.chain()?.id)?;
    let (name, account) = (&application.name, application.key.address());
    let may_validate = application.may_validate;
    let ballot = Ballot::new(node, Action::Admit { name: name.clone(), account, may_validate })?;
    context.output.notice(&format!(
        "{name} applies as {}\n  account      {account}\n  fingerprint  {}\n\
         Anybody can apply under any name. Ask {name} for the fingerprint over another channel, such as \
         a call.",
        if may_validate { "a validator" } else { "a client, without the right to validate" },
        application.fingerprint()
    ));
    let sender = Sender::with_role(context, node, &args.vote.sender, KeyRole::Operator)?;
    let funding = args.fund.then(|| Funding::new(context, node, &sender, &application));
    let funding = funding.transpose()?.flatten();

    let members = node.transport.members()?;
    let has_to_vote = ballot.awaits(sender.address())?;
    // Whoever has voted already sees them too: the name may have been taken since.
    let mut warnings = warnings::about(node, &ballot.shown)?;
    let mut leaving = None;
    if has_to_vote {
        let present = members.named(name).and_then(|member| member.validator);
        leaving = present.filter(|_| members.warning_about(&ballot.shown).is_some());
        if members.access == Access::Members && (may_validate || leaving.is_some()) {
            let others = voting_besides(node, present)?;
            warnings.extend(small_set_warning(others + usize::from(may_validate)));
            if may_validate && others == 1 {
                warnings.push(format!(
                    "a job needs both validators, so jobs pause while {name} downloads the models"
                ));
            }
        }
    }
    warnings.iter().for_each(|text| context.output.notice(&format!("warning: {text}")));
    if has_to_vote || funding.is_some() {
        context.confirm(args.vote.yes)?;
    }
    if has_to_vote {
        check_quorum(node, leaving, &args.vote)?;
        if sender.wallet().is_none() {
            return ballot.write_unsigned(&sender);
        }
        ballot.cast(&sender)?;
    }
    let funded = funding.map(|funding| funding.send_after(&ballot)).transpose()?;
    ballot.report(context, name, funded.unwrap_or(Amount::ZERO))
}

pub(super) fn expel(context: &Context, node: &NodeClient, args: &ExpelArgs) -> Result<Exit> {
    let name = &args.name;
    let ballot = Ballot::new(node, Action::Expel { name: name.clone() })?;
    let members = node.transport.members()?;
    let Some(member) = members.named(name) else {
        if ballot.newest()?.is_none() {
            let problem = Problem::new(ErrorCode::GovBadAction, format!("{name} is not a member"));
            return Err(problem.hint("palisade member list").into());
        }
        return ballot.report(context, name, Amount::ZERO);
    };
    let sender = Sender::with_role(context, node, &args.vote.sender, KeyRole::Operator)?;
    if ballot.awaits(sender.address())? {
        context.output.notice(&format!(
            "expel {name}, with the account {}\nIts validator and wallets are removed, its queued jobs \
             are refunded, and its listings are suspended. Its money remains its own.",
            member.account
        ));
        if member.validator.is_some() {
            let warning = small_set_warning(voting_besides(node, member.validator)?);
            warning.iter().for_each(|text| context.output.notice(&format!("warning: {text}")));
        }
        context.confirm(args.vote.yes)?;
        check_quorum(node, member.validator, &args.vote)?;
        if sender.wallet().is_none() {
            return ballot.write_unsigned(&sender);
        }
        ballot.cast(&sender)?;
    }
    ballot.report(context, name, Amount::ZERO)
}

fn check_quorum(node: &NodeClient, leaving: Option<ValidatorId>, args: &VoteArgs) -> Result<()> {
    let Some(id) = leaving else {
        return Ok(());
    };
    if voting_besides(node, leaving)? == 0 {
        let problem = Problem::new(ErrorCode::GovBadAction, "it would remove the only validator");
        return Err(problem.hint("Admit another one first: palisade invite.").into());
    }
    if args.force { Ok(()) } else { quorum::check_removal(node, id) }
}

/// The number of validators with voting power, without this one.
fn voting_besides(node: &NodeClient, id: Option<ValidatorId>) -> Result<usize> {
    let rows = node.transport.validators()?.validators;
    Ok(rows.iter().filter(|row| row.power > Amount::ZERO && Some(row.id) != id).count())
}

fn small_set_warning(validators: usize) -> Option<String> {
    (2..FAULT_TOLERANT_VALIDATORS).contains(&validators).then(|| {
        format!(
            "with {validators} validators, each can stop the chain by going offline; it takes \
             {FAULT_TOLERANT_VALIDATORS} to go on without one"
        )
    })
}

/// The vote on one admission or expulsion, as the node sees it at each call.
pub(super) struct Ballot<'a> {
    node: &'a NodeClient,
    action: Action,
    /// The same action in the form of the API.
    shown: governance::Action,
}

impl<'a> Ballot<'a> {
    fn new(node: &'a NodeClient, action: Action) -> Result<Self> {
        node.transport.wait_until_ready()?;
        Ok(Self { node, shown: action.clone().into(), action })
    }

    /// The newest proposal with this action.
    pub(super) fn newest(&self) -> Result<Option<ProposalDetails>> {
        let rows = self.node.transport.proposals()?.proposals;
        let row = rows.iter().find(|row| row.action == self.shown);
        Ok(row.map(|row| self.node.transport.proposal(row.id)).transpose()?)
    }

    fn open(&self) -> Result<Option<ProposalDetails>> {
        Ok(self.newest()?.filter(|details| details.proposal.state.is_open()))
    }

    fn has_passed(&self) -> Result<bool> {
        Ok(is_in_effect(&self.action, &self.node.transport.members()?))
    }

    /// Whether the action lacks the yes vote of this operator, and has not passed without it.
    fn awaits(&self, operator: Address) -> Result<bool> {
        let voters = self.open()?.map(|details| details.voters).unwrap_or_default();
        let has_voted = self.node.transport.validators()?.validators.iter().any(|row| {
            row.operator == operator
                && voters.iter().any(|voter| voter.validator == row.id && voter.yes == Some(true))
        });
        Ok(!has_voted && !self.has_passed()?)
    }

    fn body(&self) -> TxBody {
        TxBody::Propose(Propose { action: self.action.clone(), text_hash: Digest::ZERO })
    }

    /// The first transaction opens the proposal, unless another member has. The second is then the vote.
    fn cast(&self, sender: &Sender<'_>) -> Result<()> {
        for _ in 0..2 {
            if !self.awaits(sender.address())? {
                break;
            }
            // The chain refuses it if the votes of others have passed the action meanwhile.
            if let Err(error) = sender.send(&[&|_| Ok(self.body())], |_, _| {})
                && !self.has_passed().unwrap_or(false)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn write_unsigned(&self, sender: &Sender<'_>) -> Result<Exit> {
        let body: BodyFn<'_> = &|_| Ok(self.body());
        let count = if self.open()?.is_some() { 1 } else { 2 };
        sender.send(&[body; 2][..count], |_, _| {})
    }

    /// The names of the validators that have not voted yes.
    pub(super) fn missing_votes(&self, details: &ProposalDetails) -> Result<String> {
        let is_missing = |row: &&Validator| {
            details.voters.iter().any(|voter| voter.validator == row.id && voter.yes != Some(true))
        };
        let rows = self.node.transport.validators()?.validators;
        let mut names: Vec<String> = rows.iter().filter(is_missing).map(Validator::label).collect();
        names.sort_unstable();
        Ok(names.join(", "))
    }

    fn report(&self, context: &Context, name: &MemberName, funded: Amount) -> Result<Exit> {
        // In this order, a proposal that passes in between counts as passed.
        let (newest, passed) = (self.newest()?, self.has_passed()?);
        let (done, command) = match self.action {
            Action::Expel { .. } => ("is no longer a member", format!("expel {name}")),
            _ => ("is a member", "admit LINE".to_owned()),
        };
        let text = match &newest {
            _ if passed => format!("{name} {done}"),
            Some(details) if details.proposal.state == ProposalState::Voting => format!(
                "proposal {} has your yes vote, and needs more than two thirds by {}\n\
                 next: enough of {} run palisade member {command}",
                details.proposal.id,
                describe_deadline(&details.proposal.due),
                self.missing_votes(details)?
            ),
            other => return Err(not_passed(other.as_ref()).into()),
        };
        let (member, proposal) = (name.as_str(), newest.map(|details| details.proposal.id));
        let document = Voted { schema: "palisade.member-vote/1", member, proposal, passed, funded };
        context.output.document(&document, || text);
        Ok(Exit::Ok)
    }
}

fn is_in_effect(action: &Action, members: &MemberList) -> bool {
    match action {
        Action::Admit { name, account, may_validate } => {
            members.named(name).is_some_and(|member| {
                (member.account, member.may_validate) == (*account, *may_validate)
            })
        }
        Action::Expel { name } => members.named(name).is_none(),
        _ => false,
    }
}

/// The error for a proposal that has closed without its effect.
pub(super) fn not_passed(details: Option<&ProposalDetails>) -> Problem {
    let detail = match details.map(|details| &details.proposal) {
        Some(row) => {
            let reason = row.failure_text().map(|text| format!(": {text}")).unwrap_or_default();
            format!("proposal {} is {}{reason}", row.id, row.state.name())
        }
        None => "the node has no proposal with this action".to_owned(),
    };
    Problem::new(ErrorCode::GovNotOpen, detail)
        .hint("palisade gov list shows the proposals. Repeat the command to propose it again.")
}
