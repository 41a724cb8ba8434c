//! Routes for an account: its balance and nonce with their proof, and the list of its transactions.

use std::sync::Arc;

use palisade_api::accounts::{
    Account, AccountSchema, AccountTransaction, AccountTransactionList,
    AccountTransactionListSchema,
};
use palisade_api::history::StateProof;
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{Address, TxId};
use palisade_protocol::tx::{KeyKind, TxBody};
use palisade_storage::chain_index::TxPosition;

use super::blocks::LISTED_BYTES_MAX;
use super::txs::decode_tx;
use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

/// `GET /v1/accounts/{address}`: balance, `nonce` on the chain, and `next_nonce`, which also counts
/// pending transactions of this node.
pub(crate) async fn account(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<Account, Problem> {
    let address: Address = request.parse_param(0, ErrorCode::AccountMalformed)?;
    let account = shared.snapshot().state.account(&address);
    let next = next_nonce(&shared, address).await.unwrap_or(account.nonce);
    Ok(Account {
        schema: AccountSchema,
        address,
        balance: account.balance,
        nonce: account.nonce,
        next_nonce: next,
    })
}

/// `GET /v1/accounts/{address}/proof`: the account under the state root of the newest header.
pub(crate) async fn proof(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<StateProof, Problem> {
    let address: Address = request.parse_param(0, ErrorCode::AccountMalformed)?;
    shared.history.prove(|state| state.prove_account(&address)).await
}

/// The nonce that the account's next transaction needs, as the mempool sees it; `None` if the
/// node is stopping.
pub(crate) async fn next_nonce(shared: &ApiState, account: Address) -> Option<u64> {
    shared.node.next_nonce(account).await.ok()
}

/// `GET /v1/accounts/{address}/txs`: the transactions that involve an account, newest first, except
/// those in pruned blocks. The route fails rather than return a list with gaps, because a client
/// that does not see its payment might send it again.
pub(crate) async fn txs(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<AccountTransactionList, Problem> {
    let account: Address = request.parse_param(0, ErrorCode::AccountMalformed)?;
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a transaction id"))?;
    let limit = request.page_limit()?;
    run_blocking(move || list_txs(&shared, &account, after, limit)).await
}

/// Builds one page of the list. `after` is the last transaction of the previous page; the list is
/// newest first, so this page has the transactions before it in the chain.
fn list_txs(
    shared: &ApiState,
    account: &Address,
    after: Option<TxId>,
    limit: usize,
) -> Result<AccountTransactionList, Problem> {
    let history = &shared.history;
    let index = shared.history.index();
    history.check_indexed()?;
    let before = match after {
        Some(id) => {
            let tx = index.tx(&id).map_err(index_problem)?;
            let tx = tx.ok_or_else(|| history.not_indexed(ErrorCode::TxUnknown, id))?;
            Some(tx.position())
        }
        None => None,
    };
    let query =
        |_| index.account_txs(account, before, limit.saturating_add(1)).map_err(index_problem);
    let (mut positions, covers) = history.query_with_coverage(query)?;
    let first_height = history.first_height();
    positions.retain(|tx| tx.height >= first_height);
    let mut has_more = positions.len() > limit;
    positions.truncate(limit);
    let mut rows = Vec::new();
    let mut bytes_read = 0;
    for in_block in positions.chunk_by(|a, b| a.height == b.height) {
        let stored = in_block.first().and_then(|tx| history.block(tx.height));
        // The page ends early at the byte limit, or at a damaged block that peers must send again.
        let Some(stored) = stored.filter(|_| bytes_read <= LISTED_BYTES_MAX) else {
            has_more = true;
            break;
        };
        let txs = stored.block.body.0;
        bytes_read += txs.iter().map(Vec::len).sum::<usize>();
        for tx in in_block {
            let bytes = usize::try_from(tx.index).ok().and_then(|at| txs.get(at));
            let row = bytes.map(|bytes| describe(shared, *tx, bytes));
            rows.extend(row.transpose()?);
        }
    }
    if rows.is_empty() && has_more {
        let text = "the block of the next transaction is unavailable until a peer sends it again";
        return Err(Problem::new(ErrorCode::CheckSync, text));
    }
    let after = rows.last().filter(|_| has_more).map(|row| row.id);
    Ok(AccountTransactionList {
        schema: AccountTransactionListSchema,
        address: *account,
        txs: rows,
        after,
        covers,
    })
}

/// One row of the list. `from` is set only if a wallet signed, `to` and `amount` only for
/// transfers. `error` is the error code of a transaction that was included but failed.
fn describe(
    shared: &ApiState,
    position: TxPosition,
    bytes: &[u8],
) -> Result<AccountTransaction, Problem> {
    let signed = decode_tx(bytes)?;
    let id = signed.tx_id(&shared.chain.id);
    let tx = &signed.message;
    let included = shared.history.index().tx(&id).map_err(index_problem)?;
    let error = included.and_then(|tx| tx.failure).map(|failure| ErrorCode::parse(&failure.code));
    let is_wallet = tx.key_kind == KeyKind::Wallet;
    let transfer = match &tx.body {
        TxBody::Transfer(transfer) => Some(transfer),
        _ => None,
    };
    Ok(AccountTransaction {
        id,
        height: position.height,
        index: position.index,
        kind: tx.body.kind(),
        from: is_wallet.then(|| tx.signer.address()),
        to: transfer.map(|transfer| transfer.to),
        amount: transfer.map(|transfer| transfer.amount),
        error,
    })
}
