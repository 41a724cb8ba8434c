//! `POST /v1/embeddings`.

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use palisade_requests::{Card, RequestBody, Side, Task};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::references::{Reference, References};
use crate::apis::texts::{Texts, truncate_to};
use crate::calls::request::HttpRequest;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::json::{OneOrMany, TextOr, decode_at};
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

/// How far the length of a normalised vector may be from 1, if the model computes in half precision.
const UNIT_TOLERANCE: f32 = 1e-3;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EmbeddingRequest {
    model: String,
    /// A string, or an array of 1 to 2048 strings.
    #[schema(value_type = OneOrMany<String>)]
    input: Box<RawValue>,
    #[serde(default)]
    encoding_format: EncodingFormat,
    /// Shortens each embedding to this many dimensions. If the model normalises its embeddings, the
    /// result is normalised again.
    dimensions: Option<usize>,
    /// Truncates each text to so many tokens, or with -1 to the model's context.
    truncate_prompt_tokens: Option<i64>,
    /// The end from which tokens are removed: `right` or `left`.
    #[serde(default)]
    #[schema(value_type = String)]
    truncation_side: Side,
    #[serde(default)]
    metadata: Metadata,
    /// A reference for each text, in place of `metadata`.
    references: Option<Vec<Reference>>,
    /// Whether the database keeps the texts and their answers.
    store: Option<bool>,
    /// Accepted for compatibility, and ignored.
    #[serde(rename = "user")]
    _user: Option<String>,
}

#[derive(Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum EncodingFormat {
    #[default]
    Float,
    /// Base64 of the values as little-endian 32-bit floats.
    Base64,
}

#[derive(Serialize, ToSchema)]
struct EmbeddingList {
    /// The id of the job, or of the first one if there are several.
    id: String,
    object: &'static str,
    model: String,
    /// The model's root, which is the hash that identifies it.
    system_fingerprint: String,
    data: Vec<Embedding>,
    usage: EmbeddingUsage,
}

#[derive(Serialize, ToSchema)]
struct Embedding {
    object: &'static str,
    index: usize,
    /// The id of the proof for this text.
    id: String,
    #[serde(rename = "embedding")]
    #[schema(inline)]
    vector: TextOr<Vec<f32>>,
    /// What its proof warns of. Absent for nearly all answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<ProofWarning>,
}

#[derive(Serialize, ToSchema)]
struct EmbeddingUsage {
    prompt_tokens: u64,
    total_tokens: u64,
}

/// Embed texts.
#[utoipa::path(post, path = "/v1/embeddings", tag = "OpenAI", request_body = EmbeddingRequest,
    responses((status = 200, description = "A vector for each text.", body = EmbeddingList)))]
pub(crate) async fn embeddings(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: EmbeddingRequest,
) -> Result<HttpResponse> {
    let texts = read_texts(&body.input)?;
    let served = gateway.catalog.get(&body.model).await?;
    let card = served.card_for(&[Task::Embedding])?;
    let kept = kept_dimensions(card, body.dimensions)?;
    let to_length =
        |tokens| truncate_to(card, "truncate_prompt_tokens", tokens, body.truncation_side);
    let truncate = body.truncate_prompt_tokens.map(to_length).transpose()?;
    let bodies = texts.into_iter().map(|text| RequestBody::Embedding { text, truncate }).collect();
    let truncation = "truncate_prompt_tokens to -1";
    let references = References::new(body.metadata, body.references);
    let call = Texts { param: "input", truncation, references, store: body.store };
    let answers = call.run(gateway, http, &served, bodies).await?;

    let inputs = answers.iter().filter_map(|answer| answer.response.input());
    let tokens = inputs.map(|input| u64::from(input.tokens)).sum();
    let data = answers.iter().enumerate().map(|(index, answer)| {
        let numbers =
            answer.response.tensors().iter().flat_map(|tensor| tensor.elements.as_chunks().0);
        let whole: Vec<f32> = numbers.map(|bytes| f32::from_le_bytes(*bytes)).collect();
        let vector = kept.map(|kept| shorten(&whole, kept)).unwrap_or(whole);
        let vector = body.encoding_format.apply(vector);
        Embedding {
            object: "embedding",
            index,
            id: answer.id.to_string(),
            warnings: answer.warnings.clone(),
            vector,
        }
    });
    let list = EmbeddingList {
        id: answers[0].id.short(),
        object: "list",
        model: body.model,
        system_fingerprint: served.root.to_string(),
        data: data.collect(),
        usage: EmbeddingUsage { prompt_tokens: tokens, total_tokens: tokens },
    };
    Ok(HttpResponse::json(&list).of_requests(answers.iter().map(|answer| answer.id)))
}

fn read_texts(input: &RawValue) -> Result<Vec<String>> {
    let first_item = input.get().trim_start_matches(|one: char| one == '[' || one.is_whitespace());
    if first_item.starts_with(|one: char| one.is_ascii_digit()) {
        let why = "token ids are those of another tokenizer; send text. In LangChain, set \
                   check_embedding_ctx_length=False";
        return Err(HttpRefusal::unsupported("input", why));
    }
    Ok(decode_at::<OneOrMany<String>>("input", input)?.0)
}

/// `None` if the vectors stay whole.
fn kept_dimensions(card: &Card, wanted: Option<usize>) -> Result<Option<usize>> {
    match (wanted, card.dimensions.map(|all| all as usize)) {
        (None, _) => Ok(None),
        (Some(count), Some(all)) if (1..=all).contains(&count) => {
            Ok(wanted.filter(|_| count < all))
        }
        (_, Some(all)) => {
            Err(HttpRefusal::invalid("dimensions", format!("must be from 1 to {all}")))
        }
        (_, None) => Err(HttpRefusal::unsupported(
            "dimensions",
            "the model does not declare them; omit the field",
        )),
    }
}

fn shorten(whole: &[f32], dimensions: usize) -> Vec<f32> {
    let length = |vector: &[f32]| vector.iter().map(|one| one * one).sum::<f32>().sqrt();
    let kept = whole.get(..dimensions).unwrap_or(whole);
    let is_normalised = (length(whole) - 1.0).abs() < UNIT_TOLERANCE;
    let divisor = if is_normalised && length(kept) > 0.0 { length(kept) } else { 1.0 };
    kept.iter().map(|one| one / divisor).collect()
}

impl EncodingFormat {
    fn apply(self, vector: Vec<f32>) -> TextOr<Vec<f32>> {
        match self {
            Self::Float => TextOr::Other(vector),
            Self::Base64 => {
                let bytes: Vec<u8> = vector.into_iter().flat_map(f32::to_le_bytes).collect();
                TextOr::Text(BASE64_STANDARD.encode(bytes))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_unit_vector_is_normalised_again() {
        assert_eq!(shorten(&[-0.6, 0.8], 1), [-1.0]);
        assert_eq!(shorten(&[3.0, 4.0], 1), [3.0]);
        assert_eq!(shorten(&[0.0, 1.0], 1), [0.0]);
    }
}
