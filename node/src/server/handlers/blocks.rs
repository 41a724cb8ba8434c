//! Routes for committed blocks, their commit certificates and light blocks.

use std::sync::Arc;

use palisade_api::blocks::{
    Block, BlockList, BlockListSchema, BlockSchema, Certificate, CertificateSchema,
    CertificateSignature,
};
use palisade_api::history::{LightBlockResponse, LightBlockSchema};
use palisade_api::id_prefix::{IdRange, LISTED_MAX, unique_match};
use palisade_api::{ErrorCode, Problem};
use palisade_protocol::digest::{BlockId, ValidatorId};
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::Height;
use palisade_protocol::vote::CommitCertificate;

use crate::history::StoredBlock;
use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::DocumentReply;

/// Reads a block with its certificate.
async fn read_block(shared: &Arc<ApiState>, height: Height) -> Result<StoredBlock, Problem> {
    let history = shared.history.clone();
    let stored = run_blocking(move || history.block(height)).await;
    stored.ok_or_else(|| shared.history.no_block(height))
}

/// A page of a list ends early once this many bytes of block bodies were read from disk. The client
/// gets the rest with `?after`.
pub(super) const LISTED_BYTES_MAX: usize = 4 << 20;

/// `GET /v1/blocks`: blocks, newest first. `?after` is the last height of the previous page, so
/// this page starts below it; if it is absent, 0 or above the tip, the page starts at the tip. The
/// page ends without an error at the first block that is pruned or unreadable.
pub(crate) async fn list(shared: Arc<ApiState>, request: ApiRequest) -> Result<BlockList, Problem> {
    let tip = shared.snapshot().height;
    let before = match request.query_number("after", 0)? {
        after if (1..=tip.0).contains(&after) => after,
        _ => tip.0.saturating_add(1),
    };
    let mut rows = Vec::new();
    let limit = u64::try_from(request.page_limit()?).unwrap_or(u64::MAX);
    let lowest = before.saturating_sub(limit);
    let mut bytes_read = 0;
    for height in (lowest.max(1)..before).rev() {
        let Ok(stored) = read_block(&shared, Height(height)).await else {
            break;
        };
        rows.push(describe(&shared, &stored));
        bytes_read += stored.block.body.0.iter().map(Vec::len).sum::<usize>();
        if bytes_read > LISTED_BYTES_MAX {
            break;
        }
    }
    Ok(BlockList { schema: BlockListSchema, blocks: rows })
}

/// Resolves the path parameter to a height. It can be a height, a block id or a unique id prefix.
/// Text that parses as a decimal number is always taken as a height.
fn find_height(shared: &ApiState, request: &ApiRequest) -> Result<Height, Problem> {
    let text = request.path_param(0);
    if let Ok(height) = text.parse() {
        return Ok(Height(height));
    }
    let range = IdRange::parse(text, ErrorCode::BlockUnknown)?;
    let first = BlockId(range.first);
    let last = BlockId(range.last);
    let index = shared.history.index();
    // The extra match lets the error for an ambiguous prefix say that its list is incomplete.
    let matches = index.blocks_between(&first, &last, LISTED_MAX + 1).map_err(index_problem)?;
    let id = unique_match(text, matches.iter().map(|(id, _)| *id))?;
    let entry = matches.iter().find(|(other, _)| Some(*other) == id);
    let unknown = || shared.history.not_indexed(ErrorCode::BlockUnknown, text);
    entry.map(|(_, height)| *height).ok_or_else(unknown)
}

/// `GET /v1/blocks/{height or id}`: one block, as JSON or in its canonical encoding.
pub(crate) async fn show(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<DocumentReply<Block>, Problem> {
    let height = find_height(&shared, &request)?;
    let stored = read_block(&shared, height).await?;
    if request.wants_bytes {
        return Ok(DocumentReply::Bytes(stored.block.to_bytes()));
    }
    Ok(DocumentReply::Ok(describe(&shared, &stored)))
}

/// `GET /v1/blocks/{height or id}/certificate`: the precommit signatures that committed a block.
pub(crate) async fn certificate(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<DocumentReply<Certificate>, Problem> {
    let height = find_height(&shared, &request)?;
    let stored = read_block(&shared, height).await?;
    if request.wants_bytes {
        return Ok(DocumentReply::Bytes(palisade_protocol::codec::encode(&stored.certificate)));
    }
    let CommitCertificate { height, round, block, signatures } = stored.certificate;
    let signatures = signatures
        .iter()
        .map(|entry| CertificateSignature { signer: entry.signer, signature: entry.signature })
        .collect();
    Ok(DocumentReply::Ok(Certificate {
        schema: CertificateSchema,
        height,
        round,
        block,
        signatures,
    }))
}

/// `GET /v1/light-blocks/{height or latest}`: a header with its certificate and the next validator set.
pub(crate) async fn light_block(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<LightBlockResponse, Problem> {
    let height = match request.path_param(0) {
        "latest" => shared.snapshot().height,
        _ => Height(request.parse_param(0, ErrorCode::ApiBadRequest)?),
    };
    let light_block = run_blocking(move || shared.history.light_block(height)).await?;
    Ok(LightBlockResponse { schema: LightBlockSchema, light_block })
}

fn describe(shared: &ApiState, stored: &StoredBlock) -> Block {
    let StoredBlock { block, certificate } = stored;
    let header = &block.header;
    let txs = block.body.0.iter().filter_map(|bytes| Signed::<Tx>::from_bytes(bytes).ok());
    Block {
        schema: BlockSchema,
        height: header.height,
        id: header.id(),
        parent: header.parent,
        state_root: header.state_root,
        history: header.history,
        time_ms: header.time_ms,
        builder: header.builder,
        round: certificate.round,
        txs: txs.map(|signed| signed.tx_id(&shared.chain.id)).collect(),
        signers: signers(shared, header.height, certificate),
    }
}

/// The ids of the validators that signed a certificate. A key is looked up in the index's validator
/// set of that height, which may be missing, and then in the current state. Keys that are in
/// neither are left out.
fn signers(shared: &ApiState, height: Height, certificate: &CommitCertificate) -> Vec<ValidatorId> {
    let snapshot = shared.snapshot();
    let set = shared.history.index().validator_set(height).ok().flatten();
    let id_of = |key: &palisade_protocol::keys::PublicKey| {
        let in_set = set.as_ref().and_then(|set| set.get_by_key(key).map(|member| member.id));
        in_set.or_else(|| snapshot.state.key_holder(key))
    };
    certificate.signatures.iter().filter_map(|entry| id_of(&entry.signer)).collect()
}
