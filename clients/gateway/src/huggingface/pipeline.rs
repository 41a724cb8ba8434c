//! `POST /models/NAME`: text or token classification, whichever the model does.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;

use palisade_models::{Aggregation, Entity, TextCodec};
use palisade_proof::{Activation, Task};
use palisade_text::Side;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Prediction, classifier, predictions, run_options};
use crate::Gateway;
use crate::catalog::Served;
use crate::error::{Refusal, Result};
use crate::json::TextOr;
use crate::metadata::Metadata;
use crate::request::Request;
use crate::response::Response;
use crate::rows::{Overflow, Rows, Text, unusable};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PipelineRequest {
    inputs: PipelineInputs,
    #[serde(default)]
    parameters: PipelineParameters,
    #[serde(default)]
    metadata: Metadata,
    store: Option<bool>,
    #[serde(rename = "options")]
    _options: Option<PipelineOptions>,
}

#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
#[serde(expecting = "must be a string, an object with text and text_pair, or an array of these")]
enum PipelineInputs {
    Many(Vec<TextOr<TextPair>>),
    One(TextOr<TextPair>),
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TextPair {
    text: String,
    #[serde(rename = "text_pair")]
    second: Option<String>,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PipelineParameters {
    /// For texts: how many labels are returned. By default all.
    #[schema(value_type = Option<usize>, minimum = 1)]
    top_k: Option<NonZeroUsize>,
    function_to_apply: Option<ScoreFunction>,
    /// For tokens: `none`, `simple` (the default), `first`, `average` or `max`.
    #[schema(value_type = Option<String>)]
    aggregation_strategy: Option<Aggregation>,
    /// For tokens: the labels that are not returned. By default `O`.
    ignore_labels: Option<BTreeSet<String>>,
    #[serde(default)]
    truncation: bool,
    /// The tokens that `truncation` keeps. By default the model's context.
    max_length: Option<i64>,
}

/// For texts: how scores follow from logits. By default as the model's configuration says.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ScoreFunction {
    Sigmoid,
    Softmax,
    None,
}

/// Sent by older clients. They have no effect.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PipelineOptions {
    #[serde(rename = "wait_for_model")]
    _wait_for_model: Option<bool>,
    #[serde(rename = "use_cache")]
    _use_cache: Option<bool>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum PipelineAnswer {
    /// A list for each text, even if there is only one.
    Labels(Vec<Vec<Prediction>>),
    /// For one string.
    Entities(Vec<FoundEntity>),
    EntityLists(Vec<Vec<FoundEntity>>),
}

#[derive(Serialize, ToSchema)]
struct FoundEntity {
    #[serde(flatten)]
    label: EntityLabel,
    score: f32,
    word: String,
    /// In Unicode code points.
    start: usize,
    end: usize,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum EntityLabel {
    Group {
        entity_group: String,
    },
    /// With the strategy `none`.
    Token {
        entity: String,
        index: usize,
    },
}

/// Classify texts, or find the entities in them.
#[utoipa::path(post, path = "/models/{model}", tag = "Hugging Face", request_body = PipelineRequest,
    responses((status = 200, description = "Labels, the best first, or entities.", body = PipelineAnswer)))]
pub(crate) fn pipeline(
    gateway: &Gateway,
    request: &Request,
    body: PipelineRequest,
) -> Result<Response> {
    let served = gateway.catalog.get(request.path("model"))?;
    if served.task() == Some(Task::TokenClassification) {
        find_entities(gateway, request, &served, body)
    } else {
        classify(gateway, request, &served, body)
    }
}

