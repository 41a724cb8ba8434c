//! `palisade join`: makes this host a validator of the chain of an invitation.
//!
//! ```text
//! genesis -> keys -> node runs -> in sync -> application -> vote -> money -> registration -> models -> earning
//! ```
//! On a members' chain the money comes from the treasury, with the vote.
//!
//! Only the port for peers is used: the genesis comes through it, and the node passes the registration on.
//! The stake is bonded last, when the node no longer depends on this command. A validator that vanished with a
//! closed terminal would stop a chain of fewer than four.

pub(super) mod models;
pub(super) mod obstacle;
mod register;

use std::time::Duration;

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::governance::Action;
use palisade_api::members::MemberList;
use palisade_api::status::SyncStatus;
use palisade_api::validators::Validator;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::format::random_key;
use palisade_net::{INVITATION_LIFETIME_MS, PassKey};
use palisade_node::home::NodeHome as _;
use palisade_node::keys::invitations::{self, Inviter};
use palisade_protocol::digest::Address;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{RegisterValidator, Registrant, TxBody};
use palisade_protocol::units::Amount;
use palisade_sdk::Wallet;
use palisade_terminal::Task;
use serde::Serialize;

use self::obstacle::Obstacle;
use self::register::RegisterArgs;
use crate::client::node_client::NodeClient;
use crate::cmd::member::application::Application;
use crate::cmd::member::invite::{self, Invitation};
use crate::cmd::member::{self, warnings};
use crate::cmd::setup::{self, HostArgs, ServiceManager, ValidatorSetup};
use crate::cmd::{net_address, node, registration, status};
use crate::context::Context;
use crate::output::from_error;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Age from which a repeated command replaces the invitation of the node's own operator.
const RENEW_AFTER_MS: u64 = 60_000;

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

pub(crate) fn run(context: &Context, args: &JoinArgs) -> Result<Exit> {
    match &args.invitation {
        Some(line) if args.pass_only => invite::use_for_passes(context, line),
        Some(line) => set_up_and_register(context, args, &line.parse::<Invitation>()?),
        None => register::run(context, &args.register, args.self_bond),
    }
}

/// The stake that was asked for, or else the minimum. `command` is for the hint if it is too low.
fn initial_bond(
    node: &NodeClient,
    chain: &ChainGenesis,
    asked_upal: Option<u64>,
    command: &str,
) -> Result<Amount> {
    let mut params = chain.genesis.params.clone();
    params.self_bond_min = member::minimum_bond(node)?;
    let bond = asked_upal.unwrap_or(params.self_bond_min.0);
    registration::check_self_bond(bond, &params, command)?;
    Ok(Amount(bond))
}

/// Warns if `--self-bond` is not the stake of a validator that is already registered.
fn warn_of_unused_bond(context: &Context, validator: &Validator, asked_upal: Option<u64>) {
    if asked_upal.is_some_and(|asked| asked != validator.stake.0) {
        context.output.notice(&format!(
            "warning: --self-bond has no effect, because the validator is registered, with a stake of {}; \
             change that with palisade validator bond or palisade validator unbond",
            format_pal(validator.stake.0)
        ));
    }
}

fn set_up_and_register(
    context: &Context,
    args: &JoinArgs,
    invitation: &Invitation,
) -> Result<Exit> {
    let service = ServiceManager::find(context)?;
    let chain = own_chain(context, invitation)?;
    let genesis = &chain.genesis;
    context.output.progress(&format!("{}, hash {}", genesis.chain_name, chain.id));
    let name = match genesis.params.access {
        Access::Members => Some(args.host.name(context)?),
        Access::Open => args.host.name.clone(),
    };
    name.iter().try_for_each(|name| check_same_name(context, name))?;
    let mut config = args.host.config(context, &genesis.chain_name, args.host.address.as_ref())?;
    config.node.moniker = name.as_ref().map_or(config.node.moniker, setup::moniker);
    config.node.checkpoint = Some(invitation.checkpoint.to_string());
    config.net.persistent = node::peers::without_own(context, &invitation.peers)?;
    config.net.allow_private |= net_address::are_private(&invitation.peers)?;
    args.host.check(context, &config, &genesis.chain_name)?;

    let setup = ValidatorSetup::with_keys(context, service)?;
    invite::store_key(&context.home, invitation.key.as_ref())?;
    if let (Access::Members, Some(operator)) = (genesis.params.access, &setup.operator) {
        invite_own_node(context, &chain, operator)?;
    }
    if context.home.config_file().exists() {
        node::peers::add_invited(context, &invitation.peers)?;
    }
    renew_checkpoint(context, service, invitation)?;
    setup.start_node(&chain, &config)?;

    let node = context.node_client()?;
    let newcomer =
        JoiningValidator { context, node: &node, chain: &chain, name, bond: args.self_bond };
    newcomer.register_when_possible(setup.operator)?;
    status::print_when_earning(context, &node)
}

