//! Requests with untyped responses, for the commands that do not use the types of `api` yet.

use std::sync::Arc;

use anyhow::Result;
use node::home::Chain;
use palisade_sdk::{Inclusion, SignedTx, Transport, Wallet, optional};
use protocol::digest::{ChainId, TxId};
use protocol::keys::SecretKey;
use protocol::tx::TxBody;
use serde_json::{Value, json};

use super::node_client::NodeClient;

#[derive(Debug)]
pub(crate) struct ApiClient(pub(super) Transport);

impl ApiClient {
    pub(crate) fn with_signer(&self, key: Arc<SecretKey>, chain: ChainId) -> Self {
        Self(self.0.signed_by(&Wallet { key }, chain))
    }

    pub(crate) fn status(&self) -> Result<Value> {
        Ok(serde_json::to_value(self.0.status()?)?)
    }

    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        Ok(self.0.get(path)?)
    }

    pub(crate) fn get_optional(&self, path: &str) -> Result<Option<Value>> {
        Ok(optional(self.0.get(path))?)
    }

    pub(crate) fn get_any_status(&self, path: &str) -> Result<(u16, Vec<u8>)> {
        Ok(self.0.get_any_status(path)?)
    }

    pub(crate) fn post(&self, path: &str, body: &[u8]) -> Result<Value> {
        self.post_json(path, &serde_json::from_slice(body)?)
    }

    pub(crate) fn post_json(&self, path: &str, body: &Value) -> Result<Value> {
        Ok(self.0.post(path, body)?)
    }
}

impl NodeClient {
    pub(crate) fn transact(
        &self,
        chain: &Chain,
        wallet: &Wallet,
        mut body: impl FnMut(u64) -> Result<TxBody>,
    ) -> Result<(SignedTx, Value)> {
        let body = |nonce| body(nonce).map_err(|error| node::problem::from_error(&error));
        let (tx, inclusion) = self.client(chain).transact(wallet, body)?;
        Ok((tx, to_json(&inclusion)))
    }

    pub(crate) fn wait_for_inclusion(&self, id: &TxId) -> Result<Value> {
        Ok(to_json(&self.transport.wait_for_inclusion(id)?))
    }
}

fn to_json(inclusion: &Inclusion) -> Value {
    json!({"height": inclusion.height.0, "result": inclusion.result})
}

/// The string field `key` of a JSON object; empty if there is none.
pub(crate) fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// The field `key` of a JSON object, given as a number or a decimal string; 0 if there is none.
pub(crate) fn number(value: &Value, key: &str) -> u64 {
    match value.get(key) {
        Some(Value::String(text)) => text.parse().unwrap_or_default(),
        Some(other) => other.as_u64().unwrap_or_default(),
        None => 0,
    }
}
