//! Client of the admin API, for CLI commands.
//!
//! By default it uses the unix socket in the node's home directory. With `--admin-api` it connects
//! to a node on another host over TLS, with the client certificate from `--cert`.

use anyhow::Result;
use palisade_api::admin::CHANGE_RESPONSE_TIMEOUT;
use palisade_api::{ErrorCode, Problem};
use palisade_sdk::{Timeouts, Wallet, admin_socket};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::global_options::Global;
use crate::shared_options::SharedOption;

/// Sends a `POST` request with a JSON body. A request over TLS is signed by `signer`, or by the
/// user's wallet if `signer` is `None`.
pub(crate) fn post<T: DeserializeOwned>(
    context: &Context,
    signer: Option<&Wallet>,
    path: &str,
    body: &impl Serialize,
) -> Result<T> {
    let Some(node) = remote_node(context)? else {
        return Ok(admin_socket::post(&context.home.admin_socket(), path, body)?);
    };
    let chain = node.chain()?;
    let signer = match signer {
        Some(signer) => signer.clone(),
        None => node.wallet(&chain)?,
    };
    Ok(node.transport.signed_by(&signer, chain.id).post(path, body).map_err(with_remote_hint)?)
}

/// Sends a `GET` request and parses the JSON response.
pub(crate) fn get<T: DeserializeOwned>(context: &Context, path: &str) -> Result<T> {
    match remote_node(context)? {
        Some(node) => Ok(node.transport.get(path).map_err(with_remote_hint)?),
        None => Ok(admin_socket::get(&context.home.admin_socket(), path)?),
    }
}

/// The error for a response of the admin API that no correct node sends.
pub(crate) fn false_response(detail: impl std::fmt::Display) -> Problem {
    Problem::new(ErrorCode::ApiBadRequest, detail)
        .hint("The node is faulty or runs another release. Check its host before you try again.")
}

/// A client for the admin listener that `--admin-api` names; `None` without that option.
fn remote_node(context: &Context) -> Result<Option<NodeClient>> {
    let global = &context.global;
    global.check_help_lists(SharedOption::AdminApi);
    if global.admin_api.is_none() {
        return Ok(None);
    }
    if global.cert.is_none() {
        let problem = Problem::new(ErrorCode::Usage, "--admin-api needs --cert");
        let hint = "Create a certificate on the node's host: palisade node certs --client operator";
        return Err(problem.hint(hint).into());
    }
    let global = Global { api: global.admin_api.clone(), ..global.clone() };
    let timeouts = Timeouts { answer: CHANGE_RESPONSE_TIMEOUT, ..Timeouts::default() };
    NodeClient::with_timeouts(&global, &context.home, timeouts).map(Some)
}

/// Replaces the default hint of an error, which is written for the public API, with advice for the
/// remote admin listener.
fn with_remote_hint(problem: Problem) -> Problem {
    let hint = match problem.code {
        // The node closes connections with a certificate that it does not accept.
        ErrorCode::ApiUnreachable => {
            "Check the node's api.admin_listen and its firewall. --cert must be issued by the node's own CA and \
             expires after 90 days. Create a new one with palisade node certs --client operator"
        }
        ErrorCode::AuthRole => {
            "Changes need an operator's certificate, and the node's api.operators must list the signing key: \
             palisade --output json keys list"
        }
        _ => return problem,
    };
    problem.hint(hint)
}
