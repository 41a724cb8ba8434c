//! The summary that `palisade chain genesis build` and `check` print, so that the founders (the genesis
//! validators) can review stakes, balances and start time before the chain starts.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{Exit, printable};
use palisade_clock::timestamp::rfc3339;
use palisade_keystore::{KeyRole, file};
use palisade_operating::founding::takeover;
use palisade_protocol::digest::Address;
use palisade_protocol::genesis::{Genesis, GenesisAccount, founding};
use palisade_protocol::params::Access;
use palisade_protocol::units::Amount;
use serde::Serialize;

use crate::context::Context;
use crate::output::as_text;

/// Maximum number of accounts in the text output.
const SHOWN_ACCOUNTS_MAX: usize = 20;
/// Tolerated clock difference before a genesis time counts as being in the future.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

#[derive(Serialize)]
struct Summary<'a> {
    schema: &'static str,
    file: String,
    chain_id: String,
    chain_name: &'a str,
    time: String,
    access: &'static str,
    founders: Vec<FounderRow<'a>>,
    members: Vec<MemberRow<'a>>,
    /// The number of listings, which only a successor has.
    listings: usize,
    /// The number of registered models, which only a successor has.
    models: usize,
    /// The money that is locked for these models.
    #[serde(serialize_with = "as_text")]
    deposits: Amount,
    accounts: Vec<AccountRow>,
    #[serde(serialize_with = "as_text")]
    treasury: Amount,
    #[serde(serialize_with = "as_text")]
    supply: Amount,
    block_interval_ms: u64,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct FounderRow<'a> {
    moniker: &'a str,
    member: Option<&'a str>,
    #[serde(serialize_with = "as_text")]
    operator: Address,
    #[serde(serialize_with = "as_text")]
    stake: Amount,
    peer_id: &'a str,
    /// Its share of the voting power, which is not that of the stake where only members validate.
    percent: u128,
    can_stop_blocks: bool,
    /// Whether this home has the founder's consensus key.
    here: bool,
}

impl FounderRow<'_> {
    fn name(&self) -> String {
        printable(self.member.unwrap_or(self.moniker))
    }
}

#[derive(Serialize)]
struct MemberRow<'a> {
    name: &'a str,
    #[serde(serialize_with = "as_text")]
    account: Address,
    may_validate: bool,
    wallets: Vec<String>,
}

#[derive(Serialize)]
struct AccountRow {
    #[serde(serialize_with = "as_text")]
    address: Address,
    #[serde(serialize_with = "as_text")]
    balance: Amount,
}

/// Prints the summary. Its text ends with the step `next`.
pub(super) fn print_summary(
    context: &Context,
    genesis: &Genesis,
    path: &Path,
    next: &str,
) -> Result<Exit> {
    let supply = genesis.supply()?;
    let params = &genesis.params;
    let total_power: u64 = genesis.validators.iter().map(|founder| founder.power(params).0).sum();
    let own_keys: Vec<String> = file::list(&context.home.keys_dir())?
        .into_iter()
        .filter(|key| key.label.role == KeyRole::Consensus)
        .map(|key| key.label.public_key)
        .collect();
    let founders = genesis
        .validators
        .iter()
        .map(|founder| FounderRow {
            moniker: &founder.moniker,
            member: genesis.member_with_account(&founder.operator).map(|it| it.name.as_str()),
            operator: founder.operator,
            stake: founder.self_bond,
            peer_id: &founder.peer_id,
            percent: u128::from(founder.power(params).0) * 100 / u128::from(total_power.max(1)),
            // Blocks need votes with more than two thirds of the power.
            can_stop_blocks: u128::from(founder.power(params).0) * 3 >= u128::from(total_power),
            here: own_keys.contains(&founder.consensus_pk.to_string()),
        })
        .collect();
    // All founders get the same balance by default. List their accounts only if they have another.
    let founder_balance = founding::founder_balance(&genesis.params);
    let mut accounts: Vec<AccountRow> = genesis
        .accounts
        .iter()
        .filter(|account| account.balance != founder_balance || !is_founder(genesis, account))
        .map(|account| AccountRow { address: account.address, balance: account.balance })
        .collect();
    accounts.sort_by_key(|account| Reverse(account.balance));
    let members = genesis.members.iter().map(|member| MemberRow {
        name: member.name.as_str(),
        account: member.account,
        may_validate: member.may_validate,
        wallets: member.wallets.iter().map(Address::to_string).collect(),
    });
    let deposits = genesis.models.iter().flat_map(|model| &model.deposits);
    let mut warnings = Vec::from_iter(takeover::risk(genesis));
    if genesis.time_ms.0.saturating_sub(palisade_clock::wall().0) > CLOCK_TOLERANCE_MS {
        warnings.push("the start is in the future, and no block comes before it".to_owned());
    }
    let document = Summary {
        schema: "palisade.genesis/1",
        file: path.display().to_string(),
        chain_id: genesis.chain_id.to_string(),
        chain_name: &genesis.chain_name,
        time: rfc3339(genesis.time_ms.0 / 1_000),
        access: params.access.name(),
        founders,
        members: members.collect(),
        listings: genesis.listings.len(),
        models: genesis.models.len(),
        deposits: deposits.fold(Amount::ZERO, |sum, deposit| sum.saturating_add(deposit.amount)),
        accounts,
        treasury: genesis.treasury,
        supply,
        block_interval_ms: params.block_interval_ms.0,
        warnings,
    };
    context.output.document(&document, || format!("{}\nnext: {next}", to_text(genesis, &document)));
    Ok(Exit::Ok)
}

