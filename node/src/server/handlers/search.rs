//! The route `/v1/search`, which finds blocks, transactions, jobs, accounts, validators, evidence,
//! models and listings. The search box of the explorer uses it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use palisade_api::id_prefix::{IdRange, LISTED_MAX};
use palisade_api::search::{SearchKind, SearchResult, SearchResults, SearchResultsSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_ledger::State;
use palisade_protocol::digest::{Address, BlockId, JobId, TxId};

use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/search?q=TEXT`: finds blocks by height; blocks, transactions, jobs, evidence and models
/// by id or id prefix; accounts by address or by the name of their member; validators by id, peer id
/// or a part of their moniker; listings by a part of their name.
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
        shared.history.query_with_coverage(|_| {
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

/// Finds a block by height, an account by address or member, validators by id, peer id or moniker,
/// and listings.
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
    found.extend(find_listings(&snapshot.state, &lowercase));
    found
}

/// Finds the listing with this name, or else those whose names contain it.
fn find_listings(state: &State, text: &str) -> Vec<SearchResult> {
    if let Ok(name) = text.parse()
        && let Some(row) = state.listings.get(&name)
    {
        return vec![SearchResult::listing(&name, row.model)];
    }
    let matches = state.listings.iter().filter(|(name, _)| name.as_str().contains(text));
    matches.take(LISTED_MAX).map(|(name, row)| SearchResult::listing(name, row.model)).collect()
}

/// Finds objects whose id is in `range`, that is, starts with the searched digits.
fn find_by_id(shared: &ApiState, range: &IdRange) -> Result<Vec<SearchResult>, Problem> {
    let first = range.first;
    let last = range.last;
    let index = shared.history.index();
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
    let stored = shared.node.storage().blobs().models(Bound::Included(first), LISTED_MAX);
    models.extend(stored.into_iter().filter(|root| range.contains(root)));
    let models = models.iter().map(|root| SearchResult::new(SearchKind::Model, root));
    found.extend(models.take(LISTED_MAX));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use palisade_protocol::genesis::GenesisListing;
    use palisade_protocol::params::Access;
    use palisade_protocol::units::TimeMs;

    use super::*;
    use crate::server::test_chain::{genesis, model};

    #[test]
    fn a_listing_is_found_by_its_name_or_a_part_of_it() {
        let mut listed = model(1);
        listed.deposits[0].listed_ms = Some(TimeMs(1));
        let root = listed.model.model_root();
        let listing = |name: &str| GenesisListing {
            name: name.parse().unwrap(),
            model: root,
            time_ms: TimeMs(1),
        };
        let names = ["firm-0.example/credit", "firm-0.example/credit-2", "firm-0.example/spam"];
        let mut genesis = genesis(Access::Members, 4);
        genesis.models = vec![listed];
        genesis.listings = names.map(listing).to_vec();
        let state = State::genesis(&genesis).unwrap();

        let found = |text| -> Vec<String> {
            find_listings(&state, text).into_iter().map(|result| result.id).collect()
        };
        assert_eq!(found("firm-0.example/credit"), names[..1]);
        assert_eq!(found("credit"), names[..2]);
        assert_eq!(found("firm-0.example"), names);
        assert!(found("firm-1.example/credit").is_empty());
        assert_eq!(find_listings(&state, "spam")[0].path, format!("/v1/models/{root}"));
    }
}
