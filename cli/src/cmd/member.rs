//! `palisade member …`: invites, admits and expels members, grants them money, and manages their wallets.

#[cfg(node)]
mod invite;
mod vote;

use anyhow::Result;
use clap::{ArgGroup, Subcommand};
use palisade_api::amount::format_pal;
use palisade_api::members::{Member, MemberList};
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_keystore::KeyRole;
use palisade_membership::application::Application;
use palisade_protocol::digest::Address;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{AcceptWallet, AddWallet, RemoveWallet, TxBody};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::output::as_text;
use crate::shared_options::SharedOption::Api;
use crate::shared_options::{CHAIN, CONFIG, DeclareOptions as _, KEY, NODE};
use crate::text::{describe_deadline, list_lines};
use crate::transactions::address::address_of;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};

#[derive(Subcommand, Debug)]
pub(crate) enum MemberCommand {
    /// Print an invitation with which others can join this chain.
    #[cfg(node)]
    #[command(uses = &[CONFIG], reads_unlisted = &[Api])]
    Invite(invite::InviteArgs),
    /// Print an application for membership, signed with a key of this home. It needs no node.
    ///
    /// Use it for a member without a node, or to give a member a new account after its key was lost or stolen.
    /// `palisade join` prints the application of a new validator.
    #[command(uses = &[CONFIG, CHAIN, KEY], reads_unlisted = &[Api])]
    Apply {
        /// The member's name, such as audit.example.
        name: MemberName,
        /// Also apply for the right to validate. The operator's key then signs.
        #[arg(long)]
        validator: bool,
    },
    /// Vote to admit an applicant. Signed with the operator's key.
    ///
    /// It shows who applies, proposes the admission unless somebody has, and votes yes. The applicant is a
    /// member once more than two thirds of the voting power have done so, and then gets its grant from the
    /// treasury. Repeating it is harmless.
    Admit(vote::AdmitArgs),
    /// Vote to expel a member, with its wallets and its validator. Signed with the operator's key.
    ///
    /// It proposes the expulsion unless somebody has, and votes yes. More than two thirds of the voting
    /// power must do so.
    Expel(vote::ExpelArgs),
    /// Vote to pay a member from the treasury. Signed with the operator's key.
    ///
    /// It proposes the grant unless somebody has, and votes yes. More than two thirds of the voting power must
    /// do so, with the same amount. Repeating it pays nothing more.
    Grant(vote::GrantArgs),
    /// List the members with their accounts, validators and wallets, and show the treasury.
    #[command(uses = &[NODE])]
    List,
    /// Let further accounts submit jobs under a member's name.
    ///
    /// The member adds the wallet, which then accepts. Either can remove it.
    Wallet(WalletArgs),
}

#[derive(clap::Args, Debug)]
#[command(group(ArgGroup::new("change").required(true).args(["add", "accept", "remove"])))]
pub(crate) struct WalletArgs {
    /// Offer this account to become a wallet of your member. Signed with the member's account.
    #[arg(long, value_name = "ADDRESS")]
    add: Option<String>,
    /// Accept the offer of this member. Signed with the wallet's key.
    #[arg(long, value_name = "MEMBER")]
    accept: Option<MemberName>,
    /// Remove this wallet, or withdraw the offer. Signed with the member's account, or by the wallet that leaves.
    #[arg(long, value_name = "ADDRESS")]
    remove: Option<String>,
    #[command(flatten)]
    sender: SenderArgs,
}

pub(crate) fn run(context: &Context, command: &MemberCommand) -> Result<Exit> {
    let node = || context.node_client();
    match command {
        #[cfg(node)]
        MemberCommand::Invite(args) => invite::run(context, args),
        MemberCommand::Admit(args) => vote::admit(context, &node()?, args),
        MemberCommand::Expel(args) => vote::expel(context, &node()?, args),
        MemberCommand::Grant(args) => vote::grant(context, &node()?, args),
        MemberCommand::List => {
            let list = node()?.transport.members()?;
            context.output.document(&list, || list_text(&list));
            Ok(Exit::Ok)
        }
        MemberCommand::Apply { name, validator } => {
            let node = node()?;
            let chain = node.chain()?;
            let wallet = match validator {
                true => node.signer(&chain, KeyRole::Operator)?,
                false => node.account_key(&chain)?,
            };
            let application = Application::sign(&chain.id, name.clone(), *validator, &wallet.key);
            print_application(context, &application);
            Ok(Exit::Ok)
        }
        MemberCommand::Wallet(args) => change_wallet(context, &node()?, args),
    }
}

