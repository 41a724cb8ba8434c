//! `palisade chain …`: prints chain state, parameters, blocks and validators. Other commands also
//! use [`key_value_lines`] and [`list_lines`] to print API responses as text.

use anyhow::Result;
use api::amount::format_pal;
use api::{ErrorCode, Exit, printable};
use clap::Subcommand;
use serde_json::Value;

use super::Context;
use super::tx::check_id;
use crate::client::{number, text};

#[derive(Subcommand, Debug)]
pub(crate) enum ChainCommand {
    /// Show height, state root and the distribution of the money supply.
    Show,
    /// Show the consensus parameters from genesis.
    Params,
    /// Show a block, by default the latest.
    Block {
        /// Height of the block, or at least the first 8 digits of its id. A decimal number is read
        /// as a height.
        block: Option<String>,
    },
    /// List all validators with state and stake.
    Validators,
}

pub(crate) fn run(context: &Context, command: &ChainCommand) -> Result<Exit> {
    let node = context.node_client()?;
    let value = match command {
        ChainCommand::Show => node.api.get("/v1/chain")?,
        ChainCommand::Params => node.api.get("/v1/chain/params")?,
        ChainCommand::Block { block: Some(block) } => {
            if block.parse::<u64>().is_err() {
                check_id(block, ErrorCode::BlockUnknown)?;
            }
            node.api.get(&format!("/v1/blocks/{block}"))?
        }
        ChainCommand::Block { block: None } => {
            let height = number(&node.api.status()?, "height");
            node.api.get(&format!("/v1/blocks/{height}"))?
        }
        ChainCommand::Validators => node.api.get("/v1/validators")?,
    };
    context.output.document(&value, || match command {
        ChainCommand::Validators => format_validators(&value),
        _ => key_value_lines(&value),
    });
    Ok(Exit::Ok)
}

/// Formats a JSON object as lines of `key value`.
pub(crate) fn key_value_lines(value: &Value) -> String {
    let members = value.as_object().into_iter().flatten().filter(|(key, _)| *key != "schema");
    let lines = members.map(|(key, value)| match value {
        Value::String(text) => format!("{key:<16} {}", printable(text)),
        Value::Object(_) => {
            let inner = key_value_lines(value);
            let inner: Vec<String> = inner.lines().map(|line| format!("  {line}")).collect();
            format!("{key}\n{}", inner.join("\n"))
        }
        other => format!("{key:<16} {}", printable(&other.to_string())),
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Formats the array at a key as text, a line for each item; `none` if it is empty.
pub(crate) fn list_lines(value: &Value, key: &str, line: impl Fn(&Value) -> String) -> String {
    let items = value[key].as_array().into_iter().flatten();
    let lines: Vec<String> = items.map(line).collect();
    if lines.is_empty() { "none".to_owned() } else { lines.join("\n") }
}

fn format_validators(value: &Value) -> String {
    let rows = value["validators"].as_array().into_iter().flatten();
    rows.map(|row| {
        format!(
            "{:<12} {:<11} {:>14} {}",
            printable(text(row, "moniker")),
            text(row, "state"),
            format_pal(number(row, "stake")),
            text(row, "id")
        )
    })
    .collect::<Vec<_>>()
    .join("\n")
}
