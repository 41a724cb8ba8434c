//! `palisade model publish` and `palisade model list --listed`: the names that members bind to models.

use std::path::Path;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::members::{Listing, ListingList, ListingListSchema};
use palisade_api::registry::{DepositState, ModelState};
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_clock::timestamp::rfc3339;
use palisade_ledger::TxError;
use palisade_models::ModelStore;
use palisade_protocol::digest::Digest;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::{Access, ModelPrice};
use palisade_protocol::tx::{LISTING_FEE, ListModel, TxBody};
use palisade_sdk::{LICENCE_UNKNOWN, ModelHandle, Wallet};
use serde::Serialize;

use super::registry::PriceArgs;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::models::card::CardDocument;
use crate::models::source;
use crate::transactions::included::IncludedTx;
use crate::transactions::sender::{SenderArgs, SendingAccount};

const SCHEMA: &str = "palisade.model-publish/1";

#[derive(clap::Args, Debug)]
pub(crate) struct PublishArgs {
    /// Name of an imported model, a folder, an .onnx file, or a root.
    model: String,
    /// Name of the listing, such as toxic-bert, or with your member's name audit.example/toxic-bert.
    name: String,
    #[command(flatten)]
    price: PriceArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    sender: SenderArgs,
}

/// The output of `model publish`.
#[derive(Serialize)]
struct PublishDocument<'a> {
    /// Absent if the model had this listing already.
    #[serde(flatten)]
    tx: Option<IncludedTx>,
    /// Present only without `tx`, which has it otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<&'static str>,
    listing: &'a str,
    root: String,
    /// What this command has paid and locked to push the model.
    model_fee: String,
    model_deposit: String,
}

pub(super) fn publish(context: &Context, args: &PublishArgs) -> Result<Exit> {
    let root = own_root(context, &args.model)?;
    let node = context.node_client()?;
    let members = node.transport.members()?;
    let sender = SendingAccount::new(context, &node, &args.sender, |chain| {
        node.member_key(chain, &members)
    })?;
    let address = sender.address();
    let Some(member) = members.owner_of(&address) else {
        let text = format!("only members list models, and {address} is not the account of one");
        return Err(Problem::new(ErrorCode::MemberRequired, text)
            .hint("palisade member list shows the accounts, and --key NAME chooses the key that signs.")
            .into());
    };
    let name = full_name(&member.name, &args.name)?;
    if member.account != address || name.member() != member.name {
        refuse!(ErrorCode::ListingNotYours, "{}", TxError::NotLister { member: name.member() });
    }
    let print = |tx: Option<IncludedTx>, paid: ModelPrice| {
        let document = PublishDocument {
            schema: tx.is_none().then_some(SCHEMA),
            tx,
            listing: name.as_str(),
            root: root.to_string(),
            model_fee: paid.fee.to_string(),
            model_deposit: paid.deposit.to_string(),
        };
        context
            .output
            .document(&document, || format!("{name} is {root}\nnext: palisade run {name} INPUT"));
    };
    let entry = node.transport.registry_entry_as_member(&root, address)?;
    let note_if_not_ready = || {
        if entry.state == ModelState::Pending {
            context.output.notice(&format!(
                "The model is not ready: too few validators have its file, and jobs are refused until \
                 they do. palisade model push {} uploads it, at no further cost.",
                args.model
            ));
        }
    };
    match node.transport.listing(&name)? {
        Some(Listing { model, .. }) if model != root => {
            refuse!(ErrorCode::ListingTaken, "{}", TxError::Listed { listing: name.clone(), model })
        }
        Some(Listing { suspended: false, withdrawn: false, .. }) => {
            note_if_not_ready();
            print(None, ModelPrice::default());
            return Ok(Exit::Ok);
        }
        _ => {}
    }
    let manifest = find_manifest(&node, &args.model, &root)?;
    if let Some(manifest) = &manifest {
        node.client(&node.chain()?).check_protocol(manifest)?;
    }
    let state = entry.own_deposit.as_ref().map(|deposit| deposit.state);
    let push = match (state, sender.wallet()) {
        (Some(DepositState::Active), _) => None,
        (_, Some(wallet)) => Some((wallet, model_to_push(context, &args.model, &root)?)),
        (_, None) => return Err(push_first(&member.name, &args.model, state).into()),
    };
    // A push waits until the model is ready.
    if push.is_none() {
        note_if_not_ready();
    }
    show_policy(context, manifest.as_ref());
    // With an offline key, `account sign` asks.
    if sender.wallet().is_some() {
        context.output.notice(&format!(
            "{} vouches for the model {root}.\n{name} will name it for ever: a listing can be withdrawn, \
             but never given to another model. It costs {}.",
            member.name,
            format_pal(LISTING_FEE.0)
        ));
        if push.is_some() {
            context.output.notice(match members.access {
                Access::Members => "The model is pushed first, for a fee and a deposit. All validators get its file.",
                Access::Open => "The model is pushed first, for a fee and a deposit. Its file becomes PUBLIC.",
            });
        }
        context.confirm(args.yes)?;
    }
    let paid = match &push {
        Some((wallet, model)) => push_and_wait(context, &node, wallet, model, &args.price)?,
        None => ModelPrice::default(),
    };
    let body = TxBody::ListModel(ListModel { name: name.clone(), model: root });
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        print(Some(IncludedTx::new(SCHEMA, tx, included)), paid);
    })
}

