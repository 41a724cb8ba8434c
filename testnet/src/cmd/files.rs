//! `testnet env` and `testnet status --accounts`, which print what the files of a testnet contain.

use anyhow::Result;

use super::print_document;
use crate::cli::{Context, NetArgs};
use crate::error;
use crate::files::{Accounts, NetDir};
use crate::supervisor::GatewayReport;

pub(crate) fn env(net_args: &NetArgs, context: &Context) -> Result<()> {
    let gateway = NetDir::of(&net_args.name)?.endpoints()?.gateway.ok_or_else(|| {
        error::unavailable(
            format!("testnet `{}` runs without a gateway", net_args.name),
            "run `palisade testnet down`, then `palisade testnet up` without --no-gateway",
        )
    })?;
    let document = std::collections::BTreeMap::from(variables(&gateway));
    print_document(context, &document, || exports(&gateway).join("\n"))
}

fn variables(gateway: &GatewayReport) -> [(&'static str, String); 2] {
    [
        ("OPENAI_BASE_URL", format!("{}/v1", gateway.url)),
        ("OPENAI_API_KEY", gateway.token.0.clone()),
    ]
}

/// The shell commands that point OpenAI's clients at the gateway.
pub(super) fn exports(gateway: &GatewayReport) -> [String; 2] {
    variables(gateway).map(|(name, value)| {
        if value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b":/.".contains(&byte)) {
            format!("export {name}={value}")
        } else {
            format!("export {name}='{}'", value.replace('\'', r"'\''"))
        }
    })
}

pub(crate) fn accounts(net_args: &NetArgs, context: &Context) -> Result<()> {
    let found: Option<Accounts> = NetDir::of(&net_args.name)?.read("accounts.json")?;
    let accounts = found.ok_or_else(|| {
        error::not_found(
            format!("no testnet `{}`", net_args.name),
            "`palisade testnet up` creates one",
        )
    })?;
    print_document(context, &accounts, || {
        let row = |account: &crate::files::AccountEntry| {
            format!("{:<18} {}  {}", account.name, account.address, account.path)
        };
        let mut rows: Vec<String> = accounts.accounts.iter().map(row).collect();
        rows.push("DEV ONLY — publicly known keys".to_owned());
        rows.join("\n")
    })
}
