//! The accounts that arguments name.

use anyhow::Result;
use palisade_api::amount::parse_amount;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_keystore::dev;
use palisade_protocol::digest::Address;
use palisade_protocol::text::TextError;

use crate::client::node_client::NodeClient;

/// Parses an address or the name of a development account (a publicly known key of local test
/// chains, such as `client-0`). `None` selects the user's own account.
pub(crate) fn address_of(node: &NodeClient, account: Option<&str>) -> Result<Address> {
    let Some(account) = account else {
        return node.account_address(&node.chain()?);
    };
    if let Some(index) = dev::wallet_index(account) {
        if !node.chain()?.genesis.is_local() {
            refuse!(ErrorCode::KeyDev, "{account} on a chain that is not local");
        }
        return Ok(dev::wallet(index)?.public().address());
    }
    account.parse().map_err(|error| {
        let why = match error {
            TextError::Prefix { .. } => format!("is not the address of an account: {error}"),
            _ if account.starts_with("pal1") => "is mistyped or incomplete".to_owned(),
            _ if parse_amount(account).is_ok() => {
                "is an amount, but an account belongs here".to_owned()
            }
            _ => "is neither an address nor a development account such as client-1".to_owned(),
        };
        Problem::new(ErrorCode::AccountMalformed, format!("{account} {why}")).into()
    })
}
