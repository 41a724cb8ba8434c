//! `palisade member admit`, `expel` and `grant`: they show what a vote would do, and then cast it.

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem, governance};
use palisade_keystore::KeyRole;
use palisade_membership::application::Application;
use palisade_membership::ballot::{IfDecided, MemberBallot};
use palisade_membership::grants::{
    choose_grant, grant_of, grant_warning, proposed_grants, usual_grant,
};
use palisade_membership::proposals::describe_end;
use palisade_membership::quorum::{self, voting_besides};
use palisade_membership::warnings::{self, closing_warnings, small_set_warning};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::governance::{Action, ProposalState};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::Registrant;
use palisade_protocol::units::Amount;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::output::from_error;
use crate::text::describe_deadline;
use crate::transactions::sender::{BodyFn, SenderArgs, SendingAccount};

#[derive(clap::Args, Debug)]
pub(crate) struct AdmitArgs {
    /// The line that `palisade join` or `palisade member apply` has printed.
    #[arg(value_name = "LINE")]
    application: String,
    /// What the treasury pays the applicant, such as 50000PAL. By default what the open proposal for this
    /// application says. A new proposal grants 3000000PAL, plus the minimum bond to a validator, and nothing to a
    /// name that is a member already.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    grant: Option<u64>,
    #[command(flatten)]
    removal: RemovalArgs,
    #[command(flatten)]
    vote: VoteArgs,
}

#[derive(clap::Args, Debug)]
pub(crate) struct ExpelArgs {
    /// The member's name.
    name: MemberName,
    #[command(flatten)]
    removal: RemovalArgs,
    #[command(flatten)]
    vote: VoteArgs,
}

#[derive(clap::Args, Debug)]
pub(crate) struct GrantArgs {
    /// The member's name.
    name: MemberName,
    /// What its account gets, such as 1000000PAL.
    #[arg(value_parser = parse_amount)]
    amount: u64,
    #[command(flatten)]
    vote: VoteArgs,
}

#[derive(clap::Args, Debug)]
struct RemovalArgs {
    /// Vote even if that removes a validator without which the chain would stop.
    #[arg(long)]
    force: bool,
}

#[derive(clap::Args, Debug)]
struct VoteArgs {
    /// Open a new proposal or vote on one, although the members have already decided on this.
    #[arg(long)]
    again: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

impl VoteArgs {
    fn ballot<'a>(&self, node: &'a NodeClient, action: Action) -> Result<MemberBallot<'a>> {
        let if_decided = if self.again { IfDecided::ProposeAgain } else { IfDecided::Accept };
        Ok(MemberBallot::new(&node.transport, action, if_decided)?)
    }
}

#[derive(Serialize)]
struct Voted<'a> {
    schema: &'static str,
    member: &'a str,
    /// `None` if the chain no longer has the proposal, or the genesis made the member.
    proposal: Option<u64>,
    /// Whether the member is now admitted, expelled or paid.
    passed: bool,
    /// What that proposal takes from the treasury; `None` for an expulsion.
    grant: Option<String>,
}