/// `None` if neither this machine nor the node has the model.
fn find_manifest(node: &NodeClient, model: &str, root: &Digest) -> Result<Option<ModelManifest>> {
    let store = ModelStore::of_user();
    Ok(if store.contains(root) {
        Some(store.manifest(root)?)
    } else if Path::new(model).is_file() {
        Some(source::read_file(model, None, LICENCE_UNKNOWN)?.manifest)
    } else {
        ModelHandle::find(&node.transport, root).ok()
    })
}

/// Whoever lists a model approves its policy and its baseline with it.
fn show_policy(context: &Context, manifest: Option<&ModelManifest>) {
    let Some(manifest) = manifest else {
        context.output.notice(
            "Neither this machine nor the node has the model, so any policy in it cannot be shown.",
        );
        return;
    };
    for (key, value) in CardDocument::of(manifest).policy_rows() {
        context.output.notice(&format!("{key:<9} {}", printable(&value)));
    }
}

/// The model with its file, without which there is no deposit.
fn model_to_push(context: &Context, model: &str, root: &Digest) -> Result<ModelHandle> {
    if model.parse::<Digest>().is_ok() && !ModelStore::of_user().contains(root) {
        let text = format!("a listing needs a deposit on {root}, and this machine lacks the model");
        return Err(Problem::new(ErrorCode::ModelNoDeposit, text)
            .hint("Name the model by its file, or import it: palisade model import SOURCE")
            .into());
    }
    source::open(context, model, None)
}

/// Returns what was paid, once the deposit counts.
fn push_and_wait(
    context: &Context,
    node: &NodeClient,
    wallet: &Wallet,
    model: &ModelHandle,
    price: &PriceArgs,
) -> Result<ModelPrice> {
    let client = node.paying_client(&node.chain()?, wallet)?;
    let pushed = client.push_model(wallet, model, price.order())?;
    client.wait_until_ready(wallet, model)?;
    context.output.progress(&format!(
        "pushed the model, for a fee of {} and a deposit of {}",
        format_pal(pushed.fee.0),
        format_pal(pushed.deposit.0)
    ));
    Ok(ModelPrice { fee: pushed.fee, deposit: pushed.deposit })
}

/// The error for an offline account whose member has no deposit that counts. Uploads are signed one by one,
/// so they need a key on this machine.
fn push_first(member: &MemberName, model: &str, state: Option<DepositState>) -> Problem {
    let text = match state {
        Some(DepositState::Unconfirmed) => {
            format!("validators have not confirmed the deposit of {member} yet")
        }
        _ => format!(
            "a listing needs a deposit of {member} on the model, and an offline key cannot push it"
        ),
    };
    Problem::new(ErrorCode::ModelNoDeposit, text).hint(format!(
        "First run palisade model push {model} with a wallet of {member} (palisade member wallet --add), and \
         then repeat this command."
    ))
}

/// A name stays bound to its model, so its root never comes from a node.
fn own_root(context: &Context, model: &str) -> Result<Digest> {
    if model.ends_with(".onnx") {
        return Ok(source::read_file(model, None, LICENCE_UNKNOWN)?.root());
    }
    if model.parse::<ListingName>().is_ok() {
        let text = format!("{model} is a listing, and only a node would say which model that is");
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint("Import the model that you vouch for: palisade model import SOURCE")
            .into());
    }
    match ModelStore::of_user().root_of(model) {
        Err(_) if Path::new(model).is_dir() => Ok(source::open(context, model, None)?.root()),
        root => Ok(root?),
    }
}

fn full_name(member: &MemberName, name: &str) -> Result<ListingName, Problem> {
    let full = if name.contains('/') { name.to_owned() } else { format!("{member}/{name}") };
    full.parse().map_err(|error| {
        Problem::new(ErrorCode::Usage, format!("{name:?}: {error}"))
            .hint("For example: palisade model publish unitary/toxic-bert toxic-bert")
    })
}

/// Why jobs cannot name a listing, to be appended to its name. Empty if they can.
pub(super) const fn describe_bar(listing: &Listing) -> &'static str {
    match listing {
        Listing { suspended: true, .. } => "  (suspended)",
        Listing { withdrawn: true, .. } => "  (withdrawn)",
        _ => "",
    }
}

pub(super) fn list(context: &Context) -> Result<()> {
    let listings = context.node_client()?.transport.listings()?;
    let document = ListingList { schema: ListingListSchema, listings, next: None };
    let imported = ModelStore::of_user().list();
    let width = document.listings.iter().map(|it| it.name.as_str().len()).max().unwrap_or(0);
    let line = |listing: &Listing| {
        let Listing { name, model, time_ms, .. } = listing;
        let mut line = format!("{name:<width$}  {model}  {:.10}", rfc3339(time_ms.0 / 1_000));
        if let Some(own) = imported.iter().find(|own| own.root == *model) {
            line += &format!("  imported as {}", own.name);
        }
        line + describe_bar(listing)
    };
    context.output.document(&document, || match &document.listings[..] {
        [] => "none\nnext, as a member: palisade model publish MODEL NAME".to_owned(),
        all => all.iter().map(line).collect::<Vec<_>>().join("\n"),
    });
    Ok(())
}
