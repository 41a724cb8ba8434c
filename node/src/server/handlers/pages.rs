//! Route handlers of the explorer, the node's web interface.
//!
//! Most handlers call handlers of the JSON API and render their documents with [`crate::pages`].
//! The page of a validator also reads the health checks, and that of a block the node's history.

use std::sync::Arc;

use maud::Markup;
use palisade_api::jobs::Job;
use palisade_api::models::ModelInfo;
use palisade_api::{ErrorCode, Problem};

use super::{
    accounts, blocks, chain, evidence, governance, jobs, members, models, registry, search, txs,
    validators,
};
use crate::pages::{self, Asset, DisplayNames, Overview, shortened};
use crate::server::api_state::ApiState;
use crate::server::health::checks::run_checks;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// Renders a page with the status of the chain in its header. `source` is the API path of the JSON
/// that the page shows.
fn page_with_source(
    shared: &Arc<ApiState>,
    request: &ApiRequest,
    title: &str,
    source: &str,
    body: &Markup,
) -> ApiResult {
    let status = chain::status(shared, request)?;
    Ok(ApiResponse::Page(pages::page(title, source, Some(&status), body)))
}

/// Renders a page whose JSON source has the same path with the prefix `/v1`.
fn page(shared: &Arc<ApiState>, request: &ApiRequest, title: &str, body: &Markup) -> ApiResult {
    let source = format!("/v1{}", request.target);
    page_with_source(shared, request, title, &source, body)
}

/// The names of all validators.
fn validator_names(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<DisplayNames, Problem> {
    Ok(DisplayNames::new(&validators::list(shared, request)?.validators, &[]))
}

/// The models of `jobs`, as far as this node stores them.
async fn models_of(shared: &Arc<ApiState>, jobs: &[Job]) -> Vec<ModelInfo> {
    models::summaries(shared.clone(), jobs.iter().map(|job| job.model_root).collect()).await
}

/// `GET /`: the state of the chain and of this node.
pub(crate) async fn overview(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let status = chain::status(&shared, &request)?;
    let blocks = blocks::list(shared.clone(), request.clone()).await?.blocks;
    let validators = validators::list(&shared, &request)?.validators;
    let jobs = jobs::list(shared.clone(), request.clone()).await?.jobs;
    let names = DisplayNames::new(&validators, &models_of(&shared, &jobs).await);
    let names = names.with_members(&members::list(&shared, &request)?);
    let body = Overview {
        status: &status,
        blocks: &blocks,
        validators: &validators,
        jobs: &jobs,
        slashes: &evidence::slashes(&shared, &request)?.slashes,
        names: &names,
    }
    .show();
    Ok(ApiResponse::Page(pages::page("Overview", "/v1/status", Some(&status), &body)))
}

pub(crate) async fn member_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = members::list(&shared, &request)?;
    let body = pages::members::list(&list, &validator_names(&shared, &request)?);
    page(&shared, &request, "Members", &body)
}

pub(crate) async fn validator_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = validators::list(&shared, &request)?;
    let evidence = evidence::list(&shared, &request)?.evidence;
    let slashes = evidence::slashes(&shared, &request)?.slashes;
    let body = pages::validators::list(&list.validators, &evidence, &slashes);
    page(&shared, &request, "Validators", &body)
}

pub(crate) async fn validator(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let details = validators::show(&shared, &request)?;
    let presence = run_checks(&shared, &shared.snapshot()).presence;
    let votes = presence.and_then(|it| it.votes(&details.validator.id));
    let evidence = evidence::list(&shared, &request)?.evidence;
    let slashes = evidence::slashes(&shared, &request)?.slashes;
    let stopped = details.validator.joining.iter().flat_map(|joining| &joining.models_stopped);
    let stopped = stopped.copied().collect();
    let models = models::summaries(shared.clone(), stopped).await;
    let body = pages::validators::show(&details, votes, &evidence, &slashes, &models);
    page(&shared, &request, &format!("Validator {}", details.validator.label()), &body)
}

