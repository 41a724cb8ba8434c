//! The route for what an account has earned and lost by staking.

use std::sync::Arc;

use palisade_api::earnings::{Earning, EarningList, EarningListSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::units::Height;
use palisade_storage::chain_index::IndexedEarning;

use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;

const PAGE_ROWS: usize = 1_000;

/// `GET /v1/accounts/{address}/earnings`.
pub(crate) async fn list(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<EarningList, Problem> {
    let account: Address = request.parse_param(0, ErrorCode::AccountMalformed)?;
    let from = Height(request.query_number("from", 0)?);
    run_blocking(move || {
        let (rows, covers) = shared.history.covered(|covers| {
            let heights = (from.max(covers.from), covers.through);
            shared.history.index().earnings(account, heights, PAGE_ROWS).map_err(index_problem)
        })?;
        let next = rows.last().filter(|_| rows.len() >= PAGE_ROWS).map(|last| last.height.next());
        let earnings = rows.iter().map(describe).collect();
        Ok(EarningList { schema: EarningListSchema, earnings, next, covers })
    })
    .await
}

fn describe(row: &IndexedEarning) -> Earning {
    Earning {
        height: row.height,
        time_ms: row.time_ms,
        kind: row.earning.kind.into(),
        validator: row.earning.validator,
        owner: row.earning.owner,
        paid_to: row.earning.paid_to,
        amount: row.earning.amount,
    }
}