fn is_founder(genesis: &Genesis, account: &GenesisAccount) -> bool {
    genesis.validators.iter().any(|founder| founder.operator == account.address)
}

fn to_text(genesis: &Genesis, summary: &Summary<'_>) -> String {
    let mut lines = vec![
        format!("{}, hash {}", genesis.chain_name, genesis.chain_id),
        format!(
            "starts {}: {} founders, a block every {} ms, supply {}",
            summary.time,
            genesis.validators.len(),
            genesis.params.block_interval_ms,
            format_pal(summary.supply.0),
        ),
    ];
    lines.push(match genesis.params.access {
        Access::Members => {
            "access: only members, whose validators have equal voting power".to_owned()
        }
        Access::Open => "access: open to anybody with money; voting power follows stake".to_owned(),
    });
    lines.extend(founder_lines(&summary.founders));
    if !summary.members.is_empty() {
        lines.push(format!("{} members, {} listings", summary.members.len(), summary.listings));
        lines.extend(summary.members.iter().map(member_line));
    }
    if summary.models > 0 {
        let deposits = format_pal(summary.deposits.0);
        lines.push(format!("{} models, with deposits of {deposits}", summary.models));
    }
    if genesis.params.access == Access::Members {
        let treasury = format_pal(summary.treasury.0);
        lines.push(format!("treasury {treasury}, from which only a vote can pay"));
    }
    if !summary.accounts.is_empty() {
        lines.push("money that is not bonded".to_owned());
        lines.extend(account_lines(&summary.accounts));
    }
    lines.extend(summary.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.join("\n")
}

/// The step after a new genesis. `entries` are the entry files that it was built from, if known.
pub(super) fn init_step(genesis: &Genesis, path: &Path, entries: &[PathBuf]) -> String {
    let entry_args: String = match entries {
        [] => " ENTRY...".to_owned(),
        entries => entries.iter().map(|path| format!(" {}", path.display())).collect(),
    };
    // A node listens on loopback by default, which is all that local chains allow.
    let listen = if genesis.is_local() { "" } else { " --listen 0.0.0.0:8640" };
    let port = if genesis.is_local() { "" } else { ", with the port of its entry" };
    format!(
        "compare the hash with the other founders; then each runs on its own host{port}\n  palisade init --chain {} \
         --genesis-hash {} --role validator{listen} --entries{entry_args}",
        printable(&path.display().to_string()),
        genesis.chain_id
    )
}

/// Lines with the voting power of each founder, and whether it alone can stop the chain.
fn founder_lines(rows: &[FounderRow<'_>]) -> Vec<String> {
    let line = |row: &FounderRow<'_>| {
        let name = row.name();
        let stake = format_pal(row.stake.0);
        let here = if row.here { "  (this home)" } else { "" };
        format!("  {name:<16} {stake:>14}, {} % of the power  {}{here}", row.percent, row.operator)
    };
    let mut lines: Vec<String> = rows.iter().map(line).collect();
    let names: Vec<String> =
        rows.iter().filter(|row| row.can_stop_blocks).map(FounderRow::name).collect();
    if !names.is_empty() {
        let names = names.join(", ");
        lines
            .push(format!("no block is committed while any of these founders is offline: {names}"));
    }
    lines
}

fn member_line(row: &MemberRow<'_>) -> String {
    let role = if row.may_validate { "may validate" } else { "client" };
    let wallets =
        row.wallets.iter().map(|wallet| format!("\n  {:<16} {:>14}  {wallet}", "", "wallet"));
    format!("  {:<16} {role:>14}  {}{}", row.name, row.account, wallets.collect::<String>())
}

fn account_lines(rows: &[AccountRow]) -> Vec<String> {
    let line = |row: &AccountRow| {
        let balance = format_pal(row.balance.0);
        let address = row.address;
        format!("  {:<16} {balance:>14}  {address}", "account")
    };
    let mut lines: Vec<String> = rows.iter().take(SHOWN_ACCOUNTS_MAX).map(line).collect();
    if rows.len() > SHOWN_ACCOUNTS_MAX {
        let more = rows.len() - SHOWN_ACCOUNTS_MAX;
        lines.push(format!("  and {more} smaller accounts; --output json has all"));
    }
    lines
}