pub(crate) async fn proposal_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = governance::proposals(&shared, &request)?;
    let decided = governance::show(&shared, &request)?;
    let snapshot = shared.snapshot();
    let body = pages::governance::list(&decided, &list.proposals, snapshot.state.params());
    page(&shared, &request, "Proposals", &body)
}

pub(crate) async fn proposal(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let details = governance::proposal(&shared, &request)?;
    let names = validator_names(&shared, &request)?;
    let members = members::list(&shared, &request)?;
    let snapshot = shared.snapshot();
    let body = pages::governance::show(&details, snapshot.state.params(), &members, &names);
    page(&shared, &request, &format!("Proposal {}", details.proposal.id), &body)
}

pub(crate) async fn block_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = blocks::list(shared.clone(), request.clone()).await?;
    let names = validator_names(&shared, &request)?;
    let body = pages::blocks::list(&list.blocks, shared.snapshot().height, &names);
    page(&shared, &request, "Blocks", &body)
}

pub(crate) async fn block(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    // The page needs the block as a document, whatever the `Accept` header asks for.
    let request = ApiRequest { wants_bytes: false, ..request };
    let block = blocks::show(shared.clone(), request.clone()).await?.document();
    let block =
        block.ok_or_else(|| Problem::new(ErrorCode::Internal, "no document of the block"))?;
    let checkpoint = shared.history.checkpoint(block.history.size.saturating_add(1)).await.ok();
    let body = pages::blocks::show(&block, checkpoint, &validator_names(&shared, &request)?);
    page(&shared, &request, &format!("Block {}", block.height), &body)
}

/// `GET /verify`: the page that verifies a proof against this node's checkpoint.
pub(crate) async fn verifier(_: Arc<ApiState>, _: ApiRequest) -> ApiResult {
    Ok(ApiResponse::Verifier)
}

pub(crate) async fn job_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = jobs::list(shared.clone(), request.clone()).await?;
    let names = DisplayNames::new(&[], &models_of(&shared, &list.jobs).await);
    let names = names.with_members(&members::list(&shared, &request)?);
    page(
        &shared,
        &request,
        "Jobs",
        &pages::jobs::list(&list, jobs::status_filter(&request)?, &names),
    )
}

pub(crate) async fn job(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let job = jobs::show(shared.clone(), request.clone()).await?;
    // A node that has joined from a snapshot may have the job's record, but none of its events.
    let events = jobs::events(shared.clone(), request.clone()).await;
    let events = events.map(|list| list.events).unwrap_or_default();
    let models = models_of(&shared, std::slice::from_ref(&job)).await;
    let names = DisplayNames::new(&validators::list(&shared, &request)?.validators, &models);
    let names = names.with_members(&members::list(&shared, &request)?);
    let title = format!("Job {}", shortened(&job.id.to_string()));
    page(&shared, &request, &title, &pages::jobs::show(&job, &events, &names))
}

pub(crate) async fn evidence_item(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let evidence = evidence::show(&shared, &request)?.evidence;
    // The block that contains the two conflicting messages may have been pruned.
    let messages = evidence::raw(shared.clone(), request.clone()).await.ok();
    let body =
        pages::evidence::show(&evidence, messages.as_ref(), &validator_names(&shared, &request)?);
    page(&shared, &request, "Evidence", &body)
}

/// `GET /models`: the listings that begin at `?from`, and the models after the root `?after`.
pub(crate) async fn model_list(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let list = models::list(shared.clone(), request.clone()).await?;
    let registry = registry::list(&shared, &request)?;
    let listings = members::listings(&shared, &request)?;
    let listed = listings.listings.iter().map(|listing| listing.model);
    let roots = registry.models.iter().map(|entry| entry.root).chain(listed).collect();
    let names = DisplayNames::new(&[], &models::summaries(shared.clone(), roots).await);
    page(&shared, &request, "Models", &pages::models::list(&listings, &registry, &list, &names))
}

