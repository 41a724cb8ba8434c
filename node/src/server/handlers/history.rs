//! Routes for the history tree. Checkpoint and tiles have the names that they have in a folder of
//! tiles, so `/v1/history` can be used wherever a mirror can.

use std::sync::Arc;

use palisade_api::history::{CheckpointBlockResponse, CheckpointBlockSchema, HistoryPathResponse};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::tiles::Tile;
use palisade_protocol::units::TimeMs;
use palisade_storage::archive::PageStart;

use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::{ApiResponse, ApiResult};

/// `GET /v1/history/checkpoint`: the newest checkpoint, or that of `?size`, as one line of text.
pub(crate) async fn checkpoint(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let size = request.query_number("size", shared.history.size())?;
    let checkpoint = shared.history.checkpoint(size).await?;
    Ok(ApiResponse::Text("text/plain; charset=utf-8", format!("{checkpoint}\n")))
}

/// `GET /v1/history/path?index=I&size=N`: the inclusion path of a block.
pub(crate) async fn path(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<HistoryPathResponse, Problem> {
    let index = request.required_number("index")?;
    let size = request.required_number("size")?;
    if index >= size {
        let text = format!("?index={index} must be below ?size={size}");
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    Ok(shared.history.path(index, size).await?.into())
}

/// `GET /v1/history/block?size=N`: the last block of a checkpoint.
pub(crate) async fn block(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<CheckpointBlockResponse, Problem> {
    let block = shared.history.checkpoint_block(request.required_number("size")?).await?;
    Ok(CheckpointBlockResponse { schema: CheckpointBlockSchema, block })
}

/// `GET /v1/history/statements?size=N`, with `index=I` or `before_ms=T`: a page of the archive.
pub(crate) async fn statements(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let size = request.required_number("size")?;
    let index = request.query_number("index", 0)?;
    if index >= size {
        let text = format!("?index={index} must be below ?size={size}");
        return Err(Problem::new(ErrorCode::ApiBadRequest, text));
    }
    let start = if !request.query.contains_key("before_ms") {
        PageStart::Index(index)
    } else if request.query.contains_key("index") {
        return Err(Problem::new(ErrorCode::ApiBadRequest, "give ?index or ?before_ms, not both"));
    } else {
        PageStart::Before(TimeMs(request.required_number("before_ms")?))
    };
    Ok(ApiResponse::Bytes(shared.history.archive_page(start, size).await?))
}

/// `GET /v1/history/tile/{level}/{tile}`: the hashes of one tile.
pub(crate) async fn tile(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let name = format!("tile/{}/{}", request.path_param(0), request.path_param(1));
    let tile: Tile = name.parse().map_err(|error| Problem::new(ErrorCode::ApiBadRequest, error))?;
    let bytes = shared.history.tile(tile).await?;
    Ok(if tile.is_full() { ApiResponse::Immutable(bytes) } else { ApiResponse::Bytes(bytes) })
}
