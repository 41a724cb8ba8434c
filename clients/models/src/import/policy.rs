//! Checks that `--policy` suits a model, before its weights are read.

use palisade_api::{ErrorCode, Problem, printable};
use palisade_requests::{Activation, Head, Task, WrittenPolicy};
use palisade_sdk::Result;

use super::{ImportOptions, ImportSource};

/// The room that the longest repository and the other options leave in an origin.
const IN_ORIGIN_BYTES_MAX: usize = 160;

/// Refuses a policy unless the model classifies texts and has its label, and each limit has an effect.
pub(super) fn check(options: &ImportOptions, task: Task, head: Option<&Head>) -> Result<()> {
    let Some(written) = &options.policy else { return Ok(()) };
    let Some(head) = head.filter(|_| task == Task::Classification) else {
        let text =
            format!("--policy is for text classifiers, and this model is imported for {task}");
        return Err(Problem::new(ErrorCode::Usage, text).hint(match task {
            Task::Reranking => "Add --task classification, or leave out --policy.",
            Task::Tensors => {
                "A model of tables gets its policy in Python: palisade.import_model(model, sample=..., \
                 policy=...). An export of a text classifier needs its config.json and tokenizer."
            }
            _ => "Leave out --policy.",
        }));
    };
    if written.policy.label.as_ref().is_some_and(|label| head.labels.contains(label)) {
        return check_limits(written, head.activation, options);
    }
    let labels: Vec<String> = head.labels.iter().map(|label| format!("{label:?}")).collect();
    let text = format!("--policy must name one of the model's labels: {:.1000}", labels.join(", "));
    Err(invalid(&printable(&text)))
}

/// The rule of `Policy.parse` in the Python package, for an import that has no sample of the scores.
fn check_limits(
    written: &WrittenPolicy,
    activation: Activation,
    options: &ImportOptions,
) -> Result<()> {
    let WrittenPolicy { policy, lowest_limit } = written;
    let is_probability = activation != Activation::Identity;
    // The card leaves the lowest band open, so a limit that scores can fall below would be ignored. It is
    // the mark of a policy that is written with upper limits. Zero stands for no limit.
    let lowest_score = if is_probability { 0.0 } else { f32::NEG_INFINITY };
    if *lowest_limit > lowest_score && *lowest_limit != 0.0 {
        let text = format!("--policy has no band for scores below {lowest_limit}");
        return Err(Problem::new(ErrorCode::Usage, text).hint(format!(
            "Give each band its lower limit, not its upper one, and the lowest {lowest_score}."
        )));
    }
    // The command in a proof names a recipe, and must still derive the root of a model with such a band.
    let is_new = options.recipe.is_none();
    match policy.bands.iter().find(|band| band.from == Some(1.0)) {
        Some(band) if is_probability && is_new => Err(invalid(&format!(
            "--policy starts {:?} at a probability of 1, which only rounding reaches",
            band.name
        ))),
        _ => Ok(()),
    }
}

/// The origin of a model from a repository repeats its policy.
pub(super) fn check_fits_origin(options: &ImportOptions, source: &ImportSource) -> Result<()> {
    let bytes = options.policy.as_ref().map_or(0, |written| written.policy.to_string().len());
    if source.repository().is_some() && bytes > IN_ORIGIN_BYTES_MAX {
        let text = format!("--policy has {bytes} bytes, and the limit is {IN_ORIGIN_BYTES_MAX}");
        return Err(Problem::new(ErrorCode::Usage, text).hint("Give the bands shorter names."));
    }
    Ok(())
}

pub(super) fn invalid(why: &str) -> Problem {
    Problem::new(ErrorCode::Usage, why).hint(
        "Write the label, and then each band with its lower limit, from the most favourable to the \
         least: --policy LABEL:keep=0,remove=0.8",
    )
}
