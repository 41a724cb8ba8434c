//! Makes this host a validator of the chain of an invitation.
//!
//! ```text
//! genesis -> keys -> node runs -> in sync -> application -> vote -> money -> registration -> models -> earning
//! ```
//! On a members' chain the money comes from the treasury, with the vote.
//!
//! Only the port for peers is used: the genesis comes through it, and the node passes the registration on.
//! The stake is bonded last, when the node no longer depends on this command. A validator that vanished with a
//! closed terminal would stop a chain of fewer than four.

use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::governance::Action;
use palisade_api::members::MemberList;
use palisade_api::status::SyncStatus;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::format::random_key;
use palisade_membership::application::Application;
use palisade_membership::warnings;
use palisade_net::{INVITATION_LIFETIME_MS, PassKey};
use palisade_node::home::NodeHome as _;
use palisade_node::keys::invitations::{self, Inviter};
use palisade_protocol::digest::Address;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::tx::{RegisterValidator, Registrant, TxBody};
use palisade_protocol::units::Amount;
use palisade_sdk::{Transport, Wallet};
use palisade_terminal::{Task, note, notice};

use crate::checks::check_fit_to_register;
use crate::health::{Goal, WaitOutcome, wait_until};
use crate::host::Host;
use crate::invitation::{Invitation, store_key};
use crate::obstacle::Obstacle;
use crate::registration::{self, describe_risks, initial_bond, warn_of_unused_bond};
use crate::service::ServiceManager;
use crate::setup::{self, HostOptions, ValidatorSetup};
use crate::{address, models, peers};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Age from which a repeated command replaces the invitation of the node's own operator.
const RENEW_AFTER_MS: u64 = 60_000;

/// What a newcomer chooses.
#[derive(Debug)]
pub struct JoinOptions {
    pub invitation: Invitation,
    pub host: HostOptions,
    /// The initial stake in upal; `None` for the chain's minimum.
    pub self_bond: Option<u64>,
}

/// Sets up and starts the node, registers its validator, and waits until that earns. It can be interrupted and
/// repeated. If a vote is needed, `on_application` gets the application, which the user sends to the members.
pub fn join(
    host: Host<'_>,
    service: ServiceManager,
    options: &JoinOptions,
    on_application: &dyn Fn(&Application),
) -> Result<WaitOutcome> {
    let invitation = &options.invitation;
    let chain = own_chain(host, invitation)?;
    let genesis = &chain.genesis;
    note(&format!("{}, hash {}", genesis.chain_name, chain.id));
    let name = match genesis.params.access {
        Access::Members => Some(options.host.name(host)?),
        Access::Open => options.host.name.clone(),
    };
    name.iter().try_for_each(|name| check_same_name(host, name))?;
    let mut config = options.host.config(&genesis.chain_name, options.host.address.as_ref())?;
    config.node.moniker = name.as_ref().map_or(config.node.moniker, setup::moniker);
    config.node.checkpoint = Some(invitation.checkpoint.to_string());
    config.net.persistent = peers::without_own(host.home, &invitation.peers)?;
    config.net.allow_private |= address::are_private(&invitation.peers)?;
    options.host.check(host, &config, &genesis.chain_name)?;

    let setup = ValidatorSetup::with_keys(host, service)?;
    store_key(host.home, invitation.key.as_ref())?;
    if let (Access::Members, Some(operator)) = (genesis.params.access, &setup.operator) {
        invite_own_node(host, &chain, operator)?;
    }
    if host.home.config_file().exists() {
        peers::add_invited(host, &invitation.peers)?;
    }
    renew_checkpoint(host, service, invitation)?;
    setup.start_node(&chain, &config)?;

    let node = host.frontend.public_api()?;
    let newcomer = JoiningValidator {
        host,
        node: &node,
        chain: &chain,
        name,
        bond: options.self_bond,
        on_application,
    };
    newcomer.register_when_possible(setup.operator)?;
    wait_until(host, Goal::Earning)
}

/// Lets the node sign passes in its operator's name. From the admission until the registration of its session
/// key, it then does not depend on the inviter, whose invitation may end in between.
fn invite_own_node(
    host: Host<'_>,
    chain: &ChainGenesis,
    operator: &SecretKey,
) -> Result<(), Problem> {
    let now_ms = palisade_clock::wall().0;
    let stored = invitations::load(host.home, Inviter::Operator, &chain.id);
    let left_ms = stored.and_then(|key| key.expires_ms()).unwrap_or(0).saturating_sub(now_ms);
    if left_ms > INVITATION_LIFETIME_MS - RENEW_AFTER_MS {
        return Ok(());
    }
    let key = PassKey::invite(operator, &chain.id, random_key()?, now_ms);
    invitations::store(host.home, Inviter::Operator, &key)
}

