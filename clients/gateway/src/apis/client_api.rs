//! The routes under `/client`, on which the Python package is built. Unlike the APIs that the gateway
//! imitates, they have prices, proofs and the SDK's errors. They may change with each release.
//!
//! Whatever reads a file that the caller names, bypasses the spending limits or returns the outputs of
//! another request begins with [`require_private`].

pub(crate) mod check;
pub(crate) mod fault;
mod frame;
pub(crate) mod jobs;
pub(crate) mod models;

use std::sync::Arc;

use palisade_sdk::Client;
use serde::Serialize;
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::calls::request::HttpRequest;
use crate::shared::blocking::on_nodes;
use crate::shared::error::{HttpRefusal, RefusalCode, Result};
use crate::shared::mode::Mode;
use crate::shared::response::HttpResponse;

#[derive(Serialize, ToSchema)]
struct PayingAccount {
    address: String,
}

#[derive(Serialize, ToSchema)]
struct ChainStatus {
    /// The newest checkpoint that follows from the validators' signatures, as `SIZE:ROOT`.
    checkpoint: String,
    /// The largest capacity of any one validator, in hosts. A node reports it, and it is not
    /// proven.
    hosts: u16,
}

/// Name the account that pays
#[utoipa::path(get, path = "/client/account", tag = "Python package",
    responses((status = 200, description = "Its address", body = PayingAccount)))]
pub(crate) async fn account(gateway: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    Ok(HttpResponse::json(&PayingAccount { address: gateway.payer.account().to_string() }))
}

/// Describe the chain
#[utoipa::path(get, path = "/client/status", tag = "Python package",
    responses((status = 200, description = "Its present state", body = ChainStatus)))]
pub(crate) async fn status(gateway: &Arc<Gateway>, _: &HttpRequest) -> Result<HttpResponse> {
    let client = gateway.payer.client().clone();
    on_nodes(move || describe_chain(&client)).await?
}

fn describe_chain(client: &Client) -> Result<HttpResponse> {
    let checkpoint = client.catch_up()?.history().to_string();
    let validators = client.transport().validators().map(|list| list.validators);
    let hosts = validators.iter().flatten().map(|it| it.counted_hosts).max().unwrap_or(1);
    Ok(HttpResponse::json(&ChainStatus { checkpoint, hosts }))
}

/// Refuses an `action` on a shared gateway, and names the `command` that does it instead.
fn require_private(gateway: &Gateway, action: &str, command: &str) -> Result<()> {
    if gateway.mode == Mode::Private {
        return Ok(());
    }
    let text = format!("a shared gateway does not {action}; its owner can run {command}");
    Err(HttpRefusal::new(RefusalCode::PrivateOnly, text))
}
