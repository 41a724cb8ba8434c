//! `palisade model remove`: takes back a deposit, which withdraws the listings that rest on it. With `--local`
//! it deletes an import.

use std::path::Path;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::members::Member;
use palisade_api::registry::{Deposit, DepositState};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_models::ModelStore;
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::tx::{RemoveModel, TxBody};
use palisade_sdk::{LICENCE_UNKNOWN, ModelHandle};
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::models::source;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};

#[derive(clap::Args, Debug)]
pub(crate) struct RemoveArgs {
    /// Name of an imported model, a listing, a root, a folder, or an .onnx file.
    model: String,
    /// Leave the network alone: forget this name of an import, and delete the model's files on this machine
    /// unless it has another name. MODEL may be the root of one that has lost its name to a later import.
    #[arg(long, conflicts_with_all = ["yes", "unsigned", "from", "valid_for"])]
    local: bool,
    /// Do not ask for confirmation before listings are withdrawn.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

/// The output of `model remove`.
#[derive(Serialize)]
struct RemoveDocument {
    #[serde(flatten)]
    tx: IncludedTx,
    root: String,
    model_deposit: String,
    /// The account that gets the deposit.
    to: String,
    /// Whether it has got it. Otherwise the deposit waits for the model's open jobs.
    returned: bool,
    withdrawn_listings: Vec<String>,
}

pub(super) fn run(context: &Context, args: &RemoveArgs) -> Result<Exit> {
    if args.local {
        return super::import::forget(context, &args.model);
    }
    let node = context.node_client()?;
    node.transport.wait_until_ready()?;
    let root = find_root(context, &node, &args.model)?;
    let members = node.transport.members()?;
    let sender = SendingAccount::new(context, &node, &args.sender, |chain| {
        node.member_key(chain, &members)
    })?;
    let address = sender.address();
    let own_deposit = || node.transport.registry_entry_for(&root, address).map(|it| it.own_deposit);
    let deposit = check_deposit(own_deposit()?, &root, address)?;
    // A deposit that the account made before it got a name is not its member's.
    let member = members.owner_of(&address).filter(|_| deposit.member.is_some());
    let mut withdrawn_listings = Vec::new();
    if let Some(member) = member.filter(|_| deposit.is_listed) {
        withdrawn_listings = listings_to_withdraw(&node, member, address, &root)?;
        context.output.notice(&format!(
            "This withdraws {}, of the model {root}.\nNo member's job can name a withdrawn listing until {} \
             publishes it again. Earlier proofs stay true, and the name stays bound to this model.",
            withdrawn_listings.join(", "),
            member.name
        ));
        // With an offline key, `account sign` asks.
        context.confirm(args.yes || sender.wallet().is_none())?;
    }
    // The chain does not pay an account that has left the member since.
    let has_left = |member: &&Member| members.owner_of(&deposit.payer) != Some(*member);
    let to = member.filter(has_left).map_or(deposit.payer, |member| member.account);
    let body = TxBody::RemoveModel(RemoveModel { model: root });
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        let document = RemoveDocument {
            tx: IncludedTx::new("palisade.model-remove/1", tx, included),
            root: root.to_string(),
            model_deposit: deposit.amount.to_string(),
            to: to.to_string(),
            returned: own_deposit()
                .is_ok_and(|left| left.is_none_or(|it| it.member != deposit.member)),
            withdrawn_listings,
        };
        context.output.document(&document, || to_text(&document, &deposit));
    })
}

/// A node may name the model of a listing, because a removal can be undone. The listing need not be in
/// force: after the theft of a key it is suspended.
fn find_root(context: &Context, node: &NodeClient, model: &str) -> Result<Digest> {
    if model.ends_with(".onnx") {
        return Ok(source::read_file(model, None, LICENCE_UNKNOWN)?.root());
    }
    if let Ok(listing) = model.parse() {
        return Ok(ModelHandle::root_bound_to(&node.transport, &listing)?);
    }
    match ModelStore::of_user().root_of(model) {
        Err(_) if Path::new(model).is_dir() => Ok(source::open(context, model, None)?.root()),
        root => Ok(root?),
    }
}

fn check_deposit(
    own: Option<Deposit>,
    root: &Digest,
    address: Address,
) -> Result<Deposit, Problem> {
    let (text, hint) = match own {
        Some(deposit) if deposit.state != DepositState::Removed => return Ok(deposit),
        Some(_) => (
            format!("the deposit on the model {root} is removed already"),
            "It returns once the model's open jobs have ended: palisade model list.",
        ),
        None => (
            format!("neither {address} nor its member has a deposit on the model {root}"),
            "palisade model list shows who has one, and --key NAME chooses the key that signs. palisade \
             model remove --local NAME deletes an import from this machine.",
        ),
    };
    Err(Problem::new(ErrorCode::ModelNoDeposit, text).hint(hint))
}

/// The member's listings of a model. Fails unless `signer` may withdraw them.
fn listings_to_withdraw(
    node: &NodeClient,
    member: &Member,
    signer: Address,
    root: &Digest,
) -> Result<Vec<String>> {
    let mut listings = node.transport.listings()?;
    listings.retain(|it| it.model == *root && it.name.member() == member.name && !it.withdrawn);
    let names: Vec<String> = listings.iter().map(|listing| listing.name.to_string()).collect();
    if signer != member.account {
        let text =
            format!("the model is listed as {}, and {signer} is only a wallet", names.join(", "));
        let hint = format!(
            "Run the command where the key of {0} is. If that is offline, add --unsigned FILE --from {0}.",
            member.account
        );
        return Err(Problem::new(ErrorCode::MemberNotAccount, text).hint(hint).into());
    }
    Ok(names)
}

fn to_text(document: &RemoveDocument, deposit: &Deposit) -> String {
    let amount = format_pal(deposit.amount.0);
    let to = &document.to;
    let mut lines = vec![format!("removed the deposit on {}", document.root)];
    lines.extend(document.withdrawn_listings.iter().map(|name| format!("{name} is withdrawn")));
    lines.push(match document.returned {
        true => format!("{amount} was returned to {to}"),
        false => format!("{amount} returns to {to} once the model's open jobs have ended"),
    });
    lines.join("\n")
}
