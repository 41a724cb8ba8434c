//! `palisade model publish` and `palisade model listings`: the names that members bind to models.

use std::path::Path;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::members::{Listing, ListingList, ListingListSchema};
use palisade_api::registry::LeaseState;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_clock::timestamp::rfc3339;
use palisade_ledger::TxError;
use palisade_models::Store;
use palisade_protocol::digest::Digest;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::tx::{LISTING_FEE, ListModel, TxBody};
use palisade_sdk::{LICENCE_UNKNOWN, Transport};
use serde::Serialize;

use crate::cmd::Context;
use crate::cmd::account::IncludedTx;
use crate::cmd::sender::{Sender, SenderArgs};

const SCHEMA: &str = "palisade.model-publish/1";

#[derive(clap::Args, Debug)]
pub(crate) struct PublishArgs {
    /// Name of an imported model, a folder, an .onnx file, or a root.
    model: String,
    /// Name of the listing, such as toxic-bert, or with your member's name audit.example/toxic-bert.
    name: String,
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
}

pub(super) fn publish(context: &Context, args: &PublishArgs) -> Result<Exit> {
    let root = own_root(context, &args.model)?;
    let node = context.node_client()?;
    let members = node.transport.members()?;
    let sender =
        Sender::new(context, &node, &args.sender, |chain| node.member_key(chain, &members))?;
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
    let print = |tx: Option<IncludedTx>| {
        let schema = tx.is_none().then_some(SCHEMA);
        let document =
            PublishDocument { tx, schema, listing: name.as_str(), root: root.to_string() };
        let next = || next_step(&node.transport, &args.model, &name, &root);
        context.output.document(&document, || format!("{name} is {root}\nnext: {}", next()));
    };
    match node.transport.listing(&name)? {
        Some(Listing { model, .. }) if model != root => {
            refuse!(ErrorCode::ListingTaken, "{}", TxError::Listed { listing: name.clone(), model })
        }
        Some(Listing { suspended: false, .. }) => {
            print(None);
            return Ok(Exit::Ok);
        }
        _ => {}
    }
    // With an offline key, `tx sign` asks.
    if sender.wallet().is_some() {
        context.output.notice(&format!(
            "{} vouches for the model {root}.\n{name} will name it for ever: a listing can be neither \
             changed nor removed. It costs {}.",
            member.name,
            format_pal(LISTING_FEE.0)
        ));
        context.confirm(args.yes)?;
    }
    let body = TxBody::ListModel(ListModel { name: name.clone(), model: root });
    sender.send(&[&|_| Ok(body.clone())], |tx, included| {
        print(Some(IncludedTx::new(SCHEMA, tx, included)));
    })
}

/// A listing cannot be taken back, so its root never comes from a node.
fn own_root(context: &Context, model: &str) -> Result<Digest> {
    if model.ends_with(".onnx") {
        return Ok(super::read_file(model, None, LICENCE_UNKNOWN)?.root());
    }
    if model.parse::<ListingName>().is_ok() {
        let text = format!("{model} is a listing, and only a node would say which model that is");
        return Err(Problem::new(ErrorCode::Usage, text)
            .hint("Import the model that you vouch for: palisade model import SOURCE")
            .into());
    }
    match Store::of_user().root_of(model) {
        Err(_) if Path::new(model).is_dir() => Ok(super::open(context, model, None)?.root()),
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

fn next_step(transport: &Transport, model: &str, name: &ListingName, root: &Digest) -> String {
    let has_file = model.parse::<Digest>().is_err() || Store::of_user().contains(root);
    if has_file && transport.lease(root).is_ok_and(|it| it.state == LeaseState::Unregistered) {
        format!("palisade model push {model}, so that others can use it")
    } else {
        format!("palisade run {name} INPUT")
    }
}

pub(super) fn list(context: &Context) -> Result<()> {
    let listings = context.node_client()?.transport.listings()?;
    let document = ListingList { schema: ListingListSchema, listings, next: None };
    let imported = Store::of_user().list();
    let width = document.listings.iter().map(|it| it.name.as_str().len()).max().unwrap_or(0);
    let line = |Listing { name, model, time_ms, suspended }: &Listing| {
        let mut line = format!("{name:<width$}  {model}  {:.10}", rfc3339(time_ms.0 / 1_000));
        if let Some(own) = imported.iter().find(|own| own.root == *model) {
            line += &format!("  imported as {}", own.name);
        }
        line + if *suspended { "  (suspended)" } else { "" }
    };
    context.output.document(&document, || match &document.listings[..] {
        [] => "none\nnext, as a member: palisade model publish MODEL NAME".to_owned(),
        all => all.iter().map(line).collect::<Vec<_>>().join("\n"),
    });
    Ok(())
}

/// Tells the user of a listing that the job could name. It is never chosen for the user, because any member
/// can list any root, under any name.
pub(in crate::cmd) fn suggest_listing(context: &Context, transport: &Transport, root: &Digest) {
    let mut all = transport.listings().into_iter().flatten();
    if let Some(Listing { name, .. }) = all.find(|it| it.model == *root && !it.suspended) {
        context.output.progress(&format!(
            "note: this model is listed. With --model {name}, the proof would show that name."
        ));
    }
}