fn classify(
    gateway: &Gateway,
    request: &Request,
    served: &Served,
    body: PipelineRequest,
) -> Result<Response> {
    let (texts, parameters) = (body.inputs.texts(), body.parameters);
    let codec = classifier(served, &texts)?;
    refuse(codec, "aggregation_strategy", parameters.aggregation_strategy.as_ref())?;
    refuse(codec, "ignore_labels", parameters.ignore_labels.as_ref())?;
    let activation = parameters.function_to_apply.map(|function| match function {
        ScoreFunction::Sigmoid => Activation::Sigmoid,
        ScoreFunction::Softmax => Activation::Softmax,
        ScoreFunction::None => Activation::Identity,
    });
    let rows = Rows::encode(request, codec, "inputs", texts, parameters.overflow(codec)?)?;
    let computed =
        rows.run(gateway, served, &run_options(codec, activation, &body.metadata, body.store))?;
    let labels =
        predictions(codec, &computed, parameters.top_k.map_or(usize::MAX, NonZeroUsize::get));
    Ok(Response::json(&PipelineAnswer::Labels(labels)).of_jobs(computed.jobs))
}

fn find_entities(
    gateway: &Gateway,
    request: &Request,
    served: &Served,
    body: PipelineRequest,
) -> Result<Response> {
    let (codec, parameters) = (served.codec(&[Task::TokenClassification])?, body.parameters);
    refuse(codec, "top_k", parameters.top_k.as_ref())?;
    refuse(codec, "function_to_apply", parameters.function_to_apply.as_ref())?;
    let rows =
        Rows::encode(request, codec, "inputs", body.inputs.texts(), parameters.overflow(codec)?)?;
    let spans = rows.spans()?;
    let computed =
        rows.run(gateway, served, &run_options(codec, None, &body.metadata, body.store))?;

    let aggregation = parameters.aggregation_strategy.unwrap_or_default();
    let ignored = parameters.ignore_labels.unwrap_or_else(|| ["O".to_owned()].into());
    let mut lists = Vec::new();
    for (spans, (job, scores)) in spans.iter().zip(&computed.rows) {
        let entities = codec.entities(spans, scores, aggregation);
        let mut entities = entities.map_err(|problem| unusable(*job, &problem.detail))?;
        entities.retain(|entity| !ignored.contains(entity.label.label));
        lists.push(entities.into_iter().map(|one| FoundEntity::new(one, aggregation)).collect());
    }
    let answer = match body.inputs {
        PipelineInputs::One(_) => PipelineAnswer::Entities(lists.pop().unwrap_or_default()),
        PipelineInputs::Many(_) => PipelineAnswer::EntityLists(lists),
    };
    Ok(Response::json(&answer).of_jobs(computed.jobs))
}

/// Refuses a parameter of the other task.
fn refuse<T>(codec: &TextCodec, name: &str, value: Option<&T>) -> Result<()> {
    value.map_or(Ok(()), |_| {
        let why = format!("does not apply to a model for {}; omit it", codec.card.task.name());
        Err(Refusal::unsupported(&format!("parameters.{name}"), why))
    })
}

impl PipelineInputs {
    fn texts(&self) -> Vec<Text<'_>> {
        let items = match self {
            Self::Many(items) => items.as_slice(),
            Self::One(item) => std::slice::from_ref(item),
        };
        let texts = items.iter().map(|item| match item {
            TextOr::Text(text) | TextOr::Other(TextPair { text, second: None }) => {
                Text::Single(text)
            }
            TextOr::Other(TextPair { text, second: Some(second) }) => Text::Pair(text, second),
        });
        texts.collect()
    }
}

impl PipelineParameters {
    fn overflow(&self, codec: &TextCodec) -> Result<Overflow> {
        let (param, setting) = ("parameters.max_length", "parameters.truncation to true");
        match (self.truncation, self.max_length) {
            (true, tokens) => {
                Overflow::truncate_to(codec, param, tokens.unwrap_or(-1), Side::Right)
            }
            (false, None) => Ok(Overflow::Refuse { setting }),
            (false, Some(_)) => Err(Refusal::invalid(param, format!("omit it, or set {setting}"))),
        }
    }
}

impl FoundEntity {
    fn new(entity: Entity, aggregation: Aggregation) -> Self {
        let Entity { label, word, characters, index } = entity;
        let (name, score) = (label.label.to_owned(), label.score);
        let label = match aggregation {
            Aggregation::None => EntityLabel::Token { entity: name, index },
            _ => EntityLabel::Group { entity_group: name },
        };
        Self { label, score, word, start: characters.start, end: characters.end }
    }
}
