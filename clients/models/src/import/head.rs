//! Reads the labels of a model that classifies or ranks, and how its scores follow from its logits.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem};
use palisade_protocol::manifest::CARD_BYTES_MAX;
use palisade_requests::{Activation, Head, Task};
use palisade_sdk::Result;

use super::config::Config;
use super::modules::{Modules, operator_of};

/// The task of the class that saved the model; `None` unless that classifies texts or tokens.
pub(super) fn task_of(config: &Config) -> Result<Option<Task>> {
    Ok(match config.architecture().rsplit_once("For") {
        Some((_, "TokenClassification")) => Some(Task::TokenClassification),
        Some((_, "SequenceClassification")) => {
            let is_regression = config.raw()["problem_type"] == "regression";
            let ranks = labels(config)?.len() == 1 && !is_regression;
            Some(if ranks { Task::Reranking } else { Task::Classification })
        }
        _ => None,
    })
}

/// `None` for the tasks without a head.
pub(super) fn read(config: &Config, modules: &Modules, task: Task) -> Result<Option<Head>> {
    if matches!(task, Task::Embedding | Task::Generation) {
        return Ok(None);
    }
    modules.require_none()?;
    let labels = labels(config)?;
    let saved = saved_activation(config, &modules.general);
    // As the pipelines of `transformers` choose it.
    let activation = match (task, config.get::<String>("problem_type")?.as_deref(), labels.len()) {
        (Task::Reranking, _, 1) => reranker_activation(saved.as_ref())?,
        (Task::Reranking, _, count) => {
            let text = format!("a reranker gives one score, but this model has {count} labels");
            return Err(
                Problem::new(ErrorCode::ModelRefused, text).hint("Use --task classification.")
            );
        }
        (Task::TokenClassification, ..) => Activation::Softmax,
        (_, Some("regression"), _) => Activation::Identity,
        (_, Some("multi_label_classification"), _) | (_, _, 1) => Activation::Sigmoid,
        (_, None | Some("single_label_classification"), _) => Activation::Softmax,
        _ => return Err(config.refuse("problem_type")),
    };
    if let Some(saved) = saved.filter(|_| task == Task::Classification) {
        check_agrees(&saved, activation)?;
    }
    Ok(Some(Head { labels, activation }))
}

fn labels(config: &Config) -> Result<Vec<String>> {
    let (key, labels) = match config.get::<BTreeMap<usize, String>>("id2label")? {
        Some(named) => ("id2label", named),
        None => {
            let ids = 0..config.size_or("num_labels", 2)?.min(CARD_BYTES_MAX);
            ("num_labels", ids.map(|id| (id, format!("LABEL_{id}"))).collect())
        }
    };
    let bytes: usize = labels.values().map(|label| label.len() + 1).sum();
    if !(1..CARD_BYTES_MAX).contains(&bytes) || !labels.keys().copied().eq(0..labels.len()) {
        return Err(config.refuse(key));
    }
    Ok(labels.into_values().collect())
}

/// The setting that names the class which `CrossEncoder` of sentence-transformers applies to the logits.
struct SavedActivation {
    section: Config,
    key: &'static str,
}

/// The library's versions save it in three places.
fn saved_activation(config: &Config, general: &Config) -> Option<SavedActivation> {
    let places = [
        (Some(general.clone()), "activation_fn"),
        (config.section("sentence_transformers"), "activation_fn"),
        (Some(config.clone()), "sbert_ce_default_activation_function"),
    ];
    places.into_iter().find_map(|(section, key)| {
        let section = section.filter(|section| section.section(key).is_some())?;
        Some(SavedActivation { section, key })
    })
}

fn reranker_activation(saved: Option<&SavedActivation>) -> Result<Activation> {
    let Some(SavedActivation { section, key }) = saved else { return Ok(Activation::Sigmoid) };
    match operator_of(section, key)? {
        Some("Identity") => Ok(Activation::Identity),
        Some("Sigmoid") => Ok(Activation::Sigmoid),
        _ => Err(section.refuse(key)),
    }
}

/// `Identity` is the library's default for a classifier, and leaves the probabilities to its caller.
fn check_agrees(saved: &SavedActivation, activation: Activation) -> Result<()> {
    let SavedActivation { section, key } = saved;
    let class: String = section.require(key)?;
    match (class.rsplit('.').next(), activation) {
        (Some("Identity"), _)
        | (Some("Sigmoid"), Activation::Sigmoid)
        | (Some("Softmax"), Activation::Softmax) => Ok(()),
        _ => Err(section.refuse(key).hint(
            "A classifier's scores follow from problem_type in config.json. For a sigmoid, set it to \
             multi_label_classification in a copy of the model, and import the copy.",
        )),
    }
}