pub(crate) async fn model(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let entry = registry::show(&shared, &request)?;
    let stored = models::summaries(shared.clone(), [entry.root].into()).await;
    let names = DisplayNames::new(&validators::list(&shared, &request)?.validators, &stored);
    let listings = members::listings_of(&shared.snapshot().state, entry.root);
    match models::show(shared.clone(), request.clone()).await {
        Ok(details) => {
            let title = format!("Model {}", details.model.name);
            let body = pages::models::show(&entry, Some(&details), &listings, &names);
            page(&shared, &request, &title, &body)
        }
        // A listing stays for ever, also after its model has been dropped.
        Err(_) if entry.size.is_some() || !listings.is_empty() => {
            let title = format!("Model {}", shortened(&entry.root.to_string()));
            let source = format!("/v1/registry/{}", entry.root);
            let body = pages::models::show(&entry, None, &listings, &names);
            page_with_source(&shared, &request, &title, &source, &body)
        }
        Err(problem) => Err(problem),
    }
}

pub(crate) async fn account(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let account = accounts::account(shared.clone(), request.clone()).await?;
    let names =
        validator_names(&shared, &request)?.with_members(&members::list(&shared, &request)?);
    let body = match accounts::txs(shared.clone(), request.clone()).await {
        Ok(txs) => pages::accounts::account(&account, Ok(&txs), &names),
        // Transactions cannot be listed yet. The balance is still shown.
        Err(problem) if problem.code == ErrorCode::CheckSync => {
            pages::accounts::account(&account, Err(&problem.detail), &names)
        }
        Err(problem) => return Err(problem),
    };
    page(&shared, &request, "Account", &body)
}

pub(crate) async fn transaction(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let tx = txs::show(shared.clone(), request.clone()).await?;
    page(&shared, &request, "Transaction", &pages::accounts::transaction(&tx))
}

/// `GET /search?q=TEXT`: redirects to the page of the only match, or lists all matches.
pub(crate) async fn search_results(shared: Arc<ApiState>, mut request: ApiRequest) -> ApiResult {
    // HTML forms encode spaces as `+`.
    let text = request.query.remove("q").unwrap_or_default();
    let text = text.replace('+', " ").trim().to_owned();
    let mut found = Vec::new();
    if !text.is_empty() {
        request.query.insert("q".to_owned(), text.clone());
        found = search::search(shared.clone(), request.clone()).await?.results;
    }
    if let [only] = found.as_slice() {
        return Ok(ApiResponse::SeeOther(pages::search::page_of(only).to_owned()));
    }
    let names = validator_names(&shared, &request)?;
    let covers = shared.history.covers()?;
    page(&shared, &request, "Search", &pages::search::results(&text, &found, covers, &names))
}

/// `GET /docs`: the routes of the API.
pub(crate) async fn docs(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    page_with_source(&shared, &request, "HTTP API", "/openapi.json", &pages::docs::show())
}

/// `GET /runbooks`: what to do about each alert.
pub(crate) async fn runbooks(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    page_with_source(&shared, &request, "Runbooks", "/v1/status", &pages::runbooks::show())
}

/// `GET /assets/{name}`: the style sheet or the script of the pages.
pub(crate) async fn asset(_: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let name = request.path_param(0);
    let asset = Asset::find(name).ok_or_else(|| Problem::new(ErrorCode::ApiNotFound, name))?;
    Ok(ApiResponse::Asset(asset))
}

/// `GET /openapi.json`: the description of this API.
pub(crate) fn openapi(_: &Arc<ApiState>, _: &ApiRequest) -> ApiResult {
    let document = palisade_api::openapi::json().to_owned();
    Ok(ApiResponse::Text("application/json", document))
}
