//! `palisade join`: makes this host a validator of the chain of an invitation.

mod register;

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::Exit;
use palisade_api::amount::parse_amount;
use palisade_clock::timestamp::rfc3339;
use palisade_membership::application::Application;
use palisade_operating::invitation::{self, Invitation};
use palisade_operating::joining::{self, JoinOptions};
use serde::Serialize;

use self::register::RegisterArgs;
use crate::context::Context;
use crate::operator::options::HostArgs;
use crate::operator::status::print_outcome;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("sets_up_host")
    .args(["name", "address", "listen"])
    .multiple(true)
    .requires("invitation"))]
#[command(group = ArgGroup::new("only_registers")
    .args(["moniker", "yes", "unsigned", "from", "valid_for", "checkpoint"])
    .multiple(true)
    .conflicts_with_all(["invitation", "sets_up_host", "pass_only"]))]
pub(crate) struct JoinArgs {
    /// The line that `palisade member invite` has printed, from a member that you trust.
    invitation: Option<String>,
    #[command(flatten)]
    host: HostArgs,
    /// Initial stake, such as 20000PAL; the chain's minimum by default.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    self_bond: Option<u64>,
    /// Only give this home's node the invitation's peers, and on a members' chain its pass for three weeks. The
    /// node may be running.
    ///
    /// Use it for a full node whose invitation has expired, or a home that was restored with new keys.
    #[arg(long, requires = "invitation", conflicts_with_all = ["sets_up_host", "self_bond"])]
    pass_only: bool,
    #[command(flatten)]
    register: RegisterArgs,
}

#[derive(Serialize)]
struct JoinApplicationDocument {
    schema: &'static str,
    application: String,
    fingerprint: String,
}

#[derive(Serialize)]
struct StoredKey {
    schema: &'static str,
    /// Unix time in milliseconds; `None` on an open chain, which has no passes.
    until: Option<u64>,
}

pub(crate) fn run(context: &Context, args: &JoinArgs) -> Result<Exit> {
    let Some(line) = &args.invitation else {
        return register::run(context, &args.register, args.self_bond);
    };
    let invitation: Invitation = line.parse()?;
    if args.pass_only {
        return use_for_passes(context, &invitation);
    }
    let options = JoinOptions { invitation, host: args.host.options(), self_bond: args.self_bond };
    let outcome =
        joining::join(context.host(), context.service_manager()?, &options, &|application| {
            print_application(context, application);
        })?;
    Ok(print_outcome(context, &outcome, false))
}

fn use_for_passes(context: &Context, invitation: &Invitation) -> Result<Exit> {
    let until = invitation::use_for_passes(context.host(), invitation)?;
    context.output.document(&StoredKey { schema: "palisade.pass/1", until }, || {
        let stored = match until {
            Some(until) => format!("stored the invitation, which ends by {}", rfc3339(until / 1_000)),
            None => "an open chain needs no pass".to_owned(),
        };
        format!(
            "{stored}; the node needs no restart\nnext: palisade status, which says whether its peers accept it"
        )
    });
    Ok(Exit::Ok)
}

fn print_application(context: &Context, application: &Application) {
    let line = application.to_string();
    let fingerprint = application.fingerprint();
    context.output.progress(&format!(
            "\nSend this application to the members, who run palisade member admit LINE. They will ask you for \
             its fingerprint over another channel: {fingerprint}\n"
        ));
    let document = JoinApplicationDocument {
        schema: "palisade.application/1",
        application: line.clone(),
        fingerprint,
    };
    context.output.event(&document, &line);
    context.output.progress(
            "\nYou can interrupt this command and repeat it later. It bonds your stake only while it runs.",
        );
}