/// Lets the node sign passes in its operator's name. From the admission until the registration of its session
/// key, it then does not depend on the inviter, whose invitation may end in between.
fn invite_own_node(
    context: &Context,
    chain: &ChainGenesis,
    operator: &SecretKey,
) -> Result<(), Problem> {
    let now_ms = palisade_clock::wall().0;
    let stored = invitations::load(&context.home, Inviter::Operator, &chain.id);
    let left_ms = stored.and_then(|key| key.expires_ms()).unwrap_or(0).saturating_sub(now_ms);
    if left_ms > INVITATION_LIFETIME_MS - RENEW_AFTER_MS {
        return Ok(());
    }
    let key = PassKey::invite(operator, &chain.id, random_key()?, now_ms);
    invitations::store(&context.home, Inviter::Operator, &key)
}

/// The chain of the home, which gets its genesis now if it has none.
fn own_chain(context: &Context, invitation: &Invitation) -> Result<ChainGenesis> {
    let home = &context.home;
    if !home.genesis_file().exists() {
        let chain = invitation.fetch_chain(context)?;
        home.create(&chain.bytes)?;
        return Ok(chain);
    }
    let chain = home.chain()?;
    if chain.id != invitation.chain {
        let home = home.root().display();
        refuse!(
            ErrorCode::HomeExists,
            "{home} belongs to another chain, {}",
            chain.genesis.chain_name
        );
    }
    Ok(chain)
}

/// Refuses another name than that of an earlier run. The node would keep showing the old one, and a later run
/// without `--name` would apply under it.
fn check_same_name(context: &Context, name: &MemberName) -> Result<(), Problem> {
    let Some(earlier) = setup::earlier_name(context).filter(|earlier| earlier != name) else {
        return Ok(());
    };
    let text = format!("this home was set up as {earlier}, not {name}");
    Err(Problem::new(ErrorCode::Usage, text).hint(format!(
        "To keep that name, leave out --name. To correct it before the vote, set moniker = \"{}\" in {}, stop \
         the node, and repeat this command.",
        setup::moniker(name),
        context.home.config_file().display()
    )))
}

/// Gives the checkpoint of a newer invitation to a node that has not come up with the earlier one.
fn renew_checkpoint(
    context: &Context,
    service: ServiceManager,
    invitation: &Invitation,
) -> Result<()> {
    let home = &context.home;
    let loaded = context.checked_config()?;
    let earlier = loaded.config.node.parsed_checkpoint().ok().flatten();
    if earlier.is_none_or(|it| it.size >= invitation.checkpoint.size)
        || ServiceManager::is_running(home)
    {
        return Ok(());
    }
    service.stop()?;
    let _lock = home.lock()?;
    let checkpoint = Some(invitation.checkpoint.to_string());
    Ok(node::edit_config(context, &loaded, |config| config.node.checkpoint = checkpoint)?)
}

struct JoiningValidator<'a> {
    context: &'a Context,
    node: &'a NodeClient,
    chain: &'a ChainGenesis,
    name: Option<MemberName>,
    /// `None` for the minimum.
    bond: Option<u64>,
}

