//! The route `/v1/search`, which finds blocks, transactions, jobs, accounts, validators, evidence
//! and models. The search box of the explorer uses it.

use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_api::id_prefix::{IdRange, LISTED_MAX};
use palisade_api::search::{SearchKind, SearchResult, SearchResults, SearchResultsSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, BlockId, JobId, TxId};

use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/search?q=TEXT`: finds blocks by height; blocks, transactions, jobs, evidence and models
/// by id or id prefix; accounts by address or by the name of their member; validators by id, peer id
/// or a part of their moniker.
/// Returns at most [`LISTED_MAX`] matches of each kind, and does not say whether there are more.
pub(crate) async fn search(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<SearchResults, Problem> {
    let text = request.query.get("q").map_or("", |text| text.trim());
    if text.is_empty() {
        return Err(Problem::new(ErrorCode::ApiBadRequest, "?q=TEXT is missing"));
    }
    let text = text.to_owned();
    let found = run_blocking(move || {
        shared.history.covered(|_| {
            let mut found = find_by_name(&shared, &text);
            if let Ok(range) = IdRange::parse(&text, ErrorCode::ApiBadRequest) {
                found.extend(find_by_id(&shared, &range)?);
            }
            Ok(found)
        })
    });
    let (results, covers) = found.await?;
    Ok(SearchResults { schema: SearchResultsSchema, results, covers })
}

/// Finds a block by height, an account by address or member, and validators by id, peer id or moniker.
fn find_by_name(shared: &ApiState, text: &str) -> Vec<SearchResult> {
    let snapshot = shared.snapshot();
    let mut found: Vec<SearchResult> = Vec::new();
    let height = text.parse().ok();
    let height = height.filter(|height: &u64| (1..=snapshot.height.0).contains(height));
    found.extend(height.map(|height| SearchResult::new(SearchKind::Block, height)));
    let account = text.parse::<Address>().ok();
    let account = account.filter(|address| snapshot.state.accounts.contains(address));
    found.extend(account.map(|address| SearchResult::new(SearchKind::Account, address)));
    let lowercase = text.to_lowercase();
    let member = lowercase.parse().ok().and_then(|name| snapshot.state.members.get(&name));
    found.extend(member.map(|member| SearchResult::new(SearchKind::Account, member.account)));
    // A validator id may be written as `palval1…` (`to_text`) or in hexadecimal (`to_string`).
    let validators = snapshot.state.validators.iter().filter(|(id, row)| {
        id.to_text() == lowercase
            || id.to_string() == lowercase
            || row.peer_id == text
            || row.moniker.to_lowercase().contains(&lowercase)
    });
    let validators =
        validators.map(|(id, _)| SearchResult::new(SearchKind::Validator, id.to_text()));
    found.extend(validators.take(LISTED_MAX));
    found
}

/// Finds objects whose id is in `range`, that is, starts with the searched digits.
fn find_by_id(shared: &ApiState, range: &IdRange) -> Result<Vec<SearchResult>, Problem> {
    let (first, last, index) = (range.first, range.last, shared.history.index());
    let mut found: Vec<SearchResult> = Vec::new();
    let blocks =
        index.blocks_between(&BlockId(first), &BlockId(last), LISTED_MAX).map_err(index_problem)?;
    found.extend(blocks.iter().map(|(id, _)| SearchResult::new(SearchKind::Block, id)));
    let txs = index.txs_between(&TxId(first), &TxId(last), LISTED_MAX).map_err(index_problem)?;
    found.extend(txs.iter().map(|id| SearchResult::new(SearchKind::Transaction, id)));
    let jobs =
        index.jobs_between(&JobId(first), &JobId(last), LISTED_MAX).map_err(index_problem)?;
    found.extend(jobs.iter().map(|id| SearchResult::new(SearchKind::Job, id)));
    let evidence = index.evidence().map_err(index_problem)?;
    let evidence = evidence.iter().filter(|row| range.contains(&row.id.0));
    let evidence = evidence.map(|row| SearchResult::new(SearchKind::Evidence, row.id));
    found.extend(evidence.take(LISTED_MAX));
    let snapshot = shared.snapshot();
    let registered = snapshot.state.models.iter().map(|(root, _)| *root);
    let mut models: BTreeSet<_> = registered.filter(|root| range.contains(root)).collect();
    models.extend(shared.models.stored_in(range, shared.node.storage().blobs()));
    let models = models.iter().map(|root| SearchResult::new(SearchKind::Model, root));
    found.extend(models.take(LISTED_MAX));
    Ok(found)
}
