//! The routes of Hugging Face's Inference API, and of its server text-embeddings-inference.

pub(crate) mod pipeline;
pub(crate) mod tei;

use palisade_models::{Label, TextCodec};
use palisade_proof::{Activation, Task};
use serde::Serialize;
use utoipa::ToSchema;

use crate::catalog::Served;
use crate::error::Result;
use crate::metadata::Metadata;
use crate::rows::{Computed, RunOptions, Text};

#[derive(Serialize, ToSchema)]
struct Prediction {
    label: String,
    score: f32,
}

/// To Hugging Face, a reranker is a classifier of pairs with one label.
fn classifier<'a>(served: &'a Served, texts: &[Text]) -> Result<&'a TextCodec> {
    if texts.iter().all(|text| matches!(text, Text::Pair(..))) {
        served.codec(&[Task::Classification, Task::Reranking])
    } else {
        served.codec(&[Task::Classification])
    }
}

/// A proof shows the model's own scores, so the note says if the caller got others.
fn run_options(
    codec: &TextCodec,
    wanted: Option<Activation>,
    metadata: &Metadata,
    store: Option<bool>,
) -> RunOptions {
    let activation = wanted.or((codec.card.task == Task::Reranking).then_some(Activation::Sigmoid));
    let own = codec.card.head.as_ref().map(|head| head.activation);
    let other = activation.filter(|_| activation != own);
    let mut note = metadata.note_entries();
    note.extend(other.map(|other| ("function_to_apply".to_owned(), other.name().to_owned())));
    RunOptions { activation, note, store }
}

/// The best `count` labels of each text.
fn predictions(codec: &TextCodec, computed: &Computed, count: usize) -> Vec<Vec<Prediction>> {
    let lists = computed.rows.iter().map(|(_, scores)| {
        let best = codec.ranked_labels(scores).into_iter().take(count);
        best.map(|Label { label, score }| Prediction { label: label.to_owned(), score }).collect()
    });
    lists.collect()
}