impl JoiningValidator<'_> {
    /// Waits for the node, the vote and the money, and registers the validator unless it is registered.
    fn register_when_possible(&self, operator: Option<SecretKey>) -> Result<()> {
        let output = self.context.output;
        let transport = &self.node.transport;
        let mut operator = operator;
        let mut reported = String::new();
        let mut has_shown_members = false;
        let mut syncing = None;
        loop {
            let status = self.node.status()?;
            if let Some(id) = status.validator {
                if self.bond.is_some() {
                    let validator = transport.validator(&id.to_text())?.validator;
                    warn_of_unused_bond(self.context, &validator, self.bond);
                }
                return Ok(());
            }
            status::check_fit_to_register(&status)?;
            let key = operator.as_ref().ok_or_else(no_operator_key)?;
            if matches!(status.sync, SyncStatus::Synced { .. }) {
                syncing = None;
                let is_first_sync = !std::mem::replace(&mut has_shown_members, true);
                if is_first_sync {
                    output.progress(&describe_members(&transport.members()?));
                }
                self.check_name(key.public().address())?;
                let bond =
                    initial_bond(self.node, self.chain, self.bond, "palisade join INVITATION")?;
                let obstacle = Obstacle::find(self.node, &status, key.public().address(), bond)?;
                // The first warning leaves time to add memory. The vote can take days, in which the models change.
                if is_first_sync || obstacle.is_none() {
                    models::warn_before_bonding(self.context, self.node, self.chain, &status)?;
                }
                match obstacle {
                    None => {
                        break self.register(operator.take().ok_or_else(no_operator_key)?, bond);
                    }
                    Some(Obstacle::OtherHost) => return Err(Obstacle::OtherHost.problem().into()),
                    Some(obstacle) => {
                        let Problem { detail, hint, .. } = obstacle.problem();
                        let text = format!("waiting: {detail}");
                        if text != reported {
                            if obstacle.needs_vote() {
                                self.apply(key)?;
                            }
                            output.progress(&printable(&text));
                            if !obstacle.needs_vote() {
                                output.progress(&format!("next: {hint}"));
                            }
                            reported = text;
                        }
                    }
                }
            } else {
                let sync = status.checks.iter().find(|check| check.check == "sync");
                let task = syncing.get_or_insert_with(|| Task::new("waiting for blocks"));
                task.detail(printable(sync.map_or("", |check| &check.detail)));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Fails if the account is a member under another name than the one that the user has given.
    fn check_name(&self, account: Address) -> Result<()> {
        let members = self.node.transport.members()?.members;
        let admitted = members.into_iter().find(|it| it.account == account).map(|it| it.name);
        match (admitted, &self.name) {
            (Some(admitted), Some(name)) if admitted != *name => {
                let text = format!("the account of this home is the member {admitted}, not {name}");
                let hint = format!(
                    "Set moniker = \"{}\" in node.toml, and repeat the command with --name {admitted}. \
                     Another name needs a new home.",
                    setup::moniker(&admitted)
                );
                Err(Problem::new(ErrorCode::Usage, text).hint(hint).into())
            }
            _ => Ok(()),
        }
    }

    fn apply(&self, operator: &SecretKey) -> Result<()> {
        let Some(name) = self.name.clone() else { return Ok(()) };
        let account = operator.public().address();
        let may_validate = true;
        let admission =
            Action::Admit { name: name.clone(), account, may_validate, grant: Amount::ZERO };
        for text in warnings::about(self.node, &admission)? {
            self.context.output.notice(&format!("warning: {text}"));
        }
        let application = Application::sign(&self.chain.id, name, may_validate, operator);
        let line = application.to_string();
        let fingerprint = application.fingerprint();
        self.context.output.progress(&format!(
            "\nSend this application to the members, who run palisade member admit LINE. They will ask you for \
             its fingerprint over another channel: {fingerprint}\n"
        ));
        let document = JoinApplicationDocument {
            schema: "palisade.application/1",
            application: line.clone(),
            fingerprint,
        };
        self.context.output.event(&document, &line);
        self.context.output.progress(
            "\nYou can interrupt this command and repeat it later. It bonds your stake only while it runs.",
        );
        Ok(())
    }

    fn register(&self, operator: SecretKey, self_bond: Amount) -> Result<()> {
        let context = self.context;
        let wallet = Wallet::new(operator);
        let members = self.node.transport.members()?;
        if members.access == Access::Members {
            context.output.progress(&describe_money(&members));
        }
        context.output.progress(&register::describe_risks(self.chain, self_bond.0));
        let sent = self.node.transact(self.chain, &wallet, |nonce| {
            let registrant = Registrant { chain: self.chain.id, operator: wallet.address(), nonce };
            let body = registration::fetch(context, Some(&wallet), &registrant)
                .map_err(|error| from_error(&error))?;
            let moniker = self.name.as_ref().map_or_else(|| body.moniker.clone(), setup::moniker);
            Ok(TxBody::RegisterValidator(RegisterValidator { moniker, self_bond, ..body }))
        });
        match sent {
            Ok((_, included)) => {
                context.output.progress(&format!(
                    "bonded {} at height {}; from here on the node needs no command",
                    format_pal(self_bond.0),
                    included.height
                ));
                Ok(())
            }
            // The registration of an interrupted run has come first. The ledger refuses a second one.
            Err(_) if self.node.status()?.validator.is_some() => Ok(()),
            Err(problem) => Err(problem.into()),
        }
    }
}

fn no_operator_key() -> Problem {
    Problem::new(ErrorCode::KeyUnknown, "the node runs, but this home has no operator key").hint(
        "If the key is offline, register with palisade join --unsigned FILE \
         (docs/operations/manual-setup.md). Otherwise run palisade keys new --role operator, and repeat this \
         command.",
    )
}

/// A founder that is still alone can pay itself from the treasury, which a newcomer should see.
fn describe_money(list: &MemberList) -> String {
    let mut text =
        format!("the treasury has {}; the largest balances:", format_pal(list.treasury.0));
    for row in &list.largest_balances {
        let owner = row.member.as_ref().map_or("no member", MemberName::as_str);
        text += &format!("\n  {owner:<32} {:>20}  {}", format_pal(row.balance.0), row.address);
    }
    text
}

fn describe_members(list: &MemberList) -> String {
    let heading = match list.access {
        Access::Members => "only members validate and submit jobs on this chain:",
        Access::Open => "anybody with the money may validate and submit jobs on this chain",
    };
    let rows = list.members.iter().map(|member| {
        let role = match (member.validator, member.may_validate) {
            (Some(_), _) => "validates",
            (None, true) => "may validate",
            (None, false) => "submits jobs",
        };
        format!("\n  {:<32} {role}", member.name.as_str())
    });
    std::iter::once(heading.to_owned()).chain(rows).collect()
}
