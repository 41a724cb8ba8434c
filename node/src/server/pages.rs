//! Route handlers of the explorer, the node's web interface.
//!
//! Most handlers call handlers of the JSON API and render their documents with [`crate::pages`].
//! The pages of a validator and of a block also read the node's history.

use std::sync::Arc;

use api::{ErrorCode, Problem};
use protocol::keys::PublicKey;
use protocol::units::Height;
use serde_json::{Value, json};

use super::api_state::ApiState;
use super::request::{ApiRequest, parse_query};
use super::response::{ApiResponse, ApiResult, IntoResponse};
use super::{
    accounts, audit, blocks, chain, evidence, jobs, models, network, sandbox, search, txs,
    validators,
};
use crate::history::index_problem;
use crate::pages::{self, Asset, Html, Overview, number};

/// Extracts the JSON document from the result of an API handler.
fn document(response: Result<impl IntoResponse, Problem>) -> Result<Value, Problem> {
    match response?.into_response()? {
        ApiResponse::Json(document) | ApiResponse::Status(_, document) => Ok(document),
        other => Err(Problem::new(ErrorCode::Internal, format!("no document: {other:?}"))),
    }
}

/// Renders a page with the status of the chain in its header. `source` is the API path of the JSON
/// that the page shows.
fn page_with_source(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
    title: &str,
    source: &str,
    body: &Html,
) -> ApiResult {
    let status = document(chain::status(shared, request))?;
    Ok(ApiResponse::Page(pages::page(title, source, &status, body)))
}

/// Renders a page whose JSON source has the same path with the prefix `/v1`.
fn page(shared: &Arc<ApiState>, request: &ApiRequest, title: &str, body: &Html) -> ApiResult {
    let source = format!("/v1{}", request.target);
    page_with_source(shared, request, title, &source, body)
}

/// `GET /`: the state of the chain and of this node.
pub(crate) async fn overview(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let status = document(chain::status(&shared, &request))?;
    let body = Overview {
        status: &status,
        blocks: &document(blocks::list(shared.clone(), request.clone()).await)?,
        validators: &document(validators::list(&shared, &request))?,
        jobs: &document(jobs::list(&shared, &request))?,
        slashes: &document(evidence::slashes(&shared, &request))?,
    }
    .show();
    let page = pages::page("Overview", "/v1/status", &status, &body);
    Ok(ApiResponse::Page(page))
}

pub(crate) async fn validator_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = document(validators::list(&shared, &request))?;
    let body = pages::validators::list(&list);
    page(&shared, &request, "Validators", &body)
}

pub(crate) async fn validator(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let validator = document(validators::show(&shared, &request))?;
    let id = validators::validator_id(&request)?;
    let snapshot = shared.snapshot();
    let is_validator_key = |key: &PublicKey| snapshot.state.key_holder(key) == Some(id);
    let signed = shared.history.signed_blocks(is_validator_key);
    let evidence = document(evidence::list(&shared, &request))?;
    let slashes = document(evidence::slashes(&shared, &request))?;
    let body = pages::validators::show(&validator, &signed, &evidence, &slashes);
    page(&shared, &request, "Validator", &body)
}

pub(crate) async fn block_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = document(blocks::list(shared.clone(), request.clone()).await)?;
    page(&shared, &request, "Blocks", &pages::blocks::list(&list))
}

pub(crate) async fn block(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    // The page needs the block as JSON, whatever the `Accept` header asks for.
    let request = ApiRequest { wants_bytes: false, ..request };
    let block = document(blocks::show(shared.clone(), request.clone()).await)?;
    let height = number(&block, "height");
    let set = shared.history.index().validator_set(Height(height)).map_err(index_problem)?;
    let set = set.unwrap_or_default();
    let members = set.members().iter().map(|member| member.id.to_text());
    let members: Vec<String> = members.collect();
    let body = pages::blocks::show(&block, &members);
    page(&shared, &request, "Block", &body)
}

pub(crate) async fn job_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = document(jobs::list(&shared, &request))?;
    page(&shared, &request, "Jobs", &pages::jobs::list(&list))
}

pub(crate) async fn job(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let job = document(jobs::show(&shared, &request))?;
    // A new job may have no events yet, because the chain index lags slightly behind the state.
    let events = document(jobs::events(&shared, &request)).unwrap_or_default();
    page(&shared, &request, "Job", &pages::jobs::show(&job, &events))
}

