//! Accounts: balance and nonces, and the transactions that concern one.

use std::sync::Arc;

use protocol::digest::{Address, TxId};
use protocol::tx::{KeyKind, TxBody};
use serde_json::{Value, json};
use storage::chain_index::TxPosition;

use super::api_state::ApiState;
use super::blocks::LISTED_BYTES_MAX;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use super::txs::decode_tx;
use crate::panic::run_blocking;
use crate::problem::Problem;

/// `GET /v1/accounts/{address}`: balance, `nonce` on the chain, and `next_nonce`, which also counts
/// pending transactions of this node.
pub(crate) async fn account(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let address: Address = request.parse_param(0, "account.malformed")?;
    let row = shared.snapshot().state.account(&address);
    let next = next_nonce(&shared, address).await.unwrap_or(row.nonce);
    Ok(ApiResponse::Json(json!({
        "schema": "palisade.account/1", "address": address.to_string(),
        "balance": row.balance.to_string(), "nonce": row.nonce, "next_nonce": next,
    })))
}

/// The nonce that the account's next transaction needs, as the mempool sees it.
pub(crate) async fn next_nonce(shared: &ApiState, account: Address) -> Option<u64> {
    shared.node.next_nonce(account).await.ok()
}

/// `GET /v1/accounts/{address}/txs`: the transactions that concern an account, newest first, as far as this node
/// keeps their blocks. It fails rather than return a list with gaps: a client that does not see its payment might
/// send it again.
pub(crate) async fn txs(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let account: Address = request.parse_param(0, "account.malformed")?;
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new("api.bad_request", "?after is not a transaction id"))?;
    let limit = request.page_limit()?;
    let listed = run_blocking(move || list_txs(&shared, &account, after, limit)).await;
    listed.map(ApiResponse::Json)
}

fn list_txs(
    shared: &ApiState,
    account: &Address,
    after: Option<TxId>,
    limit: usize,
) -> Result<Value, Problem> {
    let (history, index) = (&shared.history, shared.history.index());
    history.check_indexed()?;
    let before = match after {
        Some(id) => {
            let tx = index.tx(&id)?;
            let tx = tx.ok_or_else(|| Problem::new("tx.unknown", id))?;
            Some(tx.position())
        }
        None => None,
    };
    let mut found = index.account_txs(account, before, limit.saturating_add(1))?;
    let first = history.first_height();
    found.retain(|tx| tx.height >= first);
    let mut more = found.len() > limit;
    found.truncate(limit);
    let (mut rows, mut read) = (Vec::new(), 0);
    for in_block in found.chunk_by(|a, b| a.height == b.height) {
        let stored = in_block.first().and_then(|tx| history.block(tx.height));
        // The page ends early after enough bytes, or at a block that the disk has lost and peers must send again.
        let Some(stored) = stored.filter(|_| read <= LISTED_BYTES_MAX) else {
            more = true;
            break;
        };
        let txs = stored.block.body.0;
        read += txs.iter().map(Vec::len).sum::<usize>();
        for tx in in_block {
            let bytes = usize::try_from(tx.index).ok().and_then(|at| txs.get(at));
            let row = bytes.map(|bytes| tx_json(shared, *tx, bytes));
            rows.extend(row.transpose()?);
        }
    }
    if rows.is_empty() && more {
        let text = "the block with the next transaction is lost, until a peer sends it again";
        return Err(Problem::new("check.sync", text));
    }
    let next = rows.last().filter(|_| more).map(|row| row["id"].clone());
    Ok(json!({
        "schema": "palisade.account-txs/1", "address": account.to_string(),
        "txs": rows, "after": next,
    }))
}

/// A transaction with its effect on accounts. `error` is the code of the failure, if it had no effect.
fn tx_json(shared: &ApiState, position: TxPosition, bytes: &[u8]) -> Result<Value, Problem> {
    let signed = decode_tx(bytes)?;
    let (id, tx) = (signed.tx_id(&shared.chain.id), &signed.message);
    let included = shared.history.index().tx(&id)?;
    let error = included
        .and_then(|tx| tx.failure)
        .map(|failure| failure.code);
    let is_wallet = tx.key_kind == KeyKind::Wallet;
    let transfer = match &tx.body {
        TxBody::Transfer(transfer) => Some(transfer),
        _ => None,
    };
    Ok(json!({
        "id": id.to_string(), "height": position.height.0, "index": position.index,
        "kind": tx.body.kind().name(),
        "from": is_wallet.then(|| tx.signer.address().to_string()),
        "to": transfer.map(|transfer| transfer.to.to_string()),
        "amount": transfer.map(|transfer| transfer.amount.to_string()),
        "error": error,
    }))
}