/// The chain of the home, which gets its genesis now if it has none.
fn own_chain(host: Host<'_>, invitation: &Invitation) -> Result<ChainGenesis> {
    let home = host.home;
    if !home.genesis_file().exists() {
        let chain = invitation.fetch_chain()?;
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
fn check_same_name(host: Host<'_>, name: &MemberName) -> Result<(), Problem> {
    let Some(earlier) = setup::earlier_name(host).filter(|earlier| earlier != name) else {
        return Ok(());
    };
    let text = format!("this home was set up as {earlier}, not {name}");
    Err(Problem::new(ErrorCode::Usage, text).hint(format!(
        "To keep that name, leave out --name. To correct it before the vote, set moniker = \"{}\" in {}, stop \
         the node, and repeat this command.",
        setup::moniker(name),
        host.home.config_file().display()
    )))
}

/// Gives the checkpoint of a newer invitation to a node that has not come up with the earlier one.
fn renew_checkpoint(
    host: Host<'_>,
    service: ServiceManager,
    invitation: &Invitation,
) -> Result<()> {
    let home = host.home;
    let loaded = host.config()?;
    let earlier = loaded.config.node.parsed_checkpoint().ok().flatten();
    if earlier.is_none_or(|it| it.size >= invitation.checkpoint.size)
        || ServiceManager::is_running(home)
    {
        return Ok(());
    }
    service.stop()?;
    let _lock = home.lock()?;
    let checkpoint = Some(invitation.checkpoint.to_string());
    Ok(host.edit_config(&loaded, |config| config.node.checkpoint = checkpoint)?)
}

struct JoiningValidator<'a> {
    host: Host<'a>,
    node: &'a Transport,
    chain: &'a ChainGenesis,
    name: Option<MemberName>,
    /// `None` for the minimum.
    bond: Option<u64>,
    on_application: &'a dyn Fn(&Application),
}

impl JoiningValidator<'_> {
    /// Waits for the node, the vote and the money, and registers the validator unless it is registered.
    fn register_when_possible(&self, operator: Option<SecretKey>) -> Result<()> {
        let mut operator = operator;
        let mut reported = String::new();
        let mut has_shown_members = false;
        let mut syncing = None;
        loop {
            let status = self.node.status()?;
            if let Some(id) = status.validator {
                if self.bond.is_some() {
                    let validator = self.node.validator(&id.to_text())?.validator;
                    warn_of_unused_bond(&validator, self.bond);
                }
                return Ok(());
            }
            check_fit_to_register(&status)?;
            let key = operator.as_ref().ok_or_else(no_operator_key)?;
            if matches!(status.sync, SyncStatus::Synced { .. }) {
                syncing = None;
                let is_first_sync = !std::mem::replace(&mut has_shown_members, true);
                if is_first_sync {
                    note(&describe_members(&self.node.members()?));
                }
                self.check_name(key.public().address())?;
                let bond =
                    initial_bond(self.node, self.chain, self.bond, "palisade join INVITATION")?;
                let obstacle = Obstacle::find(self.node, &status, key.public().address(), bond)?;
                // The first warning leaves time to add memory. The vote can take days, in which the models change.
                if is_first_sync || obstacle.is_none() {
                    models::warn_before_bonding(self.host, self.node, self.chain, &status)?;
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
                            note(&printable(&text));
                            if !obstacle.needs_vote() {
                                note(&format!("next: {hint}"));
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
        let members = self.node.members()?.members;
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
            notice(&format!("warning: {text}"));
        }
        let application = Application::sign(&self.chain.id, name, may_validate, operator);
        (self.on_application)(&application);
        Ok(())
    }

    fn register(&self, operator: SecretKey, self_bond: Amount) -> Result<()> {
        let wallet = Wallet::new(operator);
        let members = self.node.members()?;
        if members.access == Access::Members {
            note(&describe_money(&members));
        }
        note(&describe_risks(self.chain, self_bond.0));
        let admin = self.host.frontend.signed_admin_api(Some(&wallet))?;
        let client = self.host.frontend.paying_client(self.chain, &wallet)?;
        let sent = client.transact(&wallet, |nonce| {
            let registrant = Registrant { chain: self.chain.id, operator: wallet.address(), nonce };
            let body = registration::fetch(&admin, &registrant)?;
            let moniker = self.name.as_ref().map_or_else(|| body.moniker.clone(), setup::moniker);
            Ok(TxBody::RegisterValidator(RegisterValidator { moniker, self_bond, ..body }))
        });
        match sent {
            Ok((_, included)) => {
                note(&format!(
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
