//! `palisade found`: starts a chain with one member, which then invites the others.

use anyhow::Result;
use palisade_api::amount::{format_pal, parse_amount};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::KeyRole;
use palisade_protocol::genesis::{GenesisValidator, founding};
use palisade_protocol::governance::MEMBER_FUNDS;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::units::Amount;

use crate::cmd::chain::genesis::PaceArgs;
use crate::cmd::member::invite;
use crate::cmd::setup::{self, HostArgs, ServiceManager, ValidatorSetup};
use crate::cmd::{net_address, status};
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct FoundArgs {
    /// Name of the chain: a-z, 0-9 and -.
    chain: String,
    #[command(flatten)]
    host: HostArgs,
    #[command(flatten)]
    pace: PaceArgs,
    /// Let anybody with the money validate, submit jobs and get the weights of models.
    #[arg(long)]
    open: bool,
    /// With --open: your account's money besides its bond. No more is ever created. Without --open, you get
    /// what every member gets, and the rest is in a treasury that only votes can pay from.
    #[arg(
        long,
        value_name = "AMOUNT",
        value_parser = parse_amount,
        default_value = "1000000PAL",
        requires = "open"
    )]
    balance: u64,
}

pub(crate) fn run(context: &Context, args: &FoundArgs) -> Result<Exit> {
    let home = &context.home;
    let service = ServiceManager::find(context)?;
    let rules = rules(args)?;
    let is_resumed = home.genesis_file().exists();
    let name = match is_resumed {
        true => founder_name(context, args, &home.chain()?)?,
        false => args.host.name(context)?,
    };
    let address = match args.host.address.clone() {
        None if !home.config_file().exists() => ask_for_address(context, &args.chain)?,
        address => address,
    };
    let mut config = args.host.config(context, &args.chain, address.as_ref())?;
    config.node.moniker = setup::moniker(&name);
    args.host.check(context, &config, &args.chain)?;

    let setup = ValidatorSetup::with_keys(context, service)?;
    if !is_resumed {
        let balance = if args.open { Amount(args.balance) } else { MEMBER_FUNDS };
        home.create(genesis(&setup, rules, &name, balance)?.as_bytes())?;
    }
    let chain = home.chain()?;
    context.output.progress(&format!("{}, hash {}", args.chain, chain.id));
    if args.open {
        context.output.progress(&format!(
            "warning: on an open chain, whoever gets half as much as all bonded stake can make a wrong result \
             final. Until others join, {} are enough for that",
            format_pal(chain.genesis.params.self_bond_min.0)
        ));
    } else if !is_resumed {
        context.output.progress(&format!(
            "{name} starts with {} besides its bond, as every member does. The treasury has {}, from which \
             only a vote of more than two thirds can pay",
            format_pal(MEMBER_FUNDS.0),
            format_pal(chain.genesis.treasury.0)
        ));
    }
    setup.start_node(&chain, &config)?;
    if !is_resumed {
        context.output.progress("a new chain has its first block after a minute");
    }
    match status::wait_until_earning(context, &context.node_client()?)? {
        Some(status) => invite::print(context, &status, &[]),
        None => Ok(Exit::Unavailable),
    }
}

const fn access(args: &FoundArgs) -> Access {
    if args.open { Access::Open } else { Access::Members }
}

/// The rules of the preset `network`, as `palisade chain genesis new` writes them.
fn rules(args: &FoundArgs) -> Result<String> {
    let params = args.pace.apply(Params { access: access(args), ..Params::network() })?;
    let rules = founding::RulesTemplate {
        chain_name: &args.chain,
        time: palisade_clock::wall(),
        protocol: palisade_ledger::PROTOCOL_VERSION,
        reward_pool: params.self_bond_min.share(10, 1),
        params: &params,
    }
    .to_string();
    founding::read_rules(rules.as_bytes())
        .map_err(|error| Problem::new(ErrorCode::Usage, error))?;
    Ok(rules)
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
    context: &Context,
    args: &FoundArgs,
    ChainGenesis { genesis, .. }: &ChainGenesis,
) -> Result<MemberName> {
    let home = context.home.root().display();
    let peer_id = context.home.peer_id()?;
    let is_founder =
        matches!(&genesis.validators[..], [only] if Some(&only.peer_id) == peer_id.as_ref());
    let is_own = is_founder && genesis.chain_name == args.chain;
    if is_own && genesis.params.access != access(args) {
        let earlier = if args.open { "without" } else { "with" };
        let text = format!("{} was founded {earlier} --open", args.chain);
        let hint =
            format!("To go on, repeat the command {earlier} --open. A genesis cannot change.");
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    let ([founder], true) = (&genesis.members[..], is_own) else {
        refuse!(ErrorCode::HomeExists, "{home} belongs to another chain, {}", genesis.chain_name);
    };
    if let Some(name) = args.host.name.as_ref().filter(|name| **name != founder.name) {
        let text = format!("{} was founded by {}, not {name}", args.chain, founder.name);
        let hint = format!(
            "To go on, leave out --name. A genesis cannot change: for another name, stop the node, rename \
             {home}, and found the chain again."
        );
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    let interval = genesis.params.block_interval_ms;
    if args.pace.block_interval.is_some_and(|chosen| chosen != interval) {
        let text = format!("{} was founded with blocks of {}ms", args.chain, interval.0);
        let hint = "To go on, leave out --block-interval. A genesis cannot change.";
        return Err(Problem::new(ErrorCode::HomeExists, text).hint(hint).into());
    }
    Ok(founder.name.clone())
}

/// The first invitation needs an address, and no peer can tell a founder its own.
fn ask_for_address(
    context: &Context,
    chain_name: &str,
) -> Result<Option<net_address::PublicAddress>> {
    if palisade_protocol::genesis::is_local_name(chain_name) {
        return Ok(None);
    }
    let usage =
        |text: String| Problem::new(ErrorCode::Usage, text).hint("Add --address HOST[:PORT].");
    let own = net_address::own_ip().ok_or_else(|| usage("this host has no address".to_owned()))?;
    let question =
        format!("The name or address at which the other members reach this host [{own}]:");
    let answer = Some(setup::ask(context, &question)?).filter(|answer| !answer.is_empty());
    Ok(Some(answer.unwrap_or_else(|| own.to_string()).parse().map_err(usage)?))
}
