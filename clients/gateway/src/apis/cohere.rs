//! Cohere's `POST /v1/rerank` and `/v2/rerank`. Each accepts the fields of both versions.

use std::collections::BTreeMap;
use std::num::{NonZeroU32, NonZeroUsize};
use std::sync::Arc;

use palisade_requests::{Side, Task, Truncate};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::ranking::RankingCall;
use crate::apis::references::References;
use crate::apis::texts::Texts;
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::{TextOr, neutral};
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

/// The field of a document that is ranked.
const TEXT: &str = "text";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CohereRerankRequest {
    /// May be omitted if the gateway serves only one reranker.
    model: Option<String>,
    query: String,
    documents: Vec<TextOr<CohereDocument>>,
    /// Returns only this many of the most relevant documents. The proof still covers all of them.
    #[schema(value_type = Option<usize>, minimum = 1)]
    top_n: Option<NonZeroUsize>,
    /// Repeats each document in its result.
    #[serde(default)]
    return_documents: bool,
    /// Only `["text"]` is supported.
    rank_fields: Option<Vec<String>>,
    /// Truncates each document to so many tokens, and further if the model's context requires it.
    #[schema(value_type = Option<usize>, minimum = 1)]
    max_tokens_per_doc: Option<NonZeroU32>,
    /// 1 truncates each document to the model's context. Documents are never split.
    max_chunks_per_doc: Option<u32>,
    #[serde(default)]
    metadata: Metadata,
    /// Whether the database keeps the texts and their answers.
    store: Option<bool>,
    /// Accepted for compatibility, and ignored.
    #[serde(rename = "priority")]
    _priority: Option<u32>,
}

/// The model reads only the field `text`.
#[derive(Clone, Deserialize, Serialize, ToSchema)]
#[serde(transparent)]
struct CohereDocument(BTreeMap<String, String>);

#[derive(Serialize, ToSchema)]
struct CohereRanking {
    /// The id of the job, or of the first one if there are several.
    id: String,
    results: Vec<CohereResult>,
    meta: CohereMeta,
}

#[derive(Serialize, ToSchema)]
struct CohereResult {
    /// The id of the proof that contains this document.
    id: String,
    index: usize,
    /// The sigmoid of the model's logit.
    relevance_score: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<CohereDocument>,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Serialize, ToSchema)]
struct CohereMeta {
    /// Names the documents that were truncated, and then has the message of each warning.
    warnings: Vec<String>,
}

/// Rank documents with version 1 of Cohere's API.
#[utoipa::path(post, path = "/v1/rerank", tag = "Cohere", request_body = CohereRerankRequest,
    responses((status = 200, description = "The most relevant first.", body = CohereRanking)))]
pub(crate) async fn rerank_v1(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: CohereRerankRequest,
) -> Result<HttpResponse> {
    rerank(gateway, http, body, "max_chunks_per_doc to 1").await
}

/// Rank documents.
#[utoipa::path(post, path = "/v2/rerank", tag = "Cohere", request_body = CohereRerankRequest,
    responses((status = 200, description = "The most relevant first.", body = CohereRanking)))]
pub(crate) async fn rerank_v2(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: CohereRerankRequest,
) -> Result<HttpResponse> {
    rerank(gateway, http, body, "max_tokens_per_doc").await
}

/// `setting` is what requests truncation in the caller's version.
async fn rerank(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: CohereRerankRequest,
    setting: &'static str,
) -> Result<HttpResponse> {
    neutral("rank_fields", body.rank_fields, vec![TEXT.to_owned()])?;
    let served = gateway.catalog.get_or_only(body.model.as_deref(), Task::Reranking).await?;
    let tokens = served.card_for(&[Task::Reranking])?.tokens_max;
    let document_tokens = body.max_tokens_per_doc.map(NonZeroU32::get);
    let may_truncate = document_tokens.is_some() || body.max_chunks_per_doc == Some(1);
    let documents = body.documents.iter().enumerate().map(text_of).collect::<Result<Vec<_>>>()?;
    let ranking = RankingCall {
        query: &body.query,
        documents: &documents,
        truncate: may_truncate.then_some(Truncate { tokens, side: Side::Right }),
        document_tokens,
        texts: Texts {
            param: "documents",
            truncation: setting,
            references: References::new(body.metadata, None),
            store: body.store,
        },
    };
    let ranking = ranking.run(gateway, http, &served).await?;
    let best = ranking.documents.iter().take(body.top_n.map_or(usize::MAX, NonZeroUsize::get));
    let results = best.map(|ranked| CohereResult {
        id: ranked.id.to_string(),
        index: ranked.index,
        warnings: ranked.warnings.clone(),
        relevance_score: ranked.score,
        document: body.return_documents.then(|| match body.documents[ranked.index].clone() {
            TextOr::Text(text) => CohereDocument([(TEXT.to_owned(), text)].into()),
            TextOr::Other(document) => document,
        }),
    });
    let truncated = ranking.truncated.iter().map(|text| format!("{text} was truncated"));
    let warnings =
        truncated.chain(ranking.warnings.iter().map(|it| it.message.to_owned())).collect();
    let answer = CohereRanking {
        id: ranking.ids[0].short(),
        results: results.collect(),
        meta: CohereMeta { warnings },
    };
    Ok(HttpResponse::json(&answer).of_requests(ranking.ids))
}

fn text_of((at, document): (usize, &TextOr<CohereDocument>)) -> Result<String> {
    let missing = || HttpRefusal::invalid(&format!("documents[{at}].{TEXT}"), "is missing");
    match document {
        TextOr::Text(text) => Ok(text.clone()),
        TextOr::Other(fields) => fields.0.get(TEXT).cloned().ok_or_else(missing),
    }
}
