//! The route for what an account has earned and lost by staking.

use std::sync::Arc;

use palisade_api::earnings::{Earning, EarningList, EarningListSchema};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::units::TimeMs;
use palisade_storage::chain_index::DailyEarning;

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
    let from = TimeMs(request.query_number("from_ms", 0)?);
    let after = request.query.get("after").map(|text| text.parse()).transpose();
    let after =
        after.map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a hash"))?;
    run_blocking(move || {
        shared.history.check_indexed()?;
        let page = shared.history.index().earnings(account, (from, after), PAGE_ROWS);
        let page = page.map_err(index_problem)?;
        Ok(EarningList {
            schema: EarningListSchema,
            earnings: page.sums.iter().map(describe).collect(),
            after: page.sums.get(PAGE_ROWS - 1).map(DailyEarning::id),
            complete_from_ms: page.from_ms,
            complete_through_ms: page.through_ms,
        })
    })
    .await
}

fn describe(row: &DailyEarning) -> Earning {
    Earning {
        day_ms: row.day_ms,
        first_height: row.first_height,
        last_height: row.last_height,
        kind: row.earning.kind.into(),
        validator: row.earning.validator,
        owner: row.earning.owner,
        paid_to: row.earning.paid_to,
        amount: row.earning.amount,
    }
}