fn list_text(list: &MemberList) -> String {
    let access = match list.access {
        Access::Members => format!(
            "only members may validate and submit jobs; the treasury has {}",
            format_pal(list.treasury.0)
        ),
        Access::Open => "the chain is open: anybody may validate and submit jobs".to_owned(),
    };
    format!("{access}\n{}", list_lines(&list.members, member_lines))
}

fn member_lines(member: &Member) -> String {
    let role = match (member.validator, member.may_validate) {
        (Some(id), _) => format!("validator {}", id.to_text()),
        (None, true) => "may validate".to_owned(),
        (None, false) => "client".to_owned(),
    };
    let mut lines = vec![format!("{:<24} {}  {role}", member.name, member.account)];
    lines.extend(member.right_ends.iter().map(|end| {
        format!("  loses the right to validate unless it is active by {}", describe_deadline(end))
    }));
    for (label, wallets) in
        [("wallet", &member.wallets), ("not accepted yet", &member.offered_wallets)]
    {
        lines.extend(wallets.iter().map(|wallet| format!("  {label:<22} {wallet}")));
    }
    lines.join("\n")
}

#[derive(Serialize)]
struct ApplicationDocument<'a> {
    schema: &'static str,
    #[serde(serialize_with = "as_text")]
    application: &'a Application,
    #[serde(serialize_with = "as_text")]
    account: Address,
    fingerprint: String,
}

/// The text on stdout is the line alone, so that a script can pass it on.
fn print_application(context: &Context, application: &Application) {
    let account = application.key.address();
    let fingerprint = application.fingerprint();
    let document = ApplicationDocument {
        schema: "palisade.member-application/1",
        application,
        account,
        fingerprint,
    };
    context.output.document(&document, || application.to_string());
    context.output.progress(&format!(
        "{} applies with the account {account}\nfingerprint: {}\n\
         next: send the line to the members that validate; each runs palisade member admit LINE, \
         and asks you for the fingerprint",
        application.name, document.fingerprint
    ));
}

fn change_wallet(context: &Context, node: &NodeClient, args: &WalletArgs) -> Result<Exit> {
    let members = node.transport.members()?;
    let as_member = || {
        SendingAccount::new(context, node, &args.sender, |chain| node.member_key(chain, &members))
    };
    let (sender, body, text) = match (&args.add, &args.accept, &args.remove) {
        (Some(address), ..) => {
            let wallet = address_of(node, Some(address))?;
            let sender = as_member()?;
            let name = members.owner_of(&sender.address()).map_or("MEMBER", |it| it.name.as_str());
            let text = format!(
                "{wallet} can now become a wallet; it needs money for fees (palisade account transfer)\n\
                 next, where its key is: palisade member wallet --accept {name}"
            );
            (sender, TxBody::AddWallet(AddWallet { wallet }), text)
        }
        (_, Some(member), _) => {
            let sender = SendingAccount::with_role(context, node, &args.sender, KeyRole::Wallet)?;
            let text = format!("{} is a wallet of {member}", sender.address());
            (sender, TxBody::AcceptWallet(AcceptWallet { member: member.clone() }), text)
        }
        (.., Some(address)) => {
            let wallet = address_of(node, Some(address))?;
            let text = format!("{wallet} is no longer a wallet; its money remains its own");
            (as_member()?, TxBody::RemoveWallet(RemoveWallet { wallet }), text)
        }
        (None, None, None) => refuse!(ErrorCode::Usage, "--add, --accept or --remove is missing"),
    };
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        context
            .output
            .document(&IncludedTx::new("palisade.member-wallet/1", tx, included), || text);
    })
}
