//! `/v1/register`: what the register asks for. The register is the [`page`] on which people without a
//! terminal find, print, export and erase decisions.
//!
//! A filter travels in the body, because proxies log addresses and browsers remember them, and an erasure
//! reaches neither. As in [`crate::apis::proofs`], an access is logged before anything is handed out.

pub(crate) mod download;
pub(crate) mod page;
pub(crate) mod search;
pub(crate) mod table;
pub(crate) mod totals;

use std::sync::Arc;

use palisade_records::Filter;
use palisade_records::tokens::TokenRole;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::apis::proofs::{self, ErasedProofs};
use crate::calls::request::HttpRequest;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;
use crate::shared::roles::{ERASERS, READERS, is_allowed};

#[derive(Serialize, ToSchema)]
struct RegisterSession {
    /// The name of the token, as in the access log.
    name: String,
    #[schema(value_type = String)]
    role: TokenRole,
    /// Whether it may search, count, read and export.
    can_read: bool,
    can_erase: bool,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CaseErasure {
    /// The reference of the case.
    reference: String,
}

/// Check a token
///
/// The gateway keeps no session, so this only says what the token allows.
#[utoipa::path(get, path = "/v1/register/session", tag = "Register",
    responses((status = 200, description = "The token is valid", body = RegisterSession)))]
pub(crate) async fn register_session(_: &Arc<Gateway>, http: &HttpRequest) -> Result<HttpResponse> {
    let role = http.role();
    Ok(HttpResponse::json(&RegisterSession {
        name: http.actor().name,
        role,
        can_read: is_allowed(role, READERS),
        can_erase: is_allowed(role, ERASERS),
    }))
}

/// Erase a case
///
/// It erases all records with this reference, and waits for a job with it that is still running.
#[utoipa::path(post, path = "/v1/register/erase", tag = "Register", request_body = CaseErasure,
    responses((status = 200, description = "The requests and their responses are erased", body = ErasedProofs)))]
pub(crate) async fn register_erase(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    case: CaseErasure,
) -> Result<HttpResponse> {
    let filter = Filter { reference: Some(case.reference), ..Filter::default() };
    let erased = proofs::erase(gateway, http, filter).await?;
    Ok(HttpResponse::json(&ErasedProofs { erased }))
}