pub(super) fn admit(context: &Context, node: &NodeClient, args: &AdmitArgs) -> Result<Exit> {
    let application = Application::verify(&args.application, &node.chain()?.id)?;
    let name = &application.name;
    let account = application.key.address();
    let may_validate = application.may_validate;
    let admission = |grant| Action::Admit { name: name.clone(), account, may_validate, grant };
    node.transport.wait_until_ready()?;
    let members = node.transport.members()?;
    let usual = usual_grant(&node.transport, &members, &application)?;
    let proposed = proposed_grants(&node.transport, &admission(usual).into())?;
    let grant = choose_grant(args.grant.map(Amount), &proposed, usual)?;
    let ballot = args.vote.ballot(node, admission(grant))?;
    if ballot.has_passed()? {
        return report(context, node, &ballot, name);
    }
    context.output.notice(&format!(
        "{name} applies as {}\n  account      {account}\n  fingerprint  {}\n  grant        {}\n\
         Anybody can apply under any name. Ask {name} for the fingerprint over another channel, such as \
         a call.",
        if may_validate { "a validator" } else { "a client, without the right to validate" },
        application.fingerprint(),
        format_pal(grant.0)
    ));
    let sender = SendingAccount::with_role(context, node, &args.vote.sender, KeyRole::Operator)?;

    // Whoever has voted already sees them too: the name may have been taken since.
    warn(context, warnings::about(&node.transport, &ballot.shown)?);
    if ballot.awaits(sender.address())? {
        let present = members.named(name).and_then(|member| member.validator);
        let leaving = present.filter(|_| members.warning_about(&ballot.shown).is_some());
        if members.access == Access::Members && (may_validate || leaving.is_some()) {
            let others = voting_besides(&node.transport, present)?;
            warn(context, small_set_warning(others + usize::from(may_validate)));
        }
        warn(context, grant_warning(grant, &proposed, usual));
        let is_new_account = members.named(name).is_some_and(|old| old.account != account);
        if members.access == Access::Members && is_new_account && grant == Amount::ZERO {
            context.output.notice(&format!(
                "note: the new account gets no money. If it needs some, add --grant AMOUNT, or run palisade \
                 member grant {name} AMOUNT after the admission"
            ));
        }
        context.confirm(args.vote.yes)?;
        check_quorum(node, leaving, &args.removal)?;
        if sender.wallet().is_none() {
            return write_unsigned(&ballot, &sender);
        }
        cast(&ballot, &sender)?;
    }
    report(context, node, &ballot, name)
}

pub(super) fn expel(context: &Context, node: &NodeClient, args: &ExpelArgs) -> Result<Exit> {
    let name = &args.name;
    node.transport.wait_until_ready()?;
    let ballot = args.vote.ballot(node, Action::Expel { name: name.clone() })?;
    let members = node.transport.members()?;
    let Some(member) = members.named(name) else {
        if ballot.proposal()?.is_none() {
            return Err(not_a_member(name).into());
        }
        return report(context, node, &ballot, name);
    };
    let sender = SendingAccount::with_role(context, node, &args.vote.sender, KeyRole::Operator)?;
    if ballot.awaits(sender.address())? {
        context.output.notice(&format!(
            "expel {name}, with the account {}\nIts validator and wallets are removed, its queued jobs \
             are refunded, its deposits on models are returned, and its listings are suspended. Its money \
             remains its own.",
            member.account
        ));
        if member.validator.is_some() {
            warn(context, small_set_warning(voting_besides(&node.transport, member.validator)?));
        }
        context.confirm(args.vote.yes)?;
        check_quorum(node, member.validator, &args.removal)?;
        if sender.wallet().is_none() {
            return write_unsigned(&ballot, &sender);
        }
        cast(&ballot, &sender)?;
    }
    report(context, node, &ballot, name)
}

pub(super) fn grant(context: &Context, node: &NodeClient, args: &GrantArgs) -> Result<Exit> {
    let name = &args.name;
    let amount = Amount(args.amount);
    node.transport.wait_until_ready()?;
    let members = node.transport.members()?;
    let member = members.named(name).ok_or_else(|| not_a_member(name))?;
    let ballot = args.vote.ballot(node, Action::Grant { name: name.clone(), amount })?;
    let sender = SendingAccount::with_role(context, node, &args.vote.sender, KeyRole::Operator)?;
    if ballot.awaits(sender.address())? {
        let treasury = format_pal(members.treasury.0);
        if amount > members.treasury {
            let text = format!("the treasury has {treasury}, not {}", format_pal(amount.0));
            let hint = format!(
                "Any account can pay instead: palisade account transfer {} AMOUNT",
                member.account
            );
            return Err(Problem::new(ErrorCode::GovBadAction, text).hint(hint).into());
        }
        context.output.notice(&format!(
            "pay {} of the treasury's {treasury} to {name}, whose account {} has {}",
            format_pal(amount.0),
            member.account,
            format_pal(node.transport.account(&member.account)?.balance.0)
        ));
        warn(context, closing_warnings(&node.transport, &ballot.shown)?);
        context.confirm(args.vote.yes)?;
        if sender.wallet().is_none() {
            return write_unsigned(&ballot, &sender);
        }
        cast(&ballot, &sender)?;
    }
    report(context, node, &ballot, name)
}