pub(crate) async fn evidence_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let evidence = document(evidence::list(&shared, &request))?;
    let slashes = document(evidence::slashes(&shared, &request))?;
    let body = pages::evidence::list(&evidence, &slashes);
    page(&shared, &request, "Evidence", &body)
}

pub(crate) async fn evidence_item(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let evidence = document(evidence::show(&shared, &request))?;
    // The block that contains the two conflicting messages may have been pruned.
    let messages = evidence::raw(shared.clone(), request.clone()).await;
    let body = pages::evidence::show(&evidence, &document(messages).unwrap_or_default());
    page(&shared, &request, "Evidence", &body)
}

pub(crate) async fn peers(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let network = document(network::network(&shared, &request))?;
    let peers = document(network::peers(&shared, &request))?;
    let body = pages::network::show(&network, &peers);
    page(&shared, &request, "Network", &body)
}

pub(crate) async fn sandbox_runs(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let sandbox = document(sandbox::sandbox(&shared, &request))?;
    let body = pages::sandbox::show(&sandbox);
    page(&shared, &request, "Sandbox", &body)
}

/// `GET /audit`: the newest records, or those before the index `?before`.
pub(crate) async fn audit_log(shared: Arc<ApiState>, mut request: ApiRequest) -> ApiResult {
    let size = shared.node.storage().audit_size();
    let before = request.query_number("before", size)?.min(size);
    let query = audit::query_before(before, request.page_limit()?);
    request.query = parse_query(&query)?;
    let records = document(audit::records(shared.clone(), request.clone()).await)?;
    let source = format!("/v1/audit/records?{query}");
    let body = pages::audit::show(&records);
    page_with_source(&shared, &request, "Audit log", &source, &body)
}

pub(crate) async fn model_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = document(models::list(shared.clone(), request.clone()).await)?;
    page(&shared, &request, "Models", &pages::models::list(&list))
}

pub(crate) async fn model(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let model = document(models::show(shared.clone(), request.clone()).await)?;
    page(&shared, &request, "Model", &pages::models::show(&model))
}

pub(crate) async fn account(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let account = document(accounts::account(shared.clone(), request.clone()).await)?;
    let txs = document(accounts::txs(shared.clone(), request.clone()).await);
    // `check.sync` means that transactions cannot be listed yet. The balance is still shown.
    let txs = txs.or_else(|problem| match problem.code {
        ErrorCode::CheckSync => Ok(json!({"unavailable": problem.detail})),
        _ => Err(problem),
    })?;
    let body = pages::accounts::account(&account, &txs);
    page(&shared, &request, "Account", &body)
}

pub(crate) async fn transaction(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let tx = document(txs::show(shared.clone(), request.clone()).await)?;
    let body = pages::accounts::transaction(&tx);
    page(&shared, &request, "Transaction", &body)
}

/// `GET /search?q=TEXT`: redirects to the page of the only match, or lists all matches.
pub(crate) async fn search_results(shared: Arc<ApiState>, mut request: ApiRequest) -> ApiResult {
    // HTML forms encode spaces as `+`.
    let text = request.query.remove("q").unwrap_or_default();
    let text = text.replace('+', " ").trim().to_owned();
    let mut found = Value::Null;
    if !text.is_empty() {
        request.query.insert("q".to_owned(), text.clone());
        found = document(search::search(shared.clone(), request.clone()).await)?;
    }
    if let Some([only]) = found["results"].as_array().map(Vec::as_slice) {
        let page = pages::search::page_of(only).to_owned();
        return Ok(ApiResponse::SeeOther(page));
    }
    let body = pages::search::results(&text, &found);
    page(&shared, &request, "Search", &body)
}

/// `GET /docs`: the routes of the API.
pub(crate) async fn docs(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let body = pages::docs::show();
    page_with_source(&shared, &request, "HTTP API", "/openapi.json", &body)
}

/// `GET /assets/{name}`: the style sheet or the script of the pages.
pub(crate) async fn asset(_: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let name = request.path_param(0);
    let asset = Asset::find(name).ok_or_else(|| Problem::new(ErrorCode::ApiNotFound, name))?;
    Ok(ApiResponse::Asset(asset))
}

/// `GET /openapi.json`: the description of this API.
pub(crate) fn openapi(_: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let document = pages::docs::OPENAPI.to_owned();
    Ok(ApiResponse::Text("application/json", document))
}
