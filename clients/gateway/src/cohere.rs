//! Cohere's `POST /v1/rerank` and `/v2/rerank`. Each accepts the fields of both versions.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use palisade_proof::Task;
use palisade_text::RowLimit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::json::{TextOr, neutral};
use crate::metadata::Metadata;
use crate::ranking::RankingRequest;
use crate::request::Request;
use crate::response::Response;
use crate::rows::Overflow;

/// The field of a document that is ranked.
const TEXT: &str = "text";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CohereRerankRequest {
    /// May be omitted if the gateway serves only one reranker.
    model: Option<String>,
    query: String,
    documents: Vec<TextOr<CohereDocument>>,
    /// Shortens the response. The proof has all documents.
    #[schema(value_type = Option<usize>, minimum = 1)]
    top_n: Option<NonZeroUsize>,
    #[serde(default)]
    return_documents: bool,
    /// Only `["text"]`.
    rank_fields: Option<Vec<String>>,
    /// Truncates each document to so many tokens, and further if the model's context requires it.
    #[schema(value_type = Option<usize>, minimum = 1)]
    max_tokens_per_doc: Option<NonZeroUsize>,
    /// 1 truncates each document to the model's context. Documents are never split.
    max_chunks_per_doc: Option<u32>,
    #[serde(default)]
    metadata: Metadata,
    store: Option<bool>,
    /// Has no effect.
    #[serde(rename = "priority")]
    _priority: Option<u32>,
}

/// The model reads only the field `text`.
#[derive(Clone, Deserialize, Serialize, ToSchema)]
#[serde(transparent)]
struct CohereDocument(BTreeMap<String, String>);

#[derive(Serialize, ToSchema)]
struct CohereRanking {
    /// The first job.
    id: String,
    results: Vec<CohereResult>,
    meta: CohereMeta,
}

#[derive(Serialize, ToSchema)]
struct CohereResult {
    index: usize,
    /// The sigmoid of the model's logit.
    relevance_score: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<CohereDocument>,
}

#[derive(Serialize, ToSchema)]
struct CohereMeta {
    /// Names the documents that were truncated.
    warnings: Vec<String>,
}

/// Rank documents, for Cohere's first client.
#[utoipa::path(post, path = "/v1/rerank", tag = "Cohere", request_body = CohereRerankRequest,
    responses((status = 200, description = "The most relevant first.", body = CohereRanking)))]
pub(crate) fn rerank_v1(
    gateway: &Gateway,
    request: &Request,
    body: CohereRerankRequest,
) -> Result<Response> {
    rerank(gateway, request, body, "max_chunks_per_doc to 1")
}

/// Rank documents.
#[utoipa::path(post, path = "/v2/rerank", tag = "Cohere", request_body = CohereRerankRequest,
    responses((status = 200, description = "The most relevant first.", body = CohereRanking)))]
pub(crate) fn rerank_v2(
    gateway: &Gateway,
    request: &Request,
    body: CohereRerankRequest,
) -> Result<Response> {
    rerank(gateway, request, body, "max_tokens_per_doc")
}

/// `setting` is what requests truncation in the caller's version.
fn rerank(
    gateway: &Gateway,
    request: &Request,
    body: CohereRerankRequest,
    setting: &'static str,
) -> Result<Response> {
    neutral("rank_fields", body.rank_fields, vec![TEXT.to_owned()])?;
    let served = gateway.catalog.get_or_only(body.model.as_deref(), Task::Reranking)?;
    let limit = served.codec(&[Task::Reranking])?.row_limit();
    let second_tokens = body.max_tokens_per_doc.map(NonZeroUsize::get);
    let overflow = if second_tokens.is_some() || body.max_chunks_per_doc == Some(1) {
        Overflow::Truncate(RowLimit { second_tokens, ..limit })
    } else {
        Overflow::Refuse { setting }
    };
    let ranking = RankingRequest {
        query: &body.query,
        param: "documents",
        documents: body.documents.iter().enumerate().map(text_of).collect::<Result<_>>()?,
        overflow,
        metadata: &body.metadata,
        store: body.store,
    };
    let ranking = ranking.run(gateway, request, &served)?;
    let best = ranking.documents.iter().take(body.top_n.map_or(usize::MAX, NonZeroUsize::get));
    let results = best.map(|ranked| CohereResult {
        index: ranked.index,
        relevance_score: ranked.relevance(),
        document: body.return_documents.then(|| match body.documents[ranked.index].clone() {
            TextOr::Text(text) => CohereDocument([(TEXT.to_owned(), text)].into()),
            TextOr::Other(document) => document,
        }),
    });
    let answer = CohereRanking {
        id: ranking.jobs[0].to_string(),
        results: results.collect(),
        meta: CohereMeta { warnings: ranking.truncations },
    };
    Ok(Response::json(&answer).of_jobs(ranking.jobs))
}

fn text_of((at, document): (usize, &TextOr<CohereDocument>)) -> Result<&str> {
    let missing = || Refusal::invalid(&format!("documents[{at}].{TEXT}"), "is missing");
    match document {
        TextOr::Text(text) => Ok(text),
        TextOr::Other(fields) => Ok(fields.0.get(TEXT).ok_or_else(missing)?),
    }
}
