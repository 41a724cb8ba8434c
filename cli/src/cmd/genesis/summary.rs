//! The summary that `palisade genesis build` and `check` print, so that the founders (the genesis
//! validators) can review stakes, balances and start time before the chain starts.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use anyhow::Result;
use api::amount::format_pal;
use api::{Exit, printable};
use keystore::{KeyRole, file};
use node::clock::{rfc3339, unix_millis};
use protocol::genesis::{Genesis, GenesisAccount, founding};
use serde_json::{Value, json};

use super::Context;

/// Maximum number of accounts in the text output.
const SHOWN_ACCOUNTS_MAX: usize = 20;
/// Tolerated clock difference before a genesis time counts as being in the future.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// Prints the summary. `entries` are the entry files that the genesis was built from, if known.
pub(super) fn print_summary(
    context: &Context,
    genesis: &Genesis,
    path: &Path,
    entries: &[PathBuf],
) -> Result<Exit> {
    let supply = genesis.supply()?;
    let total_stake: u64 = genesis.validators.iter().map(|founder| founder.self_bond.0).sum();
    let own_keys: Vec<String> = file::list(&context.home.keys_dir())?
        .into_iter()
        .filter(|key| key.label.role == KeyRole::Consensus)
        .map(|key| key.label.public_key)
        .collect();
    let founders: Vec<Value> = genesis
        .validators
        .iter()
        .map(|founder| {
            json!({
                "moniker": founder.moniker, "operator": founder.operator.to_string(),
                "stake": founder.self_bond.0.to_string(), "peer_id": founder.peer_id,
                "percent": u128::from(founder.self_bond.0) * 100 / u128::from(total_stake.max(1)),
                // Blocks need votes with more than two thirds of the stake.
                "can_stop_blocks": u128::from(founder.self_bond.0) * 3 >= u128::from(total_stake),
                "here": own_keys.contains(&founder.consensus_pk.to_string()),
            })
        })
        .collect();
    // Founders get a small balance for fees by default. List their accounts only if they have more.
    let founder_balance = founding::founder_balance(&genesis.params);
    let mut accounts: Vec<&GenesisAccount> = genesis.accounts.iter().collect();
    accounts.retain(|account| account.balance > founder_balance || !is_founder(genesis, account));
    accounts.sort_by_key(|account| Reverse(account.balance));
    let accounts: Vec<Value> = accounts
        .iter()
        .map(|account| json!({"address": account.address.to_string(), "balance": account.balance.0.to_string()}))
        .collect();
    let document = json!({
        "schema": "palisade.genesis/1", "file": path.display().to_string(),
        "chain_id": genesis.chain_id.to_string(), "chain_name": genesis.chain_name,
        "time": rfc3339(genesis.time_ms.0 / 1_000), "founders": founders, "accounts": accounts, "supply": supply.0.to_string(),
        "committee": genesis.params.k, "block_interval_ms": genesis.params.block_interval_ms.0,
    });
    context.output.document(&document, || to_text(genesis, &document, entries));
    Ok(Exit::Ok)
}

fn is_founder(genesis: &Genesis, account: &GenesisAccount) -> bool {
    let mut founders = genesis.validators.iter();
    founders.any(|founder| founder.operator == account.address)
}

fn to_text(genesis: &Genesis, document: &Value, entries: &[PathBuf]) -> String {
    let mut lines = vec![
        format!("{}, hash {}", genesis.chain_name, genesis.chain_id),
        format!(
            "starts {}: {} founders, committees of {}, a block every {} ms, supply {}",
            text(&document["time"]),
            genesis.validators.len(),
            genesis.params.k,
            genesis.params.block_interval_ms,
            format_pal(genesis.supply().unwrap_or_default().0),
        ),
    ];
    let rows = |key: &str| document[key].as_array().cloned().unwrap_or_default();
    lines.extend(founder_lines(&rows("founders")));
    lines.extend(account_lines(&rows("accounts")));
    let ahead_ms = genesis.time_ms.0.saturating_sub(unix_millis());
    if ahead_ms > CLOCK_TOLERANCE_MS {
        let warning = "warning: the start is in the future, and no block comes before it";
        lines.push(warning.to_owned());
    }
    let entry_args: String = match entries {
        [] => " ENTRY...".to_owned(),
        entries => entries.iter().map(|path| format!(" {}", path.display())).collect(),
    };
    // A node listens on loopback by default, which is all that local chains allow.
    let listen = match genesis.is_local() {
        true => "",
        false => " --listen /ip4/0.0.0.0/udp/8640/quic-v1",
    };
    lines.push(format!(
        "next: compare the hash with the other founders; then each runs on its own host\n  palisade init --chain {} \
         --genesis-hash {} --role validator{listen} --entries{entry_args}",
        text(&document["file"]),
        genesis.chain_id
    ));
    lines.join("\n")
}

fn text(value: &Value) -> String {
    printable(value.as_str().unwrap_or_default())
}

fn amount(value: &Value) -> String {
    format_pal(text(value).parse().unwrap_or_default())
}

/// Lines with the voting power of each founder, and whether it alone can stop the chain.
fn founder_lines(rows: &[Value]) -> Vec<String> {
    let line = |row: &Value| {
        let here = match row["here"] == true {
            true => "  (this home)",
            false => "",
        };
        format!(
            "  {:<16} {:>14} {:>3} %  {}{here}",
            text(&row["moniker"]),
            amount(&row["stake"]),
            row["percent"],
            text(&row["operator"])
        )
    };
    let mut lines: Vec<String> = rows.iter().map(line).collect();
    let indispensable = rows.iter().filter(|row| row["can_stop_blocks"] == true);
    let names: Vec<String> = indispensable.map(|row| text(&row["moniker"])).collect();
    if !names.is_empty() {
        let names = names.join(", ");
        lines
            .push(format!("no block is committed while any of these founders is offline: {names}"));
    }
    lines
}

fn account_lines(rows: &[Value]) -> Vec<String> {
    let line = |row: &Value| {
        let (balance, address) = (amount(&row["balance"]), text(&row["address"]));
        format!("  {:<16} {balance:>14}        {address}", "account")
    };
    let mut lines: Vec<String> = rows.iter().take(SHOWN_ACCOUNTS_MAX).map(line).collect();
    if rows.len() > SHOWN_ACCOUNTS_MAX {
        let more = rows.len() - SHOWN_ACCOUNTS_MAX;
        lines.push(format!("  and {more} smaller accounts; --output json has all"));
    }
    lines
}
