//! Starts a chain. [`found`] does all of it for one founder, who then invites the others. Several founders agree
//! on [`rules`], and each contributes an [`entry`] to the genesis.

pub mod entry;
pub mod rules;
pub mod takeover;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::KeyRole;
use palisade_protocol::genesis::{GenesisValidator, founding};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::{Amount, TimeMs};
use palisade_terminal::note;

use crate::address;
use crate::health::{Goal, WaitOutcome, wait_until};
use crate::host::Host;
use crate::service::ServiceManager;
use crate::setup::{self, HostOptions, ValidatorSetup};

/// What a founder chooses.
#[derive(Debug)]
pub struct FoundOptions {
    pub chain_name: String,
    pub host: HostOptions,
    pub access: Access,
    /// `None` for the shortest that the chain allows.
    pub block_interval: Option<TimeMs>,
    /// The founder's money besides its bond.
    pub balance: Amount,
}

/// Creates the keys and the genesis, starts the node, and waits until its validator earns. It can be interrupted
/// and repeated.
pub fn found(
    host: Host<'_>,
    service: ServiceManager,
    options: &FoundOptions,
) -> Result<WaitOutcome> {
    let home = host.home;
    let preset = Params { access: options.access, ..Params::network() };
    let params = rules::with_interval(preset, options.block_interval)?;
    let rules = rules::template(&options.chain_name, &params, None);
    founding::read_rules(rules.as_bytes())
        .map_err(|error| Problem::new(ErrorCode::Usage, error))?;
    let is_resumed = home.genesis_file().exists();
    let name = match is_resumed {
        true => founder_name(host, options, &home.chain()?)?,
        false => options.host.name(host)?,
    };
    let address = match options.host.address.clone() {
        None if !home.config_file().exists() => ask_for_address(host, &options.chain_name)?,
        address => address,
    };
    let mut config = options.host.config(&options.chain_name, address.as_ref())?;
    config.node.moniker = setup::moniker(&name);
    options.host.check(host, &config, &options.chain_name)?;

    let setup = ValidatorSetup::with_keys(host, service)?;
    if !is_resumed {
        home.create(genesis(&setup, rules, &name, options.balance)?.as_bytes())?;
    }
    let chain = home.chain()?;
    note(&format!("{}, hash {}", options.chain_name, chain.id));
    if options.access == Access::Open {
        note(&format!(
            "warning: on an open chain, whoever gets half as much as all bonded stake can make a wrong result \
             final. Until others join, {} are enough for that",
            format_pal(chain.genesis.params.self_bond_min.0)
        ));
    } else if !is_resumed {
        note(&format!(
            "{name} starts with {} besides its bond, as every member does. The treasury has {}, from which \
             only a vote of more than two thirds can pay",
            format_pal(options.balance.0),
            format_pal(chain.genesis.treasury.0)
        ));
    }
    setup.start_node(&chain, &config)?;
    if !is_resumed {
        note("a new chain has its first block after a minute");
    }
    wait_until(host, Goal::Earning)
}

fn genesis(
    setup: &ValidatorSetup<'_>,
    rules: String,
    name: &MemberName,
    balance: Amount,
) -> Result<String> {
    let Some(operator) = setup.operator.as_ref().map(|key| key.public().address()) else {
        let problem = Problem::new(ErrorCode::KeyUnknown, "this home has no operator key");
        return Err(problem.hint("palisade keys new --role operator").into());
    };
    let founder = GenesisValidator {
        moniker: setup::moniker(name),
        operator,
        consensus_pk: setup.public_key(KeyRole::Consensus)?,
        session_pk: setup.public_key(KeyRole::Session)?,
        peer_id: palisade_home::peer_id::of(&setup.public_key(KeyRole::Peer)?),
        self_bond: Params::network().self_bond_min,
        payout: None,
    };
    let rules = rules
        + &format!("[[account]]\naddress = \"{operator}\"\nbalance = {}\n", balance.0)
        + &format!(
            "[[member]]\nname = \"{name}\"\naccount = \"{operator}\"\nmay_validate = true\n"
        );
    let genesis = founding::build_genesis(rules.as_bytes(), vec![founder]);
    Ok(genesis.map_err(|error| Problem::new(ErrorCode::Usage, error))?.to_toml())
}

/// The founder's name in a genesis. Fails unless an earlier run of the same command has made that.
fn founder_name(
    host: Host<'_>,
    options: &FoundOptions,
    ChainGenesis { genesis, .. }: &ChainGenesis,
) -> Result<MemberName> {
    let home = host.home.root().display();
    let peer_id = host.home.peer_id()?;
    let is_founder =
        matches!(&genesis.validators[..], [only] if Some(&only.peer_id) == peer_id.as_ref());
    let is_own = is_founder && genesis.chain_name == options.chain_name;
    if is_own && genesis.params.access != options.access {
        let earlier = if options.access == Access::Open { "without" } else { "with" };
        let text = format!("{} was founded {earlier} --open", options.chain_name);
        let hint =
            format!("To go on, repeat the command {earlier} --open. A genesis cannot change.");
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    let ([founder], true) = (&genesis.members[..], is_own) else {
        refuse!(ErrorCode::HomeExists, "{home} belongs to another chain, {}", genesis.chain_name);
    };
    if let Some(name) = options.host.name.as_ref().filter(|name| **name != founder.name) {
        let text = format!("{} was founded by {}, not {name}", options.chain_name, founder.name);
        let hint = format!(
            "To go on, leave out --name. A genesis cannot change: for another name, stop the node, rename \
             {home}, and found the chain again."
        );
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    let interval = genesis.params.block_interval_ms;
    if options.block_interval.is_some_and(|chosen| chosen != interval) {
        let text = format!("{} was founded with blocks of {}ms", options.chain_name, interval.0);
        let hint = "To go on, leave out --block-interval. A genesis cannot change.";
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    Ok(founder.name.clone())
}

/// The first invitation needs an address, and no peer can tell a founder its own.
fn ask_for_address(host: Host<'_>, chain_name: &str) -> Result<Option<address::PublicAddress>> {
    if palisade_protocol::genesis::is_local_name(chain_name) {
        return Ok(None);
    }
    let usage =
        |text: String| Problem::new(ErrorCode::Usage, text).hint("Add --address HOST[:PORT].");
    let own = address::own_ip().ok_or_else(|| usage("this host has no address".to_owned()))?;
    let question =
        format!("The name or address at which the other members reach this host [{own}]:");
    let answer = Some(host.frontend.ask(&question)?).filter(|answer| !answer.is_empty());
    Ok(Some(answer.unwrap_or_else(|| own.to_string()).parse().map_err(usage)?))
}