fn cast(ballot: &MemberBallot<'_>, sender: &SendingAccount<'_>) -> Result<(), Problem> {
    ballot.cast(sender.address(), |body| {
        sender
            .send(&[&|_| Ok(body.clone())], |_, _| {})
            .map(drop)
            .map_err(|error| from_error(&error))
    })
}

fn write_unsigned(ballot: &MemberBallot<'_>, sender: &SendingAccount<'_>) -> Result<Exit> {
    let votes = ballot.offline_votes()?;
    let votes = Vec::from_iter(votes.iter().map(|body| |_: &Registrant| Ok(body.clone())));
    sender.send(&Vec::from_iter(votes.iter().map(|vote| vote as BodyFn<'_>)), |_, _| {})
}

fn not_a_member(name: &MemberName) -> Problem {
    Problem::new(ErrorCode::GovBadAction, format!("{name} is not a member"))
        .hint("palisade member list")
}

fn warn(context: &Context, warnings: impl IntoIterator<Item = String>) {
    for text in warnings {
        context.output.notice(&format!("warning: {text}"));
    }
}

fn check_quorum(node: &NodeClient, leaving: Option<ValidatorId>, args: &RemovalArgs) -> Result<()> {
    let Some(id) = leaving else {
        return Ok(());
    };
    if voting_besides(&node.transport, leaving)? == 0 {
        let problem = Problem::new(ErrorCode::GovBadAction, "it would remove the only validator");
        return Err(problem.hint("Admit another one first: palisade member invite.").into());
    }
    if args.force { Ok(()) } else { Ok(quorum::check_removal(&node.transport, id)?) }
}

/// Prints that the action has passed, or whose votes it waits for. Fails if it has closed without effect.
fn report(
    context: &Context,
    node: &NodeClient,
    ballot: &MemberBallot<'_>,
    name: &MemberName,
) -> Result<Exit> {
    // In this order, a proposal that passes in between counts as passed.
    let details = ballot.proposal()?;
    let passed = ballot.has_passed()?;
    let (done, command) = match ballot.shown {
        governance::Action::Expel { .. } => {
            ("is no longer a member".to_owned(), format!("expel {name}"))
        }
        governance::Action::Grant { amount, .. } => {
            let amount = format_pal(amount.0);
            let by = details.as_ref().map(|it| {
                format!(
                    " by proposal {}, at {}",
                    it.proposal.id,
                    describe_deadline(&it.proposal.due)
                )
            });
            let done = format!(
                "was paid {amount}{}\nThe same amount is proposed once more only with --again.",
                by.unwrap_or_default()
            );
            (done, format!("grant {name} {}", amount.replace(' ', "")))
        }
        _ => ("is a member".to_owned(), "admit LINE".to_owned()),
    };
    let again = if ballot.if_decided == IfDecided::ProposeAgain { " --again" } else { "" };
    let text = match &details {
        _ if passed => format!("{name} {done}"),
        Some(details) if details.proposal.state == ProposalState::Voting => format!(
            "proposal {} has your yes vote, and needs more than two thirds by {}\n\
             next: enough of {} run palisade member {command}{again}",
            details.proposal.id,
            describe_deadline(&details.proposal.due),
            ballot.missing_votes(details)?
        ),
        closed => {
            let detail = match closed {
                Some(it) => describe_end(&it.proposal, &node.transport.proposals()?.proposals),
                None => "the node has no proposal with this action".to_owned(),
            };
            let problem = Problem::new(ErrorCode::GovNotOpen, detail);
            return Err(problem.hint("palisade gov show prints what was decided.").into());
        }
    };
    let proposal = details.as_ref().map(|details| &details.proposal);
    let document = Voted {
        schema: "palisade.member-vote/1",
        member: name.as_str(),
        proposal: proposal.map(|row| row.id),
        passed,
        grant: proposal.and_then(|row| grant_of(&row.action)).map(|grant| grant.to_string()),
    };
    context.output.document(&document, || text);
    Ok(Exit::Ok)
}
